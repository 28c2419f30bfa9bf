// Imported because the global `Buffer` is a getter, which would run at each use.
import { Buffer } from 'node:buffer';
import { Decoder, ExtData, ExtensionCodec } from '@msgpack/msgpack';

import { copyOf } from '../byte-writer.ts';
import { isBytes, isDate } from './encodable.ts';
import { CordwoodError } from '../errors.ts';
import { lastScan, MAX_ANSWER_DEPTH, MAX_DEPTH, msgpackEnd, Scan, skipValue } from './msgpack-scan.ts';

/*
 * Decodes users' values. The library does nearly all of it; valid values that it would refuse or change are decoded
 * here.
 */

/**
 * Keeps an invalid timestamp, or one that a Date cannot hold, as an extension, so that it can be read and written back
 * unchanged.
 */
class LenientCodec extends ExtensionCodec {
  override decode(data: Uint8Array, type: number, context: undefined): unknown {
    try {
      const value = super.decode(data, type, context);
      if (!isDate(value) || !Number.isNaN(value.getTime())) return value;
    } catch {
      // The content does not have the length of a timestamp.
    }
    return new ExtData(type, data);
  }
}

const extensionCodec: ExtensionCodec = new LenientCodec();
const decoder = new Decoder({ extensionCodec });
const bigintDecoder = new Decoder({ extensionCodec, useBigInt64: true });
/** The library's own decoder drops a byte order mark at the beginning of a string. */
const textDecoder = new TextDecoder('utf-8', { ignoreBOM: true });

/**
 * Decodes the value in exactly `bytes[start, end)`. Integers beyond ±(2^53 − 1) become `bigint`, all others `number`;
 * bin becomes `Uint8Array`, timestamps become `Date`, and other extensions the library's `ExtData`. A key `__proto__`
 * becomes an ordinary property, as with `JSON.parse`: no prototype is changed. The value shares no memory with `bytes`,
 * and any part of it that is kept retains at most twice its size in memory.
 *
 * @throws CordwoodError `PROTOCOL_ERROR` if the bytes are not a msgpack value, are nested too deeply, or contain a map
 * with keys that are neither strings nor numbers
 */
export function decodeValue(
  bytes: Uint8Array,
  start = 0,
  end: number = bytes.length,
  maxDepth: number = MAX_ANSWER_DEPTH,
): unknown {
  const scalar = scalarValue(bytes, start, end);
  if (scalar !== undefined) return scalar;
  if (msgpackEnd(bytes, start, end, maxDepth) !== end)
    throw new CordwoodError('PROTOCOL_ERROR', 'not one whole msgpack value');
  const type = bytes[start]!;
  if (type >= 0x90 && type < 0xa0) return shortArray(bytes, start + 1, type & 0x0f, end);
  return checkedValue(bytes, start, end, lastScan());
}

/**
 * Decodes the elements of an array of up to 15, as most answers are. Nearly all of these are numbers, texts and bytes, for
 * which the library takes several times as long. A scan has found no fault in them.
 */
function shortArray(bytes: Uint8Array, start: number, count: number, end: number): unknown[] {
  const values: unknown[] = [];
  for (let at = start; values.length < count;) {
    const type = bytes[at]!;
    const whole = type < 0x80 ? type : oneByteValue(type);
    if (whole !== undefined) {
      values.push(whole);
      at++;
      continue;
    }
    const next = msgpackEnd(bytes, at, end, MAX_DEPTH);
    const scan = lastScan();
    const scalar = scalarValue(bytes, at, next);
    values.push(scalar === undefined ? checkedValue(bytes, at, next, scan) : scalar);
    at = next;
  }
  return values;
}

/** Decodes nil, a boolean or an empty array. Returns undefined for any other first byte. */
function oneByteValue(type: number): null | boolean | [] | undefined {
  if (type === 0xc0) return null;
  if (type === 0xc2 || type === 0xc3) return type === 0xc3;
  return type === 0x90 ? [] : undefined;
}

/** Decodes bytes in which a scan has found one whole value. */
function checkedValue(bytes: Uint8Array, start: number, end: number, scan: number): unknown {
  if ((scan & Scan.binary) !== 0) return ownBytes(decodeWhole(copyOf(bytes, start, end), scan));
  return decodeWhole(bytes.subarray(start, end), scan);
}

/** Decodes the value that fills `source`. Its binary values are views on `source`. */
function decodeWhole(source: Uint8Array, scan: number): unknown {
  if ((scan & Scan.byteOrderMark) !== 0) return new ValueReader(source).value();
  try {
    return (scan & Scan.wideInteger) === 0 ? decoder.decode(source) : narrow(bigintDecoder.decode(source));
  } catch {
    return new ValueReader(source).value();
  }
}

/**
 * Decodes bytes, most text, nil, and unsigned integers below 2^53, if one of them fills `bytes[start, end)`. Returns
 * undefined for everything else, valid or not.
 */
function scalarValue(
  bytes: Uint8Array,
  start: number,
  end: number,
): Uint8Array | string | number | null | undefined {
  const type = bytes[start]!;
  const size = end - start - 1;
  if (size === 0) return type < 0x80 ? type : type === 0xc0 ? null : undefined;
  if (type >= 0xa0 && type < 0xc0)
    return (type & 0x1f) === size ? asciiText(bytes, start + 1, end) : undefined;
  if (type === 0xd9) return bytes[start + 1] === size - 1 ? asciiText(bytes, start + 2, end) : undefined;
  if (type === 0xda) return longText(bytes, start, end);
  if (type === 0xcc && size === 1) return bytes[start + 1]!;
  if (type === 0xcd && size === 2) return (bytes[start + 1]! << 8) | bytes[start + 2]!;
  if (type === 0xce && size === 4) return uint32(bytes, start + 1);
  // Times are of this kind. Those beyond 2^53 become a bigint.
  if (type === 0xcf && size === 8 && uint32(bytes, start + 1) < 2 ** 21)
    return uint32(bytes, start + 1) * 2 ** 32 + uint32(bytes, start + 5);
  const content = binaryStart(bytes, start, end);
  return content > 0 ? copyOf(bytes, content, end) : undefined;
}

