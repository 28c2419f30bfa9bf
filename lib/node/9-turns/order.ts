/** The order in which a node calls its hooks. Components are named by their fields in the layers. */
import type { HookOrder } from '../0-base/hooks/components.ts';

/** The `turn` hooks that run first, directly after the pager has done its work. */
export const STORAGE_TURNS: readonly string[] = [
  'dataRepair',
  // The reclaimer uses the free space that the watcher has just reviewed.
  'spaceWatcher',
  'reclaimer',
];

/** The `turn` hooks that run next, before the node expires requests and releases memory. */
export const GUARD_TURNS: readonly string[] = [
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
];

/** `dataRepair` and `services` are groups. They are listed even for hooks that no member has, so that a new one is not skipped. */
export const HOOK_ORDER: HookOrder = {
  // These run last. Add a new component here, unless one of those above depends on its result.
  turn: ['backlog', 'peerBacklogs', 'shortcut', 'telemetry', 'services', 'links', 'laggards', 'stops'],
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
