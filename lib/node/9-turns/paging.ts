import { Cause, type Causes } from '../0-base/loop/cause.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { Health } from '../1-sensors/health/health.ts';
import type { Applier } from '../3-apply-writes/apply/applier.ts';

interface PagingDeps extends Pick<CommonDeps, 'core' | 'state' | 'wake'> {
  readonly applier: Pick<Applier, 'applied'>;
  readonly health: Pick<Health, 'applying' | 'paging'>;
}

/** Lets the pager do the work that no command waits for, and tells `Health` whether pages delay this node. */
export class Paging {
  readonly wakesOn: Causes = Cause.state;
  readonly #deps: PagingDeps;

  constructor(deps: PagingDeps) {
    this.#deps = deps;
  }

  turn(now: number): void {
    const { applier, core, health, state, wake } = this.#deps;
    const { pager } = state;
    const wasBehind = pager.isBehind;
    const hasMore = pager.work();
    const { isBehind } = pager;
    if (hasMore || (wasBehind && !isBehind)) wake();
    health.applying(applier.applied, core.commitIndex, now);
    health.paging(isBehind, pager.slowReadMs);
  }

  /** `Health` times a pager that is behind. */
  nextVisitMs(): number {
    return this.#deps.state.pager.isBehind ? 0 : Infinity;
  }
}