function uint32(bytes: Uint8Array, at: number): number {
  return ((bytes[at]! << 8) | bytes[at + 1]!) * 65_536 + ((bytes[at + 2]! << 8) | bytes[at + 3]!);
}

/** Returns where the content begins if a binary value fills `bytes[start, end)`; 0 if the value is something else. */
function binaryStart(bytes: Uint8Array, start: number, end: number): number {
  const type = bytes[start]!;
  if (!(type >= 0xc4 && type <= 0xc6)) return 0;
  const content = start + 1 + (1 << (type - 0xc4));
  let length = 0;
  for (let i = start + 1; i < content && i < end; i++) length = length * 256 + bytes[i]!;
  return content + length === end ? content : 0;
}

/** Returns undefined if there are other characters, or if `bytes` is no Buffer. */
function asciiText(bytes: Uint8Array, start: number, end: number): string | undefined {
  if (!(bytes instanceof Buffer)) return undefined;
  for (let i = start; i < end; i++) if (bytes[i]! >= 0x80) return undefined;
  return bytes.toString('latin1', start, end);
}

/**
 * Decodes a str16 of at least 256 bytes, as cached JSON usually is. Invalid UTF-8 becomes U+FFFD, as in the library.
 * Shorter strings are left to the library, which decodes invalid UTF-8 differently up to 200 bytes.
 */
function longText(bytes: Uint8Array, start: number, end: number): string | undefined {
  const length = end - start - 3;
  const isWhole = length >= 0x100 && ((bytes[start + 1]! << 8) | bytes[start + 2]!) === length;
  return isWhole && bytes instanceof Buffer ? bytes.toString('utf8', start + 3, end) : undefined;
}

/** Decodes arrays and maps itself and leaves the rest to the library. The bytes must have passed `skipValue`. */
class ValueReader {
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  value(): unknown {
    const type = this.#bytes[this.#at]!;
    if ((type >= 0x80 && type < 0x90) || type === 0xde || type === 0xdf) return this.#map(this.#count());
    if ((type >= 0x90 && type < 0xa0) || type === 0xdc || type === 0xdd) return this.#array(this.#count());
    return this.#scalar(type);
  }

  /** Reads the header of an array or map. */
  #count(): number {
    const type = this.#bytes[this.#at++]!;
    if (type < 0xa0) return type & 0x0f;
    let count = 0;
    for (let i = type % 2 === 0 ? 2 : 4; i > 0; i--) count = count * 256 + this.#bytes[this.#at++]!;
    return count;
  }

  #array(count: number): unknown[] {
    const array: unknown[] = [];
    for (let i = 0; i < count; i++) array.push(this.value());
    return array;
  }

  #map(count: number): Record<string, unknown> {
    const map: Record<string, unknown> = {};
    for (let i = 0; i < count; i++) {
      const key = this.value();
      if (typeof key !== 'string' && typeof key !== 'number' && typeof key !== 'bigint') {
        throw new CordwoodError('PROTOCOL_ERROR', 'a map has a key that is neither a string nor a number');
      }
      // Assigning to `__proto__` would change the prototype instead.
      Object.defineProperty(map, String(key), {
        value: this.value(),
        writable: true,
        enumerable: true,
        configurable: true,
      });
    }
    return map;
  }

  #scalar(type: number): unknown {
    const start = this.#at;
    // A value may consist mostly of these, and a call into the library costs more than decoding a byte.
    if (type < 0x80 || type === 0xc0) {
      this.#at++;
      return type === 0xc0 ? null : type;
    }
    this.#at = skipValue(this.#bytes, start, this.#bytes.length);
    if (type >= 0xd9 && type <= 0xdb) {
      return textDecoder.decode(this.#bytes.subarray(start + 1 + (1 << (type - 0xd9)), this.#at));
    }
    const wide = (lastScan() & Scan.wideInteger) !== 0;
    return (wide ? bigintDecoder : decoder).decode(this.#bytes.subarray(start, this.#at));
  }
}

/** Converts the bigints of a freshly decoded value to numbers, in place, if they are safe integers. */
function narrow(value: unknown): unknown {
  if (typeof value === 'bigint') {
    const number = Number(value);
    return Number.isSafeInteger(number) ? number : value;
  }
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return value;
  if (Array.isArray(value)) {
    for (let i = 0; i < value.length; i++) value[i] = narrow(value[i]);
  } else if (Object.getPrototypeOf(value) === Object.prototype) {
    const map = value as Record<string, unknown>;
    for (const key of Object.keys(map)) map[key] = narrow(map[key]);
  }
  return value;
}

/**
 * Copies binary values that fill at most half of the memory they are in to memory of their own; arrays and maps are
 * changed in place. A decoded binary value is a view on the bytes it came in. Without a copy, a digest that a machine
 * keeps would retain a command of megabytes, and one of a thousand values that a client popped together would retain
 * them all.
 */
export function ownBytes(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (isBytes(value)) return value.length * 2 <= value.buffer.byteLength ? copyOf(value) : value;
  // The content of an extension is one of its properties.
  const holder = value as Record<string, unknown>;
  if (Array.isArray(value)) for (let i = 0; i < value.length; i++) value[i] = ownBytes(value[i]);
  else for (const key of Object.keys(holder)) holder[key] = ownBytes(holder[key]);
  return value;
}
