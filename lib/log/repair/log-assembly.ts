import type { EntryRange } from '../../../protocol/peer/peer-log-repair.ts';
import type { EntryId, Index } from '../../core/types.ts';
import { type EntryCopies, type EntryCopy, nameOnly } from './entry-copies.ts';

/** The most entries that are asked for at once. */
export const MAX_WANTED_ENTRIES = 1024;
/** So much of what the snapshot covers is kept, as far as it is whole: other nodes may need it. */
const KEPT_BYTES = 64 << 20;

/**
 * Puts a log together from its last entry backwards. That direction is what makes it safe. An entry determines all before
 * it, so the result is the very log that ended there. Counter-example for going forwards: the lost blocks have replaced
 * entries before them, and a peer that has missed this continues the old ones.
 */
export class LogAssembly {
  /** The entries so far, the last one first. */
  readonly #entries: EntryCopy[] = [];
  readonly #copies: EntryCopies;
  readonly #base: EntryId;
  /** The entry before those. Its term is 0 unless it is the last. */
  #next: EntryId;

  /** `base` is the last entry of the snapshot. */
  constructor(copies: EntryCopies, base: EntryId, last: EntryId) {
    this.#copies = copies;
    this.#base = base;
    this.#next = last;
    if (base.index > 0) copies.addName(base, 0);
  }

  /** Continues as far as the copies allow. Returns the entries that are needed next; null if the log is complete. */
  advance(maxEntries: number = MAX_WANTED_ENTRIES): EntryRange | null {
    for (;;) {
      const { index, term } = this.#resolved();
      if (index < this.#base.index || index === 0) return null;
      if (index === this.#base.index)
        return term !== 0 || this.#copies.lastResortFrom === 0 ? null : { first: index + 1, last: index };
      if (!this.#takeNext()) return { first: this.#gapFrom(index, maxEntries), last: index };
    }
  }

  /**
   * Goes on although the entry that is needed next is missing. If only its term is not known, it takes the likeliest entry with
   * that index, which the lost blocks may have replaced. It then returns true.
   */
  skip(): boolean {
    const { index, term } = this.#resolved();
    const after = this.#entries.at(-1)?.term ?? term;
    const likeliest = { index, term: this.#copies.highestTermBy(index, after) };
    const guess = term === 0 && likeliest.term >= this.#base.term ? this.#copies.wholeCopy(likeliest) : null;
    this.#push(guess ?? nameOnly({ index, term: term || after }, 0));
    return guess !== null;
  }

  /** The complete log. It is empty if it ended before the snapshot or disagreed with it, as after an installation. */
  finish(): { readonly prev: EntryId; readonly entries: readonly EntryCopy[] } {
    const base = this.#base;
    const { index, term } = this.#resolved();
    if (index < base.index || (term !== 0 && term !== base.term)) return { prev: base, entries: [] };
    let [prev, count] = [base, this.#entries.length];
    this.#next = base;
    // What the snapshot has is not worth a guess.
    this.#copies.lastResortFrom = Math.max(this.#copies.lastResortFrom, base.index + 1);
    for (let bytes = 0; bytes < KEPT_BYTES && prev.index > 0 && this.#takeNext(); count++) {
      const before = this.#resolved();
      if (before.term === 0 && before.index > 0) break;
      prev = before;
      bytes += this.#entries.at(-1)!.size;
    }
    return { prev, entries: this.#entries.slice(0, count).reverse() };
  }

  #resolved(): EntryId {
    const after = this.#entries.at(-1);
    const { index, term } = this.#next;
    if (term !== 0 || after === undefined) return this.#next;
    // No term begins with a batch. That is not enough to overrule a snapshot.
    const likely = after.isBatch && index > this.#base.index ? after.term : 0;
    return { index, term: this.#copies.termBefore(after) || likely };
  }

  #takeNext(): boolean {
    const copy = this.#copies.wholeCopy(this.#resolved());
    if (copy !== null) this.#push(copy);
    return copy !== null;
  }

  #push(copy: EntryCopy): void {
    this.#entries.push(copy);
    this.#next = { index: copy.index - 1, term: 0 };
  }

  /** Returns where the entries without a whole copy begin that end with `last`. */
  #gapFrom(last: Index, maxEntries: number): Index {
    const lowest = Math.max(this.#base.index + 1, last - maxEntries + 1);
    let first = last;
    while (first > lowest && !this.#copies.credibleAt(first - 1).some(({ isWhole }) => isWhole)) first--;
    return first;
  }
}
