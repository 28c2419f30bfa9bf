import { isUtf8 } from 'node:buffer';
import { asBuffer } from '../byte-writer.ts';

/** Up to this length, a loop over an ASCII string is faster than a call into the runtime. */
const MAX_LOOP_BYTES = 24;
/** For each length, the arguments of `String.fromCharCode`. */
const CHAR_CODES = Array.from({ length: MAX_LOOP_BYTES + 1 }, (_, length) => Array.from({ length }, () => 0));
const MAX_CACHED_BYTES = 48;
const CACHE_SLOTS = 1024;
/** A miss doubles the cost of a string. After this many in a row, as in a list of unique values, some strings bypass the cache. */
const MAX_MISSES = 64;
const BYPASSING_READS = 1024;

/**
 * Decodes strings, and caches short ones by a hash of a few of their bytes. Names of properties and commands recur in
 * every value. Reusing a string saves creating it, and V8 hashes and interns it only once.
 */
export class TextReader {
  readonly #texts = new Array<string>(CACHE_SLOTS).fill('');
  /** The UTF-8 form of each of `#texts`, and its length. */
  readonly #bytes = new Uint8Array(CACHE_SLOTS * MAX_CACHED_BYTES);
  readonly #lengths = new Uint8Array(CACHE_SLOTS);
  #misses = 0;
  #bypassing = 0;

  /**
   * Returns undefined for invalid UTF-8 and for a leading byte order mark, which the general decoders treat in different
   * ways. The result is never a slice of a longer string, which it would retain.
   */
  read(bytes: Uint8Array, start: number, end: number): string | undefined {
    const length = end - start;
    if (length < 2 || length > MAX_CACHED_BYTES) return decodeText(bytes, start, end);
    if (this.#bypassing > 0) {
      this.#bypassing--;
      return decodeText(bytes, start, end);
    }
    // IDs differ in their last bytes, and names anywhere.
    const hash =
      bytes[end - 1]! + 31 * bytes[end - 2]! + 67 * bytes[start]! + 131 * bytes[start + (length >> 1)]!;
    const slot = (hash + 257 * length) & (CACHE_SLOTS - 1);
    if (this.#lengths[slot] === length) {
      const cached = this.#bytes;
      const offset = slot * MAX_CACHED_BYTES - start;
      let at = start;
      while (at < end && cached[offset + at] === bytes[at]) at++;
      if (at === end) {
        this.#misses = 0;
        return this.#texts[slot];
      }
    }
    return this.#readInto(slot, bytes, start, end);
  }

  #readInto(slot: number, bytes: Uint8Array, start: number, end: number): string | undefined {
    if (++this.#misses === MAX_MISSES) {
      this.#misses = 0;
      this.#bypassing = BYPASSING_READS;
    }
    const text = decodeText(bytes, start, end);
    if (text === undefined) return undefined;
    const cached = this.#bytes;
    for (let at = start, to = slot * MAX_CACHED_BYTES; at < end; at++) cached[to++] = bytes[at]!;
    this.#lengths[slot] = end - start;
    return (this.#texts[slot] = text);
  }
}

function decodeText(bytes: Uint8Array, start: number, end: number): string | undefined {
  const length = end - start;
  if (length <= MAX_LOOP_BYTES) {
    const codes = CHAR_CODES[length]!;
    let bits = 0;
    for (let i = 0; i < length; i++) bits |= codes[i] = bytes[start + i]!;
    if (bits < 0x80) return String.fromCharCode.apply(null, codes);
  }
  // The default encoding is UTF-8, and needs no lookup by name.
  const text = asBuffer(bytes).toString(undefined, start, end);
  if (text.charCodeAt(0) === 0xfeff) return undefined;
  // Invalid bytes become U+FFFD, but valid text may contain that character too.
  return text.includes('\ufffd') && !isUtf8(bytes.subarray(start, end)) ? undefined : text;
}
