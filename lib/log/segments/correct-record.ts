import { readU32 } from '../../../protocol/byte-writer.ts';
import { RECORD_HEADER_BYTES } from '../../../protocol/constants.ts';
import { crcOf, recordBodyBytes, recordBytes } from '../../../protocol/record.ts';
import { verifyBody } from './log-record.ts';
import { findFlippedBit, flip } from './flipped-bit.ts';

/** The longest bodies in which a flipped bit is corrected. flipped-bit.ts says why there are limits. */
export const CorrectionLimit: Readonly<Record<'atOnce' | 'suspected' | 'byOperator', number>> = {
  /**
   * The limit for automatic correction. No whole sector fits into such a body, and other damage is mistaken
   * for one flipped bit in one of a million cases.
   */
  atOnce: 511,
  /** Such a bit is not corrected, but keeps a last block from being cut off as a torn write. */
  suspected: 64 << 10,
  /** In `recover`, which lists each correction. */
  byOperator: (4 << 20) + (4 << 10),
};
/** In a longer body, a blank sector is more likely to be damage than data. */
const MAX_BLANK_BODY_BYTES = 4 << 10;

/** Says how sure the correction of a bit in a record of this size is. */
export function describeChance(bytes: number): string {
  return `the chance of mistaking other damage for a single flipped bit is 1 in ${Math.floor(2 ** 29 / bytes)}`;
}

const SECTOR_BYTES = 512;
/** Two copies are combined in every way from this many pieces. */
const MAX_PIECES = 8;

/**
 * Corrects the padding of the record at `at`, whose header is whole, and one flipped bit in a body of up to `limitBytes`.
 * Returns the positions of the bytes that it has changed; null if that is not enough, and nothing was changed.
 */
export function correctBody(bytes: Uint8Array, at: number, limitBytes: number): number[] | null {
  const length = recordBodyBytes(bytes, at);
  const start = at + RECORD_HEADER_BYTES;
  const syndrome = crcOf(bytes, start, start + length) ^ readU32(bytes, at + 12);
  const changed: number[] = [];
  if (syndrome !== 0) {
    if (length > limitBytes) return null;
    const bit = findFlippedBit(syndrome, length);
    if (bit < 0 || (length > MAX_BLANK_BODY_BYTES && hasBlankSector(bytes.subarray(start, start + length))))
      return null;
    changed.push(flip(bytes, start, bit));
  }
  for (let i = start + length; i < at + recordBytes(length); i++) {
    if (bytes[i] !== 0) changed.push(i);
    bytes[i] = 0;
  }
  return changed;
}

function hasBlankSector(body: Uint8Array): boolean {
  const view = Buffer.from(body.buffer, body.byteOffset, body.length);
  return [0, 0xff].some((byte) => view.includes(Buffer.alloc(SECTOR_BYTES, byte)));
}

/**
 * Puts a record together from copies that have the same header and are damaged in different places. An entry may hold
 * thousands of values, so that can happen although each value has a good copy. Returns null if no combination verifies.
 */
export function combineCopies(copies: readonly Uint8Array[]): Uint8Array | null {
  for (const record of combinationsOf(copies)) if (verifyBody(record, 0)) return record;
  return null;
}

/** Yields the candidates of `combineCopies`, the likeliest first: up to 254 for each pair. Each is valid until the next. */
function* combinationsOf(copies: readonly Uint8Array[]): Generator<Uint8Array, void> {
  if (copies.length < 2) return;
  yield copies[0]!.map((_, at) => likeliestByte(copies, at));
  for (const [i, one] of copies.entries()) {
    for (const other of copies.slice(i + 1)) {
      const pieces = differingPieces(one, other);
      const record = Uint8Array.from(one);
      for (let choice = 1; choice < 2 ** pieces.length - 1; choice++) {
        for (const [n, [start, end]] of pieces.entries())
          record.set(((choice >> n) & 1 ? other : one).subarray(start, end), start);
        yield record;
      }
    }
  }
}

/** The byte of a majority. Without one, a zero is more likely to come from a lost sector than from the data. */
function likeliestByte(copies: readonly Uint8Array[], at: number): number {
  let found = 0;
  for (const copy of copies) {
    let count = 0;
    for (const other of copies) if (other[at] === copy[at]) count++;
    if (2 * count > copies.length) return copy[at]!;
    found ||= copy[at]!;
  }
  return found;
}

/** Returns a few ranges that hold all differences, split where the copies agree for longest. */
function differingPieces(one: Uint8Array, other: Uint8Array): (readonly [start: number, end: number])[] {
  let cuts: { readonly at: number; readonly agreed: number }[] = [];
  for (let at = 0, last = -Infinity; at < one.length; at++) {
    if (one[at] === other[at]) continue;
    if (at - last > 1 && (cuts.length < MAX_PIECES || at - last > cuts.at(-1)!.agreed))
      cuts = [...cuts, { at, agreed: at - last }].sort((a, b) => b.agreed - a.agreed).slice(0, MAX_PIECES);
    last = at;
  }
  const starts = cuts.map(({ at }) => at).sort((a, b) => a - b);
  return starts.map((start, i) => [start, starts[i + 1] ?? one.length]);
}
