import { CordwoodError } from '../../../protocol/errors.ts';
import { RecordAges } from '../record-ages.ts';
import { Corrector, parityBytes } from './block-parity.ts';
import { allocate } from './chunk.ts';
import { MAX_TRANSFER_BYTES, type PageDevice } from './page-device.ts';
import {
  type Address,
  addressOf,
  writeRecordHeader,
  isIntact,
  MAX_FILE_BYTES,
  type NamedPageFile,
  NARROW_SLOTS,
  positionOf,
  RECORD_HEADER_BYTES,
  recordBytes,
  seedAt,
  slotOf,
  SLOTS,
} from './page-record.ts';
import { ReadAhead } from './read-ahead.ts';
import type { Slab } from './slab-sizes.ts';

/** Slots that are reserved for writes that have already been accepted, and for the cleaner. */
const RESERVED_SLOTS = 64;
/** A file has at most this share of the data, so that the cleaner needs little space on a small disk. */
const FILE_SHARE = 1 / 16;
/** The most that parity takes of a file with full blocks. A snapshot does not say how much it is. */
const PARITY_SHARE = 1 / 36;

export interface PageFileSizes {
  /** Records are written in blocks of this size, or alone if they are larger. */
  readonly blockBytes: number;
  readonly minFileBytes: number;
  /** For tests. Default: `MAX_FILE_BYTES`. */
  readonly maxFileBytes?: number;
  /** Whether blocks end with a parity record. It would take a large part of the tiny blocks of most tests. */
  readonly hasParity?: boolean;
}

export const DEFAULT_SIZES: PageFileSizes = {
  blockBytes: MAX_TRANSFER_BYTES,
  minFileBytes: 2 << 20,
  hasParity: true,
};

export interface PageFile extends NamedPageFile {
  /** How much has been appended, how much of that the device has, how much is durable, and how much is in use. */
  bytes: number;
  writtenBytes: number;
  syncedBytes: number;
  liveBytes: number;
  /**
   * Size of the file's parity records. They are not garbage, because a copy of the other records would need
   * parity again.
   */
  parityBytes: number;
  /** Whether the device has been asked to write to it. */
  exists: boolean;
  /** `loading`: a snapshot's tables are still claiming its records. `retained`: only snapshots need it. */
  use: 'loading' | 'live' | 'retained';
  /** Further snapshots name it only for bad pages that cannot be replaced. Its other records can still be read. */
  isDamaged: boolean;
  /** Whether the file's slabs came from a snapshot, so that a replay of the log cannot rebuild them. */
  isRestored: boolean;
}

export interface PageFileEvents {
  readonly onJobEnd: () => void;
  /** Called once for each file that turns out to be damaged, with the position of the record that has shown it. */
  readonly onDamage: (file: PageFile, position: number) => void;
}

/** Records that are not on disk yet. */
interface Block {
  readonly file: PageFile;
  readonly position: number;
  readonly memory: Uint8Array;
  bytes: number;
  /** The end of the records. It equals `bytes` until the space for parity is reserved. */
  parityAt: number;
}

