import { type ClusterLabel, compareLabels, labelText } from '../../protocol/cluster-label.ts';

/** What the answer of a node says about its cluster. */
type Answer = ClusterLabel & { readonly leader: number | null };

/**
 * Returns the cluster that the user means, from the answers at the addresses that the user has given: the one that most of them
 * belong to. A tie goes to a node with a leader, then to one with an identity, and then to the first address.
 */
export function meantCluster(given: readonly Answer[]): ClusterLabel | undefined {
  const sizeOf = (one: Answer): number =>
    given.filter((other) => compareLabels(one, other) !== 'other').length;
  const rankOf = (one: Answer): number =>
    4 * sizeOf(one) + (one.leader === null ? 0 : 2) + (one.clusterIdentity === undefined ? 0 : 1);
  return given.toSorted((a, b) => rankOf(b) - rankOf(a))[0];
}

/**
 * Returns why an answer does not count as one from `cluster`; null if it counts. At an address that a node has announced, the
 * labels must be equal. At an address that the user has given, a node may also lack the identity, as an empty node does.
 */
export function objectionTo(answer: ClusterLabel, cluster: ClusterLabel, isGiven: boolean): string | null {
  const relation = compareLabels(cluster, answer);
  if (relation === 'same' || (isGiven && relation === 'unknown')) return null;
  return relation === 'other'
    ? `a node of another cluster answers, ${labelText(answer)}`
    : 'a node answers that is not known to belong to this cluster; to ask it anyway, add it to --addr';
}
