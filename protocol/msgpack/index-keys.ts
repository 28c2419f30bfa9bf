import { Decoder, type DecoderOptions } from '@msgpack/msgpack';

/*
 * Builds objects whose keys are array indexes, such as `{"200":5,"404":1}`. When such a key is assigned, V8 allocates an
 * array that is half as long again as the index: 5 KB for this object. `JSON.parse` uses a hash table instead, and so do
 * the decoders. Values and key order are the same either way.
 */

const ZERO = 0x30;
/** An object that has had an index this high keeps its indexes in a hash table permanently. */
const HIGHEST_INDEX = 2 ** 32 - 2;
const MAX_INDEX_DIGITS = 10;

/** Whether `key` may be an index that is far above the `size` of its object. Objects with consecutive indexes stay fast. */
export function isSparseIndex(key: string, size: number): boolean {
  if (key.length > MAX_INDEX_DIGITS) return false;
  // `Number(key)` would nearly double the time for an object with consecutive indexes.
  let index = 0;
  for (let i = 0; i < key.length; i++) {
    const digit = key.charCodeAt(i) - ZERO;
    if (digit < 0 || digit > 9) return false;
    index = 10 * index + digit;
  }
  return index > 2 * size + 4;
}

/** Makes V8 keep the indexes of `map` in a hash table. Call it before the first sparse index is added. */
export function allowSparseIndexes(map: Record<string, unknown>): void {
  map[HIGHEST_INDEX] = 0;
  Reflect.deleteProperty(map, HIGHEST_INDEX);
}

/** Like `Object.fromEntries`, with memory in proportion to the number of entries. */
export function objectOf(entries: readonly (readonly [string, unknown])[]): Record<string, unknown> {
  if (!entries.some(([key]) => isSparseIndex(key, entries.length))) return Object.fromEntries(entries);
  const map: Record<string, unknown> = {};
  allowSparseIndexes(map);
  for (const [key, value] of entries) {
    // An assignment to an inherited key, such as `__proto__`, would not create a property.
    if (key in map)
      Object.defineProperty(map, key, { value, writable: true, enumerable: true, configurable: true });
    else map[key] = value;
  }
  return map;
}

const MASK = '\0';

/**
 * The library's decoder, with the same results. It offers no access to the objects that it fills, so sparse indexes are
 * masked as ordinary keys while it runs, and the objects that have them are rebuilt afterwards.
 */
export class LibraryDecoder {
  readonly #decoder: Decoder;
  #maskedKeys = 0;

  constructor(options: Pick<DecoderOptions, 'extensionCodec' | 'useBigInt64'>) {
    // The library's key cache must stay off. It completes a key that ends inside a UTF-8 sequence with the bytes that follow, and
    // reuses that result for later values, so a replica that has restarted would decode another key than its peers.
    this.#decoder = new Decoder({ ...options, keyDecoder: null, mapKeyConverter: (key) => this.#mask(key) });
  }

  decode(bytes: Uint8Array): unknown {
    const masked = this.#maskedKeys;
    const value = this.#decoder.decode(bytes);
    return this.#maskedKeys === masked ? value : unmask(value);
  }

  #mask(key: unknown): string {
    if (typeof key !== 'string' && typeof key !== 'number')
      throw new TypeError('a map has a key that is neither a string nor a number');
    const text = String(key);
    if (!isSparseIndex(text, 0) && !text.startsWith(MASK)) return text;
    this.#maskedKeys++;
    return MASK + text;
  }
}

/** Changes arrays in place. */
function unmask(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) {
    for (let i = 0; i < value.length; i++) value[i] = unmask(value[i]);
    return value;
  }
  if (Object.getPrototypeOf(value) !== Object.prototype) return value;
  return objectOf(
    Object.entries(value).map(([key, item]) => [key.startsWith(MASK) ? key.slice(1) : key, unmask(item)]),
  );
}
