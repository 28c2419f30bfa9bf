import type { Index } from '../../../core/types.ts';
import { EFFECTS_LEVEL } from '../../../machine/engine-levels.ts';
import type { ReplicatedState } from '../../../machine/sessions/replicated-state.ts';
import { setNewest } from '../../../util/recently-used.ts';

/**
 * The sum of the answers is stored after each entry whose index is a multiple of this, and after the first entry of
 * each second. Multiples give nodes common entries to compare, however fast they are; seconds make a quiet cluster
 * compare, too. For a user's machine it is stored after every entry, so that the last one before a pause counts as well.
 */
const CHECK_EVERY = 256;
/** How many of its own sums a node remembers, to compare them with those of nodes that are behind. */
const MAX_CHECKS = 1024;

/** The recent sums of this node's answers, by the index at which they were taken. */
export class OwnSums {
  /** Index of the newest; 0 if there is none. */
  lastIndex: Index = 0;
  /** Oldest first. */
  readonly #sums = new Map<Index, number>();
  /** Second of the cluster's clock, which is the same on all nodes, at the last entry. */
  #second = 0;

  at(index: Index): number | undefined {
    return this.#sums.get(index);
  }

  /** Called when the entry at `index` has been applied. Returns whether a sum was due. */
  take(
    index: Index,
    state: Pick<ReplicatedState, 'answersHash' | 'effects' | 'engineLevel' | 'timeMs'>,
  ): boolean {
    const second = Math.floor(state.timeMs / 1000);
    // The sum covers the writes of a user's machine only from that level on, which a replay may not have reached.
    const keepsAll = state.effects !== null && state.engineLevel >= EFFECTS_LEVEL;
    if (second === this.#second && index % CHECK_EVERY !== 0 && !keepsAll) return false;
    this.#second = second;
    setNewest(this.#sums, index, state.answersHash, MAX_CHECKS);
    this.lastIndex = index;
    return true;
  }

  clear(): void {
    this.#sums.clear();
    this.lastIndex = 0;
  }
}
