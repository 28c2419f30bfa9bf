import { type Runtime, systemRuntime } from '../../lib/util/runtime.ts';

const TICK_MS = 10;
/** Less than a quarter of the election timeouts in these tests, at which a node counts a stall. */
const MAX_STEP_MS = 40;

/**
 * A simulation in the same process replaces `performance.now`. Its time would set this clock back, below zero, where a
 * leader proposes nothing.
 */
function hostNow(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

let steadyMs = 0;
let readAtMs = hostNow();

function now(): number {
  const realMs = hostNow();
  steadyMs += Math.min(realMs - readAtMs, MAX_STEP_MS);
  readAtMs = realMs;
  return steadyMs;
}

setInterval(now, TICK_MS).unref();

/**
 * Real time without the periods in which this process stood still. Use it for nodes that share a process if the test
 * depends on who leads: on the system's clock, one long pause starts an election and marks every node as unhealthy.
 * To a node, a pause looks like a suspended host, so tests of leases and bounded reads need the system's clock.
 */
export const steadyClock: Runtime = {
  ...systemRuntime,
  now,
  timer: (delayMs, callback, letsExit) => {
    const dueMs = now() + delayMs;
    const check = (): void => {
      const leftMs = dueMs - now();
      if (leftMs > 0) cancel = systemRuntime.timer(leftMs, check, letsExit);
      else callback();
    };
    let cancel = systemRuntime.timer(delayMs, check, letsExit);
    return () => cancel();
  },
};
