import { copyBytes, readU32, writeU32 } from '../../../protocol/byte-writer.ts';
import { crcOf } from '../../../protocol/crc.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { allocate } from './chunk.ts';
import { MAX_TRANSFER_BYTES, type PageDevice } from './page-device.ts';
import { ReadAhead } from './read-ahead.ts';
import type { Slab } from './slab-sizes.ts';

/**
 * A file is a sequence of records, each of which begins at a multiple of `UNIT_BYTES`:
 * ```
 * | crc u32 | pool u32 | slab u32 | bytes u32 | the slab … |
 * ```
 * The CRC-32 covers the rest of the record. It is seeded with the file's number and the position, so that a whole record
 * in the wrong place is damage, too.
 */
const HEADER_BYTES = 16;
const UNIT_BYTES = 32;

/** Where a record is: the file's slot and the position in units, in 32 bits. 0 is no address. */
export type Address = number;
const POSITION_BITS = 20;
const MAX_FILE_BYTES: number = UNIT_BYTES << POSITION_BITS;
const SLOTS: number = 2 ** (32 - POSITION_BITS);
/** Slots for what has been accepted, and for the cleaner, when the others are used up. */
const RESERVED_SLOTS = 64;
/** A file has at most this share of the data, so that the cleaner needs little space on a small disk. */
const FILE_SHARE = 1 / 16;

export interface PageFileSizes {
  /** Records are written in blocks of this size, or alone if they are larger. */
  readonly blockBytes: number;
  readonly minFileBytes: number;
}

export const DEFAULT_SIZES: PageFileSizes = { blockBytes: MAX_TRANSFER_BYTES, minFileBytes: 2 << 20 };

/** Knows which records are in use. */
export interface RecordOwners {
  /** Returns the length of a slab whose record is at `address`; 0 if it has none there. */
  bytesAt(pool: number, slab: Slab, address: Address): number;
  moved(pool: number, slab: Slab, address: Address): void;
}

interface PageFile {
  /** Its name, which is never used again. */
  readonly number: number;
  readonly slot: number;
  /** How much has been appended, how much of that the device has, and how much is still in use. */
  bytes: number;
  writtenBytes: number;
  liveBytes: number;
  /** Where each block that was written ends. */
  readonly blockEnds: number[];
  /** Whether the device has been asked to write to it. */
  exists: boolean;
}

/** Records that are not on disk yet. */
interface Block {
  readonly file: PageFile;
  readonly position: number;
  readonly memory: Uint8Array;
  bytes: number;
}

/** Append-only files of checksummed slabs. A file is removed when none of its records is in use any more. */
export class PageFiles {
  /** Size of all files, and of the records in use. */
  bytes = 0;
  liveBytes = 0;
  /** Size of the blocks that wait for the device. */
  queuedBytes = 0;
  /** Totals since the start. */
  writtenBytes = 0;
  cleanedBytes = 0;
  /** Whether the last job found no space. Nothing is written until `retry` is called or a file was removed. */
  isFull = false;
  readonly sizes: PageFileSizes;
  readonly readAhead: ReadAhead;
  readonly #device: PageDevice;
  readonly #onJobEnd: () => void;
  /** By slot. */
  readonly #files: (PageFile | undefined)[] = [undefined];
  #fileCount = 0;
  #lastNumber = 0;
  /** The file and the block that records are appended to. */
  #current: PageFile | null = null;
  #open: Block | null = null;
  #queue: Block[] = [];
  readonly #removals: number[] = [];
  #running: Block | 'removal' | null = null;
  #spare: Uint8Array | null = null;
  /** The file that is being cleaned, and its next block. */
  #cleaning: { readonly file: PageFile; block: number } | null = null;

  constructor(device: PageDevice, sizes: PageFileSizes, onJobEnd: () => void) {
    this.#device = device;
    this.sizes = sizes;
    this.#onJobEnd = onJobEnd;
    this.readAhead = new ReadAhead(device);
  }

  /** Whether nearly all addresses are in use, which takes more than 120 GiB of files. */
  get isExhausted(): boolean {
    return this.#fileCount >= SLOTS - RESERVED_SLOTS;
  }

