import type { LostRange } from '../../../../bytes/keyed/discard.ts';
import type { KeyedEntry } from '../../../../bytes/keyed/keyed-entry.ts';
import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { get48 } from '../../../../machine/shared/due-times.ts';

/** In most maps, a key is the number of its queue followed by an ID. */
export const QUEUE_BYTES = 4;

/** What a discard has taken out of the maps of a store. */
export class Loss {
  readonly #byMap = new Map<KeyedMap, LostRange[]>();

  constructor(maps: readonly KeyedMap[], ranges: readonly LostRange[]) {
    for (const range of ranges) {
      const map = maps[range.owner]!;
      this.#byMap.set(map, [...(this.#byMap.get(map) ?? []), range]);
    }
  }

  get maps(): KeyedMap[] {
    return [...this.#byMap.keys()];
  }

  hasKey(map: KeyedMap, key: Uint8Array): boolean {
    return this.#overlaps(map, key, Buffer.concat([key, Uint8Array.of(0)]));
  }

  /**
   * Whether the discard covers any key of `queue` in `map`. Only for a map whose keys begin with a queue
   * number.
   */
  touches(map: KeyedMap, queue: number): boolean {
    return this.#overlaps(map, prefixOf(queue), prefixOf(queue + 1));
  }

  #overlaps(map: KeyedMap, from: Uint8Array, to: Uint8Array): boolean {
    return (this.#byMap.get(map) ?? []).some(
      ({ key, before }) =>
        Buffer.compare(key, to) < 0 && (before === null || Buffer.compare(from, before) < 0),
    );
  }
}

export function prefixOf(queue: number): Buffer {
  const prefix = Buffer.alloc(QUEUE_BYTES);
  prefix.writeUInt32BE(queue);
  return prefix;
}

/**
 * Visits the entries of a queue. A cursor bypasses the cache, whereas a lookup would keep its page in memory
 * until the command ends.
 */
export function* entriesOf(map: KeyedMap, queue: number): Generator<KeyedEntry> {
  const cursor = map.cursor({ from: prefixOf(queue), before: prefixOf(queue + 1) });
  while (cursor.next()) yield cursor.entry;
}

/** The id with which the key of an entry ends. */
export function idOf({ page, headAt }: KeyedEntry): number {
  return get48(page, headAt - 6);
}

/** The id that is the value of an entry without a head. */
export function idIn({ page, headAt }: KeyedEntry): number {
  return get48(page, headAt);
}

export function keyOf({ page, keyAt, keyBytes }: KeyedEntry): Buffer {
  return Buffer.from(new Uint8Array(page.buffer, page.byteOffset + keyAt, keyBytes));
}

/** Removes the entries of a queue for which `holds` is false. Returns the ids of the others. */
export function prune(
  map: KeyedMap,
  queue: number,
  holds: (id: number, entry: KeyedEntry) => boolean,
  idAt: (entry: KeyedEntry) => number = idOf,
): Ids {
  const kept: number[] = [];
  for (const entry of entriesOf(map, queue)) {
    const id = idAt(entry);
    if (holds(id, entry)) kept.push(id);
    else map.delete(keyOf(entry));
  }
  return new Ids(kept);
}

/** A sorted list of ids. A `Set` holds no more than 16 million, at five times the memory. */
export class Ids {
  readonly all: Float64Array;

  constructor(ids: Iterable<number>) {
    this.all = Float64Array.from(ids).sort();
  }

  static of(map: KeyedMap, queue: number): Ids {
    const ids: number[] = [];
    for (const entry of entriesOf(map, queue)) ids.push(idOf(entry));
    return new Ids(ids);
  }

  has(id: number): boolean {
    const { all } = this;
    let [low, high] = [0, all.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (all[middle]! < id) low = middle + 1;
      else high = middle;
    }
    return all[low] === id;
  }

  without(other: Ids): Float64Array {
    return this.all.filter((id) => !other.has(id));
  }
}
