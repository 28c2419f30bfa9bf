import { Status } from '../../../../protocol/constants.ts';
import type { Config, NodeId } from '../../../core/types.ts';
import { Baseline } from '../../../machine/baseline.ts';
import { covers } from '../../../machine/features.ts';
import { compareReleases, OLDEST_PEER_RELEASE } from '../../../util/version.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { RequestRefusal } from '../../0-base/holds/node-hold.ts';
import type { PendingReads } from '../reads/pending-reads.ts';

export interface BaselineGateDeps extends Pick<
  CommonDeps,
  'connected' | 'core' | 'holds' | 'id' | 'machine' | 'options' | 'registry' | 'state'
> {
  readonly reads: Pick<PendingReads, 'refuseAll'>;
}

const BELOW = `the cluster's data is below the levels of ${OLDEST_PEER_RELEASE}, so this node serves no requests yet`;

/** The refusal for requests that have waited too long for the levels to be raised. */
export const NOT_RAISED: RequestRefusal = {
  status: Status.busy,
  message: `${BELOW}: a leader raises them as soon as it can commit an entry`,
};

/**
 * Keeps requests from running below the `Baseline`. A leader raises the levels with the first entry that it may propose
 * (`Activation`), so requests wait for that: reads here, and writes in `Admission`. They are refused at once if that entry will not
 * come without an operator. Admin requests, replay and snapshots continue under the rules in force.
 */
export class BaselineGate {
  readonly #deps: BaselineGateDeps;
  readonly #baseline: Baseline;
  /** The levels that the configuration lacks. */
  #missing: readonly string[] = [];
  #config: Config | null = null;
  #applied: readonly string[] | null = null;
  #isStateBelow = false;
  #wasClosed = false;

  constructor(deps: BaselineGateDeps) {
    this.#deps = deps;
    this.#baseline = new Baseline(deps.machine, deps.options.features);
    deps.holds.register({
      name: 'baseline',
      why: () => NOT_RAISED.message,
      stopsReads: () => this.isClosed || this.#isBehind,
      readRefusal: () => this.obstacle,
      writeRefusal: () => this.obstacle,
    });
  }

  /** A log with fewer than two entries is that of a new cluster, whose second entry activates everything. */
  get isClosed(): boolean {
    const { config, lastIndex } = this.#deps.core;
    if (config !== this.#config) {
      this.#config = config;
      this.#missing = this.#baseline.levelsMissingIn(config.features ?? []);
    }
    return this.#missing.length > 0 && lastIndex > 1;
  }

  /** Whether the entry that raises the levels has not been applied yet. */
  get #isBehind(): boolean {
    const { features, appliedIndex } = this.#deps.state;
    if (features !== this.#applied) {
      this.#applied = features;
      this.#isStateBelow = this.#baseline.levelsMissingIn(features).length > 0;
    }
    return this.#isStateBelow && appliedIndex > 1;
  }

  /** Why the levels will not be raised without an operator; null if they will, or have been. */
  get obstacle(): RequestRefusal | null {
    if (!this.isClosed) return null;
    const { core, id: own, registry } = this.#deps;
    // A node that has not caught up may not have heard of the entry.
    if (core.leader === 0 || (core.leader !== own && core.termAt(core.commitIndex) !== core.term))
      return null;
    const refusal = (why: string): RequestRefusal => ({ status: Status.busy, message: `${BELOW}. ${why}` });
    for (const level of this.#missing) {
      const peer = this.#peerWithout(level);
      if (peer !== undefined)
        return refusal(
          `Node ${peer} lacks ${level}: stop it, or start it with the same version and machine as this node`,
        );
    }
    // A leader of the previous release has a lower baseline, and leaves these levels as they are.
    const release = core.leader === own ? undefined : registry.factsOf(core.leader)?.release;
    if (release === undefined || compareReleases(release, OLDEST_PEER_RELEASE) > 0) return null;
    return refusal(
      `The leader, node ${core.leader}, does not raise them automatically. Run: cordwood activate`,
    );
  }

  /** Returns the levels that must be active together with `added`, such as that of a built-in part. */
  levelsNeededWith(added: readonly string[]): string[] {
    return this.#baseline.levelsMissingIn([...(this.#deps.core.config.features ?? []), ...added]);
  }

  /**
   * Returns what else an entry that activates `added` needs to reach the baseline. It leaves out what a connected member lacks:
   * that member would be shut out, and the entry may need it to commit. A member that is down delays nothing.
   */
  additionsTo(added: readonly string[]): string[] {
    if (this.obstacle !== null) return [];
    const wanted = this.#baseline.raise([...(this.#deps.core.config.features ?? []), ...added]);
    return wanted.filter((feature) => this.#peerWithout(feature) === undefined);
  }

  /** Called once per election timeout. Refuses the reads that may have waited for that long. */
  sweep(): void {
    const { isClosed } = this;
    if (isClosed && this.#wasClosed) {
      const { status, message } = this.obstacle ?? NOT_RAISED;
      this.#deps.reads.refuseAll(status, message);
    }
    this.#wasClosed = isClosed;
  }

  #peerWithout(feature: string): NodeId | undefined {
    const { connected, core, registry } = this.#deps;
    const lacks = (id: NodeId): boolean => !covers(registry.factsOf(id)?.features ?? [feature], feature);
    return core.config.members.find(({ id }) => connected.has(id) && lacks(id))?.id;
  }
}
