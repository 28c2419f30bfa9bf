// Imported because the global `Buffer` is a getter, which would run at each use.
import { Buffer } from 'node:buffer';
import { Limits } from '../constants.ts';
import { allowSparseIndexes, isSparseIndex } from './index-keys.ts';
import { TextReader } from './text-reader.ts';

/*
 * Decodes plain values in one pass. A value is plain if all of Cordwood's general decoders agree about it: nil, booleans,
 * floats, safe integers, valid text, bytes, dates from 1970 to 2514, and arrays and string-keyed maps of those. The reader
 * declines everything else, including all invalid input, so the general decoders alone define errors and special cases.
 */

/** Returns a copy of `bytes[start, end)` in separate memory. */
export type CopyBinary = (bytes: Uint8Array, start: number, end: number) => Uint8Array;

const NO_BYTES = Buffer.alloc(0);
const TIMESTAMP_TYPE = 0xff;
const floatBits = new DataView(new ArrayBuffer(8));
/** Keys have a separate cache, so that unique values do not evict them. */
const keys = new TextReader();
const texts = new TextReader();

/**
 * A class, because V8 reads the fields of an object faster than the variables of a module. Its methods return undefined to
 * decline. `levels` is the number of arrays and maps that may still be opened.
 */
class PlainReader {
  #bytes: Uint8Array = NO_BYTES;
  /** Only grows. A truncated number moves it beyond `#end`, which `read` then notices. */
  #at = 0;
  #end = 0;
  /** Array items that may still be allocated. Each needs a byte of input, so false counts cannot exhaust the memory. */
  #itemsLeft = 0;
  #copyBinary: CopyBinary | null = null;

  read(
    bytes: Uint8Array,
    start: number,
    end: number,
    levels: number,
    copyBinary: CopyBinary | null,
  ): unknown {
    this.#bytes = bytes;
    this.#at = start;
    this.#end = end;
    this.#itemsLeft = end - start;
    this.#copyBinary = copyBinary;
    let value: unknown;
    try {
      value = this.#value(levels);
    } catch {
      // If the program has frozen `Object.prototype`, a key such as `toString` cannot be assigned.
    }
    this.#bytes = NO_BYTES;
    return this.#at === end ? value : undefined;
  }

  #value(levels: number): unknown {
    if (this.#at >= this.#end) return undefined;
    const tag = this.#bytes[this.#at++]!;
    if (tag < 0x80) return tag;
    if (tag < 0x90) return this.#map(tag & 0x0f, levels);
    if (tag < 0xa0) return this.#array(tag & 0x0f, levels);
    if (tag < 0xc0) return this.#text(texts, tag & 0x1f);
    return tag >= 0xe0 ? tag - 0x100 : this.#tagged(tag, levels);
  }

