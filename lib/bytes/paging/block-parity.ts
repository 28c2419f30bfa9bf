import { copyOf, readU32, writeU32 } from '../../../protocol/byte-writer.ts';
import { COPY_BYTES, MAX_TRANSFER_BYTES, type PageDevice } from './page-device.ts';
import {
  sealRecord,
  writeRecordHeader,
  isIntact,
  type NamedPageFile,
  RECORD_HEADER_BYTES,
  recordBytes,
  seedAt,
  UNIT_BYTES,
} from './page-record.ts';

/*
 * A record holds up to hundreds of values, so each block of records ends with a parity record, from which a
 * node corrects flipped bits and a lost sector without a peer (docs/internals/storage.md). No slab table
 * references the parity record.
 *
 * | header | row | checksum u32 … | zeros | blockBytes u32 | mark u32 | version u32 |
 *
 * A correction never looks at a record's CRC, which therefore verifies it as surely as any read. A search for the bit that
 * makes the CRC fit would accept other damage to 256 KiB in one case of 2,048.
 */

/** The files of version 1 have no parity records. */
const VERSION = 2;
/** No pool has this number. */
const PARITY_POOL = 0xffff_ffff;
/** The footer comes last, where damage that begins in the block does not reach. */
const FOOTER_BYTES = 12;
const CELL_BYTES = 512;
const CELL_WORDS = CELL_BYTES / 4;
/** Any 4 KiB touch up to nine cells, which must be in different columns. */
const COLUMNS = 9;
const ROW_BYTES = COLUMNS * CELL_BYTES;
/** More bad cells than this cannot be scattered bit flips, and each takes a millisecond to try. */
const MAX_BAD_CELLS = 64;
const SECTOR_BYTES = 4096;
const PIECE_BYTES = 64 << 10;

const row = new Int32Array(ROW_BYTES / 4);

/** Returns the size of the parity record for a block of `bytes`. */
export function parityBytes(bytes: number): number {
  return recordBytes(ROW_BYTES + 4 * Math.ceil(bytes / CELL_BYTES) + FOOTER_BYTES);
}

/** Writes the parity record behind the block `memory[0, bytes)`, which begins at `position` of its file. */
export function addParity(
  memory: Uint8Array,
  bytes: number,
  file: Pick<NamedPageFile, 'seed'>,
  position: number,
): void {
  const [rowAt, end] = [bytes + RECORD_HEADER_BYTES, bytes + parityBytes(bytes)];
  memory.fill(0, rowAt + ROW_BYTES, end);
  row.fill(0);
  const words = wordsOf(memory, end);
  for (let cell = 0; cell * CELL_BYTES < bytes; cell++)
    words[(rowAt + ROW_BYTES) / 4 + cell] = foldCell(words, bytes >> 2, cell);
  words.set(row, rowAt / 4);
  for (const [i, word] of [bytes, seedAt(file, position + end), VERSION].entries())
    writeU32(memory, end - FOOTER_BYTES + 4 * i, word);
  writeRecordHeader(memory, bytes, PARITY_POOL, 0, end - rowAt);
  sealRecord(memory, bytes, seedAt(file, position + bytes));
}

/** If a parity record ends at `memory[end]`, which is `position` of its file, returns the size of its block; otherwise 0. */
export function blockBefore(memory: Uint8Array, end: number, file: NamedPageFile, position: number): number {
  const isFooter =
    readU32(memory, end - 4) === VERSION && readU32(memory, end - 8) === seedAt(file, position);
  return isFooter ? readU32(memory, end - FOOTER_BYTES) : 0;
}

/** The result of correcting a range of a file. `bytes` is null if no parity was found for that range. */
interface Corrected {
  readonly file: NamedPageFile;
  readonly start: number;
  readonly end: number;
  readonly bytes: Uint8Array | null;
}

/** Corrects damaged records from the parity of their blocks, or from their second copies. */
export class Corrector {
  /** How many records it has corrected. */
  count = 0;
  readonly #device: PageDevice;
  /**
   * The records that parity could not correct. Clients keep asking for them, and each attempt would read half
   * a MiB and take long.
   */
  readonly #hopeless = new WeakMap<NamedPageFile, Set<number>>();
  /**
   * The records that `count` includes. A record is corrected at each read until a snapshot has moved it, but
   * is counted once.
   */
  readonly #counted = new WeakMap<NamedPageFile, Set<number>>();
  /** The last corrected block. Without it, each record of a ruined block would read the whole block again. */
  #last: Corrected | null = null;
  /** Whether all reads for `#last` have succeeded. */
  #isLastSure = true;

