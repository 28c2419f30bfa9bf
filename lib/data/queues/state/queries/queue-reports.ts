import { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import type { Fields, Operation } from '../../../../../protocol/operations/operation.ts';
import { AS_OBJECTS, readAnswer, writeRequest } from '../../../../machine/shared/operation-codec.ts';
import type { ChangeMeta, Stock } from '../../../../machine/state-machine.ts';
import type { QueueReport } from '../../../../../protocol/client/work-list.ts';
import type { WorkContext } from '../../../../machine/work-context.ts';
import type { QueueStats } from '../../client/job-types.ts';
import { QueueOp, Queues } from '../../operations.ts';
import type { Holders } from '../attempts/job-holders.ts';
import type { QueueCommand } from '../queue-command.ts';

interface Asked {
  query(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ChangeMeta): number;
  stock(bytes: Uint8Array, start: number, end: number): Stock | null;
}

/**
 * Describes the queues for monitoring, with the query that clients use. A worker is known only while it waits for a job or
 * has one. `workers` counts each wait, each client that has jobs and does not wait, and each job whose client is unknown.
 */
export function* reportQueues(
  part: Asked,
  reader: QueueCommand,
  holders: ReadonlyMap<string, Holders>,
  { timeMs, waiters }: WorkContext,
): Generator<QueueReport> {
  const idle = new Map<string, number>();
  for (const { command, count, sessionIds = [] } of waiters ?? []) {
    const op = reader.command(command, 0, command.length);
    if (op !== QueueOp.take && (op !== QueueOp.takeMany || reader.ofFailed.number === 1)) continue;
    const name = reader.name.text.toString();
    idle.set(name, count + (idle.get(name) ?? 0));
    for (const id of sessionIds) holders.get(name)?.sessionIds.delete(id);
  }
  const isLimited = (name: string): boolean => {
    const take = encode(Queues.take, { name });
    return part.stock(take, 0, take.length)?.ready === 0;
  };
  for (const stats of allQueues(part, timeMs)) {
    const { name, waiting, delayed, taken, failed, paused, totals } = stats;
    const known = holders.get(name);
    const busy = (known?.sessionIds.size ?? 0) + Math.max(0, taken - (known?.jobs ?? 0));
    yield {
      type: 'queues',
      name,
      jobs: { waiting, delayed, taken, failed },
      paused,
      limited: waiting > 0 && !paused && isLimited(name),
      oldestWaitingMs: stats.oldestWaitingMs,
      workers: waiters === null ? undefined : busy + (idle.get(name) ?? 0),
      hasIdleWorker: (idle.get(name) ?? 0) > 0,
      lastTakenMs: stats.lastTakenMs,
      totals,
      schedules: stats.schedules,
    };
  }
}

function* allQueues(part: Asked, timeMs: number): Generator<QueueStats> {
  const out = new ByteWriter(4096);
  for (let after: string | undefined; ;) {
    const query = encode(Queues.queues, { after, limit: 1000, details: true });
    out.clear();
    part.query(query, 0, query.length, out, { index: 0, revision: 0, timeMs });
    const page = readAnswer(Queues.queues.answers!, out.buffer, 0, out.position, AS_OBJECTS);
    const { more, queues } = page as { more: boolean; queues: QueueStats[] };
    yield* queues;
    // A name that is not UTF-8 changes when it is decoded, and could lead back to the same page.
    if (!more || after === queues.at(-1)!.name) return;
    after = queues.at(-1)!.name;
  }
}

function encode(operation: Operation, fields: Fields): Uint8Array {
  const out = new ByteWriter(64);
  writeRequest(out, operation, fields, AS_OBJECTS);
  return out.buffer.subarray(0, out.position);
}
