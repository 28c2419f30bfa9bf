import { CommandError } from '../../../machine/faults/command-error.ts';
import { readInput } from '../../../machine/defined/read-input.ts';
import { FlowPhase, piecePrefix, STAGING_MS } from './adding.ts';
import { importChildren, importJobs, importLogs, importScheduler, stageFlow } from './bulk-commands.ts';
import { CALL_PIECE_BYTES, MAX_CALL_BYTES, type Staged } from './calls.ts';
import { add, addFlow, setData, setProgress } from './job-commands.ts';
import { publish, setScheduler } from './queue-commands.ts';
import { keyPart, type QueueRecord, sortable, whole } from './records.ts';
import { Lease, type Store } from './store.ts';
import { complete } from './worker-commands.ts';

/*
 * Calls that are larger than a request. The client sends `[name, inputs]` as msgpack in pieces, which nobody sees, and then
 * has them run. If it goes meanwhile, they are dropped like those of a flow. Every export is a command since rules 2.
 */

// prettier-ignore
const STAGED: Record<Staged, unknown> = {
  add, addFlow, complete, importChildren, importJobs, importLogs, importScheduler, publish, setData, setProgress,
  setScheduler, stageFlow,
};

export function stageCall(
  store: Store,
  _queue: QueueRecord,
  callId: string,
  number: number,
  piece: Uint8Array,
): void {
  const key = Lease.flow + keyPart(callId);
  const isPiece = piece instanceof Uint8Array && piece.length <= CALL_PIECE_BYTES;
  if (!isPiece || whole(number) >= MAX_CALL_BYTES / CALL_PIECE_BYTES)
    throw new CommandError('This is no piece of a call.');
  if (store.tables.leases.get(key)?.[0] !== (number === 0 ? undefined : FlowPhase.call)) return;
  store.tables.successors.set(piecePrefix(callId) + sortable(whole(number)), piece);
  store.setLease(key, FlowPhase.call, store.nowMs + STAGING_MS);
}

/** The same for a call that changes a job. Its name tells `Reserve` that a full memory may admit it. */
export const stageUpdate: typeof stageCall = stageCall;

/** Runs the call that has `count` pieces, and drops them. Returns its result in a list; null if a piece is missing. */
export function runStaged(store: Store, queue: QueueRecord, callId: string, count: number): [unknown] | null {
  const { leases, successors } = store.tables;
  const key = Lease.flow + keyPart(callId);
  if (leases.get(key)?.[0] !== FlowPhase.call) return null;
  const pieces = [...successors.entries({ prefix: piecePrefix(callId) })];
  for (const [at] of pieces) successors.delete(at);
  store.endLease(key);
  if (pieces.length !== count) return null;
  const bytes = Buffer.concat(pieces.map(([, piece]) => piece as Uint8Array));
  const [name, inputs] = readInput(bytes, 0, bytes.length) as [Staged, unknown[]];
  if (!Object.hasOwn(STAGED, name)) throw new CommandError('This command cannot come in pieces.');
  return [(STAGED[name] as (...all: unknown[]) => unknown)(store, queue, ...inputs)];
}
