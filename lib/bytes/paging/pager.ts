import { CordwoodError } from '../../../protocol/errors.ts';
import { allocate, type Chunk } from './chunk.ts';
import type { PageDevice } from './page-device.ts';
import {
  type Address,
  DEFAULT_SIZES,
  PageFiles,
  type PageFileSizes,
  type RecordOwners,
} from './page-files.ts';
import type { Slab } from './slab-sizes.ts';

const MIB = 1 << 20;
/** However large the slab tables grow, they leave this much of the budget to the cache. */
export const MIN_CACHE_BYTES: number = 8 * MIB;
/** Evicting goes this far below the budget, so that it is not needed again after the next command. */
const SLACK_BYTES = MIB / 2;
/** The most that is evicted between two commands, which is more than a command adds. */
const MAX_EVICTED_BYTES = 8 * MIB;
/** How many chunks are looked at between two commands while only those with a copy on disk can be evicted. */
const STEPS_WHILE_STUCK = 64;
/** With so many blocks waiting for the disk, no further entry is applied; with twice as many, no further command. */
const QUEUED_BLOCKS = 8;
/** How far the cache may exceed its budget, so that commands that make room still run when the disk is full. */
const OVERDRAFT_BYTES = 16 * MIB;
/** Memory of released chunks that is kept for new ones. The garbage collector would free it tens of megabytes late. */
const SPARE_BYTES = 2 * MIB;
/** The share of the live bytes from which garbage is cleaned, and the same on a disk that is nearly full. */
const GARBAGE_SHARE = 1 / 2;
const GARBAGE_SHARE_WHEN_LOW = 1 / 10;
/** The cleaner looks at this many bytes for each that is evicted. A third of them at least are garbage. */
const CLEANING_RATE = 3;

/** What a pager needs of a `SlabPool`. */
export interface PagedPool {
  /** Memory that says where the slabs are that are in use. */
  readonly usedTableBytes: number;
  pageTo(pager: Pager): void;
  leavePager(): void;
  /**
   * Removes a chunk from memory, unless much of it has been used since the last call. Slabs that have been used move to
   * other chunks. Without `mayWrite`, slabs that have no copy on disk stay, and their chunk with them.
   */
  evict(chunk: Chunk, mayWrite: boolean): void;
  bytesAt(slab: Slab, address: Address): number;
  moved(slab: Slab, address: Address): void;
  /** Reclaims some slabs of closed views. Returns whether more are left. */
  settleSome(): boolean;
  /** Frees everything as soon as no view is open. */
  retire(): void;
}

/** How much of a node's data is in memory and on disk. Sizes in bytes. */
export interface PagingStatus {
  /** Data in memory, and the size from which it is moved to disk. */
  readonly cacheBytes: number;
  readonly cacheLimitBytes: number;
  /** Size of the page files, and of the part of them that is in use. */
  readonly fileBytes: number;
  readonly liveBytes: number;
  /** How often data was needed that was not in memory, and how often the node waited for the disk because of that. */
  readonly misses: number;
  readonly reads: number;
  /** What has been written to page files since the start. */
  readonly writtenBytes: number;
}

/**
 * Keeps the slabs of one node's pools within a budget of memory, and the rest in files (docs/internals/paging.md). Until
 * the budget is reached, it neither reads nor writes.
 *
 * Slabs are loaded whenever they are needed, but evicted only in `maintain` and `work`. Call these between commands, when
 * nothing points into a slab.
 */
