import { ByteWriter, copyBytes, viewOf } from '../../../protocol/byte-writer.ts';
import type { LongReader } from '../paging/long-reader.ts';
import { LastView } from '../short-copy.ts';
import type { Slab } from '../slab-pool.ts';
import { keyAt } from './branch.ts';
import { KeyedEntry } from './keyed-entry.ts';
import type { KeyedMemory } from './keyed-memory.ts';
import { cellAt, childAt, countOf, PAGE_BYTES, search } from './page.ts';
import { baseOf, childIndex, type TreeRoot } from './page-tree.ts';
import { wantRange } from './want-range.ts';

/** Which entries a cursor visits. */
export interface KeyRange {
  /** The first key. Default: the lowest of all. */
  readonly from?: Uint8Array | undefined;
  /** The end of the range: this key and all higher ones are excluded. */
  readonly before?: Uint8Array | undefined;
  /** Whether to visit the entries from the highest key to the lowest. */
  readonly reverse?: boolean | undefined;
}

const NO_BYTES = new Uint8Array(0);
const bounds = new LastView();

/**
 * Visits the entries of a tree in the order of their keys. If the tree changes meanwhile, the cursor continues after
 * the last key that it visited. It includes new entries after that key, and skips removed ones.
 */
export class KeyedCursor {
  /** The current entry. Valid until the map changes, or the command, query or tick ends. */
  readonly entry: KeyedEntry;
  /** Key of the current entry, in `buffer[0, position)`. It stays valid when the map changes. */
  readonly key: ByteWriter = new ByteWriter(64);
  readonly #memory: KeyedMemory;
  readonly #tree: TreeRoot;
  readonly #headBytes: number;
  readonly #reverse: boolean;
  /** The lowest key to visit, and the key before which to stop, or null. Both are updated as the cursor moves. */
  #from: Uint8Array;
  #before: Uint8Array | null;
  #changes = -1;
  #epoch = -1;
  /** Whether any entry has been visited. */
  #hasKey = false;
  #page: DataView;
  #base = 0;
  /** Memory for a leaf that is not in the cache. */
  #copy: Uint8Array | null = null;
  #index = 0;
  /** Number of entries left in this page, and whether it is the last one. */
  #left = 0;
  #isLast = false;

  /** @internal Use `KeyedMap.cursor`. */
  constructor(memory: KeyedMemory, tree: TreeRoot, headBytes: number, range: KeyRange) {
    this.#memory = memory;
    this.#tree = tree;
    this.#headBytes = headBytes;
    this.#reverse = range.reverse === true;
    this.#from = range.from ?? NO_BYTES;
    this.#before = range.before ?? null;
    this.entry = new KeyedEntry(headBytes, memory.longValues, true);
    this.#page = this.entry.page;
  }

  /** @internal See `ReaderGuide`. */
  wantNext(reader: LongReader, missed: Slab): void {
    const key = this.#hasKey ? this.key.buffer.subarray(0, this.key.position) : null;
    const range = this.#reverse
      ? { from: this.#from, before: key ?? this.#before }
      : { from: key ?? this.#from, before: this.#before };
    const withValues = this.#hasKey && this.entry.page === this.#page && this.#wasAt(missed);
    wantRange(reader, this.#memory, this.#tree, this.#headBytes, {
      ...range,
      reverse: this.#reverse,
      withValues,
    });
  }

  /** Whether a slab belongs to the value of the current entry. */
  #wasAt(slab: Slab): boolean {
    const { valueSlab, valueBytes } = this.entry;
    return valueSlab >= 0 && this.#memory.longValues.slabsOf(valueSlab, valueBytes).includes(slab);
  }

