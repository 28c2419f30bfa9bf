// Imported because the global `Buffer` is a getter, which would run at each use.
import { Buffer } from 'node:buffer';
import { asBuffer, type ByteWriter } from '../../../protocol/byte-writer.ts';
import { Limits } from '../../../protocol/constants.ts';
import {
  writeArrayHeader,
  writeBinary,
  writeMapHeader,
  writeNumber,
  writeString,
  writeTime,
} from '../../../protocol/msgpack/msgpack-write.ts';

/*
 * Nearly all inputs, stored values and results of defined machines are lists and objects of numbers and ASCII strings. These
 * are read and written here in one pass. Anything else is left to the general decoders and encoders, which give the same
 * result for every value that is handled here.
 */

/** Up to this length, a loop over a string is faster than a call into the runtime. */
const SHORT_TEXT = 48;
/** V8 joins longer strings without copying them, and they are slow to read afterwards. */
const FLAT_TEXT = 12;
const RECENT_TEXTS = 1024;
const MAX_DEPTH = Limits.maxValueDepth;
const NO_BYTES = Buffer.alloc(0);

/** A class, because V8 reads the fields of an object faster than the variables of a module. */
class PlainReader {
  #bytes: Buffer = NO_BYTES;
  #at = 0;
  #end = 0;
  /**
   * Short strings that were read lately, and their bytes, by a hash of a few of those. Names of commands and properties recur
   * in every command. Reusing one saves making it, and V8 hashes and interns it only once.
   */
  readonly #recent = new Array<string>(RECENT_TEXTS).fill('');
  readonly #recentBytes = new Uint8Array(RECENT_TEXTS * SHORT_TEXT);
  #lastArray: Uint8Array = NO_BYTES;
  #lastBuffer: Buffer = NO_BYTES;

