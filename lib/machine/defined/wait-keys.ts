import { crc32 } from '../../../protocol/crc.ts';
import { topicOf, type Topics } from '../topics.ts';

/** The entries whose changes can end the wait of a query: one key, the keys with a prefix, or a whole collection. */
export interface WaitKey<Name extends string = string> {
  readonly collection: Name;
  /** Give `key` or `prefix`, but not both. Without either, the query waits for the whole collection. */
  readonly key?: string | undefined;
  readonly prefix?: string | undefined;
}

/** Returns the topic of the queries that wait for `given`. */
export function topicOfWaitKey(given: WaitKey, names: readonly string[], topics: Topics): number {
  const { collection, key, prefix, ...others } = given;
  const text: unknown = key ?? prefix ?? '';
  const isAmbiguous = (key !== undefined && prefix !== undefined) || Object.keys(others).length > 0;
  if (!names.includes(collection) || typeof text !== 'string' || isAmbiguous)
    throw new TypeError(
      `return { collection, key } or { collection, prefix } with strings, and one of these collections: ${names.join(', ')}`,
    );
  const bytes = Buffer.from(text);
  return typeof key !== 'string'
    ? topics.topicOfPrefix(bytes, 0, bytes.length, crc32(collection))
    : topicOf(bytes, 0, bytes.length, crc32(collection));
}

/**
 * Wakes the queries that wait for the key `key[0, length)`. `seed` is the CRC-32 of the collection's name.
 */
export function touchWaitKey(topics: Topics, seed: number, key: Uint8Array, length: number): void {
  topics.touch(key, 0, length, seed);
  topics.touchPrefixes(key, 0, length, seed);
  topics.touch(key, 0, 0, seed);
}
