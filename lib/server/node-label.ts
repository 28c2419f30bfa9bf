import type { ClusterLabel } from '../../protocol/cluster-label.ts';
import { INTERNALS } from '../node/8-api/requests/internals.ts';
import type { LocalNode } from '../node/8-api/requests/requests.ts';

/** Returns the present label of a node's cluster. The node itself has the type of a label too, but would lack the identity. */
export function labelOfNode(node: LocalNode): ClusterLabel {
  return { clusterId: node.clusterId, clusterIdentity: node[INTERNALS].clusterIdentity };
}
