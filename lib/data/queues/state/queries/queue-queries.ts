import type { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import { Status } from '../../../../../protocol/constants.ts';
import { QueueLevel } from '../../levels.ts';
import { JOB_STATES, QueueOp } from '../../operations.ts';
import type { Slot } from '../../../../bytes/command-reader.ts';
import { prefixRange } from '../../../../bytes/keyed/keyed-cursor.ts';
import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import {
  writeArrayHeader,
  writeBool,
  writeList,
  writePage,
  writeStrBytes,
  writeUint,
} from '../../../../bytes/msgpack-in-place.ts';
import { get48 } from '../../../../machine/shared/due-times.ts';
import { refuseWith } from '../../../../machine/shared/refusals.ts';
import type { Stock } from '../../../../machine/state-machine.ts';
import { QueueRuns } from '../attempts/run-counts.ts';
import { Group, Rule } from '../groups/group-cursor.ts';
import { JobAnswers, versionOf } from './job-answers.ts';
import type { JobCursor } from '../job-cursor.ts';
import { JOB_IDS_END, type Text } from '../job-key.ts';
import { JobSearch, mapsOf } from './job-search.ts';
import type { JobMoves } from '../job-moves.ts';
import type { JobStore } from '../job-store.ts';
import { refuse, writeTextOrNil, writeUintOrNil } from '../queue-answers.ts';
import type { QueueCommand } from '../queue-command.ts';
import { Head, HEAD_SETTINGS, RULE_SETTINGS, Stat, State, STATES } from '../queue-head.ts';
import type { Schedules } from '../schedules/schedules.ts';
import { Policy, POLICY_SETTINGS } from '../queue-policies.ts';

/** How many waiting jobs an estimate of their size looks at. */
const SAMPLED_JOBS = 8;

const DEFAULT_PAGE_LENGTH = 100;
const MAX_CANCELLED = 10_000;
const TOTALS = [Stat.pushed, Stat.done, Stat.failedTries, Stat.failed, Stat.cancelled];
const NEEDS_FROM = 'A filter needs "from".';
const NO_STOCK: Stock = { ready: 0, taken: 0 };

/** Answers the queries about queues. The table `Queues` declares the shape of each answer. */
export class QueueQueries {
  readonly #jobs: JobStore;
  readonly #moves: JobMoves;
  readonly #schedules: Schedules;
  readonly #cursor: JobCursor;
  readonly #answers: JobAnswers;
  readonly #search: JobSearch;

  constructor(jobs: JobStore, deps: { readonly moves: JobMoves; readonly schedules: Schedules }) {
    this.#jobs = jobs;
    this.#moves = deps.moves;
    this.#schedules = deps.schedules;
    this.#cursor = jobs.cursor();
    this.#answers = new JobAnswers(jobs, deps.moves.pushTimes);
    this.#search = new JobSearch(jobs, this.#answers);
  }

  answer(op: number, command: QueueCommand, out: ByteWriter, nowMs: number): number {
    const job = this.#cursor;
    if (op === QueueOp.queues) {
      this.#listQueues(job, command, out, nowMs);
      return Status.ok;
    }
    const isThere = this.#jobs.findQueue(job, command.name);
    switch (op) {
      case QueueOp.info:
        if (command.details.number === 1) {
          let left = Number(isThere);
          writeQueuePage(
            out,
            command.limit,
            () => left-- > 0,
            () => this.#writeRow(job, command.name.text, true, out, nowMs),
          );
          return Status.ok;
        }
        if (isThere) this.#writeInfo(job, out);
        break;
      case QueueOp.failed:
        if (command.group.isGiven && !command.from.isGiven) return command.refuse(out, NEEDS_FROM);
        if (isThere && command.from.isGiven) this.#search.summarize(job, command, out);
        else if (isThere) this.#listFailed(job, command, out);
        break;
      case QueueOp.schedules:
        if (isThere)
          this.#schedules.list(job, command.details.number === 1 ? 'details' : 'plain', out, nowMs);
        break;
      case QueueOp.cancelled:
        if (this.#jobs.level < QueueLevel.debounce)
          return command.refuse(out, 'Cancelled jobs are listed from level 3 on.');
        if (isThere) this.#listCancelled(job, out);
        break;
      case QueueOp.groups:
        if (isThere) this.#listGroups(job, command, out);
        break;
      case QueueOp.jobs: {
        const given = command.state.isGiven ? command.state.text.toString() : 'waiting';
        const state = JOB_STATES.find((one) => one === given);
        if (state === undefined) return command.refuse(out, `The state is one of ${JOB_STATES.join(', ')}.`);
        const { from, group, key, pattern, reason } = command;
        if (!from.isGiven && [key, group, reason, pattern].some(({ isGiven }) => isGiven))
          return command.refuse(out, NEEDS_FROM);
        if (isThere && from.isGiven)
          this.#search.find(job, command.state.isGiven ? state : null, command, out, nowMs);
        else if (isThere) this.#listJobs(job, state, command, out);
        break;
      }
      case QueueOp.job:
        job.key.id = command.id.number;
        if (!isThere || !this.#answers.read(job))
          return refuseWith(out, Status.notFound, 'noJob', command.id.number);
        this.#answers.write(job, out, command.details.number === 1 ? nowMs : null);
        break;
      default:
        return command.refuse(out);
    }
    return isThere ? Status.ok : refuse(out, Status.notFound, 'there is no such queue');
  }

  /**
   * A query for a job can wait until the job is done or has failed permanently, or until its version differs
   * from `seen`. A query for the cancelled jobs can wait until their version differs from `seen`.
   */
  waitMs(op: number, { id, name, seen, waitMs }: QueueCommand): number {
    const job = this.#cursor;
    if (op === QueueOp.cancelled)
      return seen.isGiven && this.#jobs.findQueue(job, name) && seen.number === this.#cancelledVersion(job)
        ? waitMs.number
        : 0;
    if (op !== QueueOp.job) return 0;
    // This node may not have applied the push yet.
    if (id.number > this.#moves.lastId) return waitMs.number;
    job.key.id = id.number;
    if (!this.#jobs.findQueue(job, name) || !this.#jobs.readAny(job) || job.state === State.failed) return 0;
    return !seen.isGiven || seen.number === versionOf(job) ? waitMs.number : 0;
  }

  /** A worker can wait for the next job, whether or not the queue exists. */
  stock(op: number, { inAdvance, name, ofFailed }: QueueCommand): Stock {
    const job = this.#cursor;
    if (!this.#jobs.findQueue(job, name)) return NO_STOCK;
    const { notices } = this.#jobs;
    if (op === QueueOp.takeMany && ofFailed.number === 1)
      return { ready: Number(notices.findFirst(job.key)), taken: notices.claims };
    const stock = { ready: this.#jobs.available(job), taken: job.queue.get(Head.takes) };
    if (job.queue.get(Head.maxTaken) > 0) return { ...stock, isLimited: true };
    return inAdvance.number === 1 ? { ...stock, mayWaitLong: true } : stock;
  }

  /** Estimates the size of the next job, without reading a value; 0 if workers can take none now. */
  nextJobBytes(name: Text): number {
    const [jobs, job] = [this.#jobs, this.#cursor];
    if (!jobs.findQueue(job, name) || jobs.available(job) === 0) return 0;
    const plainBytes = this.#bytesOfOldest(jobs.mapOf(State.waiting), job.queue.get(Head.first));
    return job.queue.hasRules ? Math.max(plainBytes, this.#bytesOfOldest(jobs.ranked, 0)) : plainBytes;
  }

  /** All takes that arrive before the next commit see the same jobs, so one small job must not hide the large ones behind it. */
  #bytesOfOldest(map: KeyedMap, firstId: number): number {
    const { key } = this.#cursor;
    let [count, bytes, firstBytes] = [0, 0, 0];
    for (key.id = firstId; count < SAMPLED_JOBS && key.seekIn(map); key.id++) {
      if (count++ === 0) firstBytes = map.entry.valueBytes;
      bytes += map.entry.valueBytes;
    }
    return count === 0 ? 0 : Math.max(firstBytes, Math.ceil(bytes / count));
  }

  /** Returns how many jobs of a push workers could probably take at once. */
  supplies(op: number, { delayMs, key, name, runAtMs, values }: QueueCommand): number {
    const job = this.#cursor;
    const { queue } = job;
    const count = op === QueueOp.push ? 1 : values.number;
    if (delayMs.number > 0 || runAtMs.isGiven) return 0;
    if (!this.#jobs.findQueue(job, name)) return count;
    if (op === QueueOp.push && key.isGiven && this.#jobs.keys.idOf(job.key.queue, key) > 0) return 0;
    // If jobs wait although workers do, a limit of the queue or of a group holds them back.
    return queue.count(State.waiting) > 0 ? 0 : Math.min(count, queue.freeSlots);
  }

  #writeInfo({ key, queue }: JobCursor, out: ByteWriter): void {
    writeArrayHeader(out, 2);
    writeArrayHeader(out, STATES.length);
    for (const state of STATES) writeUint(out, queue.count(state));
    const first = HEAD_SETTINGS.map((name) => queue.get(Head[name]));
    const policy = this.#jobs.policies.find(key);
    const rules = RULE_SETTINGS.map((name) => (queue.hasRules ? queue.rules.get(Rule[name]) : 0));
    const later = POLICY_SETTINGS.map((name) => policy?.get(Policy[name]) ?? 0);
    const maxRuns = this.#jobs.runCounts.ofQueue(key, QueueRuns.maxRuns);
    // The answer ends with the last kind of settings that the queue uses.
    const used = [true, queue.hasRules, policy !== null, maxRuns > 0].lastIndexOf(true);
    const settings = [first, rules, later, [maxRuns]].slice(0, used + 1).flat();
    writeArrayHeader(out, settings.length);
    for (const setting of settings) writeUint(out, setting);
  }

  #listQueues(job: JobCursor, command: QueueCommand, out: ByteWriter, nowMs: number): void {
    const { after, details, limit, prefix } = command;
    const { queue } = job;
    const names = this.#jobs.queues.cursor(prefixRange(prefix.text, after.isGiven ? after.text : null));
    const write = (): void => {
      job.key.queue = queue.open(names.entry).get(Head.number);
      this.#writeRow(job, names.key.buffer.subarray(0, names.key.position), details.number === 1, out, nowMs);
    };
    writeQueuePage(out, limit, () => names.next(), write);
  }

  #writeRow(job: JobCursor, name: Uint8Array, withDetails: boolean, out: ByteWriter, nowMs: number): void {
    writeArrayHeader(out, 1 + STATES.length + (withDetails ? 5 : 0));
    writeStrBytes(out, name, 0, name.length);
    for (const state of STATES) writeUint(out, job.queue.count(state));
    if (withDetails) this.#writeDetails(job, out, nowMs);
  }

  #writeDetails(job: JobCursor, out: ByteWriter, nowMs: number): void {
    const { queue } = job;
    writeBool(out, queue.isPaused);
    writeUint(out, Math.max(0, nowMs - (this.#waitingSinceMs(job) || nowMs)));
    writeUintOrNil(out, queue.stat(Stat.lastTakenMs) || null);
    writeArrayHeader(out, TOTALS.length);
    for (const total of TOTALS) writeUint(out, queue.stat(total));
    if (queue.get(Head.schedules) === 0) writeArrayHeader(out, 0);
    else this.#schedules.list(job, 'summary', out, nowMs);
  }

  /**
   * Returns since when the oldest job has waited; 0 if none does, or if that is not known. Jobs do not store this. It
   * cannot be before the first of them was pushed, nor before the queue last had no waiting job: so the day for which a
   * job was delayed does not count.
   */
  #waitingSinceMs({ key, queue }: JobCursor): number {
    if (queue.count(State.waiting) === 0) return 0;
    const ids = [this.#jobs.mapOf(State.waiting), this.#jobs.ranked].map((map) => {
      key.id = 0;
      return key.seekIn(map) ? key.id : Infinity;
    });
    return Math.max(this.#moves.pushTimes.timeOf(Math.min(...ids)) ?? 0, queue.stat(Stat.waitingSinceMs));
  }

  #listCancelled(job: JobCursor, out: ByteWriter): void {
    const { key } = job;
    writeArrayHeader(out, 2);
    writeUint(out, this.#cancelledVersion(job));
    key.id = 0;
    writeList(
      out,
      MAX_CANCELLED,
      () => key.seekIn(this.#jobs.cancelled),
      () => writeUint(out, key.id++),
    );
  }

  /** It is 0 while workers have no cancelled job, so that cancelling a waiting job does not wake them. */
  #cancelledVersion({ key, queue }: JobCursor): number {
    key.id = 0;
    const { cancelled } = this.#jobs;
    return cancelled.count > 0 && key.seekIn(cancelled) ? queue.stat(Stat.cancelled) : 0;
  }

  #listGroups(job: JobCursor, { after, limit, prefix }: QueueCommand, out: ByteWriter): void {
    const { key } = job;
    const { groups } = this.#jobs;
    const { ids } = groups;
    const from = after.isGiven ? ids.keyOf(key.queue, after) : null;
    const names = ids.map.cursor(prefixRange(ids.keyOf(key.queue, prefix), from));
    const write = (): void => {
      const group = groups.find(job, get48(names.entry.page, names.entry.headAt));
      const isPaused = groups.isPaused(group);
      writeArrayHeader(out, isPaused ? 8 : 7);
      writeTextOrNil(out, groups.nameOf(group));
      for (const field of [Group.waiting, Group.taken, Group.jobs, Group.started])
        writeUint(out, group.get(field));
      writeUint(out, group.limit(Group.maxTaken, Rule.groupMaxTaken));
      writeUint(out, group.limit(Group.perMinute, Rule.groupPerMinute));
      if (isPaused) writeBool(out, true);
    };
    writeQueuePage(out, limit, () => names.next(), write);
  }

  #listFailed(job: JobCursor, { after, limit }: QueueCommand, out: ByteWriter): void {
    const jobs = this.#jobs;
    const { body } = job;
    writeQueuePage(out, limit, jobsAfter(job, [jobs.mapOf(State.failed)], after), () => {
      jobs.read(job, State.failed);
      jobs.readBody(job);
      writeArrayHeader(out, 5);
      for (const number of [job.key.id, job.tries, job.timeMs]) writeUint(out, number);
      writeStrBytes(out, body.buffer, job.prefix.start, job.valueAt);
      out.bytes(body.buffer, job.valueAt, body.position);
    });
  }

  #listJobs(
    job: JobCursor,
    state: (typeof JOB_STATES)[number],
    command: QueueCommand,
    out: ByteWriter,
  ): void {
    writeQueuePage(out, command.limit, jobsAfter(job, mapsOf(this.#jobs, state), command.after), () => {
      this.#answers.read(job);
      this.#answers.write(job, out);
    });
  }
}

/** Returns a function that points the cursor to the next job of its queue in these maps, or returns false. */
function jobsAfter({ key }: JobCursor, maps: readonly KeyedMap[], after: Slot): () => boolean {
  let last = Math.min(after.number, JOB_IDS_END);
  return () => {
    const ids = maps.map((map) => {
      key.id = last + 1;
      return key.seekIn(map) ? key.id : Infinity;
    });
    last = Math.min(...ids);
    if (last < Infinity) key.id = last;
    return last < Infinity;
  };
}

/** Writes `[more, [element, …]]`. */
function writeQueuePage(out: ByteWriter, limit: Slot, next: () => boolean, write: () => void): void {
  writeArrayHeader(out, 2);
  writePage(out, limit.isGiven ? limit.number : DEFAULT_PAGE_LENGTH, next, write);
}
