import { createHash } from 'node:crypto';
import type { ClusterLabel } from '../../../../protocol/cluster-label.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { IDENTITY_LEVEL } from '../../../machine/engine-levels.ts';
import { engineLevelIn, recordedIdentity, withIdentity } from '../../../machine/features.ts';
import type { Logger } from '../../../util/logger.ts';
import type { Runtime } from '../../../util/runtime.ts';

/** What a data directory knows of its cluster. */
export interface StoredLabel extends ClusterLabel {
  /** Random: identifies the directory. */
  readonly incarnation: string;
  /** Durably records the identity. Throws if the disk fails. */
  recordIdentity?(clusterIdentity: string): void;
}

/**
 * The cluster that this node belongs to. A leader writes an identity into the configuration if that has none.
 *
 * A node states only an identity that is committed. Otherwise:
 *
 * 1. Node 1 leads a new cluster, proposes the identity X, states it, and crashes before it has sent the entry.
 * 2. Node 2 leads, and commits Y.
 * 3. Node 1 returns. Its peers refuse it, and its clients refuse them, permanently.
 */
export class OwnCluster implements ClusterLabel {
  readonly clusterId: string;
  /** Never changes once it is set. The directory records it, so a node states it before it has a leader. */
  clusterIdentity: string | undefined;
  readonly #stored: StoredLabel;
  readonly #logger: Logger;
  readonly #runtime: Runtime;
  #applied: readonly string[] | null = null;

  constructor(stored: StoredLabel, logger: Logger, runtime: Runtime) {
    this.clusterId = stored.clusterId;
    this.clusterIdentity = stored.clusterIdentity;
    this.#stored = stored;
    this.#logger = logger;
    this.#runtime = runtime;
  }

  /**
   * Learns the identity from the features that have been applied. Returns whether it is new.
   *
   * @throws CordwoodError `WRONG_CLUSTER` if the directory has recorded another identity
   */
  follow(applied: readonly string[]): boolean {
    if (applied === this.#applied) return false;
    this.#applied = applied;
    const identity = identityOf(this.clusterId, applied);
    if (identity === undefined || identity === this.clusterIdentity) return false;
    if (this.clusterIdentity !== undefined)
      throw new CordwoodError(
        'WRONG_CLUSTER',
        `the data directory belongs to cluster ${this.clusterIdentity}, but its log is that of cluster ${identity}: ` +
          'keep the directory, and check whether files or addresses of two clusters have been mixed up',
      );
    this.clusterIdentity = identity;
    try {
      this.#stored.recordIdentity?.(identity);
    } catch (error) {
      // The log has the identity, so the next start learns it again.
      this.#logger.warn({ err: error }, "cannot record the cluster's identity in the data directory");
    }
    return true;
  }

  /** Whether a configuration with these features should have an identity, and has none. */
  isMissingIn(features: readonly string[]): boolean {
    return engineLevelIn(features) >= IDENTITY_LEVEL && identityOf(this.clusterId, features) === undefined;
  }

  /** Returns the features that a leader proposes instead of `features`. */
  complete(features: readonly string[]): readonly string[] {
    if (!this.isMissingIn(features)) return features;
    // The chance comes from the incarnation. The time separates copies of a directory that had never been started.
    const chance = `${this.#stored.incarnation}\n${this.#runtime.wallNow()}`;
    return withIdentity(features, this.clusterIdentity ?? newIdentity(this.clusterId, chance));
  }
}

/**
 * Returns the identity that `features` record for the cluster with this ID. A restored cluster has a new ID, and replays the
 * configurations of its source. So an identity begins with a hash of the ID, and counts only for that ID.
 */
export function identityOf(clusterId: string, features: readonly string[] = []): string | undefined {
  const identity = recordedIdentity(features);
  return identity?.startsWith(prefixOf(clusterId)) === true ? identity : undefined;
}

/** Returns an identity for the cluster with this ID. No other cluster may use the same `chance`. */
export function newIdentity(clusterId: string, chance: string): string {
  return prefixOf(clusterId) + hashOf(chance, 32);
}

function prefixOf(clusterId: string): string {
  return `${hashOf(clusterId, 8)}-`;
}

function hashOf(text: string, digits: number): string {
  return createHash('sha256').update(text).digest('hex').slice(0, digits);
}
