import type { ContentRange } from '../../protocol/peer/peer-repair.ts';
import { copyBytes, copyOf } from '../../protocol/byte-writer.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { HeldSlabs, type SlabViews } from './held-slabs.ts';
import { allocate, Chunk, chunkBytesOf, NO_SLAB, OpenChunks, type SlabHolder } from './paging/chunk.ts';
import type { Checkpoint } from './paging/checkpoint.ts';
import { type Address, recordBytes, UNIT_BYTES } from './paging/page-record.ts';
import type { PagedPool } from './paging/paged-pool.ts';
import type { Pager } from './paging/pager.ts';
import {
  MAX_SLAB_BYTES,
  MIN_SLAB_BYTES,
  sizeClassOf,
  type Slab,
  SLAB_BYTES,
  UNUSED_NUMBER,
} from './paging/slab-sizes.ts';
import { PLACE_BYTES, type SizeClasses, SlabPlaces } from './paging/slab-places.ts';
import { SlabTable, type TabledPool } from './paging/slab-table.ts';
import { SpilledAges } from './spilled-ages.ts';
import type { PoolContent } from './paging/pool-content.ts';
import type { SlabWiper, Survey } from './slab-wiper.ts';
import { recogniseAcrossCopies } from '../util/across-copies.ts';

export { MAX_SLAB_BYTES, MIN_SLAB_BYTES, type Slab, type SlabHolder, type SlabViews };

/** How many bytes of unused chunks are kept. */
const IDLE_BYTES = 1024 * 1024;
/** How many slabs are reclaimed when a view is closed, and how many with each later call. */
const FREES_AT_ONCE = 1000;
const FREES_IN_PASSING = 8;

/**
 * Where a slab is in memory, as one number: `| chunk 22 bits | place 8 bits | USED |`. It is 0 if the slab is only on
 * disk. `USED` is cleared when the slab comes up for eviction, so one test tells that an access has nothing else to do.
 */
type Frame = number;
const USED = 1;
const CHUNK_SHIFT = 9;
const PLACE_MASK = 0xff;

/**
 * The shared memory of all stacks, or of all keyed maps of a machine. Slabs that are given back are reused, so that a
 * stack that grows and shrinks around a slab boundary does not allocate each time.
 *
 * With a pager, a slab is in memory, on disk, or both, and is loaded when it is accessed. Then two rules hold:
 * - What `view` and `start` return is valid until the command, query or tick ends. To keep it for longer, call `hold`.
 * - Call `willChange` before changing a slab that was taken in an earlier command.
 */
export class SlabPool implements PagedPool, TabledPool {
  /** Size of all chunks, including places that are not in use, and of the slabs that are only on disk. */
  allocatedBytes = 0;
  /** Size of the slabs that are in use. */
  slabBytes = 0;
  /** Whether any slab has ever been written to disk. */
  hasSpilled = false;
  /** Set by an owner whose bad pages other nodes can supply. */
  content: PoolContent | null = null;
  /** Set by an owner that can move its data into fewer slabs. A step returns false if there is nothing to gain. */
  packer: { step(): boolean } | null = null;
  /** Set by an owner whose slabs have parts that are not in use. */
  survey: Survey | null = null;
  /**
   * `timers`: the positions of the owner's timer map and of the maps with the same keys. `pausedKeys`: the
   * lost keys whose timers do not run.
   */
  timers: { readonly at: number; readonly keyedAlike: readonly number[] } | null = null;
  pausedKeys: readonly Pick<ContentRange, 'owner' | 'key' | 'before'>[] | null = null;
  /** Set during a vacuum. */
  wiper: SlabWiper | null = null;
  /**
   * Free slab numbers form a linked list here: the address of a free number is the next free number plus one.
   */
  readonly #places = new SlabPlaces();
  /** How many numbers have been given out, how many are in use, and the last one that came back, or −1. */
  #numbers = 0;
  #slabCount = 0;
  #freeNumber = -1;
  /** Chunks by number, from 1. The numbers of released chunks are used again. */
  readonly #chunks: (Chunk | undefined)[] = [undefined];
  readonly #freeChunkNumbers: number[] = [];
  /** By size class. */
  readonly #open: (OpenChunks | undefined)[] = Array.from({ length: SLAB_BYTES.length });
  #idleBytes = 0;
  readonly #views: SlabViews;
  readonly #spilledAges = new SpilledAges();
  readonly #held: HeldSlabs;
  #pager: Pager | null = null;
  #number = 0;
  #isRetired = false;

