import { copyBytes, readU32, writeU32 } from '../../../protocol/byte-writer.ts';
import { crcOf } from '../../../protocol/crc.ts';
import { MAX_SLAB_BYTES, type Slab } from './slab-sizes.ts';

/**
 * A page file is a sequence of records, each of which begins at a multiple of `UNIT_BYTES`:
 * ```
 * | crc u32 | pool u32 | slab u32 | bytes u32 | the slab … | padding |
 * ```
 * The CRC-32 covers the rest of the header and the slab. It begins with the file's seed and the position, so that a whole
 * record in the wrong place is damage, too.
 */
export const RECORD_HEADER_BYTES = 16;
export const UNIT_BYTES = 32;

/** Where a record is: the file's slot and the position in units, in 39 bits. 0 is no address. */
export type Address = number;
const POSITION_BITS = 20;
export const MAX_FILE_BYTES: number = UNIT_BYTES << POSITION_BITS;
const UNITS_PER_SLOT = 2 ** POSITION_BITS;
/** 16 TiB. The list of so many files still fits into a frame. */
export const SLOTS: number = 2 ** 19;
/** The slots whose addresses have 32 bits. Before `MANY_FILES_LEVEL`, a snapshot has no others. */
export const NARROW_SLOTS: number = 2 ** (32 - POSITION_BITS);
/** One unit of an address's upper bits, which are stored separately from the lower 32. */
export const BANK: number = 2 ** 32;

/** A page file as a snapshot names it. */
export interface NamedPageFile {
  /** The file's name on this node. A number is never reused while the node runs. */
  readonly number: number;
  /** What the addresses in the snapshot call it. */
  readonly slot: number;
  /** Random. Checksums depend on this and not on the name, so another node can keep the file as it is. */
  readonly seed: number;
  /** The snapshot needs the file up to here, where a record ends. */
  readonly bytes: number;
}

export function addressOf(slot: number, position: number): Address {
  return slot * UNITS_PER_SLOT + position / UNIT_BYTES;
}

export function slotOf(address: Address): number {
  return Math.floor(address / UNITS_PER_SLOT);
}

export function positionOf(address: Address): number {
  return (address % UNITS_PER_SLOT) * UNIT_BYTES;
}

export function recordBytes(slabBytes: number): number {
  return Math.ceil((RECORD_HEADER_BYTES + slabBytes) / UNIT_BYTES) * UNIT_BYTES;
}

/** Returns what the checksum of the record at `position` begins with. */
export function seedAt({ seed }: Pick<NamedPageFile, 'seed'>, position: number): number {
  return (seed ^ (position / UNIT_BYTES)) >>> 0;
}

/** Writes the header of the record at `memory[at]`, except for the checksum. */
export function writeRecordHeader(
  memory: Uint8Array,
  at: number,
  pool: number,
  slab: Slab,
  bytes: number,
): void {
  writeU32(memory, at + 4, pool);
  writeU32(memory, at + 8, slab);
  writeU32(memory, at + 12, bytes);
}

/** Completes the record at `memory[at]`, whose header and slab are in place. */
export function sealRecord(memory: Uint8Array, at: number, seed: number): void {
  const bytes = readU32(memory, at + 12);
  const end = at + RECORD_HEADER_BYTES + bytes;
  // The memory has held other records.
  memory.fill(0, end, at + recordBytes(bytes));
  writeU32(memory, at, crcOf(memory, at + 4, end, seed));
}

export function isIntact(memory: Uint8Array, at: number, bytes: number, seed: number): boolean {
  const end = at + RECORD_HEADER_BYTES + bytes;
  return end <= memory.length && readU32(memory, at) === crcOf(memory, at + 4, end, seed);
}

/** Verifies the records of a file, whether or not they are in use, as its bytes arrive in pieces of any size. */
export class RecordChecker {
  /** How far the file has been seen, and where the record begins that is not complete yet. */
  position: number;
  recordAt: number;
  readonly file: NamedPageFile;
  readonly #header = new Uint8Array(RECORD_HEADER_BYTES);
  #crc = 0;

  /** A record begins at `from`. */
  constructor(file: NamedPageFile, from: number) {
    this.file = file;
    this.position = this.recordAt = from;
  }

  /** Returns false if the record at `recordAt` is damaged. */
  add(piece: Uint8Array): boolean {
    const header = this.#header;
    for (let at = 0; at < piece.length;) {
      const seen = this.position - this.recordAt;
      if (seen === 0 && at + RECORD_HEADER_BYTES <= piece.length) {
        const bytes = readU32(piece, at + 12);
        if (at + recordBytes(bytes) <= piece.length) {
          if (!isIntact(piece, at, bytes, seedAt(this.file, this.recordAt))) return false;
          at += recordBytes(bytes);
          this.position = this.recordAt += recordBytes(bytes);
          continue;
        }
      }
      // The record continues in the next piece, or began in the last.
      const slabBytes = readU32(header, 12);
      const isHeader = seen < RECORD_HEADER_BYTES;
      const count = Math.min(
        (isHeader ? RECORD_HEADER_BYTES : recordBytes(slabBytes)) - seen,
        piece.length - at,
      );
      if (isHeader) {
        copyBytes(piece, at, at + count, header, seen);
        this.#crc = crcOf(header, 4, RECORD_HEADER_BYTES, seedAt(this.file, this.recordAt));
      } else {
        const covered = Math.min(count, RECORD_HEADER_BYTES + slabBytes - seen);
        if (slabBytes > MAX_SLAB_BYTES) return false;
        if (covered > 0) this.#crc = crcOf(piece, at, at + covered, this.#crc);
        if (seen + count === recordBytes(slabBytes)) {
          if (this.#crc !== readU32(header, 0)) return false;
          this.recordAt += seen + count;
        }
      }
      at += count;
      this.position += count;
    }
    return this.position < this.file.bytes || this.recordAt === this.file.bytes;
  }
}
