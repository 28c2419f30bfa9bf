import { awakeMs } from './awake-clock.ts';

/** How long anything on a busy machine may take before a test gives up on it. */
export const PATIENCE_MS = 90_000;
const MIN_PAUSE_MS = 5;
const MAX_PAUSE_MS = 50;
/** Both grow with the time that has been waited, to five times as much after this time. */
const LONG_WAIT_MS = 2_000;

/**
 * Asks again and again until the answer is neither undefined, null nor false, and returns it.
 *
 * @param what said in the error when it never is; a function says how things stand by then
 */
export async function until<T>(
  what: string | (() => string),
  ask: () => T | undefined | null | false | Promise<T | undefined | null | false>,
  patienceMs: number = PATIENCE_MS,
): Promise<T> {
  const deadline = awakeMs() + patienceMs;
  const sinceMs = performance.now();
  for (;;) {
    const askedMs = performance.now();
    const answer = await ask();
    if (answer !== undefined && answer !== null && answer !== false) return answer;
    if (awakeMs() > deadline) {
      const text = typeof what === 'string' ? what : what();
      throw new Error(`waited ${patienceMs} ms in vain for: ${text}`);
    }
    // A query to other processes takes the processor from them, and so delays what it waits for.
    const pauseMs = 4 * (performance.now() - askedMs);
    const growth = 1 + 4 * Math.min((askedMs - sinceMs) / LONG_WAIT_MS, 1);
    await pause(Math.min(growth * MIN_PAUSE_MS + pauseMs, growth * MAX_PAUSE_MS));
  }
}

export function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
