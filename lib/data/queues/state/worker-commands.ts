import type { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { Limits, Status } from '../../../../protocol/constants.ts';
import { DEFAULT_KEEP_RESULT_MS, MAX_BATCH_BYTES } from '../limits.ts';
import { QueueOp } from '../operations.ts';
import {
  msgpackEnd,
  patchWideArrayHeader,
  readUint,
  writeArrayHeader,
  writeNil,
  writeUint,
  writeWideArrayHeader,
} from '../../../bytes/msgpack-in-place.ts';
import { copyWords } from '../../../bytes/short-copy.ts';
import { refuseWith } from '../../../machine/shared/refusals.ts';
import type { ChangeMeta } from '../../../machine/state-machine.ts';
import type { JobCursor } from './job-cursor.ts';
import { JOB_IDS_END, UNGROUPED } from './job-key.ts';
import { type JobMoves, maxTriesOf } from './job-moves.ts';
import type { JobStore } from './job-store.ts';
import { FULL, refuse, writeTextOrNil, writeUintOrNil } from './queue-answers.ts';
import type { QueueCommand } from './queue-command.ts';
import { Head, State } from './queue-head.ts';

const NO_TRACE = new Uint8Array(0);
const NIL = Uint8Array.of(0xc0);

/** Carries out the commands of workers. Each method takes a cursor that points to the queue. */
export class WorkerCommands {
  readonly #jobs: JobStore;
  readonly #moves: JobMoves;

  constructor(jobs: JobStore, moves: JobMoves) {
    this.#jobs = jobs;
    this.#moves = moves;
  }

  /** Gives the next job to a worker, and writes it. Returns false if none can be taken. */
  #lease(
    job: JobCursor,
    { leaseMs }: QueueCommand,
    out: ByteWriter,
    { revision, timeMs }: ChangeMeta,
    withDetails: boolean,
  ): boolean {
    const jobs = this.#jobs;
    const { body, extras } = job;
    if (!this.#moves.leaseNext(job, timeMs, revision, leaseMs.number || job.queue.get(Head.leaseMs)))
      return false;
    const timeLimitMs = jobs.timeLimitMsOf(job);
    const keepResultMs = jobs.keepResultMsOf(job);
    const hasMaxTries = withDetails && jobs.level >= 3;
    const dueMs = jobs.runs.dueMsOf(job);
    const isPlain = !hasMaxTries && extras.group === UNGROUPED && timeLimitMs === 0 && keepResultMs === 0;
    const trace = extras.isStored ? extras.notes().trace : NO_TRACE;
    writeArrayHeader(out, isPlain ? 5 : !hasMaxTries ? 8 : trace.length > 0 ? 11 : dueMs === null ? 9 : 10);
    writeUint(out, job.key.id);
    writeUint(out, revision);
    writeUint(out, job.tries);
    writeUint(out, job.timeMs - timeMs);
    const { valueAt } = job;
    out.ensure(body.position - valueAt);
    copyWords(body.view, valueAt, body.position, out.view, out.position);
    out.position += body.position - valueAt;
    if (isPlain) return true;
    if (extras.group === UNGROUPED) writeNil(out);
    else writeTextOrNil(out, jobs.groups.find(extras.group));
    writeUintOrNil(out, timeLimitMs || null);
    writeUintOrNil(out, keepResultMs || null);
    if (!hasMaxTries) return true;
    writeUint(out, maxTriesOf(job));
    if (dueMs !== null || trace.length > 0) writeUintOrNil(out, dueMs);
    if (trace.length > 0) writeTextOrNil(out, trace);
    return true;
  }

  /** Like `#lease`, for up to `count` jobs. */
  leaseMany(job: JobCursor, command: QueueCommand, out: ByteWriter, meta: ChangeMeta): boolean {
    const start = out.position;
    writeWideArrayHeader(out, 0);
    let count = 0;
    while (
      count < command.count.number &&
      out.position - start < MAX_BATCH_BYTES &&
      this.#lease(job, command, out, meta, true)
    )
      count++;
    if (count === 0) {
      out.position = start;
      return false;
    }
    patchWideArrayHeader(out, start, count);
    this.#jobs.holders.add(job.key.queue, meta.revision, count);
    return true;
  }

  /** Like `lease`, for a `take`. Only the library asks for details: the callers of other APIs share a gateway's session. */
  leaseOne(job: JobCursor, command: QueueCommand, out: ByteWriter, meta: ChangeMeta): boolean {
    if (!this.#lease(job, command, out, meta, command.asksForDetails)) return false;
    if (command.asksForDetails) this.#jobs.holders.add(job.key.queue, meta.revision, 1);
    return true;
  }

  /** Carries out a worker's command about a job, if the worker still has the job. */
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
    const refusal = refusalOfReport(jobs, job, op, command, out);
    if (refusal !== null) return refusal;
    if (op === QueueOp.ack) return this.#ack(job, command, bytes, out, nowMs);
    /** How long until the job's next event; null: there is none. */
    let nextMs: number | null = null;
    if (op === QueueOp.fail) nextMs = moves.fail(job, nowMs, command.reason.text, command.final.number === 1);
    else if (op === QueueOp.giveBack) moves.giveBack(job, nowMs, command.delayMs.number);
    else if (extras.isCancelled) return refuseWith(out, Status.notFound, 'jobCancelled', job.key.id);
    else if (op === QueueOp.extend) nextMs = moves.extend(job, nowMs, command.leaseMs.number || job.leaseMs);
    else {
      jobs.touchJob(job.key);
      extras.reports++;
      extras.note({ progress: bytes.subarray(command.value.start, command.value.end) });
    }
    writeUintOrNil(out, nextMs);
    return Status.ok;
  }

  /**
   * Acknowledges each of the jobs that the worker still has, and whose result nobody wants. Writes the places of the others,
   * for which `ack` has more to do or to say.
   */
  ackMany(
    job: JobCursor,
    { values }: QueueCommand,
    bytes: Uint8Array,
    out: ByteWriter,
    nowMs: number,
  ): number {
    const jobs = this.#jobs;
    const start = out.position;
    writeWideArrayHeader(out, 0);
    let left = 0;
    for (let place = 0, at = values.start; 2 * place + 1 < values.number; place++) {
      const id = readUint(bytes, at, values.end);
      at = msgpackEnd(bytes, at, values.end, Limits.maxValueDepth);
      const token = readUint(bytes, at, values.end);
      at = msgpackEnd(bytes, at, values.end, Limits.maxValueDepth);
      job.key.id = id > 0 && id < JOB_IDS_END ? id : 0;
      if (isTakenWith(jobs, job, token) && jobs.keepResultMsOf(job) === 0) this.#moves.finish(job, nowMs);
      else {
        writeUint(out, place);
        left++;
      }
    }
    patchWideArrayHeader(out, start, left);
    return Status.ok;
  }

  /** Removes a job that was read. Keeps its result if it has one, or if one was asked for. */
  #ack(job: JobCursor, command: QueueCommand, bytes: Uint8Array, out: ByteWriter, nowMs: number): number {
    const jobs = this.#jobs;
    const { reason, value } = command;
    if (value.isGiven && !jobs.hasRoomFor(value.end - value.start)) return refuse(out, Status.limit, FULL);
    const keepResultMs = jobs.keepResultMsOf(job);
    // A push with the same key has asked for the result since the worker took the job.
    if (keepResultMs > 0 && !value.isGiven && command.hasResult.number === 1)
      return refuseWith(out, Status.empty, 'resultWanted', job.key.id);
    this.#moves.finish(job, nowMs);
    if (value.isGiven || keepResultMs > 0) {
      const untilMs = nowMs + (keepResultMs || DEFAULT_KEEP_RESULT_MS);
      job.isResultLost = !value.isGiven && reason.isGiven;
      if (value.isGiven) jobs.keepResult(job, untilMs, bytes, value.start, value.end);
      else if (reason.isGiven) jobs.keepResult(job, untilMs, reason.bytes, reason.start, reason.end);
      else jobs.keepResult(job, untilMs, NIL, 0, 1);
    }
    writeNil(out);
    return Status.ok;
  }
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
  if (op === QueueOp.ack && token !== 0 && token === job.extras.lateToken) return null;
  return refuse(out, Status.conflict, `the lease of job ${id} has ended: the job is no longer yours`);
}

/** Reads the job `job.key`, and returns whether a worker has it with this token. */
function isTakenWith(jobs: JobStore, job: JobCursor, token: number): boolean {
  return jobs.read(job, State.taken) && job.token === token;
}
