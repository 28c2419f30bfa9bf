import { performance } from 'node:perf_hooks';

export interface RenewedJob {
  readonly end: string | null;
  readonly isReporting: boolean;
  readonly leaseMs: number;
  hasLapsed(nowMs: number): boolean;
}

/** A renewal is overdue after this time, or this share of a short lease. The worker may then be cut off. */
const OVERDUE_MS = 1000;
const OVERDUE_SHARE = 1 / 3;

/**
 * The renewals of one worker that have had no answer. A worker that was cut off for longer than its leases finds its own jobs
 * waiting again. If its take arrived before its acks, it would run the jobs that it has finished a second time.
 */
export class Renewals {
  readonly #sinceMs = new Map<RenewedJob, number>();
  readonly #forbidden = new Set<RenewedJob>();

  /** Whether the worker may have lost a job that it is yet to report on. It then takes none. */
  get areOverdue(): boolean {
    if (this.#sinceMs.size + this.#forbidden.size === 0) return false;
    const nowMs = performance.now();
    for (const job of this.#forbidden) {
      if (!isUnreported(job)) this.#forbidden.delete(job);
      else if (job.hasLapsed(nowMs)) return true;
    }
    for (const [job, sinceMs] of this.#sinceMs) {
      if (!isUnreported(job)) this.#sinceMs.delete(job);
      else if (job.end === 'lost' || nowMs - sinceMs >= Math.min(OVERDUE_MS, job.leaseMs * OVERDUE_SHARE))
        return true;
    }
    return false;
  }

  /** A renewal that is repeated counts from its first try. */
  sent(job: RenewedJob): void {
    if (!this.#sinceMs.has(job)) this.#sinceMs.set(job, performance.now());
  }

  /** Notes a job that the client may not renew. When its lease ends, the worker's next take would bring it again. */
  forbid(job: RenewedJob): void {
    this.#forbidden.add(job);
  }

  /** A refusal is an answer, too. If it has ended the job, the late report is still to come. */
  answered(job: RenewedJob): void {
    if (job.end === null || !isUnreported(job)) this.#sinceMs.delete(job);
  }
}

/** A lost job whose handler still runs does not count: it may hang, and must not stop the other slots. */
function isUnreported(job: RenewedJob): boolean {
  return job.end === null || (job.end === 'lost' && job.isReporting);
}