  /** Reads a value whose first byte holds only its type. */
  #tagged(tag: number, levels: number): unknown {
    switch (tag) {
      case 0xc0:
        return null;
      case 0xc2:
        return false;
      case 0xc3:
        return true;
      case 0xc4:
        return this.#binary(this.#u8());
      case 0xc5:
        return this.#binary(this.#u16());
      case 0xc6:
        return this.#binary(this.#u32());
      case 0xca:
        floatBits.setInt32(0, this.#i32());
        return floatBits.getFloat32(0);
      case 0xcb:
        floatBits.setInt32(0, this.#i32());
        floatBits.setInt32(4, this.#i32());
        return floatBits.getFloat64(0);
      case 0xcc:
        return this.#u8();
      case 0xcd:
        return this.#u16();
      case 0xce:
        return this.#u32();
      case 0xcf:
        return safeInteger(this.#u32(), this.#u32());
      case 0xd0:
        return (this.#u8() << 24) >> 24;
      case 0xd1:
        return (this.#u16() << 16) >> 16;
      case 0xd2:
        return this.#i32();
      case 0xd3:
        return safeInteger(this.#i32(), this.#u32());
      case 0xd6:
        return this.#u8() === TIMESTAMP_TYPE ? dateOf(0, this.#u32()) : undefined;
      case 0xd7:
        return this.#u8() === TIMESTAMP_TYPE ? dateOf(this.#u32(), this.#u32()) : undefined;
      case 0xd9:
        return this.#text(texts, this.#u8());
      case 0xda:
        return this.#text(texts, this.#u16());
      case 0xdb:
        return this.#text(texts, this.#u32());
      case 0xdc:
        return this.#array(this.#u16(), levels);
      case 0xdd:
        return this.#array(this.#u32(), levels);
      case 0xde:
        return this.#map(this.#u16(), levels);
      case 0xdf:
        return this.#map(this.#u32(), levels);
      default:
        return undefined;
    }
  }

  #u8(): number {
    const at = this.#at++;
    return at < this.#end ? this.#bytes[at]! : 0;
  }

  #u16(): number {
    return (this.#u8() << 8) | this.#u8();
  }

  #i32(): number {
    const bytes = this.#bytes;
    const at = (this.#at += 4);
    if (at > this.#end) return 0;
    return (bytes[at - 4]! << 24) | (bytes[at - 3]! << 16) | (bytes[at - 2]! << 8) | bytes[at - 1]!;
  }

  #u32(): number {
    return this.#i32() >>> 0;
  }

  #text(reader: TextReader, length: number): string | undefined {
    const start = this.#at;
    if (length > this.#end - start) return undefined;
    return reader.read(this.#bytes, start, (this.#at = start + length));
  }

  #binary(length: number): Uint8Array | undefined {
    const start = this.#at;
    if (length > this.#end - start) return undefined;
    return this.#copyBinary?.(this.#bytes, start, (this.#at = start + length));
  }

  #array(length: number, levels: number): unknown[] | undefined {
    if (levels <= 0 || length > this.#itemsLeft) return undefined;
    this.#itemsLeft -= length;
    const array = new Array<unknown>(length);
    for (let i = 0; i < length; i++) if ((array[i] = this.#value(levels - 1)) === undefined) return undefined;
    return array;
  }

  #map(size: number, levels: number): object | undefined {
    if (levels <= 0) return undefined;
    const map: Record<string, unknown> = {};
    let isSparse = false;
    for (let left = size; left > 0; left--) {
      const key = this.#key();
      if (key === undefined || (key.length === 9 && key === '__proto__')) return undefined;
      if (!isSparse && isSparseIndex(key, size)) {
        isSparse = true;
        allowSparseIndexes(map);
      }
      if ((map[key] = this.#value(levels - 1)) === undefined) return undefined;
    }
    return map;
  }

  #key(): string | undefined {
    const tag = this.#u8();
    if ((tag & 0xe0) === 0xa0) return this.#text(keys, tag & 0x1f);
    return tag >= 0xd9 && tag <= 0xdb ? (this.#tagged(tag, 0) as string | undefined) : undefined;
  }
}

function safeInteger(high: number, low: number): number | undefined {
  const number = high * 2 ** 32 + low;
  return Number.isSafeInteger(number) ? number : undefined;
}

/** Converts 30 bits of nanoseconds and 34 bits of seconds, with the same rounding as the msgpack library. */
function dateOf(high: number, low: number): Date {
  return new Date(((high & 3) * 2 ** 32 + low) * 1e3 + (high >>> 2) / 1e6);
}

const reader = new PlainReader();

/**
 * Decodes `bytes[start, end)`. Returns undefined if that is not one plain value, whether or not it is valid. Without
 * `copyBinary`, values that contain bytes are declined too.
 */
export function readPlain(
  bytes: Uint8Array,
  start: number,
  end: number,
  maxDepth: number = Limits.maxValueDepth,
  copyBinary: CopyBinary | null = null,
): unknown {
  return end <= bytes.length ? reader.read(bytes, start, end, maxDepth, copyBinary) : undefined;
}
