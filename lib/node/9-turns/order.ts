/** The order in which a node calls its hooks. Components are named by their fields in the layers. */
import type { HookOrder } from '../0-base/hooks/components.ts';

/** The components that each stage of a turn visits, if they are awake. `Turn` runs the stages in this order. */
export const TURN_STAGES = {
  /** Before the core is drained, so that what they propose or ask leaves in the same turn. */
  propose: [
    'health',
    'handOver',
    'deferredWrites',
    'activation',
    'earlyCalls',
    'pipeline',
    'machineTimer',
    'commitInterest',
  ],
  /** After entries were applied, unless a hold stops reads. */
  answerWaiting: ['waiting', 'waiters', 'deferredWrites'],
  answerPolls: ['polls'],
  /** After the replies have left. Add a new component at the end, unless another depends on its result. */
  maintain: [
    'paging',
    'dataRepair',
    'spaceWatcher',
    // The reclaimer uses the free space that the watcher has just reviewed.
    'reclaimer',
    'roleWatcher',
    'leadingTerm',
    'levelWatch',
    'logRepair',
    'quarantine',
    'fileWatch',
    'wallTimer',
    'keyCeiling',
    'memory',
    // This tells the peers what the components above have found.
    'reportSender',
    'sweeper',
    'recordRelease',
    'backlog',
    'peerBacklogs',
    'shortcut',
    'telemetry',
    'services',
    'links',
    'laggards',
    'stops',
    'successors',
  ],
  /** These may take long, because they resume the reading of sockets or start a snapshot. So they follow the last flush. */
  resume: ['admission', 'snapshots', 'rounds'],
} as const;

/** `dataRepair` and `services` are groups. They are listed even for hooks that no member has, so that a new one is not skipped. */
export const HOOK_ORDER: HookOrder = {
  peerUp: [
    'successors',
    'telemetry',
    'services',
    'reportSender',
    'wallClocks',
    'pauses',
    'links',
    'dataRepair',
  ],
  peerDown: ['telemetry', 'services', 'peerBacklogs', 'pauses', 'dataRepair'],
  snapshotInstalled: ['answers', 'dataRepair', 'services'],
  // `explain` appends these to the findings that it ranks itself.
  findings: ['links', 'wallClocks', 'services', 'readiness', 'peerBacklogs', 'holdWatch', 'machineFindings'],
};
