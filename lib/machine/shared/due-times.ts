import { copyOf, viewOf } from '../../../protocol/byte-writer.ts';
import { isInRange, type LostRange } from '../../bytes/keyed/discard.ts';
import type { KeyedCursor } from '../../bytes/keyed/keyed-cursor.ts';
import type { KeyedEntry } from '../../bytes/keyed/keyed-entry.ts';
import type { KeyedMap } from '../../bytes/keyed/keyed-map.ts';
import { unlessLost, UnreadablePage } from '../../bytes/paging/bad-pages.ts';
import { ListPrefetch, PREFETCH_GROUP } from '../../bytes/paging/prefetch.ts';
import { copyWords } from '../../bytes/short-copy.ts';
import type { MachineContext } from '../state-machine.ts';

const NOTHING = new Uint8Array(0);
const COUNT = Buffer.alloc(4);
const HIGH = 2 ** 32;
const AHEAD_MS = 60_000;
const FAR_MS = 2 ** 46;

/** A key in `bytes[0, end)` that begins with room for a time. */
export interface TimedKey {
  readonly bytes: Uint8Array;
  readonly view: DataView;
  readonly end: number;
}

/** The earliest and the latest time at which a command is expected to run. */
export type RunTime = readonly [fromMs: number, untilMs: number];

/** For `LossHandling.reads`. A command that is in the log already may be many entries ahead. */
export function runTimeOf(context: Pick<MachineContext, 'lastEntryMs'> | null, isNew: boolean): RunTime {
  const fromMs = context?.lastEntryMs ?? 0;
  return [fromMs, fromMs === 0 ? FAR_MS : fromMs + (isNew ? 0 : AHEAD_MS)];
}

/** How a part's snapshots have the times. All are big-endian, so that their bytes sort like their values. */
type TimeForm = 'u48' | 'u64' | 'f64';

/** The keys for which something is due, such as the end of a lease, in the order of their times. */
export class DueTimes {
  readonly #map: KeyedMap;
  readonly #form: TimeForm;
  /** The cached earliest time, because a node reads it in every turn. Undefined if it must be looked up. */
  #firstMs: number | null | undefined;
  readonly #ahead = new ListPrefetch();
  /**
   * The value of the pool's `pausedKeys` for which `#firstMs` is valid. All timers before `#from` belong to
   * paused keys.
   */
  #paused: readonly LostRange[] | null = null;
  #from: Uint8Array = NOTHING;
  #fromMs = -1;

  /**
   * @param map may be filled from a snapshot until `firstMs` is first read
   * @param keyedAlike the maps whose keys these are. If some of those are lost, only their timers pause
   */
  constructor(map: KeyedMap, form: TimeForm, keyedAlike: readonly KeyedMap[] = []) {
    this.#map = map;
    this.#form = form;
    const { maps, pool } = map.memory;
    pool.timers = { at: maps.indexOf(map), keyedAlike: keyedAlike.map((other) => maps.indexOf(other)) };
  }

  get isEmpty(): boolean {
    return this.#map.count === 0;
  }

