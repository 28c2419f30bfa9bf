import type { SlabPool } from '../slab-pool.ts';
import { KeyedMap, MAX_HEAD_BYTES } from './keyed-map.ts';
import { KeyedMemory } from './keyed-memory.ts';
import { KeyedCursor, type KeyRange } from './keyed-cursor.ts';
import type { TreeRoot } from './page-tree.ts';
import { UndoLog } from './undo-log.ts';
import { discardRanges, type LostRange } from './discard.ts';

const ENTRY_BYTES = 16;

/**
 * A group of keyed maps that share their memory, their views and their transactions: all changes since `begin` can be
 * undone together.
 *
 * @example
 * const store = new KeyedStore();
 * const accounts = store.map();
 * accounts.set(key, 0, key.length, value, 0, value.length);
 */
export class KeyedStore {
  readonly #memory = new KeyedMemory();
  readonly #journal = new UndoLog();
  readonly #maps: KeyedMap[] = [];

  /** All maps, in the order of their creation. */
  get maps(): readonly KeyedMap[] {
    return this.#maps;
  }

  /** For `StateMachine.storedBytes`: keys and values, and an allowance for each entry. */
  get storedBytes(): number {
    return this.#maps.reduce((sum, { bytes, count }) => sum + bytes + ENTRY_BYTES * count, 0);
  }

  /** For `StateMachine.pools`. */
  get pool(): SlabPool {
    return this.#memory.pool;
  }

  /** Lets this store spill to disk while it is filled from a snapshot, to replace `old` afterwards. */
  pageLike(old: KeyedStore): void {
    this.pool.pageTo(old.pool.pager);
  }

  /** Size of the store in memory and on disk, whether in use or not. It differs from node to node. */
  get allocatedBytes(): number {
    return this.#memory.pool.allocatedBytes;
  }

  /** Creates an empty map. `headBytes`: size of each entry's head, which the owner of the map can use. */
  map(headBytes = 0): KeyedMap {
    if (!(headBytes >= 0 && headBytes <= MAX_HEAD_BYTES))
      throw new RangeError(`An entry header (headBytes) must have 0 to ${MAX_HEAD_BYTES} bytes.`);
    const map = new KeyedMap(this.#memory, this.#journal, headBytes);
    this.#maps.push(map);
    return map;
  }

  /** @internal Removes keys whose pages may be lost. It reads all other pages of the store, and cannot be undone. */
  discard(ranges: readonly LostRange[]): void {
    for (const [owner, map] of this.#maps.entries()) {
      const own = ranges.filter((range) => range.owner === owner);
      if (own.length > 0) discardRanges(map, own);
    }
    const sweep = this.pool.content!.search(new Set(), () => undefined, true);
    while (sweep.next().done !== true);
  }

  /** From now on, changes can be undone with `rollback`. */
  begin(): void {
    this.#journal.begin();
  }

  /** Makes the changes since `begin` final. */
  commit(): void {
    this.#journal.isOpen = false;
  }

  /** Undoes all changes since `begin`. */
  rollback(): void {
    this.#journal.undo();
  }

  /**
   * Returns a view of the current content of all maps, in constant time. While the view is open, a page is copied
   * before its first change.
   */
  view(): KeyedView {
    return new KeyedView(this.#memory, this.#maps);
  }
}

/** A map as it was when the view was opened. */
export interface KeyedMapView {
  readonly count: number;
  readonly bytes: number;
  readonly headBytes: number;
  /** @internal For a snapshot by reference: the map's root, and the store's pages unless another map has taken them. */
  readonly reference: { readonly tree: TreeRoot; takePages(): Iterable<Uint8Array> | null } | null;
  /** @internal */
  readonly source: { readonly memory: KeyedMemory; readonly tree: TreeRoot };
  /** Returns a cursor before the first entry of `range`. It must not be used after the view is released. */
  cursor(range?: KeyRange): KeyedCursor;
}

/**
 * All maps of a store as they were at one moment. Release the view after use, because it retains old pages until then.
 */
export class KeyedView {
  /** In the order of their creation. */
  readonly maps: readonly KeyedMapView[];
  readonly #memory: KeyedMemory;
  readonly #id: number;

  /** @internal Use `KeyedStore.view`. */
  constructor(memory: KeyedMemory, maps: readonly KeyedMap[]) {
    this.#memory = memory;
    this.#id = memory.views.open();
    const table = memory.pool.capture();
    let pages = table && memory.writePages(table, this.#id);
    const takePages = (): typeof pages => {
      const taken = pages;
      pages = null;
      return taken;
    };
    const whileOpen = (): KeyedMemory => {
      if (!memory.views.isOpen(this.#id)) throw new TypeError('The snapshot view has already been released.');
      return memory;
    };
    this.maps = maps.map(({ count, bytes, headBytes, tree: { root, height } }) => {
      const tree: TreeRoot = { root, height, changes: 0 };
      // Snapshots leave out empty maps, so after a restore nothing would free this root page.
      if (count === 0) table?.omit(root);
      return {
        count,
        bytes,
        headBytes,
        reference: table === null || count === 0 ? null : { tree, takePages },
        get source() {
          return { memory: whileOpen(), tree };
        },
        cursor: (range = {}) => new KeyedCursor(whileOpen(), tree, headBytes, range),
      };
    });
  }

  /** Closes the view and frees the memory that only the view needed. Idempotent. */
  release(): void {
    if (!this.#memory.views.isOpen(this.#id)) return;
    this.#memory.views.close(this.#id);
    this.#memory.pool.freeDeferred(this.#id);
  }
}
