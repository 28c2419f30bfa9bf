import { encodeTimeSpecToTimestamp, EXT_TIMESTAMP } from '@msgpack/msgpack';
import type { ByteWriter } from '../byte-writer.ts';

/*
 * Writes single msgpack values in their canonical form (PROTOCOL.md, "Values").
 */

/** Shorter strings are written by a loop, longer ones by the runtime, which is faster from about here on (measured). */
const NATIVE_STRING = 32;
const MAX_CHARACTER_BYTES = 4;
const MAX_HEADER_BYTES = 5;
/** U+FFFD, which the runtime writes for half a surrogate pair. */
const REPLACEMENT_CHARACTER = Buffer.alloc(3, '\ufffd');
/** From this size on, searching the written bytes for U+FFFD is faster than checking the string (measured). */
const MIN_SEARCH_BYTES = 256;

/** Writes a string. Returns false, with nothing written, for half a surrogate pair, which has no UTF-8 form. */
export function writeString(out: ByteWriter, text: string): boolean {
  return (text.length < NATIVE_STRING && writeAscii(out, text)) || writeUtf8(out, text);
}

/**
 * Measuring a string costs as much as encoding it. So this assumes one byte for each character, and afterwards corrects the
 * size of the buffer or the header if necessary. Reserving room for the worst case would triple the buffers of large values.
 */
function writeUtf8(out: ByteWriter, text: string): boolean {
  const { length } = text;
  const start = out.position + textHeaderBytes(length);
  out.ensure(MAX_HEADER_BYTES + length + MAX_CHARACTER_BYTES);
  let bytes = out.buffer.write(text, start);
  // `write` stops before the first character that does not fit. Room for one more is also room for a longer header.
  if (start + bytes + MAX_CHARACTER_BYTES > out.buffer.length) {
    out.ensure(MAX_HEADER_BYTES + Buffer.byteLength(text));
    bytes = out.buffer.write(text, start);
  }
  if (bytes !== length) {
    const { buffer } = out;
    const end = start + bytes;
    const needsCheck =
      bytes < MIN_SEARCH_BYTES || buffer.subarray(start, end).includes(REPLACEMENT_CHARACTER);
    if (needsCheck && !text.isWellFormed()) return false;
    const content = out.position + textHeaderBytes(bytes);
    if (content !== start) buffer.copyWithin(content, start, end);
  }
  writeTextHeader(out, bytes);
  out.position += bytes;
  return true;
}

function textHeaderBytes(bytes: number): number {
  if (bytes < 0x100) return bytes < 32 ? 1 : 2;
  return bytes < 0x10000 ? 3 : MAX_HEADER_BYTES;
}

/** Writes the header of a string; its `bytes` bytes of UTF-8 follow. */
export function writeTextHeader(out: ByteWriter, bytes: number): void {
  if (bytes < 32) out.u8(0xa0 | bytes);
  else if (bytes < 0x100) writeSized(out, 0xd9, bytes, 1);
  else if (bytes < 0x10000) writeSized(out, 0xda, bytes, 2);
  else writeSized(out, 0xdb, bytes, 4);
}

/** Writes a short string. Returns false, with nothing written, if a character is not ASCII. */
function writeAscii(out: ByteWriter, text: string): boolean {
  const { length } = text;
  out.ensure(length + 1);
  const buffer = out.buffer;
  let at = out.position;
  buffer[at++] = 0xa0 | length;
  for (let i = 0; i < length; i++) {
    const code = text.charCodeAt(i);
    if (code > 0x7f) return false;
    buffer[at++] = code;
  }
  out.position = at;
  return true;
}

/** Writes integers in their shortest form, and all else as a 64-bit float, even −0, which is not an integer. */
export function writeNumber(out: ByteWriter, value: number): void {
  out.ensure(9);
  const { buffer } = out;
  let at = out.position;
  if (value >= 0 && value <= 0xffffffff && Number.isInteger(value) && !Object.is(value, -0)) {
    if (value < 0x80) buffer[at++] = value;
    else if (value < 0x100) {
      buffer[at++] = 0xcc;
      buffer[at++] = value;
    } else if (value < 0x10000) {
      buffer[at++] = 0xcd;
      buffer[at++] = value >>> 8;
      buffer[at++] = value;
    } else {
      buffer[at++] = 0xce;
      out.view.setUint32(at, value);
      at += 4;
    }
  } else if (Number.isSafeInteger(value) && value !== 0) {
    if (value >= -0x20 && value < 0) buffer[at++] = value;
    else if (value >= -0x80 && value < 0) {
      buffer[at++] = 0xd0;
      buffer[at++] = value;
    } else if (value >= -0x8000 && value < 0) {
      buffer[at++] = 0xd1;
      out.view.setInt16(at, value);
      at += 2;
    } else if (value >= -0x80000000 && value < 0) {
      buffer[at++] = 0xd2;
      out.view.setInt32(at, value);
      at += 4;
    } else {
      buffer[at++] = value < 0 ? 0xd3 : 0xcf;
      out.view.setInt32(at, Math.floor(value / 0x100000000));
      out.view.setUint32(at + 4, value >>> 0);
      at += 8;
    }
  } else {
    buffer[at++] = 0xcb;
    out.view.setFloat64(at, value);
    at += 8;
  }
  out.position = at;
}

