import type { KeyedMap } from '../../../bytes/keyed/keyed-map.ts';
import { get48 } from '../../../machine/shared/due-times.ts';
import { ID_AT, JOB_AT, JobKey, KEY_END } from './job-key.ts';

/** The end of the delay of a successor that waits only for its predecessor. No clock reaches it. */
export const HELD_MS: number = 2 ** 48 - 1;
/** The same for a job that cannot be read. See `JobParking`. */
export const ASIDE_MS: number = HELD_MS - 1;

/**
 * Pairs of jobs that must not overlap. A debounced push cannot replace a job that a worker has, so it adds a successor,
 * which takes over the key and stays delayed until that try has ended. The predecessor is always taken.
 */
export class Successors {
  /** By `JobKey`: the id of the other job, for both jobs of each pair. */
  readonly map: KeyedMap;
  readonly #other = new JobKey();

  constructor(map: KeyedMap) {
    this.map = map;
  }

  /** Returns the id of the job's successor or predecessor; 0: it has none. */
  partnerOf(key: JobKey): number {
    const { map } = this;
    return map.count > 0 && map.find(key.bytes, JOB_AT, KEY_END)
      ? get48(map.entry.page, map.entry.headAt)
      : 0;
  }

  link(key: JobKey, partnerId: number): void {
    const other = this.#keyOf(key, partnerId);
    this.map.set(key.bytes, JOB_AT, KEY_END, other.bytes, ID_AT, KEY_END);
    this.map.set(other.bytes, JOB_AT, KEY_END, key.bytes, ID_AT, KEY_END);
  }

  /** Dissolves the job's pair. Returns the id of the other job; 0: there is none. */
  unlink(key: JobKey): number {
    const id = this.partnerOf(key);
    if (id > 0) for (const { bytes } of [key, this.#keyOf(key, id)]) this.map.delete(bytes, JOB_AT, KEY_END);
    return id;
  }

  #keyOf({ queue }: JobKey, id: number): JobKey {
    this.#other.queue = queue;
    this.#other.id = id;
    return this.#other;
  }
}
