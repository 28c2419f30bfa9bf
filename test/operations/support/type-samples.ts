import type { Client } from '../../../lib/client.ts';
import { textValue } from '../../../lib/operations/encoded-value.ts';
import { requestOf } from '../../../lib/operations/operation-request.ts';
import { runWhole } from '../../../lib/operations/run-operation.ts';
import type { Fields, Operation, Result } from '../../../protocol/operations/operation.ts';

/** What the tests of all operations need to know of a data type. Its `x.samples.ts` exports this as `samples`. */
export interface TypeSamples {
  /** The name of the data type. */
  readonly of: string;
  /** Makes something with this name. May resolve to fields that requests for it need, such as the id of a job. */
  make(client: Client, name: string): Promise<unknown>;
  /** Whether `make` resolves to such fields. */
  readonly makesFields?: boolean;
  /** The queries that show its state. */
  readonly look: readonly Operation[];
  /** Its lists, each with the line of `nc` that adds an item to it, and the operation of its route if that differs. */
  readonly lists?: readonly (readonly [list: Operation, adds: (item: string) => string, route?: Operation])[];
}

export const CALL: { readonly timeoutMs: number } = { timeoutMs: 30_000 };
export const value: Uint8Array = textValue(Buffer.from('old'));

export function run(client: Client, operation: Operation, fields: Fields): Promise<Result | null> {
  return runWhole(client, requestOf(operation, fields), CALL);
}
