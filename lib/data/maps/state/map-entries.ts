import { type ByteWriter, getU64, setU64, viewOf } from '../../../../protocol/byte-writer.ts';
import type { KeyedEntry } from '../../../bytes/keyed/keyed-entry.ts';
import type { KeyedMap } from '../../../bytes/keyed/keyed-map.ts';
import { KeyedStore } from '../../../bytes/keyed/keyed-store.ts';
import { isLongValue } from '../../../bytes/keyed/page.ts';
import { type KeyRange, prefixRange } from '../../../bytes/keyed/keyed-cursor.ts';
import { writeNil, writeUint } from '../../../bytes/msgpack-in-place.ts';
import { type CommandReader, type Slot } from '../../../bytes/command-reader.ts';
import type { Level } from '../../../machine/level.ts';
import { DueTimes } from '../../../machine/shared/due-times.ts';
import { isInRanges, type LostRange } from '../../../bytes/keyed/discard.ts';
import { CacheIndex } from './cache-index.ts';
import { EntryKey, TIME_BYTES } from './entry-key.ts';

/** The head of an entry: | revision u64 | time of expiry u64, 0: never |. */
export const HEAD_BYTES = 16;
/** Added to the time of expiry of an entry that its owner renews. */
const KEPT = 2 ** 52;
/** The head of a map: | number of keys u64 |. */
const COUNT_BYTES = 8;
const NOTHING = new Uint8Array(0);

/** The entries of all maps, with their revisions and times of expiry. */
export class MapEntries {
  /** Snapshots contain the maps in the order in which they are created here. */
  readonly store: KeyedStore = new KeyedStore();
  /** By `EntryKey`: all entries. */
  readonly entries: KeyedMap = this.store.map(HEAD_BYTES);
  /** The entries that expire. */
  readonly times: DueTimes = new DueTimes(this.store.map(), 'u64', [this.entries]);
  /** By name: the maps that have entries. */
  readonly names: KeyedMap = this.store.map(COUNT_BYTES);
  readonly caches: CacheIndex;

  constructor(level: Level) {
    this.caches = new CacheIndex(this.store, this.entries, level);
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
    return endOf(this.entries.entry);
  }

  /** Whether the timer of the selected entry is due by `timeMs`. */
  isTimerDue(timeMs: number): boolean {
    return this.entryEndMs !== 0 && this.entryEndMs <= timeMs;
  }

  /** Returns whether an entry is marked as kept, and selects it. */
  isKept(key: EntryKey): boolean {
    return this.revisionOf(key) > 0 && isKept(this.entries.entry);
  }

  /** Moves the expiry of a kept entry, without changing its revision. */
  prolong(key: EntryKey, endMs: number): void {
    const { entries } = this;
    this.#forgetTime(key);
    this.times.add(key, endMs);
    entries.touch(key.bytes, TIME_BYTES, key.end);
    setU64(entries.entry.page, entries.entry.headAt + 8, endMs + KEPT);
  }

  /** Sets the entry of a key to the value `source[start, end)`. `endMs`: when it expires, or 0. Returns whether the key is new. */
  put(
    key: EntryKey,
    source: Uint8Array,
    start: number,
    end: number,
    revision: number,
    endMs: number,
    isRenewed = false,
  ): boolean {
    const { entries } = this;
    this.#forgetTime(key);
    const isIndexed = this.caches.covers(key);
    if (isIndexed) this.caches.remove(key);
    const isNew = entries.set(key.bytes, TIME_BYTES, key.end, source, start, end);
    const { page, headAt } = entries.entry;
    setU64(page, headAt, revision);
    setU64(page, headAt + 8, isRenewed && endMs > 0 ? endMs + KEPT : endMs);
    if (isIndexed) this.caches.add(key, entries.entry, source, start, end);
    if (isNew) this.#count(key, 1);
    if (endMs > 0) this.times.add(key, endMs);
    return isNew;
  }

  /** Deletes the entry of a key, which must exist. */
  delete(key: EntryKey): void {
    this.#forgetTime(key);
    if (this.caches.covers(key)) this.caches.remove(key);
    this.entries.delete(key.bytes, TIME_BYTES, key.end);
    this.#count(key, -1);
  }

  /** See `LossHandling.discard`. Times, counts and the cache index are derived from the entries, so none of them is lost. */
  discard(ranges: readonly LostRange[]): void {
    const { caches, entries, names, store, times } = this;
    const ownerOf = (map: KeyedMap): number => store.maps.indexOf(map);
    const lacksTimes = ranges.some(({ owner }) => owner !== ownerOf(entries) && owner !== ownerOf(names));
    const derived = caches.isEmpty ? [names] : [names, caches.totals, caches.order];
    store.discard([
      ...ranges,
      ...derived.map((map) => ({ owner: ownerOf(map), key: NOTHING, before: null })),
    ]);
    times.review((timer) => isInRanges(ranges, ownerOf(entries), timer.subarray(TIME_BYTES)));
    const key = new EntryKey();
    for (const cursor = entries.cursor(); cursor.next();) {
      const endMs = endOf(cursor.entry);
      key.copyFrom(cursor);
      this.#count(key, 1);
      if (lacksTimes && endMs > 0) times.add(key, endMs);
    }
  }

