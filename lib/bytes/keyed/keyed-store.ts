import { Journal } from './journal.ts';
import { KeyedMap, MAX_HEAD_BYTES } from './keyed-map.ts';
import { KeyedMemory } from './keyed-memory.ts';
import { KeyedView } from './keyed-view.ts';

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
  readonly #journal = new Journal();
  readonly #maps: KeyedMap[] = [];

  /** All maps, in the order of their creation. */
  get maps(): readonly KeyedMap[] {
    return this.#maps;
  }

  /** Size of the store's memory, whether in use or not. */
  get allocatedBytes(): number {
    return this.#memory.pool.allocatedBytes;
  }

  /** Creates an empty map. `headBytes`: size of each entry's head, which the owner of the map can use. */
  map(headBytes = 0): KeyedMap {
    if (!(headBytes >= 0 && headBytes <= MAX_HEAD_BYTES))
      throw new RangeError(`A head has at most ${MAX_HEAD_BYTES} bytes.`);
    const map = new KeyedMap(this.#memory, this.#journal, headBytes);
    this.#maps.push(map);
    return map;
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
