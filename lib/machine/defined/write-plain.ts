// Imported because the global `Buffer` is a getter, which would run at each use.
import { Buffer } from 'node:buffer';
import type { ByteWriter } from '../../../protocol/byte-writer.ts';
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
 * Nearly all stored values and results of defined machines are lists and objects of numbers and strings. These are written
 * here. Anything else is left to the general encoders, which give the same bytes for every value that is handled here.
 */

/** Up to this length, a loop over a string is faster than a call into the runtime. */
const SHORT_TEXT = 48;
const MAX_DEPTH = Limits.maxValueDepth;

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
  // Undefined properties were skipped, so the count is corrected. Only a one-byte header can be patched in
  // place.
  out.buffer[start] = 0x80 | count;
  return keys.length < 16;
}
