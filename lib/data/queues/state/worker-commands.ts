import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Limits, Status } from '../../../../protocol/constants.ts';
import { QueueLevel } from '../levels.ts';
import { DEFAULT_KEEP_RESULT_MS, MAX_BATCH_BYTES } from '../limits.ts';
import { QueueOp } from '../operations.ts';
import {
  msgpackEnd,
  patchWideArrayHeader,
  readUint,
  writeArrayHeader,
  writeBool,
  writeNil,
  writeStrBytes,
  writeUint,
  writeWideArrayHeader,
} from '../../../bytes/msgpack-in-place.ts';
import { copyWords } from '../../../bytes/short-copy.ts';
import { refuseWith } from '../../../machine/shared/refusals.ts';
import type { ChangeMeta } from '../../../machine/state-machine.ts';
import { ALONE } from './attempts/blame.ts';
import { Note, NOTHING } from './attempts/job-record.ts';
import { JobRuns } from './attempts/run-counts.ts';
import { Sign } from './attempts/takes.ts';
import type { JobCursor } from './job-cursor.ts';
import { JOB_IDS_END, UNGROUPED } from './job-key.ts';
import { type JobMoves, maxTriesOf } from './job-moves.ts';
import type { JobStore } from './job-store.ts';
import { FULL, refuse, writeTextOrNil, writeUintOrNil } from './queue-answers.ts';
import type { QueueCommand } from './queue-command.ts';
import { DEFAULTS, Head, State } from './queue-head.ts';

const NIL = Uint8Array.of(0xc0);
/** How many jobs without a run left one take moves to the failed ones. It must never change within a level. */
const USED_UP_AT_ONCE = 1000;

/** Applies the commands of workers. Each method takes a cursor that points to the queue. */
export class WorkerCommands {
  readonly #jobs: JobStore;
  readonly #moves: JobMoves;
  /** How many jobs without a run left the present take has met. */
  #usedUp = 0;

  constructor(jobs: JobStore, moves: JobMoves) {
    this.#jobs = jobs;
    this.#moves = moves;
  }

