import { setTimeout as delay } from 'node:timers/promises';

/**
 * Calls `send` at a fixed rate, whether or not earlier calls have ended, and tells it when each was due. A latency that
 * is timed from then includes a stall in every call that it delays, and up to a millisecond for the timer.
 */
export async function paced(
  ratePerS: number,
  seconds: number,
  send: (dueMs: number, number: number) => void,
): Promise<void> {
  const count = Math.round(ratePerS * seconds);
  const beganMs = performance.now();
  const dueMsOf = (number: number): number => beganMs + (number * 1000) / ratePerS;
  for (let sent = 0; sent < count;) {
    for (const nowMs = performance.now(); sent < count && dueMsOf(sent) <= nowMs; sent++)
      send(dueMsOf(sent), sent);
    await delay(1);
  }
}

/**
 * Calls `send` at random times, as the requests of independent users arrive, and tells it the time of the call. Resolves to
 * the number of calls. Those that fall due within one tick of the timer are made together.
 */
export async function atRandom(
  ratePerS: number,
  seconds: number,
  send: (sentMs: number, number: number) => void,
): Promise<number> {
  const count = Math.ceil(ratePerS * seconds);
  for (let sent = 0, dueMs = performance.now(); sent < count; sent++) {
    dueMs -= (Math.log(1 - Math.random()) * 1000) / ratePerS;
    const leftMs = dueMs - performance.now();
    if (leftMs > 0) await delay(leftMs);
    send(performance.now(), sent);
  }
  return count;
}
