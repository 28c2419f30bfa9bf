import { type Runtime, systemRuntime } from '../../../lib/util/runtime.ts';

/** How many real milliseconds pass while the clock shows one. */
const SLOWER = 20;

/**
 * A clock on which little time passes, for tests in which no time limit may end. A process that gets only a small part of
 * a core may stand still for seconds.
 */
export const slowClock: Runtime = {
  ...systemRuntime,
  now: () => systemRuntime.now() / SLOWER,
  busyMs: () => systemRuntime.busyMs() / SLOWER,
  timer: (delayMs, callback) => systemRuntime.timer(delayMs * SLOWER, callback),
};
