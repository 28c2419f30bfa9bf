import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { JOB_STATES, QUEUE_OPS, QueueOp } from '../../../protocol/machines/queues.ts';
import type { MachinePart } from '../combined/machine-part.ts';
import { ChunkReader, damaged } from '../../bytes/chunk-reader.ts';
import { arrayLength, headerBytes, readUint, writeText } from '../../bytes/msgpack-in-place.ts';
import { RELEASE_2 } from '../features.ts';
import { refuseWith } from '../shared/refusals.ts';
import type { Calendar, ChangeMeta, SnapshotView, Stock, TickMeta } from '../state-machine.ts';
import { CronCalendar } from './cron-calendar.ts';
import { JobStore } from './job-store.ts';
import { QueueChanges } from './queue-changes.ts';
import { NONE, QueueCommand } from './queue-command.ts';
import { State } from './queue-head.ts';
import {
  listFailed,
  listGroups,
  listJobs,
  listQueues,
  readJob,
  versionOf,
  writeInfo,
  writeJob,
} from './queue-lists.ts';
import { featureOfSettings, MAX_TAKEN } from './queue-settings.ts';
import { listSchedules, needsRelease2 } from './schedules.ts';

/**
 * A snapshot:
 * ```
 * | format u32 | lastId u64 | lastQueue u64 | leaderMs u64 | lastGroup u64 | PushTimes | the maps of JobStore |
 * ```
 * Each map is in the format of `keyed-snapshot.ts`. Until `RELEASE_2` is active, snapshots have the first format, which
 * lacks `lastGroup`, `PushTimes` and the later maps.
 */
