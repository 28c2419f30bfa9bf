import type { PairBug } from '../../sim/known-bugs/pair-bugs.ts';

const BULLMQ = 'extensions/bullmq/bullmq.workload';
const WORKER_CALLS = 'extensions/bullmq/client/worker-calls';

export const bugs: readonly PairBug[] = [
  {
    name: "the calls of BullMQ's handlers time out in an outage",
    seenIn: 'here',
    change: [
      [
        'extensions/bullmq/client/queue-link',
        "role === 'worker' ? FOREVER_MS : (connection.timeoutMs ?? FOREVER_MS)",
        "role === 'worker' ? 5000 : FOREVER_MS",
      ],
      [WORKER_CALLS, '!isRetryable(error)', 'true'],
      [WORKER_CALLS, 'isOfJob(first)', 'true'],
    ],
    file: BULLMQ,
    workload: 'BullMQ: jobs that report progress',
    event: 'no majority for a minute',
    failure: /jobs have failed permanently: \d+: no (leader|answer)/,
  },
  {
    name: "a full memory refuses the progress of BullMQ's jobs",
    seenIn: 'here',
    change: [
      ['extensions/bullmq/state/space-use', 'SUPPORTS.has(name)', 'false'],
      [
        'extensions/bullmq/state/space-use',
        'REPLACES.has(name)',
        "REPLACES.has(name) && name !== 'setProgress'",
      ],
      [WORKER_CALLS, "name === 'take' || this.closing !== undefined", 'true'],
      [WORKER_CALLS, 'isOfJob(first)', 'true'],
    ],
    file: BULLMQ,
    workload: 'BullMQ: jobs that report progress',
    event: 'memory full',
    failure: /jobs have failed permanently: \d+: the memory/,
  },
  {
    name: 'a new leader revives the lock of a BullMQ job whose completion was refused',
    seenIn: 'here',
    change: [['extensions/bullmq/state/worker-commands', 'holder === null && job.token !== null', 'false']],
    file: BULLMQ,
    workload: 'BullMQ: jobs that outlast their locks',
    event: 'leader killed',
    failure: /jobs have failed permanently: \d+: Missing lock/,
    foundBy: 3,
  },
];
