import { readU32 } from '../byte-writer.ts';
import { Limits } from '../constants.ts';

/** What a scan has found, for decoders that must prepare for it. */
export const Scan = {
  /** A 64-bit integer beyond ±(2^53 − 1). */
  wideInteger: 1,
  /** A bin or ext value, which libraries decode as a view on the input. */
  binary: 2,
  /** A string so long that libraries leave it to the runtime, which drops a byte order mark at its beginning. */
  byteOrderMark: 4,
} as const;

/** Result of `msgpackEnd` if the bytes end before the value does. */
export const TRUNCATED = -1;
/** Result of `msgpackEnd` if no msgpack value starts like this, or if it is nested too deeply. */
export const INVALID = -2;

/** One level more than values may have, because popMany returns them in an array. */
export const MAX_ANSWER_DEPTH: number = Limits.maxValueDepth + 1;

/** Allows for the lists and records around the values in a response, such as a page of entries. */
export const MAX_RESPONSE_DEPTH: number = Limits.maxValueDepth + 8;

/** No scan goes deeper. */
export const MAX_DEPTH = 1024;
/**
 * Number of values still to come on each open level. Each is at most the size of the input. Only one scan
 * runs at a time and it never yields, so one array is enough.
 */
const open = new Uint32Array(MAX_DEPTH);

/** The second result of a scan. Few callers want it, so the scan returns only the end, and allocates nothing. */
let found = 0;

/** Returns the `Scan` bits of the last value whose end was found. */
export function lastScan(): number {
  return found;
}

/**
 * Returns the end of the msgpack value that begins at `at`. Returns -1 if the bytes are not a complete value, or if
 * arrays and maps are nested more than `Limits.maxValueDepth` + 1 deep.
 */
export function skipValue(bytes: Uint8Array, at: number, end: number): number {
  const after = msgpackEnd(bytes, at, end, MAX_ANSWER_DEPTH);
  return after < 0 ? -1 : after;
}

/**
 * Returns where the msgpack value that begins at `at` ends, or `TRUNCATED` or `INVALID`. Checks only the structure (the
 * text of a str need not be UTF-8), allocates nothing, and never reads at or beyond `end`. If a length or count exceeds
 * the available bytes, the result is `TRUNCATED`, so decoding a value that has passed never allocates more than a small
 * multiple of its size. A value that is not an array or map has depth 0; `maxDepth` is at most 1024.
 */
export function msgpackEnd(bytes: Uint8Array, at: number, end: number, maxDepth: number): number {
  found = 0;
  if (at >= end) return TRUNCATED;
  const type = bytes[at]!;
  if (type < 0x80 || type >= 0xe0) return at + 1;
  return isContainer(type) ? containerEnd(bytes, at, end, maxDepth) : scalarEnd(bytes, at, end);
}

/**
 * Counts the values in `bytes[at, end)`, including arrays and maps, their items and their keys. Decoding allocates about
 * one object for each. Counting stops above `max`, and at the first invalid byte.
 */
export function countValues(bytes: Uint8Array, at: number, end: number, max: number): number {
  let count = 0;
  for (; at >= 0 && at < end && count <= max; count++) {
    const type = bytes[at]!;
    if (type < 0xa0 || type >= 0xe0) at++;
    else if (type >= 0xdc) at += type % 2 === 0 ? 3 : 5;
    else at = scalarEnd(bytes, at, end);
  }
  return count;
}

/** Whether a value that begins with `type` consists of that byte alone: a small integer. */
export function isOneByte(type: number): boolean {
  return type < 0x80 || type >= 0xe0;
}

/** Whether a value that begins with `type` is an array or a map. */
export function isContainer(type: number): boolean {
  return (type >= 0x80 && type < 0xa0) || (type >= 0xdc && type <= 0xdf);
}

