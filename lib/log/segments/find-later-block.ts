import { RECORD_HEADER_BYTES } from '../../../protocol/constants.ts';
import { crcOf } from '../../../protocol/crc.ts';
import { measureRecord, recordHeaderIsWhole } from './log-record.ts';
import {
  BLOCK_HEADER_BYTES,
  BLOCK_MAGIC,
  BlockChecksum,
  blockCrc,
  END_MAGIC,
  readBlockHeader,
  type SegmentHeader,
} from './segment-format.ts';

/**
 * Computes the checksum of joined bytes from the checksums of the parts: `crc(a + b) = shift(crc(a), length of b) ^
 * crc(b)`, like zlib's `crc32_combine`. CRC-32 is a remainder modulo a polynomial, and a shift is a multiplication by a
 * power of x. Bits are reflected: bit 31 is x⁰.
 */
const POLYNOMIAL = 0xedb88320;

/** The shift that leaves a checksum unchanged: x⁰. */
const NO_SHIFT = 0x80000000;

/** `a * b` modulo the polynomial: applies the shift `b` to the checksum (or to the shift) `a`. */
export function shiftBy(a: number, b: number): number {
  let product = 0;
  let factor = b;
  for (let bit = NO_SHIFT; bit !== 0; bit >>>= 1) {
    if ((a & bit) !== 0) product ^= factor;
    factor = (factor & 1) === 1 ? (factor >>> 1) ^ POLYNOMIAL : factor >>> 1;
  }
  return product >>> 0;
}

/** Shifts by any number of pieces of one size. */
export class CrcShift {
  /** The shifts by 1, 2, 4, … pieces. */
  readonly #powers: number[] = [];

  constructor(pieceBytes: number) {
    let power = NO_SHIFT;
    for (let byte = 0; byte < pieceBytes; byte++) power = shiftBy(power, NO_SHIFT >>> 8);
    for (let i = 0; i < 32; i++) {
      this.#powers.push(power);
      power = shiftBy(power, power);
    }
  }

  /** Returns the shift by `pieces` pieces. */
  of(pieces: number): number {
    let shift = NO_SHIFT;
    for (let left = pieces, i = 0; left > 0; left >>>= 1, i++)
      if ((left & 1) === 1) shift = shiftBy(shift, this.#powers[i]!);
    return shift;
  }
}

let headerShifts: CrcShift | undefined;

/** Returns the shift by `records` record headers. The table is made on demand, because most starts never need it. */
function shiftOfHeaders(records: number): number {
  return (headerShifts ??= new CrcShift(RECORD_HEADER_BYTES)).of(records);
}

/**
 * Distinguishes blocks from bytes that only look like a block's header, without reading the records that the header
 * announces. The bytes in a recycled file or in a torn write were chosen by clients: a value full of fake headers, each
 * announcing megabytes or each followed by the same hundred thousand records, would otherwise be read once for every
 * fake.
 *
 * A block's checksum covers the headers of its records, which form a chain: each says where the next one is. The chain
 * from each position is summed once, up to where it breaks; the sum over a part of it follows from the sums at both
 * ends. So however many fakes there are, no record is read twice and no real block is missed.
 */
export class LaterBlockFinder {
  readonly #header: Pick<SegmentHeader, 'nonce' | 'firstBlock'>;
  readonly #fileBytes: number;
  /** Reads 40 bytes of the file; returns an array and their position in it, valid until the next call. */
  readonly #recordHeader: (position: number) => { readonly bytes: Uint8Array; readonly at: number };
  readonly #checksum = new BlockChecksum();
  /** For each multiple of eight in the file: number of records in the chain from there, plus one; 0: not examined. */
  #counts: Uint32Array | null = null;
  /** For the same positions, the checksum of those records' headers. */
  #sums: Uint32Array | null = null;

