import { ByteWriter, getU64, setU64 } from '../../../../protocol/byte-writer.ts';
import { type KeyedCursor, type KeyRange, prefixRange } from '../../../bytes/keyed/keyed-cursor.ts';
import type { KeyedEntry } from '../../../bytes/keyed/keyed-entry.ts';
import { type KeyedMap, MAX_KEY_BYTES } from '../../../bytes/keyed/keyed-map.ts';
import type { KeyedStore } from '../../../bytes/keyed/keyed-store.ts';
import type { Level } from '../../../machine/level.ts';
import { MapLevel } from '../operations.ts';
import { canBeDurable, hasDurableMark } from './durable-mark.ts';
import { type EntryKey, TIME_BYTES } from './entry-key.ts';

const NOTHING = new Uint8Array(0);
const UNMARKED = Uint8Array.of(1);
/** A trim ends after it has read this much of values. The limit affects replicated results, so it must never change. */
const MAX_READ_BYTES = 1 << 20;
const REVISION_BYTES = 8;
const TOTAL_BYTES = 8;
const SHARED_MAP = Buffer.from('keyv:keyv');
const orderKey = Buffer.alloc(MAX_KEY_BYTES);

/**
 * Returns how much of its cache's budget an entry uses. The key is stored three times: with the value, in the index of
 * expiry times, and in the eviction order. The formula affects replicated results, so it must never change.
 */
function costOf({ keyBytes, valueBytes }: KeyedEntry): number {
  return valueBytes + 3 * keyBytes + 80;
}

/**
 * Whether an entry may belong to another cache. The default namespace of Keyv 5 shares its map with the namespaces of
 * Keyv 6, whose keys contain `::` or are hashed. This rule affects replicated results, so it must never change.
 */
function mayBeForeign({ bytes, nameEnd, end }: EntryKey): boolean {
  if (SHARED_MAP.compare(bytes, TIME_BYTES, nameEnd) !== 0) return false;
  const key = bytes.toString('latin1', nameEnd + 1, end);
  return key.includes('::') || key.startsWith('sha256:');
}

/**
 * The size and the eviction order of each cache that has a budget. A map is indexed from its first `trim` until its last
 * key is deleted. The index is derived from the entries, so it can be discarded, and later trims rebuild it.
 * Only claims are lost then: those entries are not evicted until they have been written again.
 *
 * From `MapLevel.durableMark`, a put does not index a value that has the durable mark. An entry that was indexed earlier, or by
 * `build` or `claim`, may have the mark. Its value is read when it is due for eviction, and if it is durable, it only leaves the index.
 *
 * Each method concerns the map of its `key` argument.
 */
export class CacheIndex {
  /**
   * By map name. The head is the total cost of that map's entries in `order`. The value is the stored key at which the
   * indexing of existing entries continues; it is empty when all entries are indexed.
   */
  readonly totals: KeyedMap;
  /**
   * Has the key `| name | 0 | revision u64, big-endian | key |` for each indexed entry, with its current revision. The value is
   * `UNMARKED` if a put has found no durable mark, and otherwise empty.
   */
  readonly order: KeyedMap;
  readonly #entries: KeyedMap;
  readonly #level: Level;

  constructor(store: KeyedStore, entries: KeyedMap, level: Level) {
    this.#level = level;
    this.totals = store.map(TOTAL_BYTES);
    this.order = store.map();
    this.#entries = entries;
  }

  get isEmpty(): boolean {
    return this.totals.count === 0;
  }

  /** Whether the map is indexed. The name is checked first, so that other maps never depend on a page of this index. */
  covers(key: EntryKey): boolean {
    return !this.isEmpty && key.isInCache && this.totals.find(key.bytes, TIME_BYTES, key.nameEnd);
  }

  /** Returns the total cost of the indexed entries. */
  totalOf(key: EntryKey): number {
    return this.covers(key) ? getU64(this.totals.entry.page, this.totals.entry.headAt) : 0;
  }

  /** Returns the cost of one entry, or 0 if it does not exist. */
  costOf({ bytes, end }: EntryKey): number {
    return this.#entries.find(bytes, TIME_BYTES, end) ? costOf(this.#entries.entry) : 0;
  }

  /** Indexes an entry of a covered map that has just got the value `source[start, end)`, unless it is durable or needs a `claim`. */
  add(key: EntryKey, entry: KeyedEntry, source: Uint8Array, start: number, end: number): void {
    if (mayBeForeign(key) || this.exempts(key, source, start, end)) return;
    this.#insert(key, entry, this.#honoursMark(key) ? UNMARKED : NOTHING);
  }

  /** Whether an entry with the value `source[start, end)` must not be evicted. */
  exempts(key: EntryKey, source: Uint8Array, start: number, end: number): boolean {
    return this.#honoursMark(key) && hasDurableMark(source, start, end);
  }

  /** Whether an entry must be evicted at once because it exceeds the budget alone. It would otherwise displace all others first. */
  isOversized(key: EntryKey, maxBytes: number): boolean {
    return this.costOf(key) > maxBytes && !(this.#honoursMark(key) && isDurable(this.#entries.entry));
  }

  #honoursMark(key: EntryKey): boolean {
    return this.#level.inForce >= MapLevel.durableMark && canBeDurable(key);
  }

