import { arrayLength } from '../../../bytes/msgpack-in-place.ts';
import { NOT_CACHED } from '../operations.ts';
import type { EntryKey } from './entry-key.ts';

const MARK = Buffer.from(NOT_CACHED);

/** Whether the mark `NOT_CACHED` has a meaning in the map of `key`. */
export function canBeDurable(key: EntryKey): boolean {
  return key.cachePrefix === 'keyv:';
}

/** Whether the value `bytes[start, end)` has that mark. This affects replicated results, so it must never change. */
export function hasDurableMark(bytes: Uint8Array, start: number, end: number): boolean {
  const markAt = end - MARK.length;
  return arrayLength(bytes, start, end) === 3 && markAt > start && MARK.compare(bytes, markAt, end) === 0;
}