/** Writes a bigint. Returns false, with nothing written, if it does not fit into 64 bits. */
export function writeBigint(out: ByteWriter, value: bigint): boolean {
  if (value >= -0x80000000n && value <= 0xffffffffn) writeNumber(out, Number(value));
  else {
    if (value < -(2n ** 63n) || value >= 2n ** 64n) return false;
    out.ensure(9);
    out.buffer[out.position] = value < 0n ? 0xd3 : 0xcf;
    out.view.setBigUint64(out.position + 1, BigInt.asUintN(64, value));
    out.position += 9;
  }
  return true;
}

export function writeBinary(out: ByteWriter, value: Uint8Array): void {
  const { length } = value;
  out.ensure(length + 5);
  if (length < 0x100) writeSized(out, 0xc4, length, 1);
  else if (length < 0x10000) writeSized(out, 0xc5, length, 2);
  else writeSized(out, 0xc6, length, 4);
  out.bytes(value);
}

/** Writes a date, given in milliseconds since 1970. */
export function writeTime(out: ByteWriter, timeMs: number): void {
  const sec = Math.floor(timeMs / 1000);
  const nsec = (timeMs - sec * 1000) * 1_000_000;
  writeExtension(out, EXT_TIMESTAMP, encodeTimeSpecToTimestamp({ sec, nsec }));
}

export function writeExtension(out: ByteWriter, type: number, data: Uint8Array): void {
  const { length } = data;
  const fixed = [1, 2, 4, 8, 16].indexOf(length);
  if (fixed >= 0) out.u8(0xd4 + fixed);
  else if (length < 0x100) writeSized(out, 0xc7, length, 1);
  else if (length < 0x10000) writeSized(out, 0xc8, length, 2);
  else writeSized(out, 0xc9, length, 4);
  out.u8(type).bytes(data);
}

/** First bytes of a container: for the short form, which includes the count, and for the form with a 16-bit count. */
const ARRAY = 0x90;
const ARRAY_16 = 0xdc;
export const MAP = 0x80;
const MAP_16 = 0xde;

/** Containers with fewer items have a header of one byte. */
export const SHORT_COUNT = 16;
/** Containers with fewer items have a header of three bytes, all others of five. */
export const MEDIUM_COUNT = 0x10000;

/** Writes the header of an array in its shortest form; its `count` values follow. */
export function writeArrayHeader(out: ByteWriter, count: number): void {
  writeHeader(out, count, ARRAY, ARRAY_16);
}

/** Writes the header of a map in its shortest form; its `count` keys and values follow. */
export function writeMapHeader(out: ByteWriter, count: number): void {
  writeHeader(out, count, MAP, MAP_16);
}

function writeHeader(out: ByteWriter, count: number, short: number, long: number): void {
  if (count < SHORT_COUNT) out.u8(short | count);
  else if (count < MEDIUM_COUNT) writeSized(out, long, count, 2);
  else writeSized(out, long + 1, count, 4);
}

/** Writes `type`, followed by `size` as a big-endian number of `bytes` bytes. */
function writeSized(out: ByteWriter, type: number, size: number, bytes: number): void {
  if (size > 0xffffffff) throw new RangeError(`msgpack has no length of ${size}`);
  out.u8(type);
  for (let shift = 8 * (bytes - 1); shift >= 0; shift -= 8) out.u8(size >>> shift);
}

/** Moves everything written from `at` on by `bytes` bytes. */
export function makeRoom(out: ByteWriter, at: number, bytes: number): void {
  out.ensure(bytes);
  out.buffer.copyWithin(at + bytes, at, out.position);
  out.position += bytes;
}
