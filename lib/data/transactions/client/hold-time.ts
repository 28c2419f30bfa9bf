import { MAX_HOLD_MS } from '../operations.ts';

/** An attempt that takes this long is too expensive to lose three times, so its first commit asks for a hold. */
export const SLOW_MS = 500;
/** Time for the round trips of an attempt. */
const SPARE_MS = 500;
/** A hold may last this long even if the client's own timeout is shorter. */
const LEAST_LIMIT_MS = 2000;
/** The share of a call's time for which a hold may delay it. */
const SHARE = 0.8;

/**
 * Returns the longest useful hold. Rivals proceed before they time out, and usually have the same timeout
 * because they run the same program.
 */
function limitFor(callTimeoutMs: number): number {
  return Math.min(Math.max(Math.floor(SHARE * callTimeoutMs), LEAST_LIMIT_MS), MAX_HOLD_MS);
}

/**
 * Returns for how long the rivals of a function must be held back; 0 if they cannot be for long enough. The next attempt may
 * be slower than the last, but if its process dies, the rivals wait for the whole time.
 */
export function holdMsFor(tookMs: number, callTimeoutMs: number, leftMs: number): number {
  const limitMs = limitFor(callTimeoutMs);
  if (tookMs >= Math.min(limitMs, leftMs)) return 0;
  return Math.min(Math.ceil(Math.min(3 * tookMs, 1.5 * tookMs + 1000)) + SPARE_MS, limitMs);
}

/** Returns what the timeout of a slow transaction adds, whose last conflict was at `key`. */
export function tooSlowAdvice(tookMs: number, callTimeoutMs: number, key: string): string {
  const limitMs = limitFor(callTimeoutMs);
  const cause = `. Its function took ${Math.round(tookMs)} ms, during which other clients changed ${key}`;
  const remedy = 'Do slow work before the transaction';
  if (tookMs < limitMs)
    return `${cause}. ${remedy}, or raise its timeoutMs and that of the clients that write this data`;
  const raise = limitMs < MAX_HOLD_MS ? ', or raise the timeoutMs of all clients that write this data' : '';
  return `${cause}, and their writes can be delayed for only ${limitMs} ms. ${remedy}${raise}`;
}
