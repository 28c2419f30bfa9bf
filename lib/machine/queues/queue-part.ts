import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { QUEUE_OPS, QueueOp } from '../../../protocol/machines/queues.ts';
import type { MachinePart } from '../combined/machine-part.ts';
import { ChunkReader, damaged } from '../../bytes/chunk-reader.ts';
import { writeText } from '../../bytes/msgpack-in-place.ts';
import { RELEASE_2 } from '../features.ts';
import type { Calendar, ChangeMeta, SnapshotView, Stock, TickMeta } from '../state-machine.ts';
import { CronCalendar } from './cron-calendar.ts';
import { JobStore } from './job-store.ts';
import { QueueChanges } from './queue-changes.ts';
import { QueueCommand } from './queue-command.ts';
import { State } from './queue-head.ts';
import { listFailed, listQueues, writeInfo } from './queue-lists.ts';
import { MAX_TAKEN, setsMaxTaken } from './queue-settings.ts';
import { listSchedules, needsRelease2 } from './schedules.ts';

/**
 * A snapshot:
 * ```
 * | format u32 | lastId u64 | lastQueue u64 | leaderMs u64 | the maps of JobStore |
 * ```
 * Each map is in the format of `keyed-snapshot.ts`.
 */
const FORMAT = 1;
const HEADER_BYTES = 28;
/** Commands that a full disk does not prevent: those of workers, and those that remove jobs. */
const MAKE_ROOM: readonly number[] = [
  QueueOp.take,
  QueueOp.ack,
  QueueOp.extend,
  QueueOp.giveBack,
  QueueOp.fail,
  QueueOp.discard,
  QueueOp.unschedule,
  QueueOp.drop,
];
const NO_STOCK: Stock = { ready: 0, taken: 0 };

/**
 * Queues of jobs, for `combine`. A worker takes a job for a limited time, its lease, and acknowledges the job when it
 * is done. If the lease ends before that, another worker gets the job. Values are any msgpack, stored as the bytes that
 * were received. `QueueCommand` lists the commands, and PROTOCOL.md their answers.
 *
 * @example
 * const machine = combine({ name: 'shop', parts: [new QueuePart()] });
 */
export class QueuePart implements MachinePart {
  readonly name = 'queue';
  readonly keeps: readonly string[] = ['queues'];
  readonly version = 1;
  readonly ops: readonly [number, number] = QUEUE_OPS;
  readonly features: readonly string[] = [MAX_TAKEN, RELEASE_2];
  readonly calendar: Calendar = new CronCalendar(() => this.#changes.schedules);
  readonly #command = new QueueCommand();
  #jobs = new JobStore();
  #changes = new QueueChanges(this.#jobs);

  featureOf(bytes: Uint8Array, start: number, end: number): string | null {
    if (needsRelease2(this.#command, bytes, start, end)) return RELEASE_2;
    return setsMaxTaken(bytes, start, end) ? MAX_TAKEN : null;
  }

  makesRoom(bytes: Uint8Array, start: number, end: number): boolean {
    const command = this.#command;
    return command.parse(bytes, start, end) && MAKE_ROOM.includes(command.op);
  }

  activate(feature: string): void {
    if (feature === MAX_TAKEN) this.#changes.knowsMaxTaken = true;
    if (feature === RELEASE_2) this.#changes.schedules.followsWallClock = true;
  }

  counts(): Readonly<Record<string, number>> {
    const { queues, bytes, allocatedBytes } = this.#jobs;
    return {
      queues: queues.count,
      queue_waiting_jobs: this.#jobs.mapOf(State.waiting).count,
      queue_delayed_jobs: this.#jobs.mapOf(State.delayed).count,
      queue_taken_jobs: this.#jobs.mapOf(State.taken).count,
      queue_failed_jobs: this.#jobs.mapOf(State.failed).count,
      queue_bytes: bytes,
      queue_allocated_bytes: allocatedBytes,
      ...this.#changes.moves.totals,
    };
  }

  apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta: ChangeMeta): number {
    const command = this.#command;
    if (!command.parse(bytes, start, end)) return refuse(out, command.problem);
    return this.#changes.apply(command, bytes, out, meta) ?? refuse(out, 'A query, not a command.');
  }

  query(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta?: ChangeMeta): number {
    const command = this.#command;
    if (!command.parse(bytes, start, end)) return refuse(out, command.problem);
    const jobs = this.#jobs;
    if (command.op === QueueOp.queues) {
      listQueues(jobs, command, bytes, out);
      return Status.ok;
    }
    const { name } = command;
    const isThere = jobs.queues.find(bytes, name.start, name.end);
    if (isThere) jobs.key.queue = jobs.head.open(jobs.queues.entry).number;
    switch (command.op) {
      case QueueOp.info:
        if (isThere) writeInfo(jobs.head, out);
        break;
      case QueueOp.failed:
        if (isThere) listFailed(jobs, command, out);
        break;
      case QueueOp.schedules:
        if (isThere) listSchedules(jobs, out, meta?.timeMs ?? 0);
        break;
      default:
        return refuse(out, 'A command, not a query.');
    }
    if (isThere) return Status.ok;
    writeText(out, 'there is no such queue');
    return Status.notFound;
  }

  /** A worker can wait for the next job, whether or not the queue exists. */
  stock(bytes: Uint8Array, start: number, end: number): Stock | null {
    const command = this.#command;
    if (!command.parse(bytes, start, end) || command.op !== QueueOp.take) return null;
    const { queues, head } = this.#jobs;
    if (!queues.find(bytes, command.name.start, command.name.end)) return NO_STOCK;
    head.open(queues.entry);
    return { ready: head.ready, taken: head.takes };
  }

  dueMs(): number | null {
    return this.#jobs.dropped.count > 0 ? 0 : this.#jobs.firstMs();
  }

  tick(meta: TickMeta): void {
    this.#changes.tick(meta);
  }

  /** Takes constant time: pages are shared, and copied when they change while the view is open. */
  snapshot(): SnapshotView {
    const view = this.#jobs.view();
    const { lastQueue, moves } = this.#changes;
    const header = new ByteWriter(HEADER_BYTES)
      .u32(FORMAT)
      .u64(moves.lastId)
      .u64(lastQueue)
      .u64(moves.leaderMs)
      .take();
    return {
      *chunks() {
        yield header;
        yield* JobStore.write(view);
      },
      release() {
        view.release();
      },
    };
  }

  /** Keeps the old jobs until the new ones are complete. Rejects with `SNAPSHOT_DAMAGED`. */
  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const reader = new ChunkReader(chunks);
    const jobs = new JobStore();
    const changes = new QueueChanges(jobs);
    try {
      const format = await reader.u32();
      if (format !== FORMAT) throw damaged(`format ${format} of the queues is unknown`);
      changes.moves.lastId = await reader.u64();
      changes.lastQueue = await reader.u64();
      changes.moves.leaderMs = await reader.u64();
      await jobs.load(reader);
      if (!(await reader.atEnd())) throw damaged('bytes behind the last job');
      this.#jobs = jobs;
      this.#changes = changes;
    } finally {
      await reader.close();
    }
  }
}

function refuse(out: ByteWriter, problem: string): number {
  writeText(out, problem);
  return Status.badCommand;
}