export class Pager {
  /** Whether `maintain` must be called before the next command. */
  needsMaintenance = false;
  /** Why a slab could not be read or written. The state may be half changed then, and must not be used any more. */
  failure: Error | null = null;
  /** How full the disk is: when `low`, garbage is cleaned early; when `full`, the rest is left to the log. */
  space: 'ample' | 'low' | 'full' = 'ample';
  /** Called when `work` may have something to do, and after a failure. */
  onWork: () => void = () => undefined;
  /** For tests: overwrites evicted memory, so that a pointer that was kept reads nonsense. */
  poisons = false;
  /** @internal Size of the tables that say where the pools' slabs are. */
  tableBytes = 0;
  #files: PageFiles | null = null;
  #budgetBytes = Infinity;
  #cacheBytes = 0;
  #misses = 0;
  #cleaningDueBytes = 0;
  readonly #pools = new Map<number, PagedPool>();
  #lastPool = 0;
  readonly #unsettled = new Set<PagedPool>();
  /** All chunks in the order in which they come up for eviction. */
  readonly #chunks = new Map<Chunk, PagedPool>();
  readonly #spares = new Map<number, Uint8Array[]>();
  #spareBytes = 0;
  #jobWaiters: (() => void)[] = [];
  readonly #owners: RecordOwners = {
    bytesAt: (pool, slab, address) => this.#pools.get(pool)?.bytesAt(slab, address) ?? 0,
    moved: (pool, slab, address) => this.#pools.get(pool)!.moved(slab, address),
  };

  get isConnected(): boolean {
    return this.#files !== null;
  }

  connect(device: PageDevice, sizes: PageFileSizes = DEFAULT_SIZES): void {
    this.#files = new PageFiles(device, sizes, () => {
      for (const resume of this.#jobWaiters.splice(0)) resume();
      this.onWork();
    });
  }

  /** Lets go of all pools, so that another pager can have them. Nothing may have been evicted. */
  disconnect(): void {
    for (const pool of this.#pools.values()) pool.leavePager();
  }

  /** The memory for the cache and the slab tables. */
  get budgetBytes(): number {
    return this.#budgetBytes;
  }

  set budgetBytes(bytes: number) {
    this.#budgetBytes = bytes;
    this.#checkBudget();
  }

  /** All memory that this pager and its pools hold, apart from a few megabytes of buffers. */
  get memoryBytes(): number {
    return this.#cacheBytes + this.tableBytes + this.#spareBytes + (this.#files?.queuedBytes ?? 0);
  }

  /** The part of that memory which the data needs, and which cannot be moved to disk. */
  get pinnedBytes(): number {
    let bytes = 0;
    for (const pool of this.#pools.values()) bytes += pool.usedTableBytes;
    return bytes;
  }

  /** Whether the data cannot grow, because the files have found no space. */
  get isFull(): boolean {
    return this.#files !== null && (this.#files.isFull || this.#files.isExhausted);
  }

  /** Whether no entry should be applied until the disk has caught up. `onWork` is called then. */
  get isBehind(): boolean {
    const files = this.#files;
    if (files === null) return false;
    if (!files.isFull && files.queuedBytes > QUEUED_BLOCKS * files.sizes.blockBytes) return true;
    return this.needsMaintenance && this.#excessBytes > OVERDRAFT_BYTES;
  }

  /** Whether a slab that is read should stay in memory. One command may read much more than the cache holds. */
  get hasRoom(): boolean {
    return !this.needsMaintenance || this.#excessBytes < MAX_EVICTED_BYTES / 2;
  }

  get status(): PagingStatus {
    const files = this.#files;
    return {
      cacheBytes: this.#cacheBytes,
      cacheLimitBytes: Math.min(this.#cacheLimitBytes, Number.MAX_SAFE_INTEGER),
      fileBytes: files?.bytes ?? 0,
      liveBytes: files?.liveBytes ?? 0,
      misses: this.#misses,
      reads: files?.readAhead.reads ?? 0,
      writtenBytes: files?.writtenBytes ?? 0,
    };
  }

  /** Pages these pools from now on, and retires all others: a restore has replaced them, or has failed to. */
  keepOnly(pools: readonly PagedPool[]): void {
    for (const pool of pools) pool.pageTo(this);
    const kept = new Set(pools);
    for (const pool of this.#pools.values()) if (!kept.has(pool)) pool.retire();
  }

  /**
   * Evicts what exceeds the budget.
   *
   * @throws the `failure`. A machine may have caught it when it arose, and gone on as if the command were invalid
   */
  maintain(): void {
    if (this.failure !== null) throw this.failure;
    const files = this.#files;
    if (files === null || !this.needsMaintenance) return;
    try {
      const before = files.bytes;
      this.#evict(files);
      this.#cleaningDueBytes += CLEANING_RATE * Math.max(0, files.bytes - before);
      while (this.#cleaningDueBytes > 0) {
        const cleaned = this.#hasQueueRoom(files) ? this.#clean(files) : 0;
        this.#cleaningDueBytes = cleaned === 0 ? 0 : this.#cleaningDueBytes - cleaned;
      }
    } catch (error) {
      throw this.#fail(error);
    }
  }

  /** Does a bounded piece of what no command waits for. Returns whether there is more. Throws like `maintain`. */
  work(): boolean {
    const before = this.#cacheBytes;
    this.maintain();
    const files = this.#files;
    if (files === null) return false;
    try {
      for (const pool of this.#unsettled) if (!pool.settleSome()) this.#unsettled.delete(pool);
      const hasMore = this.#unsettled.size > 0 || (this.needsMaintenance && this.#cacheBytes < before);
      files.advance(false);
      return (files.queuedBytes === 0 && this.#clean(files) > 0) || hasMore;
    } catch (error) {
      throw this.#fail(error);
    }
  }

  /** Called now and then: tries again to write what found no space. */
  retry(): void {
    this.#files?.retry();
  }

  /** Resolves when the pager is not behind. This is for loading a state, when no turns call `work`. */
  async caughtUp(): Promise<void> {
    // `work` comes first: a job may have ended since its last call, and then nothing would end the wait.
    for (this.work(); this.isBehind; this.work()) {
      if (this.#files!.isFull || this.space === 'full') throw this.#fail(noRoomToLoad());
      if (this.#files!.queuedBytes > 0) await new Promise<void>((resume) => this.#jobWaiters.push(resume));
    }
  }

  /** Yields `chunks`, from which pools are being filled, no faster than the disk takes what is evicted. */
  async *paced(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void, undefined> {
    for await (const chunk of chunks) {
      await this.caughtUp();
      yield chunk;
    }
  }

  /** @internal Returns the number of a new pool. */
  addPool(pool: PagedPool): number {
    this.#pools.set(++this.#lastPool, pool);
    return this.#lastPool;
  }

  /** @internal */
  removePool(number: number): void {
    this.#pools.delete(number);
  }

  /** @internal Lets `work` reclaim the slabs of a pool's closed views. */
  settleLater(pool: PagedPool): void {
    this.#unsettled.add(pool);
    this.onWork();
  }

  /** @internal Returns memory for a chunk. */
  allocate(bytes: number): Uint8Array {
    const spare = this.#spares.get(bytes)?.pop();
    if (spare === undefined) return allocate(bytes);
    this.#spareBytes -= bytes;
    return spare;
  }

  /** @internal */
  addChunk(chunk: Chunk, pool: PagedPool): void {
    this.#chunks.set(chunk, pool);
    this.#cacheBytes += chunk.memory.length;
    this.#checkBudget();
  }

  /** @internal */
  removeChunk(chunk: Chunk): void {
    const { memory } = chunk;
    this.#chunks.delete(chunk);
    this.#cacheBytes -= memory.length;
    // Start afresh, or sizes that are no longer asked for would keep the others out.
    if (this.#spareBytes + memory.length > SPARE_BYTES) {
      this.#spares.clear();
      this.#spareBytes = 0;
    }
    const spares = this.#spares.get(memory.length);
    if (spares === undefined) this.#spares.set(memory.length, [memory]);
    else spares.push(memory);
    this.#spareBytes += memory.length;
  }

  /** @internal */
  write(pool: number, slab: Slab, source: Uint8Array, start: number, bytes: number): Address {
    return this.#files!.append(pool, slab, source, start, bytes);
  }

  /** @internal Returns the slab of `bytes` at `address`, valid until the next call. */
  read(address: Address, bytes: number): Uint8Array {
    if (this.failure !== null) throw this.failure;
    this.#misses++;
    try {
      return this.#files!.read(address, bytes);
    } catch (error) {
      throw this.#fail(error);
    }
  }

  /** @internal */
  free(address: Address, bytes: number): void {
    try {
      this.#files!.free(address, bytes);
    } catch (error) {
      throw this.#fail(error);
    }
  }

  get #cacheLimitBytes(): number {
    const budget = this.#budgetBytes;
    if (budget === Infinity) return budget;
    return Math.max(budget - this.tableBytes, Math.min(budget, MIN_CACHE_BYTES));
  }

  get #excessBytes(): number {
    return this.#cacheBytes - this.#cacheLimitBytes;
  }

  #checkBudget(): void {
    this.needsMaintenance = this.failure !== null || (this.#files !== null && this.#excessBytes > 0);
  }

  /** Second-chance FIFO over chunks. Their order is that of their creation, so a backlog lies on disk in its own order. */
  #evict(files: PageFiles): void {
    const limit = this.#cacheLimitBytes;
    const target = Math.max(limit - Math.min(SLACK_BYTES, limit / 8), this.#cacheBytes - MAX_EVICTED_BYTES);
    let stuckSteps = 0;
    // The iterator also visits the chunks that are added, or put back at the end.
    for (const [chunk, pool] of this.#chunks) {
      if (this.#cacheBytes <= target || stuckSteps === STEPS_WHILE_STUCK) break;
      const mayWrite = this.space !== 'full' && this.#hasQueueRoom(files);
      if (!mayWrite) stuckSteps++;
      pool.evict(chunk, mayWrite);
      if (this.#chunks.delete(chunk)) this.#chunks.set(chunk, pool);
      else if (this.poisons) chunk.memory.fill(0xdb);
    }
    this.#checkBudget();
  }

  /** Whether more can be appended. One entry can change any number of pages, so this waits for the disk if need be. */
  #hasQueueRoom(files: PageFiles): boolean {
    while (files.queuedBytes > 2 * QUEUED_BLOCKS * files.sizes.blockBytes)
      if (!files.advance(true)) return false;
    return !files.isFull;
  }

  #clean(files: PageFiles): number {
    return files.clean(this.space === 'ample' ? GARBAGE_SHARE : GARBAGE_SHARE_WHEN_LOW, this.#owners);
  }

  #fail(error: unknown): Error {
    this.failure ??= error as Error;
    this.needsMaintenance = true;
    this.onWork();
    return this.failure;
  }
}

function noRoomToLoad(): CordwoodError {
  const message =
    'The data does not fit into memory, and the disk has no space for the rest. Free up space on the disk or ' +
    'give the node more memory, then start it again.';
  return new CordwoodError('DISK_FULL', message);
}