  /** Gives the job of `readNext` to a worker, and writes it. */
  #lease(
    job: JobCursor,
    { byHand, leaseMs, worker }: QueueCommand,
    out: ByteWriter,
    { revision, timeMs }: ChangeMeta,
    withDetails: boolean,
  ): void {
    const jobs = this.#jobs;
    const { body, extras } = job;
    const atOnce = worker.isGiven && job.hasRecord ? job.record.get(Note.atOnce) : null;
    // A job that must run alone first waits for other jobs, and that wait must not count towards its time
    // limit.
    const keepsTime = worker.isGiven && (byHand.number !== 1 || atOnce === ALONE);
    this.#moves.lease(job, timeMs, revision, leaseMs.number || job.queue.get(Head.leaseMs), keepsTime);
    const timeLimitMs = jobs.timeLimitMsOf(job);
    const keepResultMs = jobs.keepResultMsOf(job);
    const hasMaxTries = withDetails && jobs.level >= QueueLevel.debounce;
    const dueMs = jobs.dueMsOf(job);
    const tellsOfKey = keepsTime && timeLimitMs > 0 && job.isKeyed;
    const isPlain = !hasMaxTries && extras.group === UNGROUPED && timeLimitMs === 0 && keepResultMs === 0;
    const trace = extras.isStored ? extras.notes().trace : NOTHING;
    const isLastRun = jobs.runCounts.areUsedUp(job);
    const details = isLastRun
      ? 5
      : tellsOfKey
        ? 4
        : atOnce !== null
          ? 3
          : trace.length > 0
            ? 2
            : dueMs !== null
              ? 1
              : 0;
    writeArrayHeader(out, isPlain ? 5 : hasMaxTries ? 9 + details : 8);
    writeUint(out, job.key.id);
    writeUint(out, revision);
    writeUint(out, job.tries);
    writeUint(out, job.timeMs - timeMs);
    const { valueAt } = job;
    jobs.lostBodies.answer(job);
    out.ensure(body.position - valueAt);
    copyWords(body.view, valueAt, body.position, out.view, out.position);
    out.position += body.position - valueAt;
    if (isPlain) return;
    if (extras.group === UNGROUPED) writeNil(out);
    else writeTextOrNil(out, jobs.groups.nameOfJob(job));
    writeUintOrNil(out, timeLimitMs || null);
    writeUintOrNil(out, keepResultMs || null);
    if (!hasMaxTries) return;
    writeUint(out, maxTriesOf(job));
    if (details >= 1) writeUintOrNil(out, dueMs);
    if (details >= 2) writeTextOrNil(out, trace);
    if (details >= 3) writeUintOrNil(out, atOnce);
    if (details >= 4) writeBool(out, tellsOfKey);
    if (details >= 5) writeBool(out, isLastRun);
  }

  /** Takes up to `count` jobs, and fewer if one of them is suspected. Returns false if none can be taken. */
  leaseMany(job: JobCursor, command: QueueCommand, out: ByteWriter, meta: ChangeMeta): boolean {
    const start = out.position;
    writeWideArrayHeader(out, 0);
    let count = 0;
    this.#usedUp = 0;
    for (let most = command.count.number; count < most && out.position - start < MAX_BATCH_BYTES; count++) {
      if (!this.#readNext(job, command, meta.timeMs)) break;
      if (job.hasRecord) most = Math.min(most, largestTakeOf(job));
      if (count >= most) break;
      this.#lease(job, command, out, meta, true);
    }
    if (count === 0) {
      out.position = start;
      return false;
    }
    patchWideArrayHeader(out, start, count);
    this.#jobs.holders.add(job.key.queue, meta.revision, count);
    this.#noteTake(command, meta, count);
    return true;
  }

  /**
   * Like `leaseMany`, for a `take`. Only the library asks for details: the callers of other APIs share a
   * gateway's session.
   */
  leaseOne(job: JobCursor, command: QueueCommand, out: ByteWriter, meta: ChangeMeta): boolean {
    this.#usedUp = 0;
    if (!this.#readNext(job, command, meta.timeMs)) return false;
    this.#lease(job, command, out, meta, command.asksForDetails || command.worker.isGiven);
    if (command.asksForDetails) this.#jobs.holders.add(job.key.queue, meta.revision, 1);
    if (command.worker.isGiven || job.leaseBeganMs !== meta.timeMs) this.#noteTake(command, meta, 1);
    return true;
  }

  /** Reads the next job for a take, and fails those before it that have no run left. Returns false if it gets none. */
  #readNext(job: JobCursor, { inAdvance }: QueueCommand, nowMs: number): boolean {
    const { runCounts } = this.#jobs;
    for (; this.#usedUp < USED_UP_AT_ONCE && this.#moves.readNext(job); this.#usedUp++) {
      // A take that was sent in advance may be from a worker that has frozen since. No job may fail permanently because of that.
      if (!runCounts.areUsedUp(job))
        return inAdvance.number !== 1 || (job.tries + 1 < maxTriesOf(job) && !runCounts.areUsedUp(job, 1));
      this.#moves.failUsedUp(job, nowMs);
    }
    return false;
  }

  #noteTake({ worker }: QueueCommand, meta: ChangeMeta, count: number): void {
    const { level, takes } = this.#jobs;
    if (level >= QueueLevel.attempts) takes.add(meta.revision, count, meta.timeMs, worker);
  }

  /** Claims up to `count` notices of failed jobs, and writes those jobs. Returns false if there are none. */
  claimNotices(job: JobCursor, { count, leaseMs }: QueueCommand, out: ByteWriter, meta: ChangeMeta): boolean {
    const jobs = this.#jobs;
    const { body, key } = job;
    if (!jobs.notices.findFirst(key)) return false;
    const start = out.position;
    writeWideArrayHeader(out, 0);
    let claimed = 0;
    do {
      jobs.notices.claim(key, meta.timeMs + (leaseMs.number || DEFAULTS.leaseMs), meta.revision);
      jobs.read(job, State.failed);
      jobs.readBodyOrBlank(job);
      jobs.lostBodies.answer(job);
      writeArrayHeader(out, 10);
      for (const number of [key.id, meta.revision, job.tries, job.timeMs]) writeUint(out, number);
      writeStrBytes(out, body.buffer, job.prefix.start, job.valueAt);
      out.bytes(body.buffer, job.valueAt, body.position);
      writeTextOrNil(out, jobs.keyOf(job));
      writeTextOrNil(out, jobs.groups.nameOfJob(job));
      writeUintOrNil(out, jobs.dueMsOf(job));
      writeTextOrNil(out, job.extras.notes().trace);
    } while (
      ++claimed < count.number &&
      out.position - start < MAX_BATCH_BYTES &&
      jobs.notices.findFirst(key)
    );
    patchWideArrayHeader(out, start, claimed);
    return true;
  }

  /** Applies a worker's command about a job, if the worker still has the job. */
  report(
    job: JobCursor,
    op: number,
    command: QueueCommand,
    bytes: Uint8Array,
    out: ByteWriter,
    nowMs: number,
  ): number {
    const jobs = this.#jobs;
    const moves = this.#moves;
    const { extras } = job;
    const { delayMs, lines, reason } = command;
    const refusal = refusalOfReport(jobs, job, op, command, out);
    if (refusal !== null) return refusal;
    if (op === QueueOp.ack) return this.#ack(job, command, bytes, out, nowMs);
    /** How long until the job's next event; null: there is none. */
    let nextMs: number | null = null;
    if (op === QueueOp.fail)
      nextMs = moves.fail(job, nowMs, reason.text, command.final.number === 1, command.together.number);
    else if (op === QueueOp.giveBack) {
      const how = {
        delayMs: delayMs.number,
        reason: reason.text,
        isUnstarted: command.unstarted.number === 1,
        isPostponed: command.postponed.number === 1,
        together: command.together.number,
      };
      const pauseMs =
        job.state === State.taken ? moves.giveBack(job, nowMs, how) : moves.giveBackLate(job, nowMs, how);
      if (how.isPostponed) nextMs = pauseMs;
    } else if (extras.isCancelled) return refuseWith(out, Status.notFound, 'jobCancelled', job.key.id);
    else if (op === QueueOp.extend) {
      jobs.takes.note(job.token, Sign.renewed | (command.begins.number === 1 ? Sign.begun : 0));
      if (command.isFailing.number === 1) jobs.runCounts.set(job, JobRuns.isFailing, 1);
      nextMs = moves.extend(job, nowMs, command.leaseMs.number || job.leaseMs);
    } else if (lines.isGiven) {
      jobs.takes.note(job.token, Sign.renewed);
      jobs.attempts.addLines(job, lines.text);
    } else {
      jobs.touchJob(job.key);
      extras.reports++;
      extras.note({ progress: bytes.subarray(command.value.start, command.value.end) });
    }
    writeUintOrNil(out, nextMs);
    return Status.ok;
  }

  /**
   * Acknowledges each of the jobs that the worker still has or had last, and whose result nobody wants.
   * Writes the indexes of the other jobs, which need an `ack` of their own. With `ofFailed`, it confirms
   * notices in the same way.
   */
  ackMany(
    job: JobCursor,
    { ofFailed, values }: QueueCommand,
    bytes: Uint8Array,
    out: ByteWriter,
    nowMs: number,
  ): number {
    const jobs = this.#jobs;
    const start = out.position;
    writeWideArrayHeader(out, 0);
    let left = 0;
    jobs.takes.gather(true);
    for (let place = 0, at = values.start; 2 * place + 1 < values.number; place++) {
      const id = readUint(bytes, at, values.end);
      at = msgpackEnd(bytes, at, values.end, Limits.maxValueDepth);
      const token = readUint(bytes, at, values.end);
      at = msgpackEnd(bytes, at, values.end, Limits.maxValueDepth);
      job.key.id = id > 0 && id < JOB_IDS_END ? id : 0;
      const isSettled =
        ofFailed.number === 1 ? jobs.notices.confirm(job.key, token) : this.#finishPlain(job, token, nowMs);
      if (isSettled) continue;
      writeUint(out, place);
      left++;
    }
    jobs.takes.gather(false);
    patchWideArrayHeader(out, start, left);
    return Status.ok;
  }

  #finishPlain(job: JobCursor, token: number, nowMs: number): boolean {
    const jobs = this.#jobs;
    // Accept late acks here too. The worker's next take follows this command, and would get the job again
    // before a separate `ack` arrived.
    const mayAck =
      isTakenWith(jobs, job, token) ||
      (jobs.level >= QueueLevel.attempts && jobs.readAny(job) && wasLastTakenWith(job, token));
    const isPlain = mayAck && jobs.keepResultMsOf(job) === 0;
    if (isPlain) this.#moves.finish(job, nowMs);
    return isPlain;
  }

  /** Removes a job that was read. Keeps its result if it has one, or if one was asked for. */
  #ack(job: JobCursor, command: QueueCommand, bytes: Uint8Array, out: ByteWriter, nowMs: number): number {
    const jobs = this.#jobs;
    const { reason, value } = command;
    if (value.isGiven && !jobs.hasRoomFor(value.end - value.start)) return refuse(out, Status.limit, FULL);
    const keepResultMs = jobs.keepResultMsOf(job);
    const hasRecords = jobs.level >= QueueLevel.attempts;
    // Whoever was told that the job is cancelled must not find it done afterwards.
    const isKept = (value.isGiven || keepResultMs > 0) && !(hasRecords && job.extras.isCancelled);
    // A push with the same key has asked for the result since the worker took the job.
    if (isKept && !value.isGiven && command.hasResult.number === 1)
      return refuseWith(out, Status.empty, 'resultWanted', job.key.id);
    if (isKept && hasRecords) this.#finishWithRecord(job, nowMs);
    else this.#moves.finish(job, nowMs);
    if (isKept) {
      const untilMs = nowMs + (keepResultMs || DEFAULT_KEEP_RESULT_MS);
      job.isResultLost = !value.isGiven && reason.isGiven;
      if (value.isGiven) jobs.keepResult(job, untilMs, bytes, value.start, value.end);
      else if (reason.isGiven) jobs.keepResult(job, untilMs, reason.bytes, reason.start, reason.end);
      else jobs.keepResult(job, untilMs, NIL, 0, 1);
    }
    writeNil(out);
    return Status.ok;
  }

  /** A job whose result is kept also keeps its attempts, and can be found by its key and its group. */
  #finishWithRecord(job: JobCursor, nowMs: number): void {
    const jobs = this.#jobs;
    const history = jobs.attempts.ended(job, 'done', nowMs);
    const key = jobs.keyOf(job);
    const group = job.extras.group === UNGROUPED ? NOTHING : Buffer.from(jobs.groups.nameOfJob(job));
    const dueMs = jobs.dueMsOf(job);
    this.#moves.finish(job, nowMs);
    jobs.formerKeys.keep(job, { ...history, key, group });
    if (dueMs !== null) job.record.set(Note.dueMs, dueMs);
  }
}

