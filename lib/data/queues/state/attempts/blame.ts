import { Sign, type Take } from './takes.ts';

/*
 * An attempt counts only if this job's handler ran and failed, or crashed its worker. If several jobs fail
 * together, none loses an attempt. They are retried in ever smaller groups, until the faulty job fails alone.
 * All of this affects results, so it must never change within a level.
 */

/** For `atOnce`: the job must be the only one of its worker. */
export const ALONE = 0;

/** Most crashes are no job's fault, such as a killed pod. From the level `runs` on, a job is suspected after this many. */
export const SUSPICIOUS_CRASHES = 2;

export interface EndedLease {
  readonly take: Take;
  /** How many jobs its worker had, this one included. */
  readonly company: number;
  /** How many suspected jobs a worker may run beside each other while it runs this one; null: it is not suspected. */
  readonly atOnce: number | null;
  /** When the present leader took over. */
  readonly leaderMs: number;
}

/** Whether the end of a lease counts as a failed attempt. */
export function isToBlame({ take, company, atOnce, leaderMs }: EndedLease): boolean {
  // Only a worker with a name has promised to say when a job begins, or to renew its leases.
  if (take.worker.length === 0) return company === 1;
  // A job that has not begun continues to the next rule: it may still have crashed its worker, for example
  // while its value was decoded.
  if (atOnce === ALONE && (take.signs & Sign.begun) !== 0) return true;
  const mayBeUnanswered = (take.signs & Sign.renewed) === 0 && leaderMs >= take.takenMs;
  return company === 1 && !mayBeUnanswered;
}

/**
 * Returns `atOnce` for a job that was not to blame. It falls to `ALONE` in the end, whatever happens: a job that kills the
 * leader with its worker would otherwise be excused forever.
 */
export function nextAtOnce({ company, atOnce }: EndedLease): number {
  return Math.min(company, atOnce ?? Infinity) <= 1 ? ALONE : smaller(company, atOnce);
}

/**
 * Returns the size of the next group, after one of this size has failed. Most first failures are nobody's
 * fault, such as a killed pod, and half the size costs little. After a second one, there probably is a faulty
 * job, and each round is expensive.
 */
export function smaller(size: number, before: number | null): number {
  return Math.max(1, Math.floor(before === null ? size / 2 : Math.min(size, before) / 4));
}
