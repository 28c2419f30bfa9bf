import { Refusal } from '../state/calls.ts';
import { type Accepted, accepted } from './translate.ts';

/** A program that processes jobs by hand may never follow a refusal with a failure. Beyond this many, the oldest are dropped. */
const MAX_JOBS = 10_000;

/**
 * The jobs that a worker could not move, because their locks had ended.
 *
 * BullMQ follows such a refusal with a failure of the job, which Redis refuses too: the job then stalls, and runs again. Under
 * rules 1, a leader that begins between the two calls renews the lock, and a job that has succeeded would fail
 * permanently. Those rules are in force during an upgrade, so the failure is refused here.
 */
export class LostLocks {
  readonly #ids = new Set<string>();

  /** Returns the result of a command that needs the lock of an active job, or throws BullMQ's error. */
  accepted<T>(result: T, command: string, jobId: string | undefined): Accepted<T> {
    const ids = this.#ids;
    if (result === Refusal.noLock && ids.add(String(jobId)).size > MAX_JOBS)
      ids.delete(ids.keys().next().value!);
    return accepted(result, command, { jobId, state: 'active' });
  }

  /** Throws BullMQ's error if the reason for which an attempt fails is that its lock was lost. */
  check(command: string, jobId: string | undefined, token: string, reason: unknown): void {
    const isLost =
      this.#ids.delete(String(jobId)) && String(reason).startsWith(`Missing lock for job ${jobId}. `);
    if (isLost && token !== '0') accepted(Refusal.noLock, command, { jobId });
  }
}
