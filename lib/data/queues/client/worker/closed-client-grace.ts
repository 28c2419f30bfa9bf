import type { PartCalls } from '../../../../client/part-calls.ts';
import { movableClocks } from '../../../../util/movable-timer.ts';
import { isOfClosedClient, isUnrecoverable } from '../failure.ts';

/** Longer than process managers wait for a shutdown: 30 seconds in Kubernetes, and 90 in systemd. */
const GRACE_MS = 120_000;
/** The number of jobs in each `GRACE_MS` that get no grace, so that a bug in a single job fails like any other. */
const JOBS_WITHOUT_GRACE = 2;
const MAX_REMEMBERED = 100_000;

/**
 * A job in its last attempt or run cannot be postponed. Its slot pauses instead, so that the following jobs
 * do not fail in quick succession.
 */
export const LAST_RUN_REST_MS = 2000;

/**
 * Decides whether a job loses an attempt for using a closed client. The error may be a bug in the job, but it
 * also reaches every job when a program shuts down in the wrong order. Only a bug outlasts the grace period.
 */
export class ClosedClientGrace {
  readonly #calls: Pick<PartCalls, 'clusterId' | 'runtime'>;
  /** For each job or workflow step that has had the error: when its grace period ends. */
  readonly #endsMs = new Map<number | string, number>();
  #period = { endsMs: -Infinity, jobs: 0 };

  constructor(calls: Pick<PartCalls, 'clusterId' | 'runtime'>) {
    this.#calls = calls;
  }

  /** Whether the job or step with this ID is in its grace period. Repeating the call changes nothing. */
  excuses(id: number | string, error: unknown): boolean {
    if (!isOfClosedClient(error) || isUnrecoverable(error)) return false;
    const nowMs = movableClocks.get(this.#calls.clusterId?.() ?? '')?.() ?? this.#calls.runtime.now();
    const all = this.#endsMs;
    if (!all.has(id)) {
      if (nowMs >= this.#period.endsMs) this.#period = { endsMs: nowMs + GRACE_MS, jobs: 0 };
      all.set(id, ++this.#period.jobs > JOBS_WITHOUT_GRACE ? nowMs + GRACE_MS : -Infinity);
      if (all.size > MAX_REMEMBERED) all.delete(all.keys().next().value!);
    }
    return nowMs < all.get(id)!;
  }
}
