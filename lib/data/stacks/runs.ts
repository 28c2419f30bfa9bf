import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import type { Fields, Result } from '../../../protocol/operations/operation.ts';
import type { Client } from '../../client/client.ts';
import {
  itemsOf,
  resultOf,
  type RunOptions,
  sendBody,
  sendOperation,
} from '../../operations/run-operation.ts';
import { Stacks, wholeRangeLimit } from './operations.ts';

/** Reads one page of a range, which with `whole` is all of it if possible. */
export async function range(client: Client, fields: Fields, call: RunOptions): Promise<Result | null> {
  const operation = Stacks.range;
  if (fields['whole'] === true) {
    const { name, start = null, stop = null, after = null } = fields;
    const limit = (fields['limit'] as number | undefined) ?? Infinity;
    const body = encodeValue([operation.op, name, start, stop, wholeRangeLimit(limit), after]);
    const page = resultOf(operation, fields, await sendBody(client, operation, body, call))!;
    // Version 0.7.0 answers with its largest page, whatever the limit.
    if (itemsOf(operation, page).length <= limit) return page;
  }
  return sendOperation(client, operation, fields, call);
}
