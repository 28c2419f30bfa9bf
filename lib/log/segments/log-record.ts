import { RECORD_HEADER_BYTES } from '../../../protocol/constants.ts';
import { readU32, readU64, writeU64 } from '../../../protocol/byte-writer.ts';
import { crcOf } from '../../../protocol/crc.ts';
import {
  bodyMatches,
  hasSafeNumbers,
  recordBodyBytes,
  recordBytes,
  recordHeaderCrc,
  recordIndex,
  recordTerm,
  writeRecordHeader,
} from '../../../protocol/record.ts';
import type { HardState } from '../../core/types.ts';

/**
 * The layout of records, as in `protocol/constants.ts`:
 * ```
 * 0           4          8      9          12        16     24      32       40
 * | bodyBytes | headerCrc| kind | reserved | bodyCrc | term | index | timeMs | body … | zeros to 8 |
 * ```
 * Entries have the kinds of `EntryKind`. One more kind exists on disk only, the hard state: `term` is the term,
 * `index` and `timeMs` are 0, and the body is the vote as a u64.
 */
export const HARD_STATE_KIND = 0x80;

/** A record that announces a longer body than this counts as damaged: no writer makes one. */
const MAX_RECORD_BODY_BYTES: number = 1 << 30;

/** Size of the record at `at`, computed only from its announced length; 0 if it does not fit before `end`. */
export function measureRecord(bytes: Uint8Array, at: number, end: number): number {
  if (at + RECORD_HEADER_BYTES > end) return 0;
  const body = recordBodyBytes(bytes, at);
  if (body > MAX_RECORD_BODY_BYTES) return 0;
  const size = recordBytes(body);
  return at + size > end ? 0 : size;
}

/** Whether the 40 bytes at `at` are a record header with a valid checksum. The bytes must be there. */
export function recordHeaderIsWhole(bytes: Uint8Array, at: number): boolean {
  return recordHeaderCrc(bytes, at) === readU32(bytes, at + 4);
}

/** Size of the record at `at` if all its checksums and reserved bytes are right; otherwise 0. */
export function verifyRecord(bytes: Uint8Array, at: number, end: number): number {
  const size = measureRecord(bytes, at, end);
  if (size === 0 || !recordHeaderIsWhole(bytes, at)) return 0;
  return verifyBody(bytes, at) ? size : 0;
}

/** The rest of `verifyRecord`, for a record whose header is already covered by another checksum. */
export function verifyBody(bytes: Uint8Array, at: number): boolean {
  if ((bytes[at + 9]! | bytes[at + 10]! | bytes[at + 11]!) !== 0) return false;
  if (!hasSafeNumbers(bytes, at)) return false;
  return bodyMatches(bytes, at, recordBodyBytes(bytes, at), readU32(bytes, at + 12));
}

/** Encodes one record. */
export function encodeRecord(
  kind: number,
  term: number,
  index: number,
  timeMs: number,
  body: Uint8Array,
): Uint8Array {
  const bytes = new Uint8Array(recordBytes(body.length));
  const bodyCrc = crcOf(body, 0, body.length);
  writeRecordHeader(bytes, 0, { kind, term, index, timeMs, bodyBytes: body.length, bodyCrc });
  bytes.set(body, RECORD_HEADER_BYTES);
  return bytes;
}

export function encodeHardState(state: HardState): Uint8Array {
  const body = new Uint8Array(8);
  writeU64(body, 0, state.vote);
  return encodeRecord(HARD_STATE_KIND, state.term, 0, 0, body);
}

/** Decodes the hard state of a verified record; null if its fields make no sense. */
export function decodeHardState(bytes: Uint8Array, at: number): HardState | null {
  if (recordBodyBytes(bytes, at) !== 8 || recordIndex(bytes, at) !== 0) return null;
  const vote = readU64(bytes, at + RECORD_HEADER_BYTES);
  if (vote > Number.MAX_SAFE_INTEGER) return null;
  return { term: recordTerm(bytes, at), vote };
}