const FIRST_FORMAT = 1;
const FORMAT = 2;
/** How many elements the commands had before `RELEASE_2`; 0: the command did not exist. */
const FIRST_ELEMENTS = new Map<number, number>([
  [QueueOp.push, 5],
  [QueueOp.pushMany, 4],
  [QueueOp.ack, 4],
  [QueueOp.progress, 0],
  [QueueOp.cancel, 0],
  [QueueOp.setGroup, 0],
]);
/** Commands that a full disk does not prevent: those of workers, and those that remove jobs. */
const MAKE_ROOM: readonly number[] = [
  QueueOp.take,
  QueueOp.ack,
  QueueOp.extend,
  QueueOp.giveBack,
  QueueOp.fail,
  QueueOp.progress,
  QueueOp.cancel,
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
    const op = readUint(bytes, start + headerBytes(bytes[start]!), end);
    if (op === QueueOp.set) return featureOfSettings(bytes, start, end);
    return arrayLength(bytes, start, end) > (FIRST_ELEMENTS.get(op) ?? Infinity) ? RELEASE_2 : null;
  }

  makesRoom(bytes: Uint8Array, start: number, end: number): boolean {
    const command = this.#command;
    return command.parse(bytes, start, end) && MAKE_ROOM.includes(command.op);
  }

  activate(feature: string): void {
    if (feature === MAX_TAKEN) this.#changes.knowsMaxTaken = true;
    if (feature === RELEASE_2) this.#jobs.isRelease2 = this.#changes.schedules.followsWallClock = true;
  }

  counts(): Readonly<Record<string, number>> {
    const { queues, bytes, allocatedBytes } = this.#jobs;
    return {
      queues: queues.count,
      queue_waiting_jobs: this.#jobs.mapOf(State.waiting).count + this.#jobs.ranked.count,
      queue_delayed_jobs: this.#jobs.mapOf(State.delayed).count,
      queue_taken_jobs: this.#jobs.mapOf(State.taken).count,
      queue_failed_jobs: this.#jobs.mapOf(State.failed).count,
      queue_results: this.#jobs.results.count,
      queue_groups: this.#jobs.groups.numbers.count,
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
    const isThere = jobs.find(bytes, name.start, name.end);
    const { pushTimes } = this.#changes.moves;
    switch (command.op) {
      case QueueOp.info:
        if (isThere) writeInfo(jobs, out);
        break;
      case QueueOp.failed:
        if (isThere) listFailed(jobs, command, out);
        break;
      case QueueOp.schedules:
        if (isThere) listSchedules(jobs, out, meta?.timeMs ?? 0);
        break;
      case QueueOp.groups:
        if (isThere) listGroups(jobs, command, bytes, out);
        break;
      case QueueOp.jobs: {
        const given = Buffer.from(bytes.subarray(command.state.start, command.state.end)).toString();
        const state = JOB_STATES.find((one) => one === given);
        if (state === undefined) return refuse(out, `The state is one of ${JOB_STATES.join(', ')}.`);
        if (isThere) listJobs(jobs, pushTimes, state, command, out);
        break;
      }
      case QueueOp.job: {
        jobs.key.id = command.id;
        const state = isThere ? readJob(jobs) : null;
        if (state === null) return refuseWith(out, Status.notFound, 'noJob', command.id);
        writeJob(jobs, pushTimes, state, out);
        break;
      }
      default:
        return refuse(out, 'A command, not a query.');
    }
    if (isThere) return Status.ok;
    writeText(out, 'there is no such queue');
    return Status.notFound;
  }

  /** The answer about a job can wait until it is done or has failed for good, or until its version is no longer `seen`. */
  waitMs(bytes: Uint8Array, start: number, end: number): number {
    const command = this.#command;
    if (!command.parse(bytes, start, end) || command.op !== QueueOp.job || command.waitMs === NONE) return 0;
    const { id, name, seen, waitMs } = command;
    // This node may not have applied the push yet.
    if (id > this.#changes.moves.lastId) return waitMs;
    const jobs = this.#jobs;
    if (!jobs.find(bytes, name.start, name.end)) return 0;
    jobs.key.id = id;
    const state = jobs.readAny();
    if (state === null || state === State.failed) return 0;
    return seen === NONE || seen === versionOf(jobs, state) ? waitMs : 0;
  }

  /** A worker can wait for the next job, whether or not the queue exists. */
  stock(bytes: Uint8Array, start: number, end: number): Stock | null {
    const command = this.#command;
    if (!command.parse(bytes, start, end) || command.op !== QueueOp.take) return null;
    const jobs = this.#jobs;
    if (!jobs.find(bytes, command.name.start, command.name.end)) return NO_STOCK;
    return { ready: jobs.ready, taken: jobs.head.takes };
  }

  dueMs(): number | null {
    return this.#jobs.dropped.count > 0 ? 0 : this.#jobs.times.firstMs();
  }

  tick(meta: TickMeta): void {
    this.#changes.tick(meta);
  }

  /** Takes constant time: pages are shared, and copied when they change while the view is open. */
  snapshot(): SnapshotView {
    const view = this.#jobs.view();
    const { lastQueue, moves } = this.#changes;
    const { groups, isRelease2 } = this.#jobs;
    const out = new ByteWriter(256);
    out
      .u32(isRelease2 ? FORMAT : FIRST_FORMAT)
      .u64(moves.lastId)
      .u64(lastQueue)
      .u64(moves.leaderMs);
    if (isRelease2) moves.pushTimes.write(out.u64(groups.lastGroup));
    const header = out.take();
    return {
      *chunks() {
        yield header;
        yield* JobStore.write(view, isRelease2);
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
      if (format !== FORMAT && format !== FIRST_FORMAT)
        throw damaged(`format ${format} of the queues is unknown`);
      changes.moves.lastId = await reader.u64();
      changes.lastQueue = await reader.u64();
      changes.moves.leaderMs = await reader.u64();
      jobs.isRelease2 = format === FORMAT;
      if (jobs.isRelease2) {
        jobs.groups.lastGroup = await reader.u64();
        await changes.moves.pushTimes.load(reader);
      }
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