/** Returns the most jobs that a take may contain if it includes this job. */
function largestTakeOf({ record }: JobCursor): number {
  return Math.max(1, Math.min(record.get(Note.maxBatch) ?? Infinity, record.get(Note.atOnce) ?? Infinity));
}

/** Reads the job that a worker reports on. Unless the worker still has it, writes the refusal and returns its status. */
export function refusalOfReport(
  jobs: JobStore,
  job: JobCursor,
  op: number,
  command: QueueCommand,
  out: ByteWriter,
): number | null {
  const id = (job.key.id = command.id.number);
  const token = command.token.number;
  if (isTakenWith(jobs, job, token)) return null;
  if (!jobs.readAny(job))
    return refuse(out, Status.notFound, `there is no job ${id}: it was acknowledged or discarded`);
  // If the work is done and nobody else has begun it, there is no reason to do it again.
  const mayBeLate = op === QueueOp.ack || (op === QueueOp.giveBack && jobs.level >= QueueLevel.attempts);
  if (mayBeLate && wasLastTakenWith(job, token)) return null;
  return refuse(out, Status.conflict, `the lease of job ${id} has ended: the job is no longer yours`);
}

/** Whether the lease with this token has ended, and nobody has taken or replaced the job since. */
function wasLastTakenWith(job: JobCursor, token: number): boolean {
  return token !== 0 && token === job.extras.lateToken;
}

/** Reads the job `job.key`, and returns whether a worker has it with this token. */
function isTakenWith(jobs: JobStore, job: JobCursor, token: number): boolean {
  return jobs.read(job, State.taken) && job.token === token && !job.holdsPlace;
}
