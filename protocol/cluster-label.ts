import type { DecodedMap } from './msgpack/msgpack.ts';

const MAX_LENGTH = 128;

/** How a node states which cluster it belongs to. An address shows nothing: it may be reused, or resolve differently elsewhere. */
export interface ClusterLabel {
  /** A hash of the cluster's first settings, which clusters with equal settings share. It changes at a restore. */
  readonly clusterId: string;
  /**
   * Distinguishes the cluster from every other, also from one with equal settings. Absent until the node has learned it from
   * the log, and in a cluster of 0.14.0 or earlier whose upgrade has not been activated.
   */
  readonly clusterIdentity?: string | undefined;
}

/**
 * Whether two labels are those of one cluster. The result is `unknown` if only one has an identity: the other may be that of
 * a member that lags, or that of a twin which has no identity yet.
 */
export function compareLabels(a: ClusterLabel, b: ClusterLabel): 'same' | 'other' | 'unknown' {
  if (a.clusterId !== b.clusterId) return 'other';
  if (a.clusterIdentity === b.clusterIdentity) return 'same';
  return a.clusterIdentity === undefined || b.clusterIdentity === undefined ? 'unknown' : 'other';
}

/** Returns only the fields of a label, without an absent identity. */
export function labelOf({ clusterId, clusterIdentity }: ClusterLabel): ClusterLabel {
  return clusterIdentity === undefined ? { clusterId } : { clusterId, clusterIdentity };
}

/** Names a cluster in a message. */
export function labelText({ clusterId, clusterIdentity }: ClusterLabel): string {
  return clusterIdentity ?? clusterId;
}

/** Decodes the label among the fields of a frame. */
export function decodeLabel(fields: DecodedMap): ClusterLabel {
  return { clusterId: fields.string('clusterId', MAX_LENGTH), ...decodeClusterIdentity(fields) };
}

/** Decodes the field `clusterIdentity` of a frame. */
export function decodeClusterIdentity(fields: DecodedMap): Pick<ClusterLabel, 'clusterIdentity'> {
  return fields.has('clusterIdentity')
    ? { clusterIdentity: fields.string('clusterIdentity', MAX_LENGTH) }
    : {};
}
