import { type ClusterLabel, compareLabels } from '../../../protocol/cluster-label.ts';
import type { Client } from '../../client/client.ts';
import type { Config } from '../../core/types.ts';
import { identityOf } from '../../node/0-base/peers/own-cluster.ts';

/** Returns the label of the cluster that made a backup, from its ID and a configuration in the backup. */
export function backupLabel(clusterId: string, { features }: Config): ClusterLabel {
  return { clusterId, clusterIdentity: identityOf(clusterId, features) };
}

/** Whether a backup is from the client's cluster. For a backup without an identity, the cluster ID decides. */
export function isOwnBackup(backup: ClusterLabel, { clusterLabel }: Client): boolean {
  return clusterLabel !== null && compareLabels(backup, clusterLabel) !== 'other';
}
