import type { NodeId } from '../../core/types.ts';
import type { Divergence } from '../../log/directory/answer-files.ts';

/** Which of two nodes has given a client an answer that the other contradicts. */
export type AnsweredBy = 'own' | 'other' | 'both' | null;

/** What a node knows when its answers differ from those of a peer. */
export interface DisputeFacts {
  readonly answeredBy: AnsweredBy;
  /** The peer had another sum while it led, and went silent before it said more. This node has answered nothing since. */
  readonly differsFromSilentLeader: boolean;
  readonly runsSameVersion: boolean;
  /** This node runs a version of the machine that has not begun, and its leader does not do as it does. */
  readonly isAheadAlone: boolean;
  /** A majority of the voters has done one and the same thing, and this node another. */
  readonly isOutvoted: boolean;
  /** A third node has done yet another thing with the same entry, as happens if a command stores a clock. */
  readonly allDiffer: boolean;
  /** The entry is one that this process has missed, and it has not agreed with a leader yet. */
  readonly wasMissed: boolean;
  /** The peer leads, and a voter is down that may have answered the entry. */
  readonly isLeaderOnlyWitness: boolean;
  /** Nothing confirms this node's result, and a voter that may have answered the entry has not said so or denied it. */
  readonly awaitsVoter: boolean;
  /** Such a voter is down, and the peer's result is confirmed. */
  readonly isPeerConfirmed: boolean;
  /** The peer leads, and the voters that are down have not led since the entry was made, so they cannot have answered it. */
  readonly isLeaderUnopposed: boolean;
  /** It leads, and has begun to answer. */
  readonly isLeader: boolean;
}

/**
 * - `stay`: this node's history counts, or nothing shows that it does not.
 * - `pause`: only another voter can tell. The node serves nothing meanwhile, and changes nothing on its disk.
 * - `repair`: it is wrong, and the node takes the leader's state while it runs.
 * - `stop`: it is wrong, and the node stops. It is repaired when it starts again.
 * - `undecidable`: clients were told both. The node stops until an operator has chosen.
 */
export type Verdict = 'stay' | 'pause' | 'repair' | 'stop' | 'undecidable';

/**
 * The history that a client was told wins. A majority decides only where nobody is known to have answered: during a
 * roll-out, it shows no more than how far that has come.
 */
export function verdictOf(facts: DisputeFacts): Verdict {
  const { answeredBy, runsSameVersion, isOutvoted, wasMissed, isLeader } = facts;
  // A leader's results are what clients get, so its successors must not go on from others.
  if (facts.differsFromSilentLeader) return 'repair';
  if (answeredBy === 'own') return 'stay';
  // No state is better than another, and replicas that fetched one after each command could never take over.
  if (runsSameVersion && facts.allDiffer) return 'stay';
  if (answeredBy === 'both') return 'undecidable';
  if (answeredBy === null && facts.awaitsVoter) return facts.isPeerConfirmed ? 'repair' : 'pause';
  // Nobody was told either result, and clients will be told the leader's.
  if (answeredBy === null && facts.isLeaderUnopposed) return 'repair';
  // No majority may form until that voter returns, and meanwhile each of the two would serve a state of its own.
  if (wasMissed && runsSameVersion && facts.isLeaderOnlyWitness) return 'repair';
  if (answeredBy === null && !(runsSameVersion ? isOutvoted : facts.isAheadAlone)) return 'stay';
  if (isLeader) return 'stop';
  // A node that was down for its upgrade cannot help meeting entries of the old code.
  if (wasMissed) return 'repair';
  // If it is not the odd one out, its stop might cost the cluster its majority.
  return runsSameVersion && !isOutvoted ? 'repair' : 'stop';
}

const SETTLE =
  'stop all nodes, run cordwood settle --keep ID DIR on the data directory of each, and start them with the code of node ID';

/** The sentences of `STATE_DIVERGED`. */
export const advice = {
  /** No node stops for this, so it is only logged and explained. */
  allDiffer: (): string =>
    'no two nodes agree, so the machine does not do the same on every node. Each node keeps and serves data of its own, and ' +
    'a new leader would contradict what clients were told. Make a backup at the leader now. Let commands use meta.timeMs ' +
    'in place of a clock, and take random values as input. Then close all nodes, run cordwood settle --keep ID DIR on the ' +
    'data directory of each, with the id of the leader, and start the new code',

  /** No node stops for this either. */
  paused: (peer: NodeId, awaited: readonly NodeId[]): string =>
    `this node and node ${peer} differ, and node ${awaited.join(' or ')} may have answered clients, so this node ` +
    `serves nothing. Nothing was deleted. Start node ${awaited.join(' and ')} with the code that it ran. If it is lost for ` +
    `good, choose the node whose history is to stay: ${SETTLE}`,

  settled: (chosen: NodeId): string =>
    `this node takes the state of node ${chosen} once that leads. Start it, or run cordwood transfer ${chosen}`,

  betweenVersions: (peer: NodeId): string =>
    `this node and node ${peer} run different versions of the machine, which did different things before the new one had ` +
    `begun. Start this node with the code of node ${peer}. Then let the new code do as the old one did while meta.version ` +
    'is the old one, and roll it out again',

  outvoted: (against: number, index: number): string =>
    `the answers of this node differ from those of ${against} others at entry ${index}: its memory is faulty, or ` +
    'its machine does not do the same on every node; start it again, and if it stops again, fix the machine, or replace ' +
    'the member with a new one. If it has new code, start it with that of the others, then raise version and roll it out again. ' +
    'But if the directories of the others were replaced by older copies, keep this one: it has the newer history',

  contradicted: (peer: NodeId): string =>
    `node ${peer} has told a client something else than this node has done: the two run different code under one version, ` +
    `or the machine does not do the same on every node. Start this node again with the code of node ${peer}. Then raise ` +
    'version, and let the new code do as the old one did while meta.version is the old one',

  /** The `peer` is this node itself if it has lost its records, and others remember what it has answered. */
  noSource: (peer: NodeId, own: NodeId): string =>
    'the state of this node differs from what clients were told, and no node with the right one leads. ' +
    (peer === own
      ? 'Start this node with the code that it ran when it led. '
      : `Start node ${peer}, and then this node again. If node ${peer} is lost or cannot start, start this node with its code. `) +
    'If that ends here too, as it does if a command uses a clock or random numbers, the answers that differ are lost. To go ' +
    `on without them, choose a node: ${SETTLE}. Add --accept-other-replay`,

  undecidable: ({ peer, lateNode }: Divergence): string =>
    lateNode === undefined
      ? `this node and node ${peer} have both answered clients, and contradict each other. Nothing was deleted. Choose the ` +
        `node whose history is to stay: ${SETTLE}`
      : `this node and node ${peer} contradict each other: node ${lateNode} has told a client something else than the others ` +
        'have done, and they have compacted their logs since. Nothing was deleted. Choose the history that is to stay. ' +
        `For that of the others, choose one of them: ${SETTLE}. For that of node ${lateNode}, which lacks all ` +
        'later writes, stop all nodes, run cordwood recover with its data directory alone, and start the new cluster with ' +
        'the code that gave the answer',
};