/** Handles type bytes from 0xa0 to 0xdb. */
function scalarEnd(bytes: Uint8Array, at: number, end: number): number {
  const type = bytes[at++]!;
  let after: number;
  if (type < 0xc0) after = at + (type & 0x1f);
  else {
    const size = PAYLOAD_BYTES[type - 0xc0]!;
    if (size >= 0) {
      after = at + size;
      if (type >= 0xd4) found |= Scan.binary;
      else if ((type === 0xcf || type === 0xd3) && after <= end && isWide(bytes, at, type))
        found |= Scan.wideInteger;
    } else if (size === UNUSED) return INVALID;
    else {
      if (at - size > end) return TRUNCATED;
      // In an ext value, the type byte follows the length.
      after = at - size + bigEndian(bytes, at, -size) + (type >= 0xc7 && type <= 0xc9 ? 1 : 0);
      at -= size;
      if (type <= 0xc9) found |= Scan.binary;
      else if (after - at > 2 && bytes[at] === 0xef && bytes[at + 1] === 0xbb && bytes[at + 2] === 0xbf) {
        found |= Scan.byteOrderMark;
      }
    }
  }
  return after <= end ? after : TRUNCATED;
}

/**
 * Handles arrays and maps with a counter for each open level, so that hostile nesting cannot exhaust the stack. A
 * request of 4 MB has millions of values, and this blocks the node for as long as it takes.
 */
function containerEnd(bytes: Uint8Array, at: number, end: number, maxDepth: number): number {
  let depth = 0;
  /** Number of values still to come on the innermost level. */
  let left = 1;
  for (;;) {
    if (at >= end) return TRUNCATED;
    const type = bytes[at]!;
    // Most values of an object are short strings. Computing their size is faster than waiting for the table.
    if ((type & 0xe0) === 0xa0) at += type - 0x9f;
    else if (type < 0x80) at++;
    else if (PLAIN_BYTES[type]! > 0) at += PLAIN_BYTES[type]!;
    else if ((type === 0x90 || type === 0x80) && depth < maxDepth) at++;
    else if (isContainer(type)) {
      const header = type < 0xa0 ? 1 : type === 0xdc || type === 0xde ? 3 : 5;
      if (at + header > end) return TRUNCATED;
      let values = header === 1 ? type & 0x0f : bigEndian(bytes, at + 1, header - 1);
      if (type < 0x90 || type >= 0xde) values *= 2;
      at += header;
      if (depth >= maxDepth) return INVALID;
      // Every value takes at least one byte, so if the count exceeds the remaining bytes, there is no need to scan.
      if (values > end - at) return TRUNCATED;
      if (values > 0) {
        open[depth++] = left;
        left = values;
        continue;
      }
    } else {
      at = scalarEnd(bytes, at, end);
      if (at < 0) return at;
    }
    left--;
    while (left === 0) {
      if (depth === 0) return at <= end ? at : TRUNCATED;
      left = open[--depth]! - 1;
    }
  }
}

/** Reads an unsigned integer of `size` (1 … 4) bytes, most significant first, as msgpack writes all its numbers. */
export function bigEndian(bytes: Uint8Array, at: number, size: number): number {
  let value = 0;
  for (let i = 0; i < size; i++) value = value * 256 + bytes[at + i]!;
  return value;
}

/** Whether the 64-bit integer at `at` is outside the range of safe integers. */
function isWide(bytes: Uint8Array, at: number, type: number): boolean {
  const high = ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0;
  if (type === 0xcf || high < 0x80000000) return high > 0x1fffff;
  // Negative: −2^53 itself is wide, −(2^53 − 1) is not.
  return high < 0xffe00000 || (high === 0xffe00000 && readU32(bytes, at + 4) === 0);
}

const UNUSED = -128;

/**
 * For the type bytes 0xc0 … 0xdb: the size of the payload if it is fixed; otherwise the negated size of the length
 * field; or UNUSED.
 */
const PAYLOAD_BYTES = Int8Array.of(
  ...[0, UNUSED, 0, 0], // nil, unused, false, true
  ...[-1, -2, -4], // bin
  ...[-1, -2, -4], // ext
  ...[4, 8], // float
  ...[1, 2, 4, 8, 1, 2, 4, 8], // uint, int
  ...[2, 3, 5, 9, 17], // fixext, type byte included
  ...[-1, -2, -4], // str
);

/**
 * Size of a value by its type byte, for types whose size follows from it and about which a scan has nothing to report;
 * 0 for all others.
 */
const PLAIN_BYTES = Uint8Array.from({ length: 256 }, (_, type) => {
  if (isOneByte(type)) return 1;
  if (type >= 0xa0 && type < 0xc0) return 1 + (type & 0x1f);
  const size = type >= 0xc0 && type < 0xd4 ? PAYLOAD_BYTES[type - 0xc0]! : UNUSED;
  return size >= 0 && type !== 0xcf && type !== 0xd3 ? 1 + size : 0;
});
