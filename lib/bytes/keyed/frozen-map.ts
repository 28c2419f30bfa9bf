import { LastView } from '../short-copy.ts';
import { KeyedCursor, type KeyRange } from './keyed-cursor.ts';
import { KeyedEntry } from './keyed-entry.ts';
import type { KeyedMap } from './keyed-map.ts';
import type { KeyedMemory } from './keyed-memory.ts';
import { cellAt, childAt, search } from './page.ts';
import { baseOf, childIndex, type TreeRoot } from './page-tree.ts';

/** What queries need of a map, whether they read the present or a view. */
export type KeyedReader = Pick<KeyedMap, 'find' | 'entry' | 'cursor'>;

const keys = new LastView();

/**
 * A map as it was at one moment, to look up keys and ranges. It is cheap enough to be made after each entry. Its store
 * retains old pages until it is released.
 */
export class FrozenMap implements KeyedReader, TreeRoot {
  readonly root: number;
  readonly height: number;
  readonly changes = 0;
  readonly #memory: KeyedMemory;
  readonly #headBytes: number;
  readonly #id: number;
  /** Made when it is needed: most views are closed before anything has changed. */
  #entry: KeyedEntry | undefined;

  constructor({ memory, headBytes, tree }: KeyedMap) {
    this.root = tree.root;
    this.height = tree.height;
    this.#memory = memory;
    this.#headBytes = headBytes;
    this.#id = memory.views.open();
  }

  /** See `SlabPool.heldBy`. */
  get heldBytes(): number {
    return this.#memory.pool.heldBy(this.#id);
  }

  get entry(): KeyedEntry {
    return (this.#entry ??= new KeyedEntry(this.#headBytes, this.#memory.longValues));
  }

  find(bytes: Uint8Array, start = 0, end: number = bytes.length): boolean {
    const { pool } = this.#memory;
    const key = keys.of(bytes);
    for (let slab = this.root, level = 0; ; level++) {
      const page = pool.view(slab);
      const base = baseOf(pool, slab);
      const index = search(page, base, key, start, end);
      if (level < this.height) slab = childAt(page, base, childIndex(index));
      else {
        if (index >= 0) this.entry.moveTo(page, cellAt(page, base, index));
        return index >= 0;
      }
    }
  }

  cursor(range: KeyRange = {}): KeyedCursor {
    return new KeyedCursor(this.#memory, this, this.#headBytes, range);
  }

  release(): void {
    this.#memory.views.close(this.#id);
    this.#memory.pool.freeDeferred(this.#id);
  }
}
