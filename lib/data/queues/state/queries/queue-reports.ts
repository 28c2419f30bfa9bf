import { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import type { Fields, Operation } from '../../../../../protocol/operations/operation.ts';
import { readableEntries } from '../../../../bytes/keyed/readable-entries.ts';
import { unlessLost, UnreadablePage } from '../../../../bytes/paging/bad-pages.ts';
import { AS_OBJECTS, readAnswer, writeRequest } from '../../../../machine/shared/operation-codec.ts';
import type { ChangeMeta, Stock } from '../../../../machine/state-machine.ts';
import type { QueueReport } from '../../../../../protocol/client/work-list.ts';
import type { WorkContext } from '../../../../machine/work-context.ts';
import type { QueueStats } from '../../client/job-types.ts';
import { QueueOp, Queues } from '../../operations.ts';
import type { Holders } from '../attempts/job-holders.ts';
import { textOf } from '../job-key.ts';
import type { JobStore } from '../job-store.ts';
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
  jobs: () => JobStore,
  { timeMs, waiters }: WorkContext,
): Generator<QueueReport> {
  const named = unlessLost(() => jobs().holdersByName());
  const holders = named instanceof UnreadablePage ? new Map<string, Holders>() : named;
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
    return unlessLost(() => part.stock(take, 0, take.length)?.ready) === 0;
  };
  for (const stats of allQueues(part, jobs, timeMs)) {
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
      ...returningIn(jobs(), name),
      totals,
      schedules: stats.schedules,
    };
  }
}

function returningIn(jobs: JobStore, name: string): Pick<QueueReport, 'returning'> {
  if (jobs.tables.returning.count === 0) return {};
  const job = jobs.cursor();
  const returning = unlessLost(() =>
    jobs.findQueue(job, textOf(Buffer.from(name))) ? jobs.runCounts.returningIn(job.key) : undefined,
  );
  return returning === undefined || returning instanceof UnreadablePage ? {} : { returning };
}

function* allQueues(part: Asked, jobs: () => JobStore, timeMs: number): Generator<QueueStats> {
  const out = new ByteWriter(4096);
  const ask = (
    operation: Operation,
    fields: Fields,
  ): { more: boolean; queues: QueueStats[] } | UnreadablePage =>
    unlessLost(() => {
      const query = encode(operation, { ...fields, details: true });
      out.clear();
      part.query(query, 0, query.length, out, { index: 0, revision: 0, timeMs });
      return readAnswer(operation.answers!, out.buffer, 0, out.position, AS_OBJECTS) as ReturnType<
        typeof ask
      >;
    });
  for (let after: string | undefined; ;) {
    const page = ask(Queues.queues, { after, limit: 1000 });
    if (page instanceof UnreadablePage) {
      const from = Buffer.from(after === undefined ? '' : `${after}\0`);
      // Copy the names first, because the state may be replaced while this generator is suspended.
      const names = Array.from(
        readableEntries(jobs().queues, () => undefined, from),
        ({ key }) => key.buffer.toString('utf8', 0, key.position),
      );
      for (const name of names) {
        const one = ask(Queues.stats, { name });
        if (!(one instanceof UnreadablePage)) yield* one.queues;
      }
      throw page;
    }
    const { more, queues } = page;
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
