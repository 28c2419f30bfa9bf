import type { Bug } from './find-bugs.ts';

/** Bugs of queues, found by the simulator with workers that die and come back late. */
export const queueBugs: readonly Bug[] = [
  {
    name: 'a job goes with the worker that has taken it',
    seenIn: 'go-redis #697, Redis #949',
    file: 'data/queues/state/job-moves',
    change: [
      [
        'if (lease === null || isToBlame(lease) || this.#mustCount(job))',
        'if (true) this.#remove(job, nowMs); else if (false)',
      ],
    ],
    within: 30,
    foundBy: 2,
  },
  {
    name: 'a worker that wakes up late acknowledges the job of another one',
    seenIn: 'etcd #11457; BullMQ #3183',
    file: 'data/queues/state/worker-commands',
    change: [[' && job.token === token', '']],
    within: 100,
    foundBy: 2,
  },
  {
    name: 'a group keeps its turn as long as it has jobs',
    seenIn: 'a plausible mistake',
    file: 'data/queues/state/groups/job-groups',
    change: [
      [
        'useTurn(group, nowMs, level) {',
        'useTurn(group, nowMs, level) { return this.countAttempt(group, nowMs, level);',
      ],
    ],
    within: 10,
    foundBy: 2,
  },
  {
    name: 'jobs with a low priority overtake those without one',
    seenIn: 'a plausible mistake',
    file: 'data/queues/state/groups/job-groups',
    change: [['isAfterPlain ? 0 :', 'false ? 0 :']],
    within: 30,
    foundBy: 8,
  },
];
