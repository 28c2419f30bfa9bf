import type { ByteWriter } from '../byte-writer.ts';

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
export function writeSized(out: ByteWriter, type: number, size: number, bytes: number): void {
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
