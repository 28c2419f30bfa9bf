import type { Index, NodeId, Term } from '../../../core/types.ts';
import { setNewest } from '../../../util/recently-used.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { EffectsExchange } from './effects-exchange.ts';

/** How many terms' leaders are remembered. */
const MAX_TERMS = 16;

export interface ConfirmedEntriesDeps extends Pick<CommonDeps, 'core' | 'log'> {
  readonly effectsExchange: Pick<EffectsExchange, 'agreed'>;
}

/**
 * Tracks the entries for which this node's result equals that of a leader that answered clients. This node
 * can vouch for those results while that leader is down.
 */
export class ConfirmedEntries {
  readonly #deps: ConfirmedEntriesDeps;
  readonly #leaders = new Map<Term, NodeId>();
  #term: Term = 0;
  /** All entries up to this one are confirmed. */
  #index: Index;

  constructor(deps: ConfirmedEntriesDeps) {
    this.#deps = deps;
    // Comparisons are not stored. But a node that knew of a difference would not have taken this snapshot.
    this.#index = deps.log.snapshots.latest?.meta.index ?? 0;
  }

  has(index: Index): boolean {
    if (index <= this.#index) return true;
    const { core, effectsExchange } = this.#deps;
    return (effectsExchange.agreed.get(this.#leaders.get(core.termAt(index)) ?? 0) ?? 0) >= index;
  }

  /**
   * Whether `peer` created this entry as the leader, after the first entry of its term, and so may have
   * answered it.
   */
  wasLedBy(peer: NodeId, index: Index): boolean {
    const { core } = this.#deps;
    const term = core.termAt(index);
    return this.#leaders.get(term) === peer && core.termAt(index - 1) === term;
  }

  /**
   * Returns the nodes that may have answered an entry; undefined if this process has not seen them all. A leader answers
   * nothing before its own first entry is committed, so only the terms in the log count.
   */
  leadersSince(index: Index): NodeId[] | undefined {
    const { core } = this.#deps;
    if (core.leader === 0 || core.termAt(core.lastIndex) !== core.term) return undefined;
    const leaders = new Set([core.leader]);
    for (let at = index; core.termAt(at) !== core.term; at = this.#nextTermAfter(at)) {
      const leader = this.#leaders.get(core.termAt(at));
      if (leader === undefined) return undefined;
      leaders.add(leader);
    }
    return [...leaders];
  }

  /** Returns the first later index that has another term. There must be one. */
  #nextTermAfter(index: Index): Index {
    const { core } = this.#deps;
    let [low, high] = [index + 1, core.lastIndex];
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      if (core.termAt(middle) === core.termAt(index)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  applied(index: Index): void {
    const { core } = this.#deps;
    if (core.role === 'leader' && index > core.termStartIndex) this.#index = index;
    if (core.term === this.#term || core.leader === 0) return;
    this.#term = core.term;
    setNewest(this.#leaders, core.term, core.leader, MAX_TERMS);
  }

  /** Called when `peer` has had the same sum at `index`. A leader that is at its first entry has answered nothing yet. */
  agreed(peer: NodeId, index: Index): void {
    const { core } = this.#deps;
    if (peer === core.leader && index > this.#index && core.termAt(index - 1) === core.term)
      this.#index = index;
  }
}