  /** Appends a copy of `source[start, start + bytes)`. It can be read at once. */
  append(pool: number, slab: Slab, source: Uint8Array, start: number, bytes: number): Address {
    const length = recordBytes(bytes);
    const block = this.#blockFor(length);
    const { file, memory, bytes: at } = block;
    const end = at + HEADER_BYTES + bytes;
    writeU32(memory, at + 4, pool);
    writeU32(memory, at + 8, slab);
    writeU32(memory, at + 12, bytes);
    copyBytes(source, start, start + bytes, memory, at + HEADER_BYTES);
    writeU32(memory, at, crcOf(memory, at + 4, end, seedOf(file, file.bytes)));
    const address = addressOf(file, file.bytes);
    block.bytes += length;
    file.bytes += length;
    file.liveBytes += length;
    this.bytes += length;
    this.liveBytes += length;
    return address;
  }

  /** Returns the slab of `bytes` at `address`, valid until the next call. Throws if it is damaged or cannot be read. */
  read(address: Address, bytes: number): Uint8Array {
    const file = this.#fileOf(address);
    const position = (address & ((1 << POSITION_BITS) - 1)) * UNIT_BYTES;
    const length = HEADER_BYTES + bytes;
    let record: Uint8Array;
    if (position < file.writtenBytes)
      record = this.readAhead.read(file.number, position, length, file.writtenBytes);
    else {
      const has = (block: Block): boolean => block.file === file && position < block.position + block.bytes;
      const block = this.#queue.find(has) ?? this.#open!;
      record = block.memory.subarray(position - block.position, position - block.position + length);
    }
    verify(record, 0, bytes, file, position);
    return record.subarray(HEADER_BYTES);
  }

  /** Called when the record of a slab of `bytes` is no longer in use. */
  free(address: Address, bytes: number): void {
    const file = this.#fileOf(address);
    file.liveBytes -= recordBytes(bytes);
    this.liveBytes -= recordBytes(bytes);
    if (file.liveBytes === 0) this.#remove(file);
  }

  /** Takes the outcome of the running job, and starts the next. Returns false if no job has ended. */
  advance(wait: boolean): boolean {
    const running = this.#running;
    const state = running === null ? 'running' : this.#device.state(wait);
    if (state !== 'running') {
      this.#running = null;
      this.isFull = state === 'full';
      if (state === 'done' && running !== 'removal') this.#written(running!);
    }
    this.#startNext();
    return state === 'done';
  }

  /** Tries again to write what found no space. */
  retry(): void {
    if (this.isFull) this.#startNext(true);
  }

  /**
   * Copies the live records of one block out of the emptiest file, if garbage exceeds `share` of the live bytes. Returns
   * how many bytes it has looked at.
   */
  clean(share: number, owners: RecordOwners): number {
    const cleaning = (this.#cleaning ??= this.#chooseForCleaning(share));
    if (cleaning === null) return 0;
    const { file } = cleaning;
    const start = file.blockEnds[cleaning.block - 1] ?? 0;
    const end = file.blockEnds[cleaning.block++];
    // A damaged header has hidden a record that is in use.
    if (end === undefined) throw damagedPage(file, start);
    const block = this.#device.read(file.number, start, end - start);
    for (let at = 0; at + HEADER_BYTES <= block.length && file.liveBytes > 0;) {
      const [pool, slab] = [readU32(block, at + 4), readU32(block, at + 8)];
      const address = addressOf(file, start + at);
      const bytes = owners.bytesAt(pool, slab, address);
      if (bytes > 0) {
        verify(block, at, bytes, file, start + at);
        owners.moved(pool, slab, this.append(pool, slab, block, at + HEADER_BYTES, bytes));
        this.free(address, bytes);
        this.cleanedBytes += bytes;
      }
      at += recordBytes(readU32(block, at + 12));
    }
    return end - start;
  }

  #chooseForCleaning(share: number): { file: PageFile; block: number } | null {
    if (this.bytes - this.liveBytes <= share * this.liveBytes + 2 * this.sizes.minFileBytes) return null;
    let emptiest: PageFile | null = null;
    let lowest = 1 / (1 + share);
    for (const file of this.#files) {
      if (file === undefined || file === this.#current || file.writtenBytes < file.bytes) continue;
      if (file.liveBytes / file.bytes >= lowest) continue;
      lowest = file.liveBytes / file.bytes;
      emptiest = file;
    }
    return emptiest && { file: emptiest, block: 0 };
  }

  #fileOf(address: Address): PageFile {
    return this.#files[address >>> POSITION_BITS]!;
  }

