import { performance } from 'node:perf_hooks';

interface Job {
  readonly end: string | null;
  readonly isReporting: boolean;
  readonly leaseMs: number;
}

/** A renewal is overdue after this time, or this share of a short lease. The worker may then be cut off. */
const OVERDUE_MS = 1000;
const OVERDUE_SHARE = 1 / 3;

/**
 * The renewals of one worker that have had no answer. A worker that was cut off for longer than its leases finds its own jobs
 * waiting again. If its take arrived before its acks, it would run the jobs that it has finished a second time.
 */
export class Renewals {
  readonly #sinceMs = new Map<Job, number>();

  /** Whether the worker may have lost a job that it is yet to report on. It then takes none. */
  get areOverdue(): boolean {
    if (this.#sinceMs.size === 0) return false;
    const nowMs = performance.now();
    for (const [job, sinceMs] of this.#sinceMs) {
      if (!isUnreported(job)) this.#sinceMs.delete(job);
      else if (job.end === 'lost' || nowMs - sinceMs >= Math.min(OVERDUE_MS, job.leaseMs * OVERDUE_SHARE))
        return true;
    }
    return false;
  }

  /** A renewal that is repeated counts from its first try. */
  sent(job: Job): void {
    if (!this.#sinceMs.has(job)) this.#sinceMs.set(job, performance.now());
  }

  /** A refusal is an answer, too. If it has ended the job, the late report is still to come. */
  answered(job: Job): void {
    if (job.end === null || !isUnreported(job)) this.#sinceMs.delete(job);
  }
}

/** A lost job whose handler still runs does not count: it may hang, and must not stop the other slots. */
function isUnreported(job: Job): boolean {
  return job.end === null || (job.end === 'lost' && job.isReporting);
}
