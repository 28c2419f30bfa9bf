import { ByteWriter } from '../../protocol/byte-writer.ts';
import { Status } from '../../protocol/constants.ts';
import { encodeValue } from '../../protocol/msgpack/msgpack.ts';
import type { NodeId } from '../core/types.ts';
import type { InputOf, NamesOf, OutputOf, QueriesOf } from '../machine/defined/machine-types.ts';
import { blame } from '../machine/faults/callback-faults.ts';
import { decodeOrKeep, machineError } from '../machine/shared/answer-value.ts';
import type { StateMachine } from '../machine/state-machine.ts';

/** A replica that has just applied a command, or called `tick`. */
export interface Replica<Machine = StateMachine> {
  readonly node: NodeId;
  /** Index of the entry that held the command. */
  readonly index: number;
  readonly machine: StateMachine;
  /** Runs a named query against this replica's current state, with the types of `client.for(machine).ask`. */
  ask<Name extends NamesOf<QueriesOf<Machine>>>(
    name: Name,
    ...input: InputOf<QueriesOf<Machine>[Name]>
  ): OutputOf<QueriesOf<Machine>[Name]>;
  /** Runs any query, as `client.ask` does. If the machine's type has no named queries, a name and its input are also accepted. */
  ask(
    ...query: [NamesOf<QueriesOf<Machine>>] extends [never]
      ? [query: unknown, input?: unknown]
      : [query: readonly unknown[]]
  ): unknown;
}

/** Calls a simulation's `invariant` with the replica that has these `facts`. */
export function checkInvariant<Checked extends Omit<Replica, 'ask'>>(
  invariant: (replica: Checked) => void,
  facts: Omit<Checked, 'ask'> & Pick<Replica, 'machine'>,
): void {
  const { machine } = facts;
  const ask = (query: unknown, input?: unknown): unknown => {
    const bytes = encodeValue(input === undefined ? query : [query, input]);
    const out = new ByteWriter(256);
    const status = machine.query(bytes, 0, bytes.length, out);
    if (status === Status.ok) return decodeOrKeep(out.buffer, 0, out.position);
    const cause = machineError(status, out.buffer, 0, out.position);
    throw new Error(`the query is refused: ${cause.message}`, { cause });
  };
  try {
    invariant({ ...facts, ask } as unknown as Checked);
  } catch (error) {
    throw blame(error, { machine, callback: 'the invariant' });
  }
}