  /** The earliest time of a key that is not paused; null if there is none. */
  get firstMs(): number | null {
    if (this.#paused !== this.#map.memory.pool.pausedKeys) this.review();
    if (this.#firstMs === undefined) this.#firstMs = this.#seekFirst() ? this.#timeOf(this.#map.entry) : null;
    return this.#firstMs;
  }

  isDue(nowMs: number): boolean {
    return (this.firstMs ?? Infinity) <= nowMs;
  }

  /** Returns a cursor over the timers that are due, including paused ones. Each key begins with its time. */
  due(nowMs: number): KeyedCursor {
    const bytes = new Uint8Array(this.#form === 'u48' ? 6 : 8);
    const before = this.#withTime({ bytes, view: viewOf(bytes), end: bytes.length }, Math.floor(nowMs) + 1);
    return this.#map.cursor({ before });
  }

  /** Copies the key that is due first, which must exist, and returns where it ends. */
  copyFirst({ view }: TimedKey): number {
    const { entry } = this.#map;
    this.#seekFirst();
    copyWords(entry.page, entry.keyAt, entry.headAt, view, 0);
    return entry.keyBytes;
  }

  /**
   * Call this before each key that is due is handled. After a miss, it passes the next keys that are due to `announce`, see
   * `Pager.prefetch`. Their order is seldom that of the entries to which they belong.
   */
  prefetch(nowMs: number, announce: (key: Uint8Array, end: number) => void): void {
    const { pager } = this.#map.memory.pool;
    if (!this.#ahead.isDue(pager)) return;
    const cursor = this.#map.cursor();
    const keys: Uint8Array[] = [];
    while (keys.length < PREFETCH_GROUP && cursor.next() && this.#timeOf(cursor.entry) <= nowMs)
      keys.push(copyOf(cursor.key.buffer, 0, cursor.key.position));
    this.#ahead.fetch(pager!, keys, (key) => announce(key, key.length));
  }

  add(key: TimedKey, timeMs: number, value: Uint8Array = NOTHING): void {
    this.#map.set(this.#withTime(key, timeMs), 0, key.end, value, 0, value.length);
    if (this.#paused !== null) {
      this.#firstMs = undefined;
      if (timeMs <= this.#fromMs) this.#from = NOTHING;
    } else if (this.#firstMs !== undefined && timeMs < (this.#firstMs ?? Infinity)) this.#firstMs = timeMs;
  }

  /** Like `add`, and counts how often the key was added with this time. */
  addOnceMore(key: TimedKey, timeMs: number): void {
    COUNT.writeUInt32LE(this.countOf(key, timeMs) + 1);
    this.add(key, timeMs, COUNT);
  }

  countOf(key: TimedKey, timeMs: number): number {
    const map = this.#map;
    return map.find(this.#withTime(key, timeMs), 0, key.end)
      ? map.entry.page.getUint32(map.entry.headAt, true)
      : 0;
  }

  /** Reads the page that `add` or `delete` would change. */
  read(key: TimedKey, timeMs: number): void {
    this.#map.find(this.#withTime(key, timeMs), 0, key.end);
  }

  /** Throws if a timer that is due `inMs` after a command needs a bad page, whether that runs early or late. */
  readNew(key: TimedKey, [fromMs, untilMs]: RunTime, inMs: number): void {
    if (unlessLost(() => this.read(key, fromMs + inMs)) instanceof UnreadablePage)
      this.read(key, untilMs + inMs);
  }

  delete(key: TimedKey, timeMs: number): void {
    this.#map.delete(this.#withTime(key, timeMs), 0, key.end);
    if (timeMs === this.#firstMs) this.#firstMs = undefined;
  }

  /** Call this after a `KeyedStore.discard`. Removes the timers whose key, with its time before it, `isStale`. */
  review(isStale?: (key: Buffer) => boolean): void {
    this.#firstMs = undefined;
    this.#paused = this.#map.memory.pool.pausedKeys;
    this.#from = NOTHING;
    if (isStale === undefined) return;
    for (const cursor = this.#map.cursor(); cursor.next();) {
      const key = Buffer.from(cursor.key.buffer.subarray(0, cursor.key.position));
      if (isStale(key)) this.#map.delete(key);
    }
  }

  /** Points the map's entry to the first timer that is not paused. */
  #seekFirst(): boolean {
    const [map, paused] = [this.#map, this.#paused];
    if (paused === null) return map.seek(NOTHING);
    for (const cursor = map.cursor({ from: this.#from }); cursor.next();) {
      this.#from = copyOf(cursor.key.buffer, 0, cursor.key.position);
      this.#fromMs = this.#timeOf(cursor.entry);
      const key = this.#from.subarray(this.#form === 'u48' ? 6 : 8);
      if (!paused.some((range) => isInRange(range, key))) return map.seek(this.#from);
    }
    return false;
  }

  #withTime({ bytes, view }: TimedKey, timeMs: number): Uint8Array {
    if (this.#form === 'f64') view.setFloat64(0, timeMs);
    else if (this.#form === 'u48') set48(view, 0, timeMs);
    else {
      view.setUint32(0, Math.floor(timeMs / HIGH));
      view.setUint32(4, timeMs >>> 0);
    }
    return bytes;
  }

  #timeOf({ page, keyAt }: KeyedEntry): number {
    if (this.#form === 'f64') return page.getFloat64(keyAt);
    return this.#form === 'u48'
      ? get48(page, keyAt)
      : page.getUint32(keyAt) * HIGH + page.getUint32(keyAt + 4);
  }
}

export function set48(view: DataView, at: number, value: number): void {
  // V8 does not inline a method of a DataView whose arguments contain a condition.
  const high = value < HIGH ? 0 : Math.floor(value / HIGH);
  view.setUint16(at, high);
  view.setUint32(at + 2, value >>> 0);
}

export function get48(view: DataView, at: number): number {
  return view.getUint16(at) * HIGH + view.getUint32(at + 2);
}