  /** Removes an entry's time of expiry, if it has one. */
  #forgetTime(key: EntryKey): void {
    const { times } = this;
    if (!times.isEmpty && this.entries.find(key.bytes, TIME_BYTES, key.end) && this.entryEndMs > 0)
      times.delete(key, this.entryEndMs);
  }

  /** Updates the number of keys in a map. A map is created with its first key and removed with its last. */
  #count(key: EntryKey, change: 1 | -1): void {
    const { bytes, nameEnd } = key;
    const { names } = this;
    if (!names.touch(bytes, TIME_BYTES, nameEnd)) names.set(bytes, TIME_BYTES, nameEnd, NOTHING, 0, 0);
    const { page, headAt } = names.entry;
    const count = getU64(page, headAt) + change;
    if (count === 0) {
      names.delete(bytes, TIME_BYTES, nameEnd);
      this.caches.drop(key);
    } else setU64(page, headAt, count);
  }
}

/**
 * In maps that may exceed a node's cache, a step of `clear` ends after this much of their pages, because all clients wait while
 * these are read. Both affect results, so they must never change.
 */
const LARGE_MAPS_BYTES = 8 << 20;
const CLEARED_PAGE_BYTES = 32 << 10;
/** About how many leaves hold that much. */
const CLEARED_LEAVES = 14;

/** Returns copies of the first keys of `range`, `most` of them unless the step `isBrief`, and whether more may follow. */
export function keysToClear(
  { entries, store }: MapEntries,
  range: KeyRange,
  most: number,
  isBrief: boolean,
): { keys: Buffer[]; hasMore: boolean } {
  // A cursor reads past the cache, one leaf after the other, and the deletions would read each again.
  if (store.pool.hasSpilled)
    store.pool.pager?.prefetch(() => entries.tree.wantLeaves(viewOf(range.from ?? NOTHING), CLEARED_LEAVES));
  const keys: Buffer[] = [];
  let leftBytes = isBrief && entries.bytes > LARGE_MAPS_BYTES ? CLEARED_PAGE_BYTES : Infinity;
  for (const cursor = entries.cursor(range); keys.length < most && leftBytes > 0;) {
    if (!cursor.next()) return { keys, hasMore: false };
    const { keyBytes, valueBytes } = cursor.entry;
    keys.push(Buffer.from(cursor.key.buffer.subarray(0, keyBytes)));
    leftBytes -= keyBytes + HEAD_BYTES + (isLongValue(keyBytes, HEAD_BYTES, valueBytes) ? 0 : valueBytes);
  }
  return { keys, hasMore: true };
}

/**
 * Whether the range that `reader` has read still has `count` keys, and none that is newer than `revision`. A new or
 * changed key would be newer, so an equal count also shows that none was deleted. Keys that `isAbsent` are not counted.
 */
export function isRangeUnchanged(
  maps: MapEntries,
  prefix: EntryKey,
  reader: CommandReader,
  isAbsent: (entry: KeyedEntry) => boolean | 'tooMany',
): boolean {
  const cursor = maps.entries.cursor(rangeOf(prefix, reader.slot('after')));
  const last = reader.slot('last');
  const revision = reader.slot('revision').number;
  const keyStart = prefix.nameEnd + 1 - TIME_BYTES;
  const { entry, key } = cursor;
  let missing = reader.slot('count').number;
  while (cursor.next()) {
    if (last.isGiven && last.text.compare(key.buffer, keyStart, key.position) < 0) break;
    const absent = isAbsent(entry);
    if (absent === true) continue;
    if (absent === 'tooMany' || --missing < 0 || getU64(entry.page, entry.headAt) > revision) return false;
  }
  return missing === 0;
}

/** Returns the time of an entry's timer; 0: it has none. See `Expiry`. */
export function endOf({ page, headAt }: KeyedEntry): number {
  return withoutMark(getU64(page, headAt + 8));
}

/** Returns the time in the second word of an entry's head. */
export function withoutMark(stored: number): number {
  return stored >= KEPT ? stored - KEPT : stored;
}

export function isKept({ page, headAt }: KeyedEntry): boolean {
  return getU64(page, headAt + 8) >= KEPT;
}

/** Writes an entry's time of expiry; nil if it has none. */
export function writeEnd(out: ByteWriter, endMs: number): void {
  if (endMs === 0) writeNil(out);
  else writeUint(out, endMs);
}

/** Returns the range of keys that begin with `prefix` and follow the key `after`. */
export function rangeOf({ bytes, nameEnd, end }: EntryKey, after: Slot | null): KeyRange {
  const map = bytes.subarray(TIME_BYTES, nameEnd + 1);
  return prefixRange(
    Buffer.from(bytes.subarray(TIME_BYTES, end)),
    after?.isGiven === true ? Buffer.concat([map, after.text]) : null,
  );
}