  constructor(
    header: Pick<SegmentHeader, 'nonce' | 'firstBlock'>,
    fileBytes: number,
    recordHeader: (position: number) => { readonly bytes: Uint8Array; readonly at: number },
  ) {
    this.#header = header;
    this.#fileBytes = fileBytes;
    this.#recordHeader = recordHeader;
  }

  /**
   * Whether `bytes[at]`, which is at `offset` in the file, begins a block of this segment that was written no earlier
   * than `sequence`. Record bodies are not examined. As with any checksum, other bytes may pass by chance, but only by
   * chance: clients do not know the nonce.
   */
  isBlock(bytes: Uint8Array, at: number, offset: number, sequence: number): boolean {
    const header = readBlockHeader(bytes, at);
    if (header.magic !== BLOCK_MAGIC && header.magic !== END_MAGIC) return false;
    // A recycled file is full of old blocks: their numbers give them away before anything else is read.
    if (header.sequence < sequence) return false;
    // Blocks of a segment are numbered without gaps, and none is smaller than its header.
    if (header.sequence > this.#header.firstBlock + this.#fileBytes / BLOCK_HEADER_BYTES) return false;
    if (header.lastIndex > Number.MAX_SAFE_INTEGER) return false;
    const start = offset + BLOCK_HEADER_BYTES;
    const end = start + header.bytes;
    if (end > this.#fileBytes || header.bytes % 8 !== 0) return false;
    if (header.count * RECORD_HEADER_BYTES > header.bytes) return false;
    this.#checksum.clear();
    const rest =
      blockCrc(bytes, at) ^ this.#shifted(this.#checksum.digest(this.#header.nonce, bytes, at), header.count);
    if (header.count === 0) return header.bytes === 0 && rest === 0;
    const first = this.#chainFrom(start);
    // The chain reaches `end` after `count` records, so that position has been examined by now.
    const last = this.#counted(end);
    if (last < 0 || first.count - last !== header.count) return false;
    return this.#shifted(rest, last) === (first.sum ^ this.#sums![end / 8]!) >>> 0;
  }

  #shifted(crc: number, records: number): number {
    return shiftBy(crc, shiftOfHeaders(records));
  }

  /** Number of records in the chain from `position`; -1: not examined. */
  #counted(position: number): number {
    return this.#counts![position / 8]! - 1;
  }

  /** Follows the chain of records from `position` to where it breaks. */
  #chainFrom(position: number): { readonly count: number; readonly sum: number } {
    // This reserves memory for the whole file, but only the part that is used is ever touched.
    const counts = (this.#counts ??= new Uint32Array(this.#fileBytes / 8 + 1));
    const sums = (this.#sums ??= new Uint32Array(counts.length));
    const walked: number[] = [];
    let at = position;
    while (counts[at / 8] === 0) {
      const size = this.#measure(at, sums);
      if (size === 0) {
        counts[at / 8] = 1;
        break;
      }
      walked.push(at);
      at += size;
    }
    let count = this.#counted(at);
    let sum = sums[at / 8]!;
    let shift = walked.length === 0 ? NO_SHIFT : shiftOfHeaders(count);
    for (const place of walked.reverse()) {
      sum = (shiftBy(sums[place / 8]!, shift) ^ sum) >>> 0;
      sums[place / 8] = sum;
      counts[place / 8] = ++count + 1;
      shift = shiftBy(shift, shiftOfHeaders(1));
    }
    return { count, sum };
  }

  /** Returns the size of the record at `position` and puts its header's checksum into `sums`; 0: no record. */
  #measure(position: number, sums: Uint32Array): number {
    if (position + RECORD_HEADER_BYTES > this.#fileBytes) return 0;
    const { bytes, at } = this.#recordHeader(position);
    const size = measureRecord(bytes, at, at + this.#fileBytes - position);
    if (size === 0 || !recordHeaderIsWhole(bytes, at)) return 0;
    sums[position / 8] = crcOf(bytes, at, at + RECORD_HEADER_BYTES);
    return size;
  }
}