  #blockFor(length: number): Block {
    const { blockBytes, minFileBytes } = this.sizes;
    const open = this.#open;
    if (open !== null && open.bytes + length <= open.memory.length) return open;
    if (open !== null) {
      this.#open = null;
      this.#queue.push(open);
      this.queuedBytes += open.memory.length;
      this.advance(false);
    }
    const memory = (length <= blockBytes ? this.#spare : null) ?? allocate(Math.max(length, blockBytes));
    if (memory === this.#spare) this.#spare = null;
    const maxBytes = Math.min(Math.max(minFileBytes, FILE_SHARE * this.liveBytes), MAX_FILE_BYTES);
    if (this.#current === null || this.#current.bytes + memory.length > maxBytes)
      this.#current = this.#newFile();
    return (this.#open = { file: this.#current, position: this.#current.bytes, memory, bytes: 0 });
  }

  #newFile(): PageFile {
    const free = this.#files.indexOf(undefined, 1);
    const slot = free < 0 ? this.#files.length : free;
    if (slot >= SLOTS)
      throw new CordwoodError('DISK_FULL', 'The page files have reached their limit of 128 GiB.');
    this.#fileCount++;
    const number = ++this.#lastNumber;
    const file = { number, slot, bytes: 0, writtenBytes: 0, liveBytes: 0, blockEnds: [], exists: false };
    return (this.#files[slot] = file);
  }

  #remove(file: PageFile): void {
    this.#files[file.slot] = undefined;
    this.#fileCount--;
    this.bytes -= file.bytes;
    if (this.#cleaning?.file === file) this.#cleaning = null;
    if (this.#current === file) {
      if (this.#open?.memory.length === this.sizes.blockBytes) this.#spare = this.#open.memory;
      this.#current = this.#open = null;
    }
    this.#queue = this.#queue.filter((block) => block.file !== file);
    this.queuedBytes = this.#queue.reduce((sum, { memory }) => sum + memory.length, 0);
    if (!file.exists) return;
    this.#removals.push(file.number);
    this.#startNext();
  }

  #written(block: Block): void {
    this.writtenBytes += block.bytes;
    // Its file may have been removed meanwhile.
    if (this.#queue[0] !== block) return;
    this.#queue.shift();
    this.queuedBytes -= block.memory.length;
    block.file.blockEnds.push((block.file.writtenBytes += block.bytes));
    if (block.memory.length === this.sizes.blockBytes) this.#spare = block.memory;
  }

  #startNext(evenIfFull = false): void {
    if (this.#running !== null) return;
    const removal = this.#removals.shift();
    const block = this.#queue[0];
    if (removal !== undefined) {
      this.#running = 'removal';
      this.#device.start({ file: removal, position: 0, bytes: null }, this.#onJobEnd);
    } else if (block === undefined) this.isFull = false;
    else if (evenIfFull || !this.isFull) {
      const { file, position, memory, bytes } = block;
      this.#running = block;
      file.exists = true;
      this.#device.start({ file: file.number, position, bytes: memory.subarray(0, bytes) }, this.#onJobEnd);
    }
  }
}

function recordBytes(slabBytes: number): number {
  return Math.ceil((HEADER_BYTES + slabBytes) / UNIT_BYTES) * UNIT_BYTES;
}

function addressOf(file: PageFile, position: number): Address {
  return ((file.slot << POSITION_BITS) | (position / UNIT_BYTES)) >>> 0;
}

function seedOf(file: PageFile, position: number): number {
  return ((file.number << POSITION_BITS) ^ (file.number >>> 12) ^ (position / UNIT_BYTES)) >>> 0;
}

function verify(memory: Uint8Array, at: number, bytes: number, file: PageFile, position: number): void {
  const end = at + HEADER_BYTES + bytes;
  if (end > memory.length || readU32(memory, at) !== crcOf(memory, at + 4, end, seedOf(file, position)))
    throw damagedPage(file, position);
}

function damagedPage({ number }: PageFile, position: number): CordwoodError {
  const message =
    `Page file ${number} is damaged near byte ${position}. No data is lost: restart the node, and it rebuilds its page ` +
    'files from its snapshot and log. If this happens again, replace its disk.';
  return new CordwoodError('LOG_FAILED', message);
}
