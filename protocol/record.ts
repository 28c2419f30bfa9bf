import type { EntryKind, Index, Term } from '../lib/core/types.ts';
import { readU32, readU64, writeU32, writeU64 } from './byte-writer.ts';
import { RECORD_HEADER_BYTES } from './constants.ts';
import { crcOf } from './crc.ts';

/** Fields of a record's header. constants.ts and docs/internals/storage.md show the layout. */
export interface RecordHeader {
  kind: EntryKind;
  term: Term;
  index: Index;
  /** The cluster's clock when the batch was sealed, in milliseconds since 1970; never decreases along the log. */
  timeMs: number;
  bodyBytes: number;
  bodyCrc: number;
}

/** These read fields of the record at `at` without any check. */
export const recordBodyBytes = (b: Uint8Array, at: number): number => readU32(b, at);
export const recordChecksum = (b: Uint8Array, at: number): number => readU32(b, at + 4);
export const recordKind = (b: Uint8Array, at: number): number => b[at + 8]!;
export const recordTerm = (b: Uint8Array, at: number): number => readU64(b, at + 16);
export const recordIndex = (b: Uint8Array, at: number): number => readU64(b, at + 24);
export const recordTimeMs = (b: Uint8Array, at: number): number => readU64(b, at + 32);

/**
 * Whether term, index and time are safe integers. It reads only their high words: a thread that otherwise meets no number
 * above 2^32 would have to compile `readU64` again for the time.
 */
export function hasSafeNumbers(b: Uint8Array, at: number): boolean {
  return (readU32(b, at + 20) | readU32(b, at + 28) | readU32(b, at + 36)) >>> (53 - 32) === 0;
}

/** The highest entry kind that exists; a higher one means damage or a newer version. */
const MAX_ENTRY_KIND = 2;

/** Size of a whole record: header, body, and zeros up to a multiple of eight. */
export function recordBytes(bodyBytes: number): number {
  // Not computed with bit operations, which would wrap at 2^31: `bodyBytes` may come straight from damaged bytes.
  return RECORD_HEADER_BYTES + bodyBytes + ((8 - (bodyBytes % 8)) % 8);
}

export { crcOf };

/**
 * Writes the 40 bytes of a header at `at`, including its checksum. The caller writes the body and its padding, which
 * must be zeros.
 *
 * @example
 * const buffer = new Uint8Array(recordBytes(body.length));
 * buffer.set(body, RECORD_HEADER_BYTES);
 * const bodyCrc = crcOf(body, 0, body.length);
 * writeRecordHeader(buffer, 0, { kind, term, index, timeMs, bodyBytes: body.length, bodyCrc });
 */
export function writeRecordHeader(
  buffer: Uint8Array,
  at: number,
  // The log has one more kind of record besides those for entries.
  header: Readonly<Omit<RecordHeader, 'kind'> & { kind: number }>,
): void {
  writeU32(buffer, at, header.bodyBytes);
  writeU32(buffer, at + 8, header.kind);
  writeU32(buffer, at + 12, header.bodyCrc);
  writeU64(buffer, at + 16, header.term);
  writeU64(buffer, at + 24, header.index);
  writeU64(buffer, at + 32, header.timeMs);
  writeU32(buffer, at + 4, recordHeaderCrc(buffer, at));
}

/**
 * Reads a header whose 40 bytes are present. Returns `null` if its checksum or a field is wrong: then nothing about the
 * bytes at `at` can be trusted, including their length.
 */
export function readRecordHeader(buffer: Uint8Array, at: number): RecordHeader | null {
  if (at + RECORD_HEADER_BYTES > buffer.length) return null;
  if (readU32(buffer, at + 4) !== recordHeaderCrc(buffer, at)) return null;
  const kindAndReserved = readU32(buffer, at + 8);
  if (kindAndReserved > MAX_ENTRY_KIND) return null;
  const term = readU64(buffer, at + 16);
  const index = readU64(buffer, at + 24);
  const timeMs = readU64(buffer, at + 32);
  if (term === 0 || index === 0) return null;
  if (!Number.isSafeInteger(term) || !Number.isSafeInteger(index) || !Number.isSafeInteger(timeMs))
    return null;
  return {
    kind: kindAndReserved as EntryKind,
    term,
    index,
    timeMs,
    bodyBytes: readU32(buffer, at),
    bodyCrc: readU32(buffer, at + 12),
  };
}

/**
 * Whether the whole record with this `header` is in `buffer[at, end)`, its body has the checksum given in the header,
 * and its padding is zero.
 */
export function bodyIsWhole(
  buffer: Uint8Array,
  at: number,
  end: number,
  header: Readonly<RecordHeader>,
): boolean {
  const { bodyBytes, bodyCrc } = header;
  return at + recordBytes(bodyBytes) <= end && bodyMatches(buffer, at, bodyBytes, bodyCrc);
}

/** The rest of `bodyIsWhole`, for a record that is completely in `buffer`. */
export function bodyMatches(buffer: Uint8Array, at: number, bodyBytes: number, bodyCrc: number): boolean {
  const recordEnd = at + recordBytes(bodyBytes);
  const bodyEnd = at + RECORD_HEADER_BYTES + bodyBytes;
  for (let i = bodyEnd; i < recordEnd; i++) if (buffer[i] !== 0) return false;
  return crcOf(buffer, at + RECORD_HEADER_BYTES, bodyEnd) === bodyCrc;
}

/** Returns the checksum of the header at `at`, which covers bytes 0–3 and 8–39. */
export function recordHeaderCrc(buffer: Uint8Array, at: number): number {
  return crcOf(buffer, at + 8, at + RECORD_HEADER_BYTES, crcOf(buffer, at, at + 4));
}

/** Yields where each record begins. */
export function* recordsIn(bytes: Uint8Array): Generator<number, void, undefined> {
  for (let at = 0; at < bytes.length; at += recordBytes(recordBodyBytes(bytes, at))) yield at;
}