  /** The commands of many entries are in the same array. */
  bufferOf(array: Uint8Array): Buffer {
    if (array !== this.#lastArray) this.#lastBuffer = asBuffer((this.#lastArray = array));
    return this.#lastBuffer;
  }

  read(bytes: Buffer, start: number, end: number): unknown {
    this.#bytes = bytes;
    this.#at = start;
    this.#end = end;
    const value = this.#value(0);
    this.#bytes = NO_BYTES;
    return this.#at === end ? value : undefined;
  }

  #value(depth: number): unknown {
    if (this.#at >= this.#end) return undefined;
    const tag = this.#bytes[this.#at++]!;
    if (tag < 0x80) return tag;
    if (tag < 0x90) return this.#object(tag & 0x0f, depth);
    if (tag < 0xa0) return this.#list(tag & 0x0f, depth);
    if (tag < 0xc0) return this.#text(tag & 0x1f);
    if (tag >= 0xe0) return tag - 0x100;
    switch (tag) {
      case 0xc0:
        return null;
      case 0xc2:
        return false;
      case 0xc3:
        return true;
      case 0xcb:
        return (this.#at += 8) <= this.#end ? this.#bytes.readDoubleBE(this.#at - 8) : undefined;
      case 0xcc:
        return this.#u8();
      case 0xcd:
        return this.#u16();
      case 0xce:
        return this.#u32();
      case 0xcf: {
        const number = this.#u32() * 0x1_0000_0000 + this.#u32();
        return number <= Number.MAX_SAFE_INTEGER ? number : undefined;
      }
      case 0xd9:
        return this.#text(this.#u8());
      case 0xda:
        return this.#text(this.#u16());
      case 0xdb:
        return this.#text(this.#u32());
      case 0xdc:
        return this.#list(this.#u16(), depth);
      case 0xde:
        return this.#object(this.#u16(), depth);
      default:
        return undefined;
    }
  }

  /** May read beyond the end, which `read` then notices. */
  #u8(): number {
    return this.#bytes[this.#at++] ?? 0;
  }

  #u16(): number {
    return (this.#u8() << 8) | this.#u8();
  }

  #u32(): number {
    const bytes = this.#bytes;
    const at = (this.#at += 4);
    return at > this.#end
      ? 0
      : ((bytes[at - 4]! << 24) | (bytes[at - 3]! << 16) | (bytes[at - 2]! << 8) | bytes[at - 1]!) >>> 0;
  }

  #text(length: number): string | undefined {
    const bytes = this.#bytes;
    const start = this.#at;
    const stop = start + length;
    if (stop > this.#end) return undefined;
    this.#at = stop;
    if (length < 2 || length > SHORT_TEXT) return asciiOf(bytes, start, stop);
    // Ids differ in their last bytes, and names anywhere.
    const hash =
      bytes[stop - 1]! + 31 * bytes[stop - 2]! + 67 * bytes[start]! + 131 * bytes[start + (length >> 1)]!;
    const slot = (hash + 257 * length) & (RECENT_TEXTS - 1);
    const known = this.#recent[slot]!;
    const knownBytes = this.#recentBytes;
    const offset = slot * SHORT_TEXT - start;
    let at = start;
    if (known.length === length) while (at < stop && knownBytes[offset + at] === bytes[at]) at++;
    if (at === stop) return known;
    const text = asciiOf(bytes, start, stop);
    if (text === undefined) return undefined;
    for (; at < stop; at++) knownBytes[offset + at] = bytes[at]!;
    return (this.#recent[slot] = text);
  }

  #list(length: number, depth: number): unknown[] | undefined {
    if (depth >= MAX_DEPTH || length > this.#end - this.#at) return undefined;
    const list = new Array<unknown>(length);
    const bytes = this.#bytes;
    for (let i = 0; i < length; i++) {
      if (this.#at >= this.#end) return undefined;
      // Most items are of one byte, and V8 cannot inline the recursive call.
      const tag = bytes[this.#at]!;
      if (tag < 0x80 || tag === 0xc0) {
        list[i] = tag < 0x80 ? tag : null;
        this.#at++;
      } else if ((list[i] = this.#value(depth + 1)) === undefined) return undefined;
    }
    return list;
  }

  #object(size: number, depth: number): object | undefined {
    if (depth >= MAX_DEPTH) return undefined;
    const object: Record<string, unknown> = {};
    for (let left = size; left > 0; left--) {
      const key = this.#value(depth + 1);
      if (typeof key !== 'string' || key === '__proto__') return undefined;
      if ((object[key] = this.#value(depth + 1)) === undefined) return undefined;
    }
    return object;
  }
}

const reader = new PlainReader();

/** Decodes `bytes[start, end)`. Returns undefined if that is not one plain value, whether or not it is valid. */
export function readPlain(bytes: Uint8Array, start: number, end: number): unknown {
  return reader.read(Buffer.isBuffer(bytes) ? bytes : reader.bufferOf(bytes), start, end);
}

function asciiOf(source: Buffer, start: number, stop: number): string | undefined {
  if (stop - start > FLAT_TEXT) {
    const text = source.toString('utf8', start, stop);
    // A byte that is not UTF-8 also becomes one character.
    return text.length === stop - start && !text.includes('\ufffd') ? text : undefined;
  }
  let all = 0;
  for (let i = start; i < stop; i++) all |= source[i]!;
  if (all > 0x7f) return undefined;
  let text = '';
  let i = start;
  for (; i + 4 <= stop; i += 4)
    text += String.fromCharCode(source[i]!, source[i + 1]!, source[i + 2]!, source[i + 3]!);
  for (; i < stop; i++) text += String.fromCharCode(source[i]!);
  return text;
}

/** Appends a value. Returns false, with nothing written, if it is not plain. */
export function writePlain(out: ByteWriter, value: unknown): boolean {
  const start = out.position;
  if (writeValue(out, value, 0)) return true;
  out.position = start;
  return false;
}

function writeValue(out: ByteWriter, value: unknown, depth: number): boolean {
  if (typeof value === 'string') return writeText(out, value);
  if (typeof value === 'number') {
    // The encoders disagree about −0.
    if (Object.is(value, -0)) return false;
    if ((value & 0x7f) === value) out.u8(value);
    else writeNumber(out, value);
  } else if (value === null || value === undefined) out.u8(0xc0);
  else if (typeof value === 'boolean') out.u8(value ? 0xc3 : 0xc2);
  else if (typeof value !== 'object' || depth >= MAX_DEPTH) return false;
  else return Array.isArray(value) ? writeList(out, value, depth + 1) : writeObject(out, value, depth + 1);
  return true;
}

function writeText(out: ByteWriter, text: string): boolean {
  const { length } = text;
  if (length > SHORT_TEXT) return writeString(out, text);
  out.ensure(length + 2);
  const { buffer } = out;
  let to = out.position;
  if (length >= 32) buffer[to++] = 0xd9;
  buffer[to++] = length < 32 ? 0xa0 | length : length;
  let all = 0;
  for (let i = 0; i < length; i++) all |= buffer[to++] = text.charCodeAt(i);
  if (all > 0x7f) return writeString(out, text);
  out.position = to;
  return true;
}

function writeList(out: ByteWriter, list: readonly unknown[], depth: number): boolean {
  const { length } = list;
  writeArrayHeader(out, length);
  for (let i = 0; i < length; i++) {
    const item = list[i];
    if (item === null) out.u8(0xc0);
    else if (typeof item === 'number' && Object.is(item, item & 0x7f)) out.u8(item);
    else if (!writeValue(out, item, depth)) return false;
  }
  return true;
}

function writeObject(out: ByteWriter, object: object, depth: number): boolean {
  const prototype: unknown = Object.getPrototypeOf(object);
  if (prototype !== Object.prototype) {
    if (prototype === Uint8Array.prototype || prototype === Buffer.prototype)
      writeBinary(out, object as Uint8Array);
    else if (prototype === Date.prototype && !Number.isNaN(Number(object))) writeTime(out, Number(object));
    else return false;
    return true;
  }
  const keys = Object.keys(object);
  const start = out.position;
  writeMapHeader(out, keys.length);
  let count = 0;
  for (const key of keys) {
    const value = (object as Record<string, unknown>)[key];
    if (value === undefined) continue;
    count++;
    if (!writeText(out, key) || !writeValue(out, value, depth)) return false;
  }
  if (count === keys.length) return true;
  // Only a header of one byte is sure to keep its size.
  out.buffer[start] = 0x80 | count;
  return keys.length < 16;
}
