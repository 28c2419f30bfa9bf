import type { Levels } from '../../../protocol/client/client-codec.ts';
import { levelsIn } from '../../machine/features.ts';
import { tell } from '../../util/listeners.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { Applier } from '../3-apply-writes/apply/applier.ts';
import { type Causes, NO_CAUSE } from '../0-base/loop/cause.ts';

export interface LevelWatchDeps extends Pick<CommonDeps, 'cluster' | 'core' | 'failed' | 'state'> {
  readonly applier: Pick<Applier, 'applied'>;
}

/**
 * Tracks the levels in force and the cluster's identity, for clients. It follows what has been applied, and not the latest
 * configuration: a client that relied on an activation which is then cut from the log would finalize the
 * upgrade unintentionally.
 */
export class LevelWatch {
  readonly wakesOn: Causes = NO_CAUSE;
  readonly #deps: LevelWatchDeps;
  readonly #listeners = new Set<() => void>();
  #features: readonly string[] | null = null;
  #levels: Levels | null = null;

  constructor(deps: LevelWatchDeps) {
    this.#deps = deps;
  }

  /** Null until the node has caught up with a leader for the first time. A new cluster has no levels before that. */
  get levels(): Levels | null {
    return this.#levels;
  }

  /** Calls `listener` at each change. The returned function removes it. */
  on(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Called before answers leave, so that a client whose command has raised a level hears of that first. */
  turn(): void {
    const { features } = this.#deps.state;
    if (features === this.#features) return;
    const isIdentityNew = this.#followIdentity(features);
    if (this.#followLevels(features) || isIdentityNew) tell(this.#listeners, undefined);
  }

  #followIdentity(features: readonly string[]): boolean {
    try {
      return this.#deps.cluster.follow(features);
    } catch (error) {
      this.#deps.failed(error as Error);
      return false;
    }
  }

  #followLevels(features: readonly string[]): boolean {
    const { applier, core } = this.#deps;
    const { applied } = applier;
    const hasCaughtUp =
      core.leader !== 0 && applied >= core.configIndex && core.termAt(applied) === core.term;
    if (this.#levels === null && !hasCaughtUp) return false;
    this.#features = features;
    this.#levels = levelsIn(features);
    return true;
  }
}
