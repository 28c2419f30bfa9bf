import type { EntryRange } from '../../../protocol/peer/peer-log-repair.ts';
import type { EntryId, Index } from '../../core/types.ts';
import { type EntryCopies, type EntryCopy, nameOnly } from './entry-copies.ts';

/** The most entries that are asked for at once. */
export const MAX_WANTED_ENTRIES = 1024;
/**
 * Up to this many bytes of undamaged entries are kept although the snapshot covers them, because other nodes
 * may need them.
 */
const KEPT_BYTES = 64 << 20;

/**
 * Assembles a log from its last entry backwards. An entry determines all entries before it, so the result is
 * exactly the log that ended there. Going forwards would be unsafe: the lost blocks may have replaced earlier
 * entries, and a peer that missed this would supply the continuation of the replaced entries.
 */
export class LogAssembly {
  /** The entries so far, the last one first. */
  readonly #entries: EntryCopy[] = [];
  readonly #copies: EntryCopies;
  readonly #base: EntryId;
  /** The entry before `#entries`, which is needed next. Its term is 0 unless it is the log's last entry. */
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
   * Continues past the next entry, which is missing. If only the entry's term is unknown, takes the likeliest
   * entry with that index and returns true. That is a guess, because the lost blocks may have replaced the
   * entry.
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
    // Doubtful copies are not accepted for entries that the snapshot covers.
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
    // No term begins with a batch, so the entry before a batch has the same term. That inference must not
    // overrule the snapshot.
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

  /** Returns the first index of the run of entries that ends at `last` and has no whole copies. */
  #gapFrom(last: Index, maxEntries: number): Index {
    const lowest = Math.max(this.#base.index + 1, last - maxEntries + 1);
    let first = last;
    while (first > lowest && !this.#copies.credibleAt(first - 1).some(({ isWhole }) => isWhole)) first--;
    return first;
  }
}
