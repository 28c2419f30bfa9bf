import type { Bug } from './find-bugs.ts';

/** Bugs of clocks, found by `support/time-scenario.ts`. */
export const timeBugs: readonly Bug[] = [
  {
    name: "the cluster's clock hurries after wall clocks that were set",
    seenIn: 'here',
    file: 'node/0-base/clock/cluster-clock',
    change: [['SLEW = 0.001', 'SLEW = 0.5']],
    within: 10,
  },
  {
    name: "cron follows the leader's own clock",
    seenIn: 'here',
    file: 'node/1-sensors/clock/wall-clocks',
    change: [
      ['return Math.floor(atMs + this.#agreedAheadMs)', 'return Math.floor(this.#deps.runtime.wallNow())'],
    ],
    within: 10,
  },
];