  /** Moves to the next entry. Returns false if there is none. */
  next(): boolean {
    const isSame = this.#changes === this.#tree.changes;
    if (!isSame || this.#left === 0 || this.#epoch !== this.#memory.views.epoch) {
      if (isSame && this.#left === 0 && this.#isLast) return false;
      this.#seek();
      if (this.#left === 0) return false;
    } else this.#index += this.#reverse ? -1 : 1;
    this.#left--;
    this.entry.moveTo(this.#page, cellAt(this.#page, this.#base, this.#index));
    this.key.clear();
    this.entry.copyKey(this.key);
    this.#hasKey = true;
    return true;
  }

  /** Moves to the end, and returns how many entries were left. Takes a step for each page, not for each entry. */
  count(): number {
    return this.skip(Infinity);
  }

  /** Moves past up to `most` entries, a page at a time. Returns how many there were. */
  skip(most: number): number {
    let count = 0;
    while (count < most && this.next()) count += 1 + this.#skipInPage(most - count - 1);
    return count;
  }

  /** Moves past up to `most` entries of the range in this page. Returns how many it has passed. */
  #skipInPage(most: number): number {
    const skipped = Math.min(this.#left, most);
    if (skipped === 0) return 0;
    this.#index += this.#reverse ? 1 - skipped : skipped - 1;
    this.#left -= skipped - 1;
    this.next();
    return skipped;
  }

  /** Finds the page with the next entries of the range, after the key that was visited last. */
  #seek(): void {
    if (this.#hasKey) this.#moveBounds();
    this.#changes = this.#tree.changes;
    this.#epoch = this.#memory.views.epoch;
    let bound = this.#reverse ? this.#before : this.#from;
    do bound = this.#reverse ? this.#findLast(bound) : this.#findFirst(bound!);
    while (bound !== null);
  }

  #moveBounds(): void {
    const { buffer, position } = this.key;
    if (this.#reverse) this.#before = buffer.subarray(0, position);
    else {
      // The next possible key is the same one with a zero byte added.
      this.key.u8(0);
      this.key.position = position;
      this.#from = this.key.buffer.subarray(0, position + 1);
    }
  }

  /** Returns the key from which to search again, if this leaf has no more entries. A leaf beyond the range may be lost, and is not read. */
  #findFirst(from: Uint8Array): Uint8Array | null {
    const { pool } = this.#memory;
    const key = bounds.of(from);
    let slab = this.#tree.root;
    /** The inner page that has the key at which the next leaf begins, and its index there. */
    let next: Slab = -1;
    let nextIndex = 0;
    for (let height = this.#tree.height; height > 0; height--) {
      const page = pool.view(slab);
      const base = baseOf(pool, slab);
      const index = childIndex(search(page, base, key, 0, from.length));
      if (index + 1 < countOf(page, base)) {
        next = slab;
        nextIndex = index + 1;
      }
      slab = childAt(page, base, index);
    }
    const index = this.#enter(slab, key, from.length);
    if (index === countOf(this.#page, this.#base) && next >= 0) {
      const bound = keyAt(pool.view(next), nextIndex, baseOf(pool, next));
      if (this.#before === null || Buffer.compare(bound, this.#before) < 0) return bound;
      next = -1;
    }
    const count = countOf(this.#page, this.#base);
    const end = this.#before === null ? count : this.#indexOf(this.#before);
    this.#index = index;
    this.#left = Math.max(end - index, 0);
    this.#isLast = end < count || next < 0;
    return null;
  }

  #findLast(before: Uint8Array | null): Uint8Array | null {
    const { pool } = this.#memory;
    const key = bounds.of(before ?? NO_BYTES);
    const length = before === null ? 0 : before.length;
    let slab = this.#tree.root;
    /** The inner page that has the key at which this leaf begins, and its index there. */
    let previous: Slab = -1;
    let previousIndex = 0;
    for (let height = this.#tree.height; height > 0; height--) {
      const page = pool.view(slab);
      const base = baseOf(pool, slab);
      const found = before === null ? countOf(page, base) : search(page, base, key, 0, length);
      const index = (found >= 0 ? found : ~found) - 1;
      if (index >= 0) {
        previous = slab;
        previousIndex = index;
      }
      slab = childAt(page, base, index);
    }
    let end = this.#enter(slab, key, length);
    if (before === null) end = countOf(this.#page, this.#base);
    if (end === 0 && previous >= 0) {
      const bound = keyAt(pool.view(previous), previousIndex, baseOf(pool, previous));
      if (Buffer.compare(this.#from, bound) < 0) return bound;
      previous = -1;
    }
    const first = this.#indexOf(this.#from);
    this.#index = end - 1;
    this.#left = Math.max(end - first, 0);
    this.#isLast = first > 0 || previous < 0;
    return null;
  }

  /** Moves to a leaf. Returns the index at which a key is found or would be inserted. */
  #enter(slab: Slab, key: DataView, length: number): number {
    const { pool } = this.#memory;
    pool.pager?.reader?.follow?.(this);
    // Only the first leaf is loaded. A scan of all others would empty the cache, or overfill it within one command.
    if (this.#hasKey && !pool.isInMemory(slab)) {
      this.#copy ??= new Uint8Array(PAGE_BYTES);
      copyBytes(pool.bytesOf(slab, 0, PAGE_BYTES, true), 0, PAGE_BYTES, this.#copy, 0);
      this.#page = viewOf(this.#copy);
      this.#base = 0;
    } else {
      this.#page = pool.view(slab);
      this.#base = baseOf(pool, slab);
    }
    const found = search(this.#page, this.#base, key, 0, length);
    return found >= 0 ? found : ~found;
  }

  #indexOf(key: Uint8Array): number {
    const found = search(this.#page, this.#base, bounds.of(key), 0, key.length);
    return found >= 0 ? found : ~found;
  }
}

/** Higher than any byte in UTF-8. */
const ABOVE_TEXT = Buffer.of(0xff);
const ZERO = Buffer.of(0);

/** Returns the range of texts that begin with `prefix` and, if `after` is given, follow it. */
export function prefixRange(prefix: Uint8Array, after: Uint8Array | null): KeyRange {
  const before = Buffer.concat([prefix, ABOVE_TEXT]);
  if (after === null) return { from: prefix, before };
  // The next possible key is the same one with a zero byte added.
  const next = Buffer.concat([after, ZERO]);
  return { from: Buffer.compare(next, prefix) > 0 ? next : prefix, before };
}
