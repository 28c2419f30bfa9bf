import type { Term } from '../../core/types.ts';
import { tell } from '../../util/listeners.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';
import type { Applier } from '../3-apply-writes/apply/applier.ts';
import { type Causes, NO_CAUSE } from '../0-base/loop/cause.ts';

export interface LeadingTermDeps extends Pick<CommonDeps, 'core'> {
  readonly applier: Pick<Applier, 'applied'>;
}

/** Tracks the term in which this node leads and has applied the entries of all earlier leaders. */
export class LeadingTerm {
  readonly wakesOn: Causes = NO_CAUSE;
  /** 0 if there is no such term. */
  term: Term = 0;
  readonly #deps: LeadingTermDeps;
  readonly #listeners = new Set<(term: Term) => void>();

  constructor(deps: LeadingTermDeps) {
    this.#deps = deps;
  }

  /** Calls `listener` at each change. */
  on(listener: (term: Term) => void): void {
    this.#listeners.add(listener);
  }

  turn(): void {
    const { applier, core } = this.#deps;
    if (core.role !== 'leader') this.#set(0);
    else if (this.term !== core.term) this.#set(core.termAt(applier.applied) === core.term ? core.term : 0);
  }

  close(): void {
    this.#set(0);
  }

  #set(term: Term): void {
    if (term === this.term) return;
    this.term = term;
    tell(this.#listeners, term);
  }
}
