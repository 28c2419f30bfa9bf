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
