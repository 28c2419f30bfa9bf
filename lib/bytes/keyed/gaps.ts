import { copyOf, readU32, readU64, viewOf } from '../../../protocol/byte-writer.ts';
import { damaged } from '../chunk-reader.ts';
import { type KeyedMap, MAX_KEY_BYTES } from './keyed-map.ts';

/**
 * The entries that a backup has in place of lost data. Their kind is in the upper half of `keyBytes`. Simply
 * omitting the data would break invariants of the parts, such as that a job is in three maps, and a lost key
 * would seem never to have existed.
 */
export const Gap = {
  /** A lost value. The entry's value is `| bytes u32 |`, the length of the lost value. */
  value: 1,
  /**
   * The keys from the entry's key up to the key in its value are lost; up to the end of the map if the value
   * is empty.
   */
  keys: 2,
  /** Ends a map with lost keys. Its value is `| bytes u64 |`, the size of the whole map. */
  end: 3,
} as const;

/** Far above the limit of any value. */
const MAX_VALUE_BYTES = 1 << 30;

/** Inserts an unreadable page wherever the backup has a gap, while a map is being filled in key order. */
export class Gaps {
  /** Whether the entry `Gap.end` is still to come. */
  isOpen = false;
  readonly #map: KeyedMap;
  readonly #count: number;
  /** The lost keys at the end of the map. The next gap may continue them. */
  #last: { readonly from: Uint8Array; before: Uint8Array } | null = null;

  constructor(map: KeyedMap, count: number) {
    this.#map = map;
    this.#count = count;
  }

  /** Like `KeyedMap.set`, for `Gap.value`. */
  setLost(key: Uint8Array, value: Uint8Array): boolean {
    const { entry, memory } = this.#map;
    const bytes = value.length === 4 ? readU32(value, 0) : Infinity;
    if (bytes > MAX_VALUE_BYTES) throw damaged('the placeholder for a lost value has no valid length');
    if (!this.#map.set(key, 0, key.length, new Uint8Array(bytes), 0, bytes)) return false;
    if (entry.valueSlab < 0) throw damaged('the placeholder for a lost value is too short');
    memory.longValues.lose(entry.valueSlab, bytes);
    return true;
  }

  read(kind: typeof Gap.keys | typeof Gap.end, key: Uint8Array, value: Uint8Array): void {
    const map = this.#map;
    if (kind === Gap.end) {
      if (!this.isOpen || value.length !== 8) throw damaged('a map ends too early');
      this.close();
      [map.count, map.bytes, this.isOpen] = [this.#count, readU64(value, 0), false];
    } else if (value.length > MAX_KEY_BYTES) throw damaged('a key is too long');
    else if (this.#last !== null && Buffer.compare(this.#last.before, key) === 0)
      this.#last.before = copyOf(value);
    else {
      this.close();
      this.isOpen = true;
      this.#last = { from: copyOf(key), before: copyOf(value) };
    }
  }

  /** Ends the pending range of lost keys. Called before each entry that is not lost. */
  close(): void {
    if (this.#last === null) return;
    const { memory, tree } = this.#map;
    const { from, before } = this.#last;
    this.#last = null;
    for (const bound of [from, before]) if (bound.length > 0) tree.appendLeaf(viewOf(bound));
    tree.open(viewOf(from), 0, from.length);
    memory.pool.lose(tree.leafAtHand(viewOf(from), 0, from.length));
  }
}
