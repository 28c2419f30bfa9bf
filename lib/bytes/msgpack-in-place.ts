import type { ByteWriter } from '../../protocol/byte-writer.ts';
import { writeArrayHeader, writeTextHeader } from '../../protocol/msgpack/msgpack-write.ts';
import { bigEndian, INVALID, isOneByte, msgpackEnd, TRUNCATED } from '../../protocol/msgpack/msgpack-scan.ts';

/**
 * The part of msgpack that the hot path needs: where a value ends, and the few values that results are made of. Nothing
 * here builds objects; use a decoder for that.
 */

export { INVALID, isOneByte, msgpackEnd, TRUNCATED, writeArrayHeader };

/** Returns the size of the header of a str, array or map whose first byte is `tag` (which must be one of those). */
export function headerBytes(tag: number): number {
  if (tag < 0xc0) return 1;
  if (tag === 0xd9) return 2;
  return tag === 0xda || tag === 0xdc || tag === 0xde ? 3 : 5;
}

/**
 * Returns the length in bytes of the str at `at`, in any of its forms; negative if there is no str, or it is cut off.
 */
export function strLength(bytes: Uint8Array, at: number, end: number): number {
  if (at >= end) return TRUNCATED;
  const tag = bytes[at]!;
  if ((tag & 0xe0) !== 0xa0 && (tag < 0xd9 || tag > 0xdb)) return INVALID;
  return sized(bytes, at, end, tag & 0x1f, 1);
}

/**
 * Returns the number of elements of the array at `at`, in any of its forms; negative if there is no array, or it is cut
 * off.
 */
export function arrayLength(bytes: Uint8Array, at: number, end: number): number {
  if (at >= end) return TRUNCATED;
  const tag = bytes[at]!;
  if ((tag & 0xf0) !== 0x90 && tag !== 0xdc && tag !== 0xdd) return INVALID;
  return sized(bytes, at, end, tag & 0x0f, 0);
}

/**
 * Returns the number of pairs of the map at `at`, in any of its forms; negative if there is no map, or it is cut off.
 */
export function mapLength(bytes: Uint8Array, at: number, end: number): number {
  if (at >= end) return TRUNCATED;
  const tag = bytes[at]!;
  if ((tag & 0xf0) !== 0x80 && tag !== 0xde && tag !== 0xdf) return INVALID;
  return sized(bytes, at, end, tag & 0x0f, 0);
}

/**
 * Returns the length that a header announces. With `unit` 1 it counts bytes, which must be there; with 0 it counts
 * values.
 */
function sized(bytes: Uint8Array, at: number, end: number, fixed: number, unit: number): number {
  const header = headerBytes(bytes[at]!);
  if (at + header > end) return TRUNCATED;
  const length = header === 1 ? fixed : bigEndian(bytes, at + 1, header - 1);
  return unit === 1 && at + header + length > end ? TRUNCATED : length;
}

/**
 * Returns the integer at `at` if it is a whole number from 0 to 2^53 − 1, in any of its forms; otherwise a negative
 * number.
 */
export function readUint(bytes: Uint8Array, at: number, end: number): number {
  if (at >= end) return TRUNCATED;
  const tag = bytes[at]!;
  if (tag < 0x80) return tag;
  // The usual forms of a duration, a revision and a time.
  if (tag === 0xcd && end - at > 2) return (bytes[at + 1]! << 8) | bytes[at + 2]!;
  if (tag === 0xce && end - at > 4) return word(bytes, at + 1);
  if (tag === 0xcf && end - at > 8 && bytes[at + 1] === 0 && bytes[at + 2]! < 0x20)
    return word(bytes, at + 1) * 4294967296 + word(bytes, at + 5);
  const after = msgpackEnd(bytes, at, end, 0);
  if (after < 0) return after;
  if (tag >= 0xcc && tag <= 0xce) return bigEndian(bytes, at + 1, after - at - 1);
  if (tag >= 0xd0 && tag <= 0xd2)
    return bytes[at + 1]! < 0x80 ? bigEndian(bytes, at + 1, after - at - 1) : INVALID;
  if (tag !== 0xcf && tag !== 0xd3) return INVALID;
  const value = bigEndian(bytes, at + 1, 4) * 4294967296 + bigEndian(bytes, at + 5, 4);
  return value <= Number.MAX_SAFE_INTEGER ? value : INVALID;
}

/** Returns the operation of a command or query `[op, …]`; negative if it is something else. */
export function opOf(bytes: Uint8Array, start: number, end: number): number {
  const first = bytes[start]!;
  const op = bytes[start + 1]!;
  // The short form that every client writes.
  if (first > 0x90 && first < 0xa0 && op < 0x80 && start + 1 < end) return op;
  return arrayLength(bytes, start, end) < 1 ? INVALID : readUint(bytes, start + headerBytes(first), end);
}

