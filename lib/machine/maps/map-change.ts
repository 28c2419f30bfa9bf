import { MAX_LOCK_NAME_BYTES } from '../../../protocol/machines/locks.ts';
import { MAX_INTEGER } from '../../../protocol/machines/fields.ts';
import {
  MAX_MAP_KEY_BYTES,
  MAX_MAP_NAME_BYTES,
  MAX_TRANSACTION_STEPS,
  MAX_TTL_MS,
} from '../../../protocol/machines/maps.ts';
import { CommandFields } from '../../bytes/command-fields.ts';
import { arrayLength, headerBytes, msgpackEnd, readUint, strLength } from '../../bytes/msgpack-in-place.ts';
import type { Slot } from '../shared/command-reader.ts';
import { type EntryKey, TIME_BYTES, ZERO_IN_NAME } from './entry-key.ts';

/** Value of `ifRevision` in a change without a condition. */
export const ANY_REVISION = -1;
/** Value of `valueEnd` in a deletion. */
export const NO_VALUE = -1;

/**
 * One change of an entry: a put, a deletion, or a step of a transaction. Its key is in `key`, and its value is a range
 * of the command's bytes. One instance is reused for all changes.
 *
 * ```
 * conditions: [[map, key, revision], …]
 * changes:    [[map, key, value, ttlMs?] or [map, key], …]
 * ```
 */
export class MapChange {
  valueStart = 0;
  valueEnd = 0;
  ifRevision: number = ANY_REVISION;
  /** 0: the entry does not expire. */
  ttlMs = 0;
  /** Total size of the keys and values that the transaction which was checked last puts. */
  putBytes = 0;
  readonly #key: EntryKey;
  readonly #fields = new CommandFields();

  constructor(key: EntryKey) {
    this.#key = key;
  }

  /** Returns what is wrong with a transaction; empty if nothing is. */
  check(bytes: Uint8Array, conditions: Slot, changes: Slot): string {
    const counts = [conditions, changes].map(({ start, end }) => arrayLength(bytes, start, end));
    if (counts.some((count) => count < 0)) return 'The conditions and the changes must be arrays.';
    if (counts[0]! + counts[1]! > MAX_TRANSACTION_STEPS)
      return `A transaction has at most ${MAX_TRANSACTION_STEPS} conditions and changes.`;
    const fields = this.#fields;
    fields.problem = '';
    this.putBytes = 0;
    if (!this.eachCondition(bytes, conditions, () => true)) return fields.problem;
    this.eachChange(bytes, changes, () => {
      if (this.valueEnd !== NO_VALUE) this.putBytes += this.#key.end + this.valueEnd - this.valueStart;
    });
    return fields.problem;
  }

  /** Reads the conditions one by one, with their number from 1, as long as `holds` says so. Returns whether all hold. */
  eachCondition(bytes: Uint8Array, { start, end }: Slot, holds: (number: number) => boolean): boolean {
    const fields = this.#fields;
    for (let at = start + headerBytes(bytes[start]!), number = 1; at < end; at = fields.position, number++) {
      if (fields.open(bytes, at, end) !== 3) fields.problem = 'A condition is [map, key, revision].';
      this.#readKey();
      this.ifRevision = fields.uint('revision of a condition', 0, MAX_INTEGER);
      if (fields.problem !== '' || !holds(number)) return false;
    }
    return true;
  }

  /** Reads the changes one by one, up to the first that is not valid. */
  eachChange(bytes: Uint8Array, { start, end }: Slot, visit: () => void): void {
    const fields = this.#fields;
    for (let at = start + headerBytes(bytes[start]!); at < end; at = fields.position) {
      const elements = fields.open(bytes, at, end);
      if (elements < 2 || elements > 4)
        fields.problem = 'A change is [map, key, value, ttlMs], or [map, key] to delete.';
      this.#readKey();
      if (elements > 2) fields.value('value', MAX_INTEGER);
      this.valueStart = fields.valueStart;
      this.valueEnd = elements > 2 ? fields.valueEnd : NO_VALUE;
      this.ttlMs = fields.has() ? fields.uint('time to live', 1, MAX_TTL_MS) : 0;
      if (fields.problem !== '') return;
      visit();
    }
  }

  #readKey(): void {
    const fields = this.#fields;
    const key = this.#key;
    const nameEnd = fields.text('name of a map', MAX_MAP_NAME_BYTES, key.bytes, TIME_BYTES);
    const end = fields.text('key', MAX_MAP_KEY_BYTES, key.bytes, nameEnd + 1);
    if (!key.complete(nameEnd, end)) fields.problem ||= ZERO_IN_NAME;
  }
}

/** A lock that the client must hold: its name is a range of the command's bytes. */
export interface NamedLock {
  readonly start: number;
  readonly end: number;
  readonly token: number;
}

/** Reads `[name, token]`; null if it is something else. */
export function readLock(bytes: Uint8Array, { start: at, end }: Slot): NamedLock | null {
  if (arrayLength(bytes, at, end) !== 2) return null;
  const nameAt = at + headerBytes(bytes[at]!);
  const length = strLength(bytes, nameAt, end);
  const nameEnd = msgpackEnd(bytes, nameAt, end, 0);
  const token = length >= 1 && length <= MAX_LOCK_NAME_BYTES ? readUint(bytes, nameEnd, end) : 0;
  return token < 1 ? null : { start: nameEnd - length, end: nameEnd, token };
}
