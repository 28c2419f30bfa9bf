import { leastPauseMs } from './limits.ts';

export const DEFAULT_BACKOFF = { backoffMs: 1000, maxBackoffMs: 3_600_000 } as const;
/** With the default backoff, a postponed job runs within this time after an outage of any length. */
const DEFAULT_POSTPONED_MS = 60_000;

/** What decides the pause between two attempts of a job. */
export interface Backoff {
  readonly backoffMs: number;
  readonly maxBackoffMs: number;
  readonly jitterPercent: number;
}

/** Returns the pause after a job's failure. It affects results, so it must never change. */
export function pauseMs(
  { backoffMs, maxBackoffMs, jitterPercent }: Backoff,
  id: number,
  tries: number,
): number {
  // Jitter comes after the ceiling: otherwise all jobs that have reached it would come in one wave again.
  const fullMs = Math.min(backoffMs * 2 ** Math.min(tries - 1, 32), maxBackoffMs);
  return fullMs - Math.floor((fullMs * jitterPercent * scatter(id, tries)) / 100);
}

/** Returns the pause of a postponed job after so many interruptions. It must never change either. */
export function postponedMs(backoff: Backoff, id: number, interruptions: number): number {
  const isDefault =
    backoff.backoffMs === DEFAULT_BACKOFF.backoffMs && backoff.maxBackoffMs === DEFAULT_BACKOFF.maxBackoffMs;
  const own = isDefault ? { ...backoff, maxBackoffMs: DEFAULT_POSTPONED_MS } : backoff;
  return Math.max(pauseMs(own, id, interruptions), leastPauseMs(interruptions));
}

/** Returns a number in [0, 1) that looks random, and is the same on all replicas. This is the finalizer of MurmurHash3. */
function scatter(id: number, tries: number): number {
  let hash = id ^ Math.imul(tries, 0x9e3779b9);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return ((hash ^ (hash >>> 16)) >>> 0) / 2 ** 32;
}
