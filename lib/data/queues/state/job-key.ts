import { viewOf } from '../../../../protocol/byte-writer.ts';
import { MAX_JOB_KEY_BYTES } from '../limits.ts';
import type { KeyedMap } from '../../../bytes/keyed/keyed-map.ts';
import { get48, set48 } from '../../../machine/shared/due-times.ts';

/** Offset at which a key without its time begins. */
export const JOB_AT = 6;
/** Offset of the id, and so the end of a key that is only the number of a queue. */
export const ID_AT = 10;
/** Offset at which a key ends. */
export const KEY_END = 16;

/** Jobs and schedules have lower ids. The first two from here on are those of timers (`QueueTimers`). */
export const JOB_IDS_END: number = 2 ** 47;
/** The group of all jobs that have none. Higher ids are those of other groups. */
export const UNGROUPED: number = JOB_IDS_END + 2;

/**
 * The key of a job, schedule or group in the store: the number of its queue and its own id, so that the jobs of a queue
 * are adjacent, in the order in which they were pushed. With a time before it, it is the key of a timer.
 * ```
 * | time, 6 bytes | queue u32 | id, 6 bytes |
 * ```
 * All fields are big-endian, because keys are sorted by their bytes.
 */
export class JobKey {
  readonly bytes: Buffer = Buffer.alloc(KEY_END);
  readonly view: DataView = viewOf(this.bytes);
  readonly end: number = KEY_END;

  get queue(): number {
    return this.view.getUint32(JOB_AT);
  }

  set queue(number: number) {
    this.view.setUint32(JOB_AT, number);
  }

  get id(): number {
    return get48(this.view, ID_AT);
  }

  set id(id: number) {
    set48(this.view, ID_AT, id);
  }

  /** Copies queue and id from a stored key, which has no time before it. */
  copyFrom(page: DataView, at: number): void {
    this.view.setUint32(JOB_AT, page.getUint32(at));
    this.view.setUint16(ID_AT, page.getUint16(at + 4));
    this.view.setUint32(ID_AT + 2, page.getUint32(at + 6));
  }

  /** Moves on to the first key of the same queue in `map` that is not below this one. Returns false if there is none. */
  seekIn(map: KeyedMap): boolean {
    if (!map.seek(this.bytes, JOB_AT, KEY_END)) return false;
    const { page, keyAt } = map.entry;
    if (page.getUint32(keyAt) !== this.queue) return false;
    this.copyFrom(page, keyAt);
    return true;
  }
}

/** A text, or a value, in `bytes[start, end)`. */
export interface Text {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

export function textOf(bytes: Uint8Array): Text {
  return { bytes, start: 0, end: bytes.length };
}

const TEXT_AT = 5;

/**
 * Finds ids by name within each queue: jobs by their keys, schedules, or groups. The keys of its map:
 * ```
 * | queue u32, big-endian | kind u8 | name … |
 * ```
 */
export class NameIndex {
  readonly map: KeyedMap;
  readonly #bytes = Buffer.alloc(TEXT_AT + MAX_JOB_KEY_BYTES);

  /** Indexes that share a map differ in their `kind`. */
  constructor(map: KeyedMap, kind = 0) {
    this.map = map;
    this.#bytes[TEXT_AT - 1] = kind;
  }

  /** Returns 0 if there is no such name. */
  idOf(queue: number, name: Text): number {
    const { map } = this;
    return map.find(this.#bytes, 0, this.#write(queue, name)) ? get48(map.entry.page, map.entry.headAt) : 0;
  }

  /** Returns the name that has this id. It goes through all names of the queue. */
  nameOf({ id, queue }: JobKey): Uint8Array {
    const cursor = this.map.cursor({ from: this.keyOf(queue, textOf(new Uint8Array(0))) });
    while (cursor.next())
      if (get48(cursor.entry.page, cursor.entry.headAt) === id)
        return Buffer.from(cursor.key.buffer.subarray(TEXT_AT, cursor.key.position));
    throw new Error(`job ${id} has a key, but not in the index`);
  }

  set(name: Text, key: JobKey): void {
    this.map.set(this.#bytes, 0, this.#write(key.queue, name), key.bytes, ID_AT, KEY_END);
  }

  delete(queue: number, name: Text): void {
    this.map.delete(this.#bytes, 0, this.#write(queue, name));
  }

  /** Returns a copy of the map's key for a name. */
  keyOf(queue: number, name: Text): Uint8Array {
    return Buffer.from(this.#bytes.subarray(0, this.#write(queue, name)));
  }

  /** Returns where the key ends. */
  #write(queue: number, { bytes, start, end }: Text): number {
    this.#bytes.writeUInt32BE(queue, 0);
    this.#bytes.set(bytes.subarray(start, end), TEXT_AT);
    return TEXT_AT + end - start;
  }
}
