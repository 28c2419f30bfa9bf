import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Limits, Status } from '../../../../protocol/constants.ts';
import { QueueLevel } from '../levels.ts';
import { QueueOp } from '../operations.ts';
import { msgpackEnd, writeUint } from '../../../bytes/msgpack-in-place.ts';
import { Note } from './attempts/job-record.ts';
import { JobRuns } from './attempts/run-counts.ts';
import type { JobCursor } from './job-cursor.ts';
import type { JobMoves } from './job-moves.ts';
import { JOB_BYTES, type JobStore } from './job-store.ts';
import { FULL, refuse } from './queue-answers.ts';
import type { QueueCommand } from './queue-command.ts';
import { Head, State } from './queue-head.ts';
import { MALFORMED_ORIGINAL, type OriginalJob, readOriginal } from './attempts/original-job.ts';
import { JobRestorer } from './job-restorer.ts';

const NO_REASON = new Uint8Array(0);

/** Applies `push` and `pushMany`. */
export class PushCommands {
  readonly #jobs: JobStore;
  readonly #moves: JobMoves;
  readonly #restorer: JobRestorer;

  constructor(jobs: JobStore, moves: JobMoves) {
    this.#jobs = jobs;
    this.#moves = moves;
    this.#restorer = new JobRestorer(jobs, moves);
  }

  /** `isThere`: whether the queue exists, in which case the cursor points to it. */
  apply(
    job: JobCursor,
    op: number,
    command: QueueCommand,
    bytes: Uint8Array,
    isThere: boolean,
    out: ByteWriter,
    nowMs: number,
  ): number {
    const jobs = this.#jobs;
    const moves = this.#moves;
    const { runAtMs } = command;
    const isOne = op === QueueOp.push;
    const value = isOne ? command.value : command.values;
    const count = isOne ? 1 : value.number;
    const key = isOne && command.key.isGiven ? command.key : null;
    const isDebounced = isOne && command.debounce.number === 1;
    const fault = faultOfPush(op, command);
    if (fault !== null) return refuse(out, Status.badCommand, fault);
    let original = isOne && command.original.isGiven ? readOriginal(bytes, command.original) : undefined;
    if (original === null) return refuse(out, Status.badCommand, MALFORMED_ORIGINAL);
    let delayMs = runAtMs.isGiven ? Math.max(0, runAtMs.number - nowMs) : command.delayMs.number;
    const holderId = key !== null && isThere ? jobs.keys.idOf(job.key.queue, key) : 0;
    const isHeld = holderId > 0 && command.waitsForKey.number === 1;
    const sameId = isHeld ? 0 : holderId;
    if (sameId > 0) {
      job.key.id = sameId;
      if (!isDebounced && !jobs.isEnding(job.key)) return this.#join(job, command, out);
      jobs.readAny(job);
    }
    if (!jobs.hasRoomFor(value.end - value.start + count * JOB_BYTES)) return refuse(out, Status.limit, FULL);
    if (!isThere) jobs.createQueue(job, command.name);
    const { queue } = job;
    const isNew = sameId === 0 || job.state === State.taken;
    if (isNew && !queue.hasRoomFor(count))
      return refuse(out, Status.limit, `the queue has reached its limit of ${queue.get(Head.maxJobs)} jobs`);
    original &&= sameId > 0 ? undefined : { ...original, id: this.#restorer.chooseId(job, original, nowMs) };
    writeUint(out, original?.id ?? (isNew ? moves.lastId + 1 : sameId));
    if (isDebounced && !command.failedTries.isGiven) jobs.formerKeys.supersede(job.key.queue, command.key);
    let firstPushMs: number | null = null;
    if (isOne && command.maxWaitMs.isGiven) {
      firstPushMs = (isNew ? null : job.record.get(Note.firstPushMs)) ?? nowMs;
      delayMs = Math.max(0, Math.min(delayMs, firstPushMs + command.maxWaitMs.number - nowMs));
    }
    if (sameId > 0) {
      this.#debounce(job, command, bytes, nowMs, delayMs, firstPushMs);
      return Status.ok;
    }
    this.#readOptions(job, command, count);
    this.#add(job, command, isOne, bytes, original, isHeld ? null : key, nowMs, delayMs, firstPushMs);
    if (isOne) this.#markAdded(job, command, original, isHeld, nowMs);
    return Status.ok;
  }

  /** Adds a job for each value, with the options that `#readOptions` has read. */
  #add(
    job: JobCursor,
    command: QueueCommand,
    isOne: boolean,
    bytes: Uint8Array,
    original: OriginalJob | undefined,
    key: QueueCommand['key'] | null,
    nowMs: number,
    delayMs: number,
    firstPushMs: number | null,
  ): void {
    const { start, end } = isOne ? command.value : command.values;
    const count = isOne ? 1 : command.values.number;
    const { maxRuns } = command;
    const isNoted = hasNotes(command, firstPushMs);
    for (let at = start, i = 0; i < count; i++) {
      const next = count === 1 ? end : msgpackEnd(bytes, at, end, Limits.maxValueDepth);
      if (original === undefined) this.#moves.push(job, nowMs, delayMs, key, bytes, at, next);
      else this.#restorer.add(job, original, nowMs, delayMs, key, { bytes, start: at, end: next });
      if (isNoted) noteOptions(job, command, firstPushMs);
      if (maxRuns.isGiven) this.#jobs.runCounts.set(job, JobRuns.maxRuns, maxRuns.number);
      at = next;
    }
  }