  /** Indexes an entry that `add` omits, because a writer with a budget has named it as its own. */
  claim(key: EntryKey): void {
    const { bytes, nameEnd } = key;
    if (!mayBeForeign(key) || this.costOf(key) === 0) return;
    // `build` has yet to visit the whole map.
    if (!this.covers(key)) this.totals.set(bytes, TIME_BYTES, nameEnd, bytes, TIME_BYTES, nameEnd + 1);
    this.#entries.find(bytes, TIME_BYTES, key.end);
    this.#insert(key, this.#entries.entry);
  }

  #insert(key: EntryKey, entry: KeyedEntry, value: Uint8Array = NOTHING): void {
    const cost = costOf(entry);
    const end = writeOrderKey(key, getU64(entry.page, entry.headAt));
    if (this.order.set(orderKey, 0, end, value, 0, value.length)) this.#addToTotal(key, cost);
  }

  /** Removes an entry from the index of a covered map. Call this before the entry is replaced or deleted. */
  remove(key: EntryKey): void {
    const cost = this.costOf(key);
    if (cost === 0) return;
    const { page, headAt } = this.#entries.entry;
    if (this.order.delete(orderKey, 0, writeOrderKey(key, getU64(page, headAt))))
      this.#addToTotal(key, -cost);
  }

  /** Reads the page that `add` or `remove` would change for an entry with this revision. */
  read(key: EntryKey, revision: number): void {
    this.order.find(orderKey, 0, writeOrderKey(key, revision));
  }

  /** Stops indexing a map whose last key has been deleted. */
  drop(key: EntryKey): void {
    if (this.covers(key)) this.totals.delete(key.bytes, TIME_BYTES, key.nameEnd);
  }

  /** Returns a cursor over the entries that `build` has not visited yet, or null if the index is complete. */
  unvisited(key: EntryKey): KeyedCursor | null {
    if (!this.covers(key)) return this.#entries.cursor(wholeMap(key));
    const { entry } = this.totals;
    if (entry.valueBytes === 0) return null;
    const from = new ByteWriter(MAX_KEY_BYTES);
    entry.copyValue(from);
    return this.#entries.cursor({ ...wholeMap(key), from: from.take() });
  }

  /** Indexes up to `limit` existing entries, and returns whether the index is complete. Overwrites `key`. */
  build(key: EntryKey, limit: number): boolean {
    const cursor = this.unvisited(key);
    if (cursor === null) return true;
    this.totals.set(key.bytes, TIME_BYTES, key.nameEnd, NOTHING, 0, 0);
    for (let visited = 0; cursor.next(); visited++) {
      key.copyFrom(cursor);
      if (visited === limit) {
        this.totals.set(key.bytes, TIME_BYTES, key.nameEnd, key.bytes, TIME_BYTES, key.end);
        return false;
      }
      if (!mayBeForeign(key)) this.#insert(key, cursor.entry);
    }
    return true;
  }

  /**
   * Sets `key` to each entry that must leave the index to meet `maxBytes`, oldest write first, and calls `visit`, which may
   * remove it. Only the part of `key` after the map's name is overwritten, so no other map can be affected.
   */
  eachVictim(key: EntryKey, maxBytes: number, limit: number, visit: (isDurable: boolean) => void): void {
    let excess = this.totalOf(key) - maxBytes;
    if (excess <= 0) return;
    const cursor = this.order.cursor(wholeMap(key));
    const keyAt = key.nameEnd + 1;
    const honoursMark = this.#honoursMark(key);
    let readBytes = 0;
    for (
      let visited = 0;
      excess > 0 && visited < limit && readBytes < MAX_READ_BYTES && cursor.next();
      visited++
    ) {
      const { buffer, position } = cursor.key;
      key.end = keyAt + buffer.copy(key.bytes, keyAt, keyAt - TIME_BYTES + REVISION_BYTES, position);
      const mustRead = honoursMark && cursor.entry.valueBytes === 0;
      excess -= this.costOf(key);
      const { entry } = this.#entries;
      if (mustRead) readBytes += entry.valueBytes;
      visit(mustRead && isDurable(entry));
    }
  }

  #addToTotal({ bytes, nameEnd }: EntryKey, change: number): void {
    this.totals.touch(bytes, TIME_BYTES, nameEnd);
    const { page, headAt } = this.totals.entry;
    setU64(page, headAt, getU64(page, headAt) + change);
  }
}

function isDurable(entry: KeyedEntry): boolean {
  const value = new ByteWriter(entry.valueBytes);
  entry.copyValue(value);
  return hasDurableMark(value.buffer, 0, value.position);
}

function wholeMap({ bytes, nameEnd }: EntryKey): KeyRange {
  return prefixRange(Buffer.from(bytes.subarray(TIME_BYTES, nameEnd + 1)), null);
}

/** Fills `orderKey`, and returns its length. */
function writeOrderKey({ bytes, nameEnd, end }: EntryKey, revision: number): number {
  let at = bytes.copy(orderKey, 0, TIME_BYTES, nameEnd + 1);
  at = orderKey.writeUInt32BE(Math.floor(revision / 2 ** 32), at);
  at = orderKey.writeUInt32BE(revision >>> 0, at);
  return at + bytes.copy(orderKey, at, nameEnd + 1, end);
}