/** Append-only files of checksummed slabs. A file is removed when none of its records is in use, and nothing pins it. */
export class PageFiles {
  /** Size of all files, of those that only snapshots need, of the records in use, and of their slabs. */
  bytes = 0;
  retainedBytes = 0;
  liveBytes = 0;
  liveSlabBytes = 0;
  /** Size of the blocks that wait for the device. */
  queuedBytes = 0;
  /** Total since the start. */
  writtenBytes = 0;
  removedFiles = 0;
  /** Whether the last job found no space. Nothing is written until `retry` is called or a file was removed. */
  isFull = false;
  /** Whether a snapshot may name more files than narrow slots can number. */
  mayBeMany = false;
  /** Whether a leaf other than a tree's root may be empty. See `EMPTY_LEAVES_LEVEL`. */
  mayHaveEmptyLeaves = false;
  /** The cleaner empties all files with a lower number. */
  firstKept = 0;
  /** Whether the cleaner waits for `retry`, because the disk has not delivered a block. */
  isCleanerPaused = false;
  /** After a `read` that returned null: whether the disk delivered all bytes. */
  wasReadWhole = false;
  readonly sizes: PageFileSizes;
  readonly device: PageDevice;
  readonly readAhead: ReadAhead;
  readonly corrector: Corrector;
  readonly ages: RecordAges = new RecordAges();
  /** Oldest first. */
  readonly byNumber: Map<number, PageFile> = new Map();
  /**
   * The pseudo-file in slot 0. It holds the slabs that a backup or a repair lacked, so that they stay lost
   * and reading them fails as before.
   */
  readonly void: PageFile = {
    ...{
      number: 0,
      slot: 0,
      seed: 0,
      bytes: 0,
      writtenBytes: 0,
      syncedBytes: 0,
      liveBytes: 0,
      parityBytes: 0,
    },
    ...{ exists: false, use: 'loading', isDamaged: true, isRestored: true },
  };
  /** The highest address in `void`. Each restore of a snapshot gives the lost slabs the same addresses. */
  voids = 0;
  readonly #events: PageFileEvents;
  readonly #bySlot: (PageFile | undefined)[] = [this.void];
  readonly #freeSlots: number[] = [];
  /** By number. The files need not be known otherwise: a snapshot may have been received and never installed. */
  readonly #pins = new Map<number, number>();
  #lastNumber: number;
  /** Size of the parity records of all files that are not retained. */
  #parityBytes = 0;
  /** The file and the block that records are appended to. */
  #current: PageFile | null = null;
  #open: Block | null = null;
  #queue: Block[] = [];
  readonly #removals: number[] = [];
  #running: Block | 'removal' | null = null;
  #spare: Uint8Array | null = null;

  constructor(device: PageDevice, sizes: PageFileSizes, events: PageFileEvents) {
    this.device = device;
    this.sizes = sizes;
    this.#events = events;
    this.#lastNumber = device.lastFile;
    this.readAhead = new ReadAhead(device);
    this.corrector = new Corrector(device);
  }

  /** Whether there are nearly as many files as a snapshot can name. Half of the slots are for a state that replaces this one. */
  get isExhausted(): boolean {
    return this.byNumber.size >= (this.mayBeMany ? SLOTS / 2 : NARROW_SLOTS) - RESERVED_SLOTS;
  }

  /** Whether there is no file and no job, as on most nodes in most turns. */
  get isUnused(): boolean {
    const isEmpty = this.bytes === 0 && this.liveBytes === 0;
    return isEmpty && this.#running === null && this.#removals.length === 0 && !this.isFull;
  }

  get isRemoving(): boolean {
    return this.#running === 'removal' || this.#removals.length > 0;
  }

