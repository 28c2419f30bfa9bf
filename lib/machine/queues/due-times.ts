import type { KeyedMap } from '../../bytes/keyed/keyed-map.ts';
import { get48, JOB_AT, type JobKey, KEY_END } from './job-key.ts';

const NOTHING = new Uint8Array(0);

/** The times at which something is due for a job, a schedule or a group, by `JobKey` with a time. */
export class DueTimes {
  readonly map: KeyedMap;
  /** The first time; null: there is none; undefined: it must be looked up. */
  #firstMs: number | null | undefined;
  readonly #count = Buffer.alloc(4);

  constructor(map: KeyedMap) {
    this.map = map;
  }

  keep(key: JobKey, timeMs: number, value: Uint8Array = NOTHING): void {
    key.setTime(timeMs);
    this.map.set(key.bytes, 0, KEY_END, value, 0, value.length);
    if (this.#firstMs === null || (this.#firstMs !== undefined && timeMs < this.#firstMs))
      this.#firstMs = timeMs;
  }

  /** Like `keep`, and counts how often this time is kept. */
  keepOnceMore(key: JobKey, timeMs: number): void {
    this.#count.writeUInt32LE(this.countOf(key, timeMs) + 1);
    this.keep(key, timeMs, this.#count);
  }

  /** Returns how often `keepOnceMore` was called for this time. */
  countOf(key: JobKey, timeMs: number): number {
    const { map } = this;
    key.setTime(timeMs);
    return map.find(key.bytes, 0, KEY_END) ? map.entry.page.getUint32(map.entry.headAt, true) : 0;
  }

  forget(key: JobKey, timeMs: number): void {
    key.setTime(timeMs);
    this.map.delete(key.bytes, 0, KEY_END);
    if (timeMs === this.#firstMs) this.#firstMs = undefined;
  }

  /** The time at which something is due next, or null. */
  firstMs(): number | null {
    const { map } = this;
    if (this.#firstMs === undefined)
      this.#firstMs = map.seek(NOTHING) ? get48(map.entry.page, map.entry.keyAt) : null;
    return this.#firstMs;
  }

  /** Sets `key` to what is due first, which must exist. Returns the time at which it is due. */
  findFirst(key: JobKey): number {
    this.map.seek(NOTHING);
    const { page, keyAt } = this.map.entry;
    key.take(page, keyAt + JOB_AT);
    return get48(page, keyAt);
  }
}
