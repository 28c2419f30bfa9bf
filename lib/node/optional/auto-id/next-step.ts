import { isSameAddress } from '../../../../protocol/address.ts';
import type { Introduction } from '../../../../protocol/peer/introduction.ts';
import type { NodeId } from '../../../core/types.ts';
import { commonLabel } from '../../8-api/status/cluster-list.ts';
import { isFromMember } from '../../0-base/peers/introduce.ts';

/** An address of the list, and the answer of the node there, or the reason why it does not answer. */
export interface ListedNode {
  readonly address: string;
  readonly said: Introduction | string;
}

/** What a node with an empty directory does next. */
export type NextStep =
  /** The node is an initial member of a new cluster. Its id is its position in the list. */
  | { readonly kind: 'initial'; readonly id: NodeId }
  /** The cluster is already running without the node, which needs an unused id and waits to be added. */
  | { readonly kind: 'joining'; readonly members: readonly Introduction[] }
  /** The node cannot decide yet. */
  | { readonly kind: 'wait'; readonly why: string };

/** Stands for the cluster in the introduction of an empty node that can only join one. */
export const NO_NEW_CLUSTER = 'none';

export interface OwnPosition {
  /** Position of this node in the list, from 1; 0 if it can only join a cluster. */
  readonly position: NodeId;
  /** Id of the cluster that would begin with this list. */
  readonly clusterId: string;
}

/**
 * Finds out whether a node with an empty directory belongs to a new cluster, or has lost its data. `answers` are those
 * of all other addresses in the list.
 *
 * The node has certainly never taken part only if every other node has answered, and none has ever met a node with its
 * id. Otherwise it may have forgotten a vote or an entry that others counted.
 *
 * @param isLate whether addresses have been silent for so long that the node continues without them, if the cluster
 * runs
 * @throws CordwoodError `WRONG_CLUSTER` if the addresses belong to different clusters
 */
export function nextStep(own: OwnPosition, answers: readonly ListedNode[], isLate: boolean): NextStep {
  const heard = answers.flatMap(({ said }) => (typeof said === 'string' ? [] : [said]));
  const silent = answers.flatMap(({ address, said }) =>
    typeof said === 'string' ? [{ address, said }] : [],
  );
  const members = heard.filter(isFromMember);
  // This throws if the members belong to different clusters.
  if (members.length > 0) commonLabel(members);
  const mayBegin = own.position > 0 && heard.every((other) => isBeginning(other, own.clusterId));
  if (mayBegin && silent.length === 0) return { kind: 'initial', id: own.position };
  if (members.length > 0 && (!mayBegin || isLate)) return { kind: 'joining', members };
  const whys = [
    ...silent.map(({ said }) => said),
    ...answers.flatMap(({ address, said }) =>
      typeof said === 'string' || (own.position > 0 && isBeginning(said, own.clusterId))
        ? []
        : [strangeness(address, said, own)],
    ),
  ];
  return { kind: 'wait', why: whys.join('; ') };
}

/** Whether a node is about to begin the cluster of this list, or has begun it without ever meeting this node. */
function isBeginning({ nodeId, clusterId, hasMet }: Introduction, ownCluster: string): boolean {
  return clusterId === ownCluster && (nodeId === 0 || hasMet === false);
}

function strangeness(
  address: string,
  { clusterId, nodeId }: Introduction,
  { position }: OwnPosition,
): string {
  if (nodeId !== 0) return `node ${nodeId} at ${address} is itself waiting to be added`;
  if (clusterId === NO_NEW_CLUSTER)
    return `the node at ${address} has no data either, and can only join an existing cluster`;
  return position === 0
    ? `the node at ${address} has no data either, and a new cluster ` +
        'can be formed only by nodes that are all in the cluster list'
    : `the node at ${address} was started with a different cluster ` +
        'list: give all nodes the same list, in the same order';
}

/** Returns the position of `address` in the list, from 1; 0 if it is not in it. */
export function positionOf(address: string, list: readonly string[]): NodeId {
  return list.findIndex((other) => isSameAddress(other, address)) + 1;
}