  constructor(device: PageDevice) {
    this.#device = device;
  }

  /** Returns the slab of `bytes` whose record is at `position`, or null. `isReadable`: whether the disk has delivered that record. */
  slabAt(
    file: NamedPageFile & { readonly writtenBytes: number },
    position: number,
    bytes: number,
    isReadable: boolean,
  ): Uint8Array | null {
    if (this.#hopeless.get(file)?.has(position) === true) return null;
    let block = this.#last;
    let isSure = this.#isLastSure;
    if (block?.file !== file || position < block.start || position >= block.end) {
      const window = new Window(this.#device, file, position, isReadable ? PIECE_BYTES : SECTOR_BYTES);
      block = window.correctedBlock(file.writtenBytes);
      // The read error was transient, and the file is not damaged.
      if (!isReadable && window.failures === 0) return null;
      isSure = window.failures === 0 && block.end <= file.writtenBytes;
    }
    const record = block.bytes?.subarray(position - block.start);
    const isRight = record !== undefined && isIntact(record, 0, bytes, seedAt(file, position));
    if (isRight || isSure) [this.#last, this.#isLastSure] = [block, isSure];
    else if (block === this.#last) {
      this.#last = null;
      return this.slabAt(file, position, bytes, isReadable);
    }
    if (isSure && !isRight)
      this.#hopeless.set(file, (this.#hopeless.get(file) ?? new Set<number>()).add(position));
    if (!isRight) return null;
    this.note(file, position);
    return record.subarray(RECORD_HEADER_BYTES, RECORD_HEADER_BYTES + bytes);
  }

  /** Returns the second copy of that slab, or null. Inner pages of trees have one, once a snapshot names them. */
  copyAt(file: NamedPageFile, position: number, bytes: number): Uint8Array | null {
    if (RECORD_HEADER_BYTES + bytes !== COPY_BYTES) return null;
    const copies = this.#device.readCopies(file.number, position);
    for (let at = 0; at < copies.length; at += COPY_BYTES)
      if (isIntact(copies, at, bytes, seedAt(file, position)))
        return copyOf(copies, at + RECORD_HEADER_BYTES, at + COPY_BYTES);
    return null;
  }

  /** Counts a record as corrected. */
  note(file: NamedPageFile, position: number): void {
    const counted = this.#counted.get(file) ?? new Set();
    if (!counted.has(position)) this.count++;
    this.#counted.set(file, counted.add(position));
  }
}

/** The surroundings of a damaged record, with zeros for what cannot be read. */
class Window {
  /**
   * The number of failed reads. Each may take seconds, and parity cannot correct two, so the second ends the
   * reading.
   */
  failures = 0;
  readonly #device: PageDevice;
  readonly #file: NamedPageFile;
  readonly #position: number;
  readonly #pieceBytes: number;

  constructor(device: PageDevice, file: NamedPageFile, position: number, pieceBytes: number) {
    this.#device = device;
    this.#file = file;
    this.#position = position;
    this.#pieceBytes = pieceBytes;
  }

  correctedBlock(fileBytes: number): Corrected {
    const [file, position] = [this.#file, this.#position];
    const first = position - (position % this.#pieceBytes);
    const limit = Math.min(fileBytes, position + MAX_TRANSFER_BYTES);
    const pieces: Uint8Array[] = [];
    for (let from = first; from < limit && this.failures < 2; from += this.#pieceBytes) {
      const piece = this.#read(from, Math.min(this.#pieceBytes, limit - from));
      pieces.push(piece);
      for (let at = Math.max(0, position - from) + UNIT_BYTES; at <= piece.length; at += UNIT_BYTES) {
        const bytes = blockBefore(piece, at, file, from + at);
        const start = from + at - parityBytes(bytes) - bytes;
        if (bytes === 0 || bytes % UNIT_BYTES !== 0 || bytes > MAX_TRANSFER_BYTES || start < 0) continue;
        // The footer of the record's own block is damaged.
        if (start > position) return { file, start: position, end: start, bytes: null };
        let low = first;
        while (low > start && this.failures < 2)
          pieces.unshift(this.#read((low -= this.#pieceBytes), this.#pieceBytes));
        if (low > start) break;
        const block = Buffer.concat(pieces).subarray(start - low, from + at - low);
        correctBlock(block, bytes);
        return { file, start, end: start + bytes, bytes: block };
      }
    }
    return { file, start: position, end: position + PIECE_BYTES, bytes: null };
  }

  #read(from: number, length: number): Uint8Array {
    const piece = new Uint8Array(length);
    const found = this.#device.read(this.#file.number, from, length);
    if (found.length < length) this.failures++;
    piece.set(found);
    return piece;
  }
}

/**
 * Returns the first word of a cell's column. Cells are counted from the block's end, and columns from the row's end. So
 * damage that reaches from a block into its parity hits no column twice.
 */
function columnOf(cell: number): number {
  return CELL_WORDS * (COLUMNS - 1 - (cell % COLUMNS));
}

/** Views a block as words. On a host of the other byte order the checksums would not fit, and nothing would be corrected. */
function wordsOf(memory: Uint8Array, bytes: number): Int32Array {
  return new Int32Array(memory.buffer, memory.byteOffset, bytes / 4);
}

/** XORs a cell of the block `words[0, count)` into `row`. Returns its checksum, which changes with any one of its words. */
function foldCell(words: Int32Array, count: number, cell: number): number {
  const to = count - cell * CELL_WORDS;
  const from = Math.max(0, to - CELL_WORDS);
  const parity = row;
  let sum = 1;
  // Every byte that is paged out passes here. Four words a step take less than half the time.
  for (let at = from, i = columnOf(cell) + CELL_WORDS - (to - from); at < to; at += 4, i += 4) {
    const a = words[at]!;
    const b = words[at + 1]!;
    const c = words[at + 2]!;
    const d = words[at + 3]!;
    parity[i]! ^= a;
    parity[i + 1]! ^= b;
    parity[i + 2]! ^= c;
    parity[i + 3]! ^= d;
    // Each of the four is spread in its own way, so that the checksum says which bit has flipped.
    const x = Math.imul(b, 0x85ebca6b);
    const y = Math.imul(c, 0xc2b2ae35);
    const z = Math.imul(d, 0x27d4eb2f);
    const mixed = a ^ x ^ (x >>> 11) ^ y ^ (y >>> 15) ^ z ^ (z >>> 19);
    sum = (Math.imul((sum << 5) | (sum >>> 27), 0x9e3779b1) + mixed) | 0;
  }
  return sum;
}

/** `memory` has a block of `bytes` and its parity. What cannot be corrected stays as it is. */
function correctBlock(memory: Uint8Array, bytes: number): void {
  const [words, count] = [wordsOf(memory, memory.length), bytes / 4];
  const rowAt = count + RECORD_HEADER_BYTES / 4;
  const isBad = (cell: number): boolean => foldCell(words, count, cell) !== words[rowAt + row.length + cell];
  row.set(words.subarray(rowAt, rowAt + row.length));
  const bad = [...Array(Math.ceil(count / CELL_WORDS)).keys()].filter(isBad);
  // What the damage has changed in each column.
  const changes = row.slice();
  const changesOf = (cell: number): Change[] =>
    Array.from(changes.subarray(columnOf(cell), columnOf(cell) + CELL_WORDS), (mask, word) => ({
      word,
      mask,
    })).filter(({ mask }) => mask !== 0);
  /** Undoes these changes in a cell, if that makes its checksum fit. */
  const undo = (cell: number, some: readonly Change[]): boolean => {
    const start = count - (cell + 1) * CELL_WORDS;
    const flip = ({ word, mask }: Change): unknown => start + word >= 0 && (words[start + word]! ^= mask);
    some.forEach(flip);
    const fits = !isBad(cell);
    some.forEach(fits ? ({ word, mask }) => (changes[columnOf(cell) + word]! ^= mask) : flip);
    return fits;
  };
  const isWhole = (cell: number): boolean => undo(cell, changesOf(cell));
  const isOneWord = (cell: number): boolean => changesOf(cell).some((change) => undo(cell, [change]));
  // The row cannot locate every flip: the same bit in two cells of a column cancels out, and a lost sector
  // hides a flip.
  const isOneBit = (cell: number): boolean => {
    const start = count - (cell + 1) * CELL_WORDS;
    for (let at = Math.max(0, start); at < start + CELL_WORDS; at++)
      for (let mask = 1; mask !== 0; mask <<= 1) {
        words[at]! ^= mask;
        const fits = !isBad(cell);
        words[at]! ^= mask;
        if (fits) return undo(cell, [{ word: at - start, mask }]);
      }
    return false;
  };
  if (bad.length > MAX_BAD_CELLS) return;
  let left = bad;
  for (const method of [isWhole, isOneWord, isOneBit, isWhole]) left = left.filter((cell) => !method(cell));
}

interface Change {
  readonly word: number;
  readonly mask: number;
}