  /** Size of what has been appended, and takes no space on the disk yet. */
  get unwrittenBytes(): number {
    return this.queuedBytes + (this.#open?.bytes ?? 0);
  }

  /** Size of the records that are not in use, in files that still are. */
  get garbageBytes(): number {
    return Math.max(
      0,
      this.bytes - this.retainedBytes - this.#parityBytes - this.liveBytes + this.void.liveBytes,
    );
  }

  /** The size at which a new file is begun. */
  get maxFileBytes(): number {
    return Math.min(
      Math.max(this.sizes.minFileBytes, FILE_SHARE * this.liveBytes),
      this.sizes.maxFileBytes ?? MAX_FILE_BYTES,
    );
  }

  /** Whether the device has all that the file will ever hold. */
  isComplete(file: PageFile): boolean {
    return file !== this.#current && file.writtenBytes === file.bytes;
  }

  pinsOf(number: number): number {
    return this.#pins.get(number) ?? 0;
  }

  /** Whether a file with a lower number may still be on the disk. */
  hasBelow(number: number): boolean {
    return this.isRemoving || [...this.byNumber.keys(), ...this.#pins.keys()].some((each) => each < number);
  }

  fileOf(address: Address): PageFile {
    return this.#bySlot[slotOf(address)]!;
  }

  /** Appends a copy of `source[start, start + bytes)`. It can be read at once. */
  append(pool: number, slab: Slab, source: Uint8Array, start: number, bytes: number): Address {
    const length = recordBytes(bytes);
    const block = this.#blockFor(length);
    const { file, memory, bytes: at } = block;
    // `copyBytes` is made for unaligned shared memory, and would create two more views for each slab.
    memory.set(source.subarray(start, start + bytes), at + RECORD_HEADER_BYTES);
    writeRecordHeader(memory, at, pool, slab, bytes);
    const address = addressOf(file.slot, file.bytes);
    block.parityAt = block.bytes += length;
    file.bytes += length;
    this.bytes += length;
    this.claim(file, bytes, 1);
    this.ages.noteAppend(file);
    return address;
  }

  /** Called when a slab stands for other keys from now on. 0: it has no record. Null: it is not known which slabs do. */
  noteMove(address: Address | null): void {
    if (address === null) this.ages.noteMove(null);
    else if (slotOf(address) > 0) this.ages.noteMove(this.fileOf(address), positionOf(address));
  }

  /** Returns an address for a slab of `bytes` that can never be read. */
  addVoid(bytes: number): Address {
    if (slotOf(++this.voids) > 0) throw new CordwoodError('DATA_LOST', 'More than a million pages are lost.');
    this.claim(this.void, bytes, 1);
    return this.voids;
  }

  /** Returns the slab of `bytes` at `address`, valid until the next call; null if it is damaged beyond correction. Throws if the disk fails. */
  read(address: Address, bytes: number, mayRetry = false): Uint8Array | null {
    const file = this.fileOf(address);
    const position = positionOf(address);
    const length = RECORD_HEADER_BYTES + bytes;
    const seed = seedAt(file, position);
    if (file === this.void) {
      this.wasReadWhole = true;
      return null;
    }
    if (position >= file.writtenBytes) {
      const has = (block: Block): boolean => block.file === file && position < block.position + block.bytes;
      const block = this.#queue.find(has) ?? this.#open!;
      const at = position - block.position;
      return block.memory.subarray(at + RECORD_HEADER_BYTES, at + length);
    }
    let record = this.readAhead.read(file.number, position, length, file.writtenBytes);
    if (isIntact(record, 0, bytes, seed)) return record.subarray(RECORD_HEADER_BYTES);
    const copy = this.corrector.copyAt(file, position, bytes);
    // Read the record again, alone: the bad sector may have been elsewhere in the larger read, or the fault
    // may have been transient.
    record = this.device.read(file.number, position, length, mayRetry && copy === null);
    this.wasReadWhole = record.length === length;
    if (isIntact(record, 0, bytes, seed)) return record.subarray(RECORD_HEADER_BYTES);
    if (copy !== null) {
      // A failed read may be transient, so it does not mark the file. If it persists, the scrubber reports
      // the file.
      if (this.wasReadWhole) this.markDamaged(file, position);
      if (file.isDamaged) this.corrector.note(file, position);
      return copy;
    }
    // Without a descriptor, parity is not tried: if one became free now, the parity would seem to correct an
    // intact record.
    if (this.sizes.hasParity !== true || this.device.lackedDescriptor) return null;
    // Parity follows its records, so it is absent with them.
    if (!this.wasReadWhole && this.device.absenceOf({ file: file.number, position, length }) !== null)
      return null;
    const slab = this.corrector.slabAt(file, position, bytes, this.wasReadWhole);
    if (slab !== null) this.markDamaged(file, position);
    return slab;
  }

  /** Counts `count` records with slabs of `bytes` as in use. */
  claim(file: PageFile, bytes: number, count: number): void {
    file.liveBytes += count * recordBytes(bytes);
    this.liveBytes += count * recordBytes(bytes);
    this.liveSlabBytes += count * bytes;
  }

  /** Like `claim`, for records of a snapshot that follow each other from `address` on. */
  claimRun(address: Address, bytes: number, count: number): void {
    this.claim(this.fileOf(address), bytes, count);
    if (slotOf(address) === 0)
      this.voids = Math.max(this.voids, address + addressOf(0, (count - 1) * recordBytes(bytes)));
  }

  /** Called when the record of a slab of `bytes` is no longer in use. */
  free(address: Address, bytes: number): void {
    const file = this.fileOf(address);
    this.claim(file, bytes, -1);
    if (file.liveBytes === 0) this.#dropIfUnused(file);
  }

  /** Keeps files on disk until the returned function is called. Then those that are not in use are removed. */
  pin(numbers: readonly number[]): () => void {
    const pins = this.#pins;
    for (const number of numbers) pins.set(number, (pins.get(number) ?? 0) + 1);
    return () => {
      for (const number of numbers) {
        const left = pins.get(number)! - 1;
        pins.set(number, left);
        if (left > 0) continue;
        pins.delete(number);
        const file = this.byNumber.get(number);
        if (file === undefined) this.#removals.push(number);
        else this.#dropIfUnused(file);
      }
      numbers = [];
    };
  }

  /** Returns a new number, for a file that someone else writes. */
  reserveNumber(): number {
    return ++this.#lastNumber;
  }

  /** Gives no new file a number up to `last`. */
  skipNumbers(last: number): void {
    this.#lastNumber = Math.max(this.#lastNumber, last);
  }

  /** Takes over a file of a snapshot, under a slot that is free here. Call `endLoading` once its records are claimed. */
  adopt({ number, seed, bytes }: NamedPageFile): PageFile {
    // The file may be missing, and no new one may take its name.
    this.skipNumbers(number);
    // The node's own snapshot shares its files with the state that it replaces.
    const file = this.byNumber.get(number) ?? this.#add(number, seed, bytes, 'loading');
    if (file.seed !== seed || file.syncedBytes < bytes)
      throw new Error(`page file ${number} does not match the file that the snapshot refers to`);
    if (file.use === 'retained') this.#countRetained(file, -1);
    file.use = 'loading';
    file.isRestored = true;
    return file;
  }

  endLoading(file: PageFile): void {
    file.use = 'live';
    this.#dropIfUnused(file);
  }

  markDamaged(file: PageFile, position: number): void {
    if (file.isDamaged) return;
    file.isDamaged = true;
    if (this.#current === file) this.endFile();
    this.#events.onDamage(file, position);
  }

  /** Lets the next record begin a new file. */
  endFile(): void {
    this.flush();
    this.#current = null;
  }

  /** Passes everything that has been appended on to the device. */
  flush(): void {
    const open = this.#open;
    if (open === null) return;
    this.#open = null;
    if (this.sizes.hasParity === true) this.#reserveParity(open);
    this.#queue.push(open);
    this.queuedBytes += open.memory.length;
    this.advance(false);
  }

  /** Takes the outcome of the running job, and starts the next. Returns false if no job has ended. */
  advance(wait: boolean): boolean {
    const running = this.#running;
    const state = running === null ? 'running' : this.device.state(wait);
    if (state !== 'running') {
      this.#running = null;
      this.isFull = state === 'full';
      if (running === 'removal') this.removedFiles++;
      else if (state === 'done') this.#written(running!);
    }
    this.#startNext();
    return state === 'done';
  }

  /** Tries again to write what found no space, and to read what the cleaner could not. */
  retry(): void {
    if (this.isFull) this.#startNext(true);
    if (!this.isCleanerPaused) return;
    this.isCleanerPaused = false;
    this.#events.onJobEnd();
  }

  #reserveParity(block: Block): void {
    const { file } = block;
    const more = parityBytes(block.bytes);
    block.bytes += more;
    file.bytes += more;
    file.parityBytes += more;
    this.bytes += more;
    this.#parityBytes += more;
  }

  #blockFor(record: number): Block {
    const { blockBytes, hasParity = false } = this.sizes;
    const open = this.#open;
    const bytes = (open?.bytes ?? 0) + record;
    if (open !== null && bytes + (hasParity ? parityBytes(bytes) : 0) <= open.memory.length) return open;
    this.flush();
    const length = record + (hasParity ? parityBytes(record) : 0);
    const memory = (length <= blockBytes ? this.#spare : null) ?? allocate(Math.max(length, blockBytes));
    if (memory === this.#spare) this.#spare = null;
    if (this.#current === null || this.#current.bytes + memory.length > this.maxFileBytes)
      this.#current = this.#add(++this.#lastNumber, this.device.newSeed(), 0, 'live');
    return (this.#open = {
      file: this.#current,
      position: this.#current.bytes,
      memory,
      bytes: 0,
      parityAt: 0,
    });
  }

  #add(number: number, seed: number, bytes: number, use: PageFile['use']): PageFile {
    const slot = this.#freeSlots.pop() ?? this.#bySlot.length;
    if (slot >= SLOTS)
      throw new CordwoodError('DISK_FULL', 'The page files have reached their limit of 16 TiB.');
    const sizes = { bytes, writtenBytes: bytes, syncedBytes: bytes, liveBytes: 0 };
    const parity = this.sizes.hasParity === true ? Math.floor(PARITY_SHARE * bytes) : 0;
    const file = {
      number,
      slot,
      seed,
      ...sizes,
      parityBytes: parity,
      exists: bytes > 0,
      use,
      isDamaged: false,
      isRestored: false,
    };
    this.bytes += bytes;
    this.#parityBytes += parity;
    this.byNumber.set(number, file);
    return (this.#bySlot[slot] = file);
  }

  #dropIfUnused(file: PageFile): void {
    if (file.liveBytes > 0 || file.use === 'loading') return;
    if (!this.#pins.has(file.number)) this.#remove(file);
    else if (file.use === 'live') {
      // Its blocks stay in the queue: a snapshot that is being written may have named a record in them.
      if (this.#current === file) this.endFile();
      file.use = 'retained';
      this.#countRetained(file, 1);
    }
  }

  #countRetained(file: PageFile, change: 1 | -1): void {
    this.retainedBytes += change * file.bytes;
    this.#parityBytes -= change * file.parityBytes;
  }

  #remove(file: PageFile): void {
    this.#bySlot[file.slot] = undefined;
    this.#freeSlots.push(file.slot);
    this.byNumber.delete(file.number);
    this.bytes -= file.bytes;
    if (file.use === 'retained') this.#countRetained(file, -1);
    this.#parityBytes -= file.parityBytes;
    if (this.#current === file) {
      if (this.#open?.memory.length === this.sizes.blockBytes) this.#spare = this.#open.memory;
      this.#current = this.#open = null;
    }
    this.#queue = this.#queue.filter((block) => block.file !== file);
    this.queuedBytes = this.#queue.reduce((sum, { memory }) => sum + memory.length, 0);
    if (file.exists) this.#removals.push(file.number);
  }

  #written(block: Block): void {
    this.writtenBytes += block.bytes;
    // Its file may have been removed meanwhile.
    if (this.#queue[0] !== block) return;
    this.#queue.shift();
    this.queuedBytes -= block.memory.length;
    block.file.writtenBytes += block.bytes;
    if (block.memory.length === this.sizes.blockBytes) this.#spare = block.memory;
  }

  #startNext(evenIfFull = false): void {
    if (this.#running !== null) return;
    const removal = this.#removals.shift();
    const block = this.#queue[0];
    const { onJobEnd } = this.#events;
    if (removal !== undefined) {
      this.#running = 'removal';
      this.device.start({ file: removal, position: 0, bytes: null }, onJobEnd);
    } else if (block === undefined) this.isFull = false;
    else if (evenIfFull || !this.isFull) {
      const { file, position, memory, parityAt } = block;
      const bytes = memory.subarray(0, block.bytes);
      this.#running = block;
      file.exists = true;
      this.device.start(
        { file: file.number, position, bytes, seal: { seed: file.seed, parityAt } },
        onJobEnd,
      );
    }
  }
}
