import type zlib from 'node:zlib';
import { nodeProblem } from './supported-node.ts';

const problem = nodeProblem(process.versions.node);
if (problem !== null) throw new Error(problem);

let crcOfZlib: typeof zlib.crc32 | undefined;

/**
 * Import `crc32` from here. If it were imported by name from `node:zlib`, an old version of Node would only report a
 * missing export, and most clients would load that module in vain.
 */
export const crc32: typeof zlib.crc32 = (data, previous) =>
  (crcOfZlib ??= process.getBuiltinModule('node:zlib').crc32)(data, previous);

/** Up to this size, a loop is faster than a call into zlib (measured: the call costs 160 ns and more). */
const LOOP_CRC_BYTES = 256;

/**
 * Eight tables: the n-th says how a byte changes the checksum when n more bytes follow it. So eight bytes are processed
 * at a time, with look-ups that do not wait for each other ("slicing by 8").
 */
const tables = makeTables();

/**
 * Returns the CRC-32 (IEEE, as zlib computes it) of `bytes[start, end)`. `previous` continues a checksum over the bytes
 * before them.
 */
export function crcOf(bytes: Uint8Array, start: number, end: number, previous = 0): number {
  if (end - start > LOOP_CRC_BYTES) {
    return crc32(start === 0 && end === bytes.length ? bytes : bytes.subarray(start, end), previous);
  }
  const t = tables;
  let crc = previous ^ -1;
  let at = start;
  for (; at + 8 <= end; at += 8) {
    crc =
      t[0x700 | ((crc ^ bytes[at]!) & 0xff)]! ^
      t[0x600 | (((crc >>> 8) ^ bytes[at + 1]!) & 0xff)]! ^
      t[0x500 | (((crc >>> 16) ^ bytes[at + 2]!) & 0xff)]! ^
      t[0x400 | ((crc >>> 24) ^ bytes[at + 3]!)]! ^
      t[0x300 | bytes[at + 4]!]! ^
      t[0x200 | bytes[at + 5]!]! ^
      t[0x100 | bytes[at + 6]!]! ^
      t[bytes[at + 7]!]!;
  }
  for (; at < end; at++) crc = (crc >>> 8) ^ t[(crc ^ bytes[at]!) & 0xff]!;
  return (crc ^ -1) >>> 0;
}

function makeTables(): Int32Array {
  const result = new Int32Array(8 * 256);
  for (let byte = 0; byte < 256; byte++) {
    let crc = byte;
    for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? (crc >>> 1) ^ 0xedb88320 : crc >>> 1;
    result[byte] = crc;
  }
  for (let i = 256; i < result.length; i++) {
    const shorter = result[i - 256]!;
    result[i] = (shorter >>> 8) ^ result[shorter & 0xff]!;
  }
  return result;
}
