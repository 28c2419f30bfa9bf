import { skippedAhead } from '../../../machine/sessions/restoration.ts';
import { MAX_TRIES } from '../limits.ts';
import { NOTHING } from './attempts/job-record.ts';
import type { OriginalJob } from './attempts/original-job.ts';
import { JobRuns } from './attempts/run-counts.ts';
import type { JobCursor } from './job-cursor.ts';
import { JOB_AT, KEY_END, type Text } from './job-key.ts';
import type { JobMoves } from './job-moves.ts';
import type { JobStore } from './job-store.ts';
import { State } from './queue-head.ts';
import { Policy } from './queue-policies.ts';

/** The steps of a `push` that differ if it restores an `OriginalJob`. Each takes a cursor that points to the queue. */
export class JobRestorer {
  readonly #jobs: JobStore;
  readonly #moves: JobMoves;

  constructor(jobs: JobStore, moves: JobMoves) {
    this.#jobs = jobs;
    this.#moves = moves;
  }

  /** Returns the original ID if it is free, and otherwise the next one, so that a restore never replaces anything. */
  chooseId(job: JobCursor, { id }: OriginalJob, nowMs: number): number {
    const jobs = this.#jobs;
    const { lastId } = this.#moves;
    // Earlier levels reset `lastId` when a namespace was dropped. The second bound prevents a client from exhausting the IDs.
    if (id === 0 || id > Math.max(lastId, skippedAhead(0, 0, nowMs).idFloor)) return lastId + 1;
    job.key.id = id;
    const isUsed =
      jobs.readAny(job) || jobs.readResult(job) || jobs.schedules.find(job.key.bytes, JOB_AT, KEY_END);
    return isUsed ? lastId + 1 : id;
  }

  /** Like `JobMoves.push`. The ID of `original` must come from `chooseId`. */
  add(
    job: JobCursor,
    original: OriginalJob,
    nowMs: number,
    delayMs: number,
    key: Text | null,
    { bytes, start, end }: Text,
  ): void {
    const { attempts, freeRuns, id, lastReason, omitted } = original;
    const state = delayMs > 0 ? State.delayed : State.waiting;
    // The next take increments the count, which must not overflow.
    const tries = Math.min(original.tries, MAX_TRIES - 1);
    this.#moves.assignId(job, id, nowMs);
    this.#jobs.onFate?.(job, 'restored');
    this.#jobs.add(job, state, nowMs + delayMs, key, bytes, start, end, tries);
    this.#jobs.runCounts.set(job, JobRuns.free, freeRuns);
    if (attempts.length + omitted > 0)
      job.editRecord().write({ key: NOTHING, group: NOTHING, omitted, attempts });
    if (lastReason.length > 0) job.extras.note({ reason: lastReason });
  }

  /** Returns the original time of a failure, unless `keepFailedMs` would then remove the restored job immediately. */
  failedMsOf({ key }: JobCursor, { failedMs }: OriginalJob, nowMs: number): number {
    const keepMs = this.#jobs.policies.find(key)?.get(Policy.keepFailedMs) || Infinity;
    return failedMs > 0 && failedMs + keepMs > nowMs ? Math.min(failedMs, nowMs) : nowMs;
  }
}