function word(bytes: Uint8Array, at: number): number {
  return ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0;
}

/** Returns the integer at `at` if it lies within ±(2^53 − 1), in any of its forms; otherwise NaN. */
export function readInteger(bytes: Uint8Array, at: number, end: number): number {
  const number = readUint(bytes, at, end);
  if (number >= 0) return number;
  const after = msgpackEnd(bytes, at, end, 0);
  const tag = bytes[at]!;
  if (after < 0 || tag < 0xd0 || (tag > 0xd3 && tag < 0xe0)) return NaN;
  if (tag >= 0xe0) return tag - 0x100;
  if (tag < 0xd3) return bigEndian(bytes, at + 1, after - at - 1) - 2 ** (8 * (after - at - 1));
  const negative = (bigEndian(bytes, at + 1, 4) - 2 ** 32) * 2 ** 32 + bigEndian(bytes, at + 5, 4);
  return Number.isSafeInteger(negative) ? negative : NaN;
}

export function writeNil(out: ByteWriter): void {
  out.u8(0xc0);
}

export function writeBool(out: ByteWriter, value: boolean): void {
  out.u8(value ? 0xc3 : 0xc2);
}

/** Writes a safe integer >= 0 in its shortest form. Nearly every answer has one, so this omits the checks of `writeNumber`. */
export function writeUint(out: ByteWriter, value: number): void {
  out.ensure(9);
  const b = out.buffer;
  let at = out.position;
  if (value < 0x80) b[at++] = value;
  else if (value < 0x100) {
    b[at++] = 0xcc;
    b[at++] = value;
  } else if (value < 0x10000) {
    b[at++] = 0xcd;
    b[at++] = value >>> 8;
    b[at++] = value;
  } else if (value < 0x100000000) {
    b[at++] = 0xce;
    at = writeBigEndian32(b, at, value);
  } else {
    b[at++] = 0xcf;
    at = writeBigEndian32(b, at, Math.floor(value / 4294967296));
    at = writeBigEndian32(b, at, value >>> 0);
  }
  out.position = at;
}

function writeBigEndian32(b: Uint8Array, at: number, value: number): number {
  b[at] = value >>> 24;
  b[at + 1] = value >>> 16;
  b[at + 2] = value >>> 8;
  b[at + 3] = value;
  return at + 4;
}

/** Writes a str of the UTF-8 bytes `source[start, end)`, with the shortest header. */
export function writeStrBytes(out: ByteWriter, source: Uint8Array, start: number, end: number): void {
  writeTextHeader(out, end - start);
  out.bytes(source, start, end);
}

/** Writes a message. Unlike `writeString`, which is for users' values, it cannot fail: half a surrogate pair becomes U+FFFD. */
export function writeText(out: ByteWriter, text: string): void {
  const bytes = Buffer.from(text, 'utf8');
  writeStrBytes(out, bytes, 0, bytes.length);
}

/**
 * Writes an array header in its five-byte form, for counts that are patched in afterwards with `patchWideArrayHeader`.
 */
export function writeWideArrayHeader(out: ByteWriter, length: number): void {
  out.u8(0xdd).ensure(4);
  out.position = writeBigEndian32(out.buffer, out.position, length);
}

export function patchWideArrayHeader(out: ByteWriter, at: number, length: number): void {
  writeBigEndian32(out.buffer, at + 1, length);
}

/** Maximum number of items in a list if the query specifies no limit. */
export const DEFAULT_LIST_LENGTH = 1000;
/** A list ends with the item that reaches this size. */
const MAX_LIST_BYTES = 1 << 20;

/**
 * Writes `[item, …]` with at most `limit` items. `next` moves to the next item and returns false if there is none;
 * `write` writes it. Returns whether there are more items.
 */
export function writeList(out: ByteWriter, limit: number, next: () => boolean, write: () => void): boolean {
  const header = out.position;
  writeWideArrayHeader(out, 0);
  let count = 0;
  let more = next();
  while (more && count < limit && out.position - header < MAX_LIST_BYTES) {
    write();
    count++;
    more = next();
  }
  patchWideArrayHeader(out, header, count);
  return more;
}

/** Writes `more, [item, …]`: two array elements, of which the first says whether there are more items. */
export function writePage(out: ByteWriter, limit: number, next: () => boolean, write: () => void): void {
  const moreAt = out.position;
  writeBool(out, false);
  if (writeList(out, limit, next, write)) out.buffer[moreAt] = 0xc3;
}
