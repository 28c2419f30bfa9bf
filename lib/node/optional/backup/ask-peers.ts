import { isSameAddress } from '../../../../protocol/address.ts';
import { compareLabels } from '../../../../protocol/cluster-label.ts';
import { canElect } from '../../../core/quorum.ts';
import type { NodeId } from '../../../core/types.ts';
import { clusterIdOfList } from '../../8-api/status/cluster-list.ts';
import { askMembers, type Introduce, newestOf, withinCluster } from '../../0-base/peers/introduce.ts';

/** An empty node that looks for its cluster. */
export interface EmptyNode {
  readonly cluster: readonly string[];
  readonly clusterName?: string | undefined;
  /** Set for a node with a fixed ID, which can be a member of no other cluster. */
  readonly clusterId?: string | undefined;
  /** The node's position in `cluster`, from 1. */
  readonly ownId: NodeId | undefined;
}

/** A cluster with a quorum, which the empty node must not join as it is. */
export interface RunningCluster {
  /** Set if the cluster was restored, and its member with this node's address has never started. */
  readonly missingId: NodeId | null;
  /** The client addresses of the running members. */
  readonly clientAddresses: readonly string[];
}

export type PeerState = 'noMajority' | 'joinable' | RunningCluster;

/** Finds out whether the cluster of an empty node has a quorum. The list may be outdated, so it only leads to the members. */
export async function askPeers(introduce: Introduce, own: EmptyNode): Promise<PeerState> {
  const { cluster, clusterId, clusterName, ownId } = own;
  const ownCluster = clusterId ?? clusterIdOfList(cluster, clusterName);
  const request = ownId === undefined ? {} : { about: ownId };
  const { members: listed } = await askMembers(introduce, cluster, undefined, request);
  if (listed.length === 0) return 'noMajority';
  // An address that the list still has may have passed to another cluster.
  const withId = listed.filter((member) => member.clusterId === ownCluster);
  const withName = listed.filter((member) => member.clusterName === (clusterName ?? ''));
  const guide = newestOf([withId, withName, listed].find(({ length }) => length > 0)!);
  const members = listed.filter((member) => compareLabels(guide, member) !== 'other');
  const asked = new Set(cluster);
  // A member that lags names an older configuration, whose members know the newer one.
  for (;;) {
    const further = newestOf(members)
      .config.members.filter(
        ({ id, peerAddress }) => !asked.has(peerAddress) && !members.some(({ nodeId }) => nodeId === id),
      )
      .map(({ peerAddress }) => peerAddress);
    if (further.length === 0) break;
    for (const address of further) asked.add(address);
    members.push(...(await askMembers(withinCluster(guide, introduce), further, undefined, request)).members);
  }
  const { config } = newestOf(members);
  if (!canElect(config, (id) => members.some(({ nodeId }) => nodeId === id))) return 'noMajority';
  // A restored cluster has an ID that no list yields. Joining it as a new node would leave this member missing permanently,
  // unless autopilot replaces it.
  const isMissing =
    guide.clusterId !== ownCluster &&
    members.every(({ hasMet }) => hasMet === false) &&
    config.members.some(
      ({ id, peerAddress }) => id === ownId && isSameAddress(peerAddress, cluster[id - 1]!),
    );
  if (!isMissing && guide.clusterId === (clusterId ?? guide.clusterId)) return 'joinable';
  const clientAddresses = members
    .map(({ clientAddress }) => clientAddress)
    .filter((address) => address !== '');
  return { missingId: isMissing ? ownId! : null, clientAddresses };
}