  constructor(views: SlabViews) {
    this.#views = views;
    this.#held = new HeldSlabs(this, views);
  }

  get pager(): Pager | null {
    return this.#pager;
  }

  /** This pool's number in the pager's files. */
  get number(): number {
    return this.#number;
  }

  get numbers(): number {
    return this.#numbers;
  }

  get isRetired(): boolean {
    return this.#isRetired;
  }

  get usedTableBytes(): number {
    return PLACE_BYTES * this.#slabCount;
  }

  /** Lets `pager` move slabs to disk. Does nothing if it is null, or if the pool has a pager. */
  pageTo(pager: Pager | null): void {
    if (pager === null || this.#pager !== null) return;
    this.#pager = pager;
    this.#number = pager.pools.add(this);
    pager.tableBytes += PLACE_BYTES * this.#places.length;
    pager.slabBytes += this.slabBytes;
    for (const chunk of this.#chunks) if (chunk !== undefined) pager.addChunk(chunk, this);
  }

  leavePager(): void {
    if (this.#pager === null) return;
    this.#pager.pools.remove(this);
    this.#pager.slabBytes -= this.slabBytes;
    this.#pager.tableBytes -= PLACE_BYTES * this.#places.length;
    this.#pager = null;
  }

  /** Returns the buffer that contains a slab. */
  view(slab: Slab): DataView {
    return this.#chunks[this.#frameOf(slab) >>> CHUNK_SHIFT]!.view;
  }

  /** Returns the same buffer as bytes. */
  memory(slab: Slab): Uint8Array {
    return this.#chunks[this.#frameOf(slab) >>> CHUNK_SHIFT]!.memory;
  }

  /** Returns a slab's offset in that buffer. It is quicker if the caller knows the slab's length. */
  start(slab: Slab, bytes: number = this.bytes(slab)): number {
    return placeOf(this.#frameOf(slab)) * bytes;
  }

  /** Returns the length of a slab. */
  bytes(slab: Slab): number {
    return SLAB_BYTES[this.#places.sizeClass(slab)]!;
  }

  isInMemory(slab: Slab): boolean {
    return this.#places.frame(slab) !== 0;
  }

  /** Whether a slab is known to be unreadable. */
  isBad(slab: Slab): boolean {
    return !this.isInMemory(slab) && this.#pager!.bad.at(this.#places.address(slab))?.pool === this;
  }

  /** Like `isInMemory`. During `Pager.prefetch`, a slab that is not there is asked for. */
  isAtHand(slab: Slab): boolean {
    if (this.#places.frame(slab) !== 0) return true;
    this.#pager!.prefetching?.want(this, slab, this.#places.address(slab), this.bytes(slab));
    return false;
  }

  /**
   * Returns a slab's bytes from `start` on, `count` bytes or as many as there are, without copying them. They are valid
   * until the next access to any slab. A scan does not load them, so that it leaves the cache as it is.
   */
  bytesOf(slab: Slab, start: number, count: number, isScan = false): Uint8Array {
    const bytes = this.bytes(slab);
    const end = Math.min(start + count, bytes);
    let frame = this.#places.frame(slab);
    if (frame === 0 && (isScan || !this.#pager!.hasRoom)) return this.#read(slab).subarray(start, end);
    if (!isScan) frame = this.#frameOf(slab);
    const base = placeOf(frame) * bytes;
    return this.#chunks[frame >>> CHUNK_SHIFT]!.memory.subarray(base + start, base + end);
  }

  /** Loads a slab, and forgets its copy on disk. */
  willChange(slab: Slab): void {
    if (!this.hasSpilled || this.#places.address(slab) === 0) return;
    this.#frameOf(slab);
    this.#freeCopy(slab);
  }

  /** Same as `willChange`, but the slab's place is valid until `holder` is told otherwise. */
  hold(slab: Slab, holder: SlabHolder): void {
    this.willChange(slab);
    const frame = this.#frameOf(slab);
    const chunk = this.#chunks[frame >>> CHUNK_SHIFT]!;
    (chunk.holders ??= Array.from({ length: chunk.capacity }))[placeOf(frame)] = holder;
  }

  /** Returns a slab of the smallest power of two that holds `bytes` (at most the largest size). Its content is undefined. */
  allocate(bytes: number): Slab {
    return this.takeFitting(1 << (32 - Math.clz32(Math.min(Math.max(bytes, 2), MAX_SLAB_BYTES) - 1)));
  }

  /** Same as `allocate`, but with finer sizes, for 1 to `MAX_SLAB_BYTES` bytes that will not grow. */
  takeFitting(bytes: number): Slab {
    this.settle();
    let slab = this.#freeNumber;
    if (slab >= 0) this.#freeNumber = this.#places.address(slab) - 1;
    else if ((slab = this.#numbers++) === this.#places.length) this.#growTable();
    this.#slabCount++;
    this.#places.setAddress(slab, 0);
    this.#places.setSizeClass(slab, sizeClassOf(bytes));
    this.#places.setFrame(slab, this.#place(slab, this.#views.lastId) | USED);
    this.#count(this.bytes(slab));
    if (this.wiper !== null) this.wiper.clear(slab, this.bytesOf(slab, 0, MAX_SLAB_BYTES));
    return slab;
  }

  /** Takes back a slab that is no longer referred to. It is not loaded for that. */
  give(slab: Slab): void {
    const frame = this.#places.frame(slab);
    if (frame === 0) this.allocatedBytes -= this.bytes(slab);
    else this.#vacate(this.#chunks[frame >>> CHUNK_SHIFT]!, placeOf(frame));
    if (this.#places.address(slab) !== 0) this.#freeCopy(slab);
    this.#count(-this.bytes(slab));
    this.#places.setFrame(slab, 0);
    this.#releaseNumber(slab);
    this.#slabCount--;
  }

  /**
   * Takes back a slab to which views may refer. It is not reused before all of these views are closed. The caller may know
   * `takenAt` of a slab that has been on disk.
   */
  deferFree(slab: Slab, takenAt = 0): void {
    const frame = this.#places.frame(slab);
    if (frame !== 0 && takenAt > this.takenAt(slab))
      this.#chunks[frame >>> CHUNK_SHIFT]!.takenAt[placeOf(frame)] = takenAt;
    this.#held.keepOrGive(slab, this.#views.lastId);
  }

  /** See `Chunk.takenAt`. */
  takenAt(slab: Slab): number {
    const frame = this.#places.frame(slab);
    return frame === 0
      ? this.#spilledAges.get(slab)
      : this.#chunks[frame >>> CHUNK_SHIFT]!.takenAt[placeOf(frame)]!;
  }

  /** Returns the size of the slabs that wait for a view to be closed: all of them, if the state has been replaced. */
  heldBy(view: number): number {
    if (this.#isRetired) return view === this.#views.newestOpen?.(0, Infinity) ? this.allocatedBytes : 0;
    return this.#held.bytesOf(view);
  }

  /**
   * Called when a view has been closed. Slabs to which only that view referred become free, even if other views are
   * open. Otherwise each snapshot taken during a backup of several hours would retain another copy of everything that
   * changes.
   *
   * If there are many slabs, most of them are reclaimed by the next calls of `allocate` and `settle`: reclaiming a hundred
   * thousand at once would block the node for a tenth of a second.
   */
  freeDeferred(view?: number): void {
    if (this.#isRetired) {
      this.retire();
      return;
    }
    this.#held.closed(view);
    const { newest } = this.#spilledAges;
    if (newest > 0 && !this.#views.anyOpen(0, newest)) this.#spilledAges.clear();
    if (!this.settleSome()) return;
    if (this.#pager !== null) this.#pager.settleLater(this);
    else this.#held.settleLater();
  }

  /**
   * Reclaims the slabs of all closed views in this process. This is for a node whose memory is full: it refuses the
   * commands that would reclaim them in passing, so what was removed during a snapshot would stay forever.
   */
  static settleAll(): void {
    HeldSlabs.settleAll();
  }

  /** Reclaims a few slabs of views that have been closed. Cheap if there are none. */
  settle(): void {
    if (this.#held.due.length > 0) this.#held.settle(FREES_IN_PASSING);
  }

  settleSome(): boolean {
    this.#held.settle(FREES_AT_ONCE);
    return this.#held.due.length > 0;
  }

  /** Returns a function that says whether the views that are open now have been closed, and their slabs reclaimed. */
  watchViews(): () => boolean {
    const { lastId } = this.#views;
    return () => !this.#views.anyOpen(0, lastId) && !this.settleSome();
  }

  /** Lets the `wiper` go through all memory, a chunk in each step. */
  *wipeMemory(): Generator<void, void, undefined> {
    for (const chunk of this.#chunks) {
      if (chunk !== undefined) this.wiper!.wipeChunk(chunk);
      yield;
    }
  }

  retire(): void {
    this.#isRetired = true;
    const pager = this.#pager;
    if (pager === null || this.#views.anyOpen(0, this.#views.lastId)) return;
    for (const chunk of this.#chunks) if (chunk !== undefined) this.#release(chunk);
    for (let slab = 0; slab < this.#numbers; slab++)
      if (this.#places.sizeClass(slab) !== UNUSED_NUMBER && this.#places.address(slab) !== 0)
        this.#freeCopy(slab);
    this.#held.due.length = 0;
    this.leavePager();
  }

  evict(chunk: Chunk, mayWrite: boolean): void {
    const places = this.#places;
    const { slabs, slabBytes, memory } = chunk;
    let used = 0;
    let stays = false;
    for (const slab of slabs) {
      if (slab === NO_SLAB) continue;
      used += places.frame(slab) & USED;
      if (!mayWrite && this.#places.address(slab) === 0) stays = true;
    }
    this.#views.slabsMoved?.();
    // Moving most of a chunk's slabs would free little.
    const isHot = 2 * used >= chunk.capacity;
    if (chunk.used === 0) this.#idleBytes -= memory.length;
    if (!isHot && !stays) this.#open[chunk.sizeClass]!.remove(chunk);
    for (const [place, slab] of slabs.entries()) {
      if (slab === NO_SLAB) continue;
      const wasUsed = (places.frame(slab) & USED) !== 0;
      places.setFrame(slab, places.frame(slab) & ~USED);
      // A holder bypasses the `USED` flag, so it must look the slab up again for its next access to count.
      chunk.holders?.[place]?.slabMoved(slab);
      if (isHot || (stays && (wasUsed || this.#places.address(slab) === 0))) continue;
      const start = place * slabBytes;
      if (wasUsed) this.#fill(slab, chunk.takenAt[place]!, memory, start);
      else {
        if (this.#places.address(slab) === 0) this.#write(slab, memory, start);
        const takenAt = chunk.takenAt[place]!;
        this.#spilledAges.set(slab, takenAt > 0 && this.#views.anyOpen(0, takenAt) ? takenAt : 0);
        places.setFrame(slab, 0);
        this.allocatedBytes += slabBytes;
        if (stays) this.#vacate(chunk, place);
      }
    }
    if (!isHot && !stays) this.#release(chunk);
  }

  addressOf(slab: Slab): Address {
    return this.#places.sizeClass(slab) === UNUSED_NUMBER ? 0 : this.#places.address(slab);
  }

  isAt(slab: Slab, address: Address): boolean {
    // The number is from a record, which may be of an earlier state.
    return slab < this.#numbers && this.addressOf(slab) === address;
  }

  leaveFile(slab: Slab, bytes: Uint8Array): void {
    // A slab in memory may change again before it has to be written.
    if (this.isInMemory(slab)) this.#freeCopy(slab);
    else this.#write(slab, bytes, 0);
  }

  load(slab: Slab, bytes: Uint8Array): void {
    this.#fill(slab, this.#spilledAges.get(slab), bytes, 0);
    this.allocatedBytes -= bytes.length;
    this.#pager!.bad.forget(this.#places.address(slab), this);
  }

  /** Gives a slab this content, followed by zeros, without reading it. All open views may refer to it. */
  refill(slab: Slab, content: Uint8Array): void {
    const bytes = allocate(this.bytes(slab));
    bytes.set(content);
    if (!this.isInMemory(slab)) this.load(slab, bytes);
    else this.bytesOf(slab, 0, bytes.length).set(bytes);
    this.willChange(slab);
    this.backdate(slab);
    this.#views.slabsMoved?.();
  }

  /**
   * Makes a slab permanently unreadable, because a backup or a repair lacks it. All open views may refer to
   * it.
   */
  lose(slab: Slab): void {
    const files = this.#pager?.files ?? null;
    if (files === null)
      throw new CordwoodError(
        'DATA_LOST',
        'This backup lacks data, so only a node with page files can load it, not a standalone state machine.',
      );
    this.willChange(slab);
    const frame = this.#places.frame(slab);
    this.#vacate(this.#chunks[frame >>> CHUNK_SHIFT]!, placeOf(frame));
    this.#places.setFrame(slab, 0);
    this.#spilledAges.set(slab, 0);
    this.#places.setAddress(slab, files.addVoid(this.bytes(slab)));
    this.allocatedBytes += this.bytes(slab);
    this.hasSpilled = true;
    this.#views.slabsMoved?.();
  }

  /** Declares that views which were opened before a slab was taken may refer to it. It must be in memory. */
  backdate(slab: Slab): void {
    const frame = this.#places.frame(slab);
    this.#chunks[frame >>> CHUNK_SHIFT]!.takenAt[placeOf(frame)] = 0;
  }

  /**
   * Call this when a view has just been opened. Returns the view's slabs if it is for a snapshot by reference, and
   * otherwise null. It copies one byte for each slab.
   */
  capture(): SlabTable | null {
    const checkpoint = this.#pager?.capturing ?? null;
    return checkpoint === null ? null : new SlabTable(this, checkpoint, this.inventory());
  }

  /** Returns the size classes of the slabs that are in use now, without those that only views refer to. */
  inventory(): SizeClasses {
    const slabs = this.#places.copySizeClasses(this.#numbers);
    this.#held.forEach((slab) => slabs.set(slab, UNUSED_NUMBER));
    return slabs;
  }

  save(slab: Slab, bytes: number, checkpoint: Checkpoint): Address {
    if (this.bytes(slab) !== bytes) throw new Error(`slab ${slab} was reused while a view referred to it`);
    const address = this.#places.address(slab);
    const file = address === 0 ? null : checkpoint.files.fileOf(address);
    if (file?.isDamaged === false || file === checkpoint.files.void) return address;
    const frame = this.#places.frame(slab);
    if (file !== null && checkpoint.mayKeep(this.#pager!.bad, address, frame !== 0)) {
      checkpoint.keep(file);
      return address;
    }
    if (frame === 0) this.#write(slab, this.#read(slab), 0);
    else {
      const chunk = this.#chunks[frame >>> CHUNK_SHIFT]!;
      // Otherwise the holder would continue to change the slab, and its copy on disk would count as current.
      chunk.holders?.[placeOf(frame)]?.slabMoved(slab);
      this.#write(slab, chunk.memory, placeOf(frame) * bytes);
    }
    checkpoint.savedBytes += bytes;
    return this.#places.address(slab);
  }

  beginTable(number: number, count: number): void {
    if (this.#slabCount > 0) throw new Error('a table can be loaded only into an empty pool');
    this.#pager!.pools.remove(this);
    this.#number = this.#pager!.pools.add(this, number);
    this.#numbers = 0;
    this.#freeNumber = -1;
    this.hasSpilled = true;
    while (this.#places.length < count) this.#growTable();
  }

  addUnused(count: number): void {
    for (; count > 0; count--) this.#releaseNumber(this.#numbers++);
  }

  addRun(sizeClass: number, count: number, address: Address): void {
    const bytes = SLAB_BYTES[sizeClass]!;
    const units = recordBytes(bytes) / UNIT_BYTES;
    const files = this.#pager!.files!;
    files.claimRun(address, bytes, count);
    this.#count(count * bytes);
    this.allocatedBytes += count * bytes;
    this.#slabCount += count;
    for (; count > 0; count--, address += units) {
      this.#places.setSizeClass(this.#numbers, sizeClass);
      this.#places.setAddress(this.#numbers++, address);
    }
  }

  #frameOf(slab: Slab): Frame {
    const frame = this.#places.frame(slab);
    return (frame & USED) === USED ? frame : this.#use(slab, frame);
  }

  #use(slab: Slab, frame: Frame): Frame {
    if (frame === 0) this.load(slab, this.#read(slab));
    const used = this.#places.frame(slab) | USED;
    this.#places.setFrame(slab, used);
    return used;
  }

  #read(slab: Slab): Uint8Array {
    try {
      return this.#pager!.read(this, slab);
    } catch (error) {
      // A tree search was interrupted halfway, so its cached path must be invalidated.
      this.#views.slabsMoved?.();
      throw error;
    }
  }

  /** Gives a slab a new place in memory, and its content. */
  #fill(slab: Slab, takenAt: number, source: Uint8Array, start: number): void {
    const frame = this.#place(slab, takenAt);
    this.#places.setFrame(slab, frame);
    const { memory, slabBytes } = this.#chunks[frame >>> CHUNK_SHIFT]!;
    copyBytes(source, start, start + slabBytes, memory, placeOf(frame) * slabBytes);
    this.wiper?.wipe(slab, this.bytesOf(slab, 0, slabBytes, true));
  }

  /** Finds a place in memory for a slab. */
  #place(slab: Slab, takenAt: number): Frame {
    const sizeClass = this.#places.sizeClass(slab);
    const open = (this.#open[sizeClass] ??= new OpenChunks());
    let chunk = open.last();
    if (chunk === undefined) open.add((chunk = this.#newChunk(sizeClass)));
    else if (chunk.used === 0) this.#idleBytes -= chunk.memory.length;
    const place = chunk.take(slab, takenAt);
    if (chunk.isFull) open.remove(chunk);
    return (chunk.number << CHUNK_SHIFT) | (place << 1);
  }

  #vacate(chunk: Chunk, place: number): void {
    if (chunk.isFull) this.#open[chunk.sizeClass]!.add(chunk);
    chunk.give(place);
    if (chunk.used > 0) return;
    if (this.#idleBytes + chunk.memory.length > IDLE_BYTES) this.#release(chunk);
    else this.#idleBytes += chunk.memory.length;
  }

  #newChunk(sizeClass: number): Chunk {
    const bytes = chunkBytesOf(sizeClass, this.allocatedBytes);
    const number = this.#freeChunkNumbers.pop() ?? this.#chunks.length;
    const chunk = new Chunk(number, sizeClass, this.#pager?.memory.take(bytes) ?? allocate(bytes));
    this.#chunks[number] = chunk;
    this.allocatedBytes += bytes;
    this.#pager?.addChunk(chunk, this);
    return chunk;
  }

  #release(chunk: Chunk): void {
    this.#open[chunk.sizeClass]!.remove(chunk);
    this.#chunks[chunk.number] = undefined;
    this.#freeChunkNumbers.push(chunk.number);
    this.allocatedBytes -= chunk.memory.length;
    this.#pager?.removeChunk(chunk);
  }

  #freeCopy(slab: Slab): void {
    this.#pager!.free(this, this.#places.address(slab), this.bytes(slab));
    this.#places.setAddress(slab, 0);
  }

  /** Replaces the copy on disk, if there is one. */
  #write(slab: Slab, source: Uint8Array, start: number): void {
    const bytes = this.bytes(slab);
    if (this.wiper !== null)
      [source, start] = [this.wiper.wipe(slab, copyOf(source, start, start + bytes)), 0];
    const address = this.#pager!.write(this.#number, slab, source, start, bytes);
    if (this.#places.address(slab) !== 0) this.#freeCopy(slab);
    this.#places.setAddress(slab, address);
    this.hasSpilled = true;
  }

  #releaseNumber(slab: Slab): void {
    this.#places.setSizeClass(slab, UNUSED_NUMBER);
    this.#places.setAddress(slab, this.#freeNumber + 1);
    this.#freeNumber = slab;
  }

  #count(bytes: number): void {
    this.slabBytes += bytes;
    if (this.#pager !== null) this.#pager.slabBytes += bytes;
  }

  #growTable(): void {
    const { length } = this.#places;
    this.#places.grow();
    if (this.#pager !== null) this.#pager.tableBytes += PLACE_BYTES * (this.#places.length - length);
  }
}
recogniseAcrossCopies(SlabPool, 'SlabPool');

/** Returns the pools of a machine, see `StateMachine.pools`. */
export function poolsOf({ pools = [] }: { readonly pools?: readonly object[] | undefined }): SlabPool[] {
  return pools.filter((pool) => pool instanceof SlabPool);
}

function placeOf(frame: Frame): number {
  return (frame >>> 1) & PLACE_MASK;
}