  /** Gives the job of a single `push` the state that the command asks for. `isHeld`: another job still has its key. */
  #markAdded(
    job: JobCursor,
    command: QueueCommand,
    original: OriginalJob | undefined,
    isHeld: boolean,
    nowMs: number,
  ): void {
    if (command.dueMs.isGiven) job.editRecord().set(Note.dueMs, command.dueMs.number);
    if (isHeld) this.#moves.markRetried(job, nowMs, command.key.text);
    if (command.failedTries.isGiven)
      this.#moves.markFailed(
        job,
        original === undefined ? nowMs : this.#restorer.failedMsOf(job, original, nowMs),
        command.failedTries.number,
        command.reason.isGiven ? command.reason.text : NO_REASON,
        command.debounce.number === 1,
      );
    if (original?.isReported === true) this.#jobs.notices.remove(job.key);
  }

  /** Answers a push with the job that has its key. If the push asks for the result, that job now keeps it. */
  #join(job: JobCursor, { keepResultMs }: QueueCommand, out: ByteWriter): number {
    const jobs = this.#jobs;
    const mayAsk = keepResultMs.isGiven && jobs.level >= QueueLevel.debounce;
    if (mayAsk && jobs.readAny(job) && keepResultMs.number > jobs.keepResultMsOf(job)) {
      job.extras.keepResultMs = keepResultMs.number;
      job.extras.write();
    }
    writeUint(out, job.key.id);
    return Status.ok;
  }

  /** Replaces the job that was read, or adds its successor. Any push does that for a job that `isEnding`. */
  #debounce(
    job: JobCursor,
    command: QueueCommand,
    bytes: Uint8Array,
    nowMs: number,
    delayMs: number,
    firstPushMs: number | null,
  ): void {
    if (command.debounce.number === 1) this.#moves.supersedeRunning(job);
    const { extras } = job;
    const { keepResultMs } = extras;
    const runningId = this.#moves.vacate(job);
    this.#readOptions(job, command, 1);
    // Whoever waits for the result of the replaced job gets that of the new one.
    if (runningId === 0 && keepResultMs > extras.keepResultMs) {
      extras.isStored = true;
      extras.keepResultMs = keepResultMs;
    }
    const { start, end } = command.value;
    this.#moves.replace(job, runningId, nowMs, delayMs, command.key, { bytes, start, end });
    if (command.maxRuns.isGiven) this.#jobs.runCounts.set(job, JobRuns.maxRuns, command.maxRuns.number);
    if (hasNotes(command, firstPushMs)) noteOptions(job, command, firstPushMs);
  }

  /** Makes the options of a push the extras of the `count` jobs that are added next. */
  #readOptions(job: JobCursor, command: QueueCommand, count: number): void {
    const { group, priority, maxTries, backoffMs, timeLimitMs, keepResultMs } = command;
    const { extras } = job;
    extras.clear();
    const isRanked = group.isGiven || priority.number !== 0;
    if (command.traceparent.isGiven) extras.beginWithTrace(command.traceparent.text);
    if (!(isRanked || maxTries.isGiven || backoffMs.isGiven || timeLimitMs.isGiven || keepResultMs.isGiven))
      return;
    const jobs = this.#jobs;
    extras.isStored = true;
    extras.priority = priority.number;
    extras.backoffMs = backoffMs.isGiven ? backoffMs.number : -1;
    extras.maxTries = maxTries.number;
    extras.timeLimitMs = timeLimitMs.number;
    extras.keepResultMs = keepResultMs.number;
    if (isRanked) jobs.withRules(job);
    if (!group.isGiven) return;
    const row = jobs.groups.openNamed(job, group);
    extras.group = row.key.id;
    row.countJobs(count);
  }
}

function hasNotes({ jitterPercent, maxBackoffMs }: QueueCommand, firstPushMs: number | null): boolean {
  return firstPushMs !== null || maxBackoffMs.isGiven || jitterPercent.isGiven;
}

/** Gives the job that was just added those options for which its extras have no place. */
function noteOptions(
  job: JobCursor,
  { jitterPercent, maxBackoffMs }: QueueCommand,
  firstPushMs: number | null,
): void {
  const record = job.editRecord();
  record.set(Note.firstPushMs, firstPushMs);
  if (maxBackoffMs.isGiven) record.set(Note.maxBackoffMs, maxBackoffMs.number);
  if (jitterPercent.isGiven) record.set(Note.jitterPercent, jitterPercent.number);
}

/** Says which options of a push do not go together; null if all do. */
export function faultOfPush(
  op: number,
  { debounce, delayMs, failedTries, key, maxWaitMs, runAtMs, waitsForKey }: QueueCommand,
): string | null {
  if (op === QueueOp.push && debounce.number === 1 && !key.isGiven) return 'A debounced job needs a key.';
  if (op === QueueOp.push && maxWaitMs.isGiven && debounce.number === 0)
    return 'Only a debounced job has a longest wait.';
  if (op === QueueOp.push && waitsForKey.number === 1 && (debounce.number === 1 || failedTries.isGiven))
    return 'A job that waits for its key is neither debounced nor failed.';
  return runAtMs.isGiven && delayMs.isGiven ? 'Give either a delay or a time to run at.' : null;
}
