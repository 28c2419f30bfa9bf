import type { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import { writeValue } from '../../../../../protocol/msgpack/msgpack.ts';
import { writeArrayHeader, writeNil, writeText, writeUint } from '../../../../bytes/msgpack-in-place.ts';
import { JOB_STATES } from '../../operations.ts';
import { type Attempt, NOTHING } from '../attempts/job-record.ts';
import { cleared, type JobCursor } from '../job-cursor.ts';
import { JOB_AT, KEY_END } from '../job-key.ts';
import type { JobStore } from '../job-store.ts';
import type { PushTimes } from '../push-times.ts';
import { writeTextOrNil, writeUintOrNil } from '../queue-answers.ts';
import { State, STATES } from '../queue-head.ts';
import { ASIDE_MS } from '../successors.ts';

/** Writes single jobs as queries answer them. */
export class JobAnswers {
  readonly #jobs: JobStore;
  readonly #pushTimes: PushTimes;

  constructor(jobs: JobStore, pushTimes: PushTimes) {
    this.#jobs = jobs;
    this.#pushTimes = pushTimes;
  }

  /** Reads the job `job.key`, also if it is done: its state is null then. */
  read(job: JobCursor): boolean {
    return this.#jobs.readAny(job) || this.#jobs.readResult(job);
  }

  /** Writes a job that was read. With `nowMs`, its attempts follow. */
  write(job: JobCursor, out: ByteWriter, nowMs: number | null = null): void {
    const jobs = this.#jobs;
    const { body, extras, key, state } = job;
    const notes = extras.notes();
    const history = nowMs === null ? null : jobs.attempts.read(job);
    const formerKey = history === null || job.isKeyed ? NOTHING : jobs.keyOf(job);
    if (state === null) jobs.results.get(cleared(body), key.bytes, JOB_AT, KEY_END);
    else jobs.readBody(job);
    const prefix = body.buffer.subarray(job.prefix.start, job.valueAt);
    const value = body.buffer.subarray(job.valueAt, body.position);
    const isFailed = state === State.failed;
    const isLost = state === null && job.isResultLost;
    writeArrayHeader(out, history === null ? 14 : 17);
    writeUint(out, key.id);
    writeText(out, stateOf(job));
    writeUint(out, job.tries);
    writeUint(out, versionOf(job));
    writeUintOrNil(out, this.#pushTimes.timeOf(key.id));
    writeUintOrNil(out, state === State.waiting || isFailed || job.timeMs >= ASIDE_MS ? null : job.timeMs);
    writeUintOrNil(out, isFailed ? job.timeMs : null);
    writeTextOrNil(out, job.isKeyed ? prefix : formerKey);
    writeTextOrNil(out, state === null ? (history?.group ?? NOTHING) : jobs.groups.nameOfJob(job));
    writeValue(out, extras.priority);
    writeTextOrNil(out, isFailed ? prefix : isLost ? value : notes.reason);
    for (const encoded of [
      notes.progress,
      ...(state === null ? [NOTHING, isLost ? NOTHING : value] : [value, NOTHING]),
    ]) {
      if (encoded.length === 0) writeNil(out);
      else out.bytes(encoded);
    }
    if (history === null) return;
    writeUintOrNil(out, jobs.dueMsOf(job));
    writeArrayHeader(out, history.attempts.length);
    for (const attempt of history.attempts) writeAttempt(attempt, out, nowMs!);
    writeUint(out, history.omitted);
  }
}

export function stateOf(job: JobCursor): (typeof JOB_STATES)[number] {
  return JOB_STATES[indexOfState(job)]!;
}

/** Returns a number that changes with the state, the attempts and the progress of a job. */
export function versionOf(job: JobCursor): number {
  return (job.extras.reports * 2 ** 16 + job.tries) * 8 + indexOfState(job);
}

/** Returns the index in `JOB_STATES`. */
function indexOfState({ state }: JobCursor): number {
  return state === null ? STATES.length : STATES.indexOf(state);
}

function writeAttempt(
  { outcome, startedMs, endedMs, worker, reason, log }: Attempt,
  out: ByteWriter,
  nowMs: number,
): void {
  writeArrayHeader(out, 6);
  writeText(out, outcome);
  writeUintOrNil(out, startedMs || null);
  writeUintOrNil(out, startedMs === 0 ? null : Math.max(0, (endedMs || nowMs) - startedMs));
  writeTextOrNil(out, worker);
  writeTextOrNil(out, reason);
  writeValue(out, Buffer.from(log).toString().split('\n').slice(0, -1));
}
