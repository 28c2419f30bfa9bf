import type { NodeId } from '../../../core/types.ts';
import type { Divergence } from '../../../log/directory/answer-files.ts';

/** Which of two nodes has given a client an answer that the other contradicts. */
export type AnsweredBy = 'own' | 'other' | 'both' | null;

/** What a node knows when its answers differ from those of a peer. */
export interface DisputeFacts {
  readonly answeredBy: AnsweredBy;
  /** The peer had another sum while it led, and went silent before it said more. This node has answered nothing since. */
  readonly differsFromSilentLeader: boolean;
  readonly runsSameVersion: boolean;
  /**
   * This node runs a machine version that is not activated yet, and no leader with that version shares its
   * result.
   */
  readonly isAheadAlone: boolean;
  /** A majority of the voters has done one and the same thing, and this node another. */
  readonly isOutvoted: boolean;
  /** A third node has done yet another thing with the same entry, as happens if a command stores a clock. */
  readonly allDiffer: boolean;
  /**
   * The entry was committed while this node was down, and the node has not agreed with a leader since it
   * started.
   */
  readonly wasMissed: boolean;
  /** The peer leads, and a voter is down that may have answered the entry. */
  readonly isLeaderOnlyWitness: boolean;
  /** Nothing confirms this node's result, and a voter that may have answered the entry has not said so or denied it. */
  readonly awaitsVoter: boolean;
  /** Such a voter is down, and the peer's result is confirmed. */
  readonly isPeerConfirmed: boolean;
  /** The peer leads, and the voters that are down have not led since the entry was made, so they cannot have answered it. */
  readonly isLeaderUnopposed: boolean;
  /** This node leads, and has begun to answer clients. */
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
  // Clients get the leader's results, so its successors must not continue from different ones.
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
  // A node that was down for its upgrade has to apply entries that the old code answered, so it is repaired,
  // not stopped.
  if (wasMissed) return 'repair';
  // Unless this node is outvoted, stopping it might cost the cluster its quorum.
  return runsSameVersion && !isOutvoted ? 'repair' : 'stop';
}

const SETTLE =
  'stop all nodes, run cordwood settle --keep ID DIR on the data directory of each, and start them with the code of node ID';

/** The sentences of `STATE_DIVERGED`. */
export const advice = {
  /** No node stops for this, so it is only logged and explained. */
  allDiffer: (): string =>
    'no two nodes agree, so the state machine is not deterministic. Each node stores and serves ' +
    'different data, so its commands are refused. Make ' +
    'a backup at the leader now. Change the commands to use meta.timeMs instead of a clock, and ' +
    'to take random values as input. Then close all nodes, run cordwood settle --keep ID DIR on ' +
    "the data directory of each, where ID is the leader's ID, and start the new code",

  /** No node stops for this either. */
  paused: (peer: NodeId, awaited: readonly NodeId[]): string =>
    `this node and node ${peer} have diverged, and node ${awaited.join(' or ')} may ` +
    'have answered clients, so this node serves no requests. Nothing was deleted. Start ' +
    `node ${awaited.join(' and ')} with the code that it ran before. If it is permanently ` +
    `lost, choose the node whose history you want to keep: ${SETTLE}`,

  settled: (chosen: NodeId): string =>
    `this node takes the state of node ${chosen} as soon as that node is ` +
    `the leader. Start that node, or run cordwood transfer ${chosen}`,

  betweenVersions: (peer: NodeId): string =>
    `this node and node ${peer} run different versions of the state machine, which gave different results ` +
    `before the new version was activated. Start this node with the code of node ${peer}. Then change the ` +
    'new code to keep the old behaviour while meta.version is the old version, and deploy it again',

  outvoted: (against: number, index: number): string =>
    `the answers of this node differ from those of ${against} other nodes at entry ${index}: ` +
    'its memory is faulty, or its state machine is not deterministic. Restart the node. If ' +
    'it stops again, fix the state machine or replace the member. If the node runs new code, ' +
    "start it with the code of the other nodes, then increase the state machine's version and " +
    'deploy the new code again. However, if the data directories of the other nodes were replaced ' +
    "by older copies, keep this node's directory: it has the newer history",

  contradicted: (peer: NodeId): string =>
    `node ${peer} gave a client a result that differs from this node's result: the two nodes run ` +
    'different code under the same version, or the state machine is not deterministic. Restart ' +
    `this node with the code of node ${peer}. Then increase the state machine's version, and change ` +
    'the new code to keep the old behaviour while meta.version is the old version',

  /** The `peer` is this node itself if it has lost its records, and others remember what it has answered. */
  noSource: (peer: NodeId, own: NodeId): string =>
    "this node's state does not match the answers that clients received, " +
    'and no node with the correct state is the leader. ' +
    (peer === own
      ? 'Start this node with the code that it ran when it was the leader. '
      : `Start node ${peer}, and then restart this node. If node ${peer} ` +
        "is lost or cannot start, start this node with that node's code. ") +
    'If this error then recurs, as it does if a command uses a clock or random numbers, ' +
    'the answers that differ cannot be reproduced. To continue without them, choose ' +
    `a node: ${SETTLE}. Add --accept-other-replay to the settle command`,

  undecidable: ({ peer, lateNode }: Divergence): string =>
    lateNode === undefined
      ? `this node and node ${peer} have both answered clients, and their answers contradict each ` +
        `other. Nothing was deleted. Choose the node whose history you want to keep: ${SETTLE}`
      : `this node and node ${peer} contradict each other: node ${lateNode} gave a client a result ` +
        "that differs from the other nodes' result, and those nodes have since compacted their " +
        'logs. Nothing was deleted. Decide which history to keep. To keep the history of the ' +
        `other nodes, choose one of them: ${SETTLE}. To keep the history of node ${lateNode}, ` +
        'which lacks all later writes, stop all nodes, run cordwood recover with its data directory ' +
        'alone, and start the new cluster with the code that gave the answer',
};
