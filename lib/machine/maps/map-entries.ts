import { getU64, setU64 } from '../../../protocol/byte-writer.ts';
import type { KeyedMap } from '../../bytes/keyed/keyed-map.ts';
import { readMap, writeMap } from '../../bytes/keyed/keyed-snapshot.ts';
import { KeyedStore, type KeyedView } from '../../bytes/keyed/keyed-store.ts';
import type { ChunkReader } from '../../bytes/chunk-reader.ts';
import { type EntryKey, TIME_BYTES, timeOf } from './entry-key.ts';

/** The head of an entry: | revision u64 | time of expiry u64, 0: never |. */
const HEAD_BYTES = 16;
/** The head of a map: | number of keys u64 |. */
const COUNT_BYTES = 8;
const NOTHING = new Uint8Array(0);

/** The entries of all maps, with their revisions and times of expiry. */
export class MapEntries {
  readonly #store = new KeyedStore();
  /** By `EntryKey`: all entries. */
  readonly entries: KeyedMap = this.#store.map(HEAD_BYTES);
  /** By time and key: the entries that expire. The values are empty. */
  readonly #times: KeyedMap = this.#store.map();
  /** By name: the maps that have entries. */
  readonly names: KeyedMap = this.#store.map(COUNT_BYTES);
  /** When the first entry expires; null: none does; undefined: it must be looked up. */
  #firstEndMs: number | null | undefined = null;

  get allocatedBytes(): number {
    return this.#store.allocatedBytes;
  }

  /** Returns the revision of an entry, and selects it in `entries.entry`; 0 if there is none. */
  revisionOf({ bytes, end }: EntryKey): number {
    return this.entries.find(bytes, TIME_BYTES, end) ? this.entryRevision : 0;
  }

  /** Number of keys in the map of `key`. */
  keysOf({ bytes, nameEnd }: EntryKey): number {
    const { names } = this;
    return names.find(bytes, TIME_BYTES, nameEnd) ? getU64(names.entry.page, names.entry.headAt) : 0;
  }

  /** Revision of the selected entry. */
  get entryRevision(): number {
    const { page, headAt } = this.entries.entry;
    return getU64(page, headAt);
  }

  /** When the selected entry expires; 0: never. */
  get entryEndMs(): number {
    const { page, headAt } = this.entries.entry;
    return getU64(page, headAt + 8);
  }

  /** Sets the entry of a key to the value `source[start, end)`. `endMs`: when it expires, or 0. */
  put(key: EntryKey, source: Uint8Array, start: number, end: number, revision: number, endMs: number): void {
    const { entries } = this;
    if (this.#times.count > 0 && entries.find(key.bytes, TIME_BYTES, key.end)) this.#forgetTime(key);
    const isNew = entries.set(key.bytes, TIME_BYTES, key.end, source, start, end);
    const { page, headAt } = entries.entry;
    setU64(page, headAt, revision);
    setU64(page, headAt + 8, endMs);
    if (isNew) this.#count(key, 1);
    if (endMs === 0) return;
    key.setTime(endMs);
    this.#times.set(key.bytes, 0, key.end, NOTHING, 0, 0);
    if (this.#firstEndMs === null || (this.#firstEndMs !== undefined && endMs < this.#firstEndMs))
      this.#firstEndMs = endMs;
  }

  /** Deletes the entry of a key, which must exist. */
  delete(key: EntryKey): void {
    const { entries } = this;
    if (this.#times.count > 0 && entries.find(key.bytes, TIME_BYTES, key.end)) this.#forgetTime(key);
    entries.delete(key.bytes, TIME_BYTES, key.end);
    this.#count(key, -1);
  }

  /** When the first entry expires, or null. */
  get firstEndMs(): number | null {
    if (this.#firstEndMs === undefined) {
      const cursor = this.#times.cursor();
      this.#firstEndMs = cursor.next() ? timeOf(cursor.key.buffer) : null;
    }
    return this.#firstEndMs;
  }

  /** Deletes up to `most` entries that expire at `nowMs` or before, the earliest first, and calls `ended` for each. */
  end(nowMs: number, most: number, key: EntryKey, ended: () => void): void {
    for (let i = 0; i < most && this.firstEndMs !== null && this.firstEndMs <= nowMs; i++) {
      const cursor = this.#times.cursor();
      cursor.next();
      key.set(cursor.key.buffer, TIME_BYTES, cursor.key.position);
      this.delete(key);
      ended();
    }
  }

  view(): KeyedView {
    return this.#store.view();
  }

  /** Yields the state in `view`, in the format that `read` expects. */
  static *write({ maps }: KeyedView): Generator<Uint8Array, void, undefined> {
    for (const map of maps) yield* writeMap(map);
  }

  /** Reads a state into the empty store. Rejects with `SNAPSHOT_DAMAGED`. */
  async read(reader: ChunkReader): Promise<void> {
    for (const map of [this.entries, this.#times, this.names]) await readMap(reader, map);
    this.#firstEndMs = undefined;
  }

  /** Removes the selected entry's time of expiry. */
  #forgetTime(key: EntryKey): void {
    const endMs = this.entryEndMs;
    if (endMs === 0) return;
    key.setTime(endMs);
    this.#times.delete(key.bytes, 0, key.end);
    if (endMs === this.#firstEndMs) this.#firstEndMs = undefined;
  }

  /** Updates the number of keys in a map. A map is created with its first key and removed with its last. */
  #count({ bytes, nameEnd }: EntryKey, change: 1 | -1): void {
    const { names } = this;
    if (!names.touch(bytes, TIME_BYTES, nameEnd)) names.set(bytes, TIME_BYTES, nameEnd, NOTHING, 0, 0);
    const { page, headAt } = names.entry;
    const count = getU64(page, headAt) + change;
    if (count === 0) names.delete(bytes, TIME_BYTES, nameEnd);
    else setU64(page, headAt, count);
  }
}
