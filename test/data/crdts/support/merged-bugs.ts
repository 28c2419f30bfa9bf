import type { Bug } from '../../../sim/known-bugs/find-bugs.ts';

/** Bugs of data that merges, found by `test/data/crdts/state/support/merged-world.ts`. `file` is in lib/, without its ending. */
export const mergedBugs: readonly Bug[] = [
  {
    name: 'a node continues as its former self',
    seenIn: 'actor-ts #955; Yjs, client ids that are used again',
    file: 'data/crdts/state/replicas',
    change: [['id.set(random, 4);', '']],
    within: 20,
  },
  {
    name: 'a replica is given up before all have its changes',
    seenIn: 'Akka, pruning after a time',
    file: 'data/crdts/state/census',
    change: [['request.vector.seenOf(replica) === seen && ', '']],
    within: 20,
  },
  {
    name: 'a removal that comes first is forgotten',
    seenIn: 'sets without causal delivery',
    file: 'data/crdts/state/seen-changes',
    change: [['if (number <= seen)', 'if (number > 0)']],
    within: 20,
  },
  {
    name: 'a change that comes during a comparison revives what was removed',
    seenIn: 'here, before its first commit',
    file: 'data/crdts/state/comparison',
    change: [['return comparePositions(position, progress.from) <= 0;', 'return false;']],
    from: 40,
    within: 100,
  },
  {
    name: 'a comparison is continued by another node',
    seenIn: 'here, before its first commit',
    file: 'data/crdts/state/sync-request',
    change: [['isReplicaAt(asked, bytes, at)', 'true']],
    within: 100,
  },
  {
    name: 'a counter that was dropped comes back in parts',
    seenIn: 'riak_dt #98',
    file: 'data/crdts/state/decisions',
    change: [['> decision;', '> Infinity;']],
    within: 20,
  },
  {
    name: 'what was dropped is forgotten before all have the changes from before',
    seenIn: 'Akka, pruning after a time',
    file: 'data/crdts/state/census',
    change: [['return isSeen ? lastDrop : 0;', 'return lastDrop;']],
    from: 35,
    within: 100,
  },
];
