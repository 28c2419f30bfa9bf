import type { Index } from '../../core/types.ts';
import type { CommonDeps } from '../common-deps.ts';
import type { Health } from '../health/health.ts';
import { votersWithState } from './successors.ts';

export interface FitnessDeps extends Pick<CommonDeps, 'core' | 'holds' | 'reports'> {
  readonly applier: { readonly applied: Index };
  readonly health: Pick<Health, 'applying' | 'isRepairing' | 'successors'>;
}

/** Records in each turn whether this node is fit to lead. `HandOver` acts on the result, and peers get it in reports. */
export class Fitness {
  readonly #deps: FitnessDeps;

  constructor(deps: FitnessDeps) {
    this.#deps = deps;
  }

  turn(nowMs: number): void {
    const { applier, core, health, holds } = this.#deps;
    health.applying(applier.applied, core.commitIndex, nowMs);
    const { stopsLeading } = holds;
    health.successors = stopsLeading ? votersWithState(this.#deps) : holds.betterLeaders;
    health.isRepairing = holds.isOutOfService || stopsLeading || health.successors.length > 0;
  }
}
