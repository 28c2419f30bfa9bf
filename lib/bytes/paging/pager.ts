import { CordwoodError } from '../../../protocol/errors.ts';
import { type BadPage, BadPages, UnreadablePage } from './bad-pages.ts';
import { CacheWarmer } from './cache-warmer.ts';
import type { Chunk } from './chunk.ts';
import { Checkpoint, type SyncPages } from './checkpoint.ts';
import { ChunkMemory } from './chunk-memory.ts';
import { Cleaner } from './cleaner.ts';
import { DiskRoom, noRoomToLoad } from './disk-room.ts';
import type { LongReader } from './long-reader.ts';
import type { PageDevice } from './page-device.ts';
import { DEFAULT_SIZES, type PageFile, PageFiles, type PageFileSizes } from './page-files.ts';
import type { Address, NamedPageFile } from './page-record.ts';
import type { PagedPool } from './paged-pool.ts';
import { PoolList } from './pool-list.ts';
import { Prefetch } from './prefetch.ts';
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
/**
 * A snapshot by reference pays off from this many minimal files of data on. Less data is quickly copied, and
 * then needs no page thread.
 */
const FILES_WORTH_NAMING = 16;
/** The share of the cache that is filled in the background after a snapshot has been opened. */
const WARM_SHARE = 0.9;
/** The cleaner looks at this many bytes for each that is evicted. A third of them at least are garbage. */
const CLEANING_RATE = 3;
/** Each round of a prefetch gets one step further: inner pages, a leaf, a value. */
const PREFETCH_ROUNDS = 4;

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
 * the budget is reached, only snapshots write to them.
 *
 * Slabs are loaded whenever they are needed, but evicted only in `maintain` and `work`. Call these between commands, when
 * nothing points into a slab.
 */
export class Pager {
  /** Whether `maintain` must be called before the next command. */
  needsMaintenance = false;
  /** Why a slab could not be read or written. The state may be half changed then, and must not be used any more. */
  failure: Error | null = null;
  /** Set with the `failure` if that is a bad page, and the disk still works. Restoring a snapshot clears both. */
  lost: BadPage | null = null;
  /**
   * Whether the state may be in the middle of a change. If it is not, a bad page fails only its reader, and
   * not the whole state.
   */
  isChanging = true;
  readonly room: DiskRoom = new DiskRoom(this);
  /** Called with the number of a damaged file. The next snapshot by reference moves its good slabs to another. */
  onDamage: (file: number, position: number) => void = () => undefined;
  /** Called when `work` may have something to do, and after a failure. */
  onWork: () => void = () => undefined;
  /** For tests: overwrites evicted memory, so that a pointer that was kept reads nonsense. */
  poisons = false;
  /** @internal Size of the tables that say where the pools' slabs are. */
  tableBytes = 0;
  /** @internal Size of all slabs, wherever they are. */
  slabBytes = 0;
  /** @internal See `Checkpoint.capture`. */
  capturing: Checkpoint | null = null;
  /** The files of the snapshot that is being restored, by their slots in that snapshot. */
  loading: ReadonlyMap<number, PageFile> | null = null;
  /** @internal Collects the slabs that are asked for during `prefetch`. */
  prefetching: Prefetch | null = null;
  /** Set while a `LongReader` runs, which waits for the disk asynchronously. */
  reader: LongReader | null = null;
  #cleaner: Cleaner | null = null;
  #files: PageFiles | null = null;
  #budgetBytes = Infinity;
  #cacheBytes = 0;
  #misses = 0;
  #prefetchReads = 0;
  #cleaningDueBytes = 0;
  /** @internal */
  readonly pools: PoolList = new PoolList();
  /** During a restore, the pools that were there before. */
  #replaced = new Set<PagedPool>();
  readonly #unsettled = new Set<PagedPool>();
  /** All chunks in the order in which they come up for eviction. */
  readonly #chunks = new Map<Chunk, PagedPool>();
  /** @internal */
  readonly memory: ChunkMemory = new ChunkMemory();
  readonly bad: BadPages = new BadPages(this.pools.all, this.room);
  readonly #warmer = new CacheWarmer(this.pools);
  #jobWaiters: (() => void)[] = [];

  /** @internal Null until it is connected. */
  get files(): PageFiles | null {
    return this.#files;
  }

  get isConnected(): boolean {
    return this.#files !== null;
  }

  connect(device: PageDevice, sizes: PageFileSizes = DEFAULT_SIZES): void {
    this.#files = new PageFiles(device, sizes, {
      onJobEnd: () => this.#wake(),
      onDamage: (file, position) => {
        this.bad.check(file);
        this.onDamage(file.number, position);
      },
    });
    this.#cleaner = new Cleaner(this.#files, this.pools.ownersOf);
  }

  /** Lets go of all pools, so that another pager can have them. Nothing may have been evicted. */
  disconnect(): void {
    for (const pool of this.pools.all) pool.leavePager();
  }

  /** The memory for the cache and the slab tables. */
  get budgetBytes(): number {
    return this.#budgetBytes;
  }

  set budgetBytes(bytes: number) {
    this.#budgetBytes = bytes;
    this.memory.fit(bytes);
    this.#checkBudget();
  }

  /** All memory that this pager and its pools hold, apart from a few megabytes of buffers. */
  get memoryBytes(): number {
    return this.#cacheBytes + this.tableBytes + this.memory.idleBytes + (this.#files?.queuedBytes ?? 0);
  }

  /** The part of that memory which the data needs, and which cannot be moved to disk. */
  get pinnedBytes(): number {
    let bytes = 0;
    for (const pool of this.pools.all) bytes += pool.usedTableBytes;
    return bytes;
  }

  /** Size of the slabs that have no copy on disk. A snapshot by reference must write them. */
  get unsavedBytes(): number {
    return this.slabBytes - (this.#files?.liveSlabBytes ?? 0);
  }

  /** Size of the files that only snapshots need. */
  get retainedBytes(): number {
    return this.#files?.retainedBytes ?? 0;
  }

  /** How many reads the node has waited for. */
  get reads(): number {
    return (this.#files?.readAhead.reads ?? 0) + this.#prefetchReads;
  }

  /** See `PageDevice.slowReadMs`. */
  get slowReadMs(): number {
    return this.#files?.device.slowReadMs ?? 0;
  }

  /** Whether there is more data than the cache holds. */
  get isBeyondCache(): boolean {
    return this.slabBytes > this.#cacheLimitBytes();
  }

  /** Whether a snapshot should name page files instead of copying the data. */
  get isWorthNaming(): boolean {
    const files = this.#files;
    return (
      files !== null &&
      (files.liveBytes > 0 || this.slabBytes >= FILES_WORTH_NAMING * files.sizes.minFileBytes)
    );
  }

  /** Whether the data cannot grow, because the files have found no space. */
  get isFull(): boolean {
    return this.#files !== null && (this.#files.isFull || this.#files.isExhausted);
  }

  /** Whether disk space is being reclaimed, without the need for a snapshot. */
  get isCleaning(): boolean {
    const files = this.#files;
    if (files === null || files.isFull || this.loading !== null || this.failure !== null) return false;
    return files.isRemoving || this.#cleaner!.hasWork(this);
  }

  /** Whether no entry should be applied until the disk has caught up. `onWork` is called then. */
  get isBehind(): boolean {
    const files = this.#files;
    if (files === null) return false;
    if (!files.isFull && files.queuedBytes > QUEUED_BLOCKS * files.sizes.blockBytes) return true;
    return this.needsMaintenance && this.#excessBytes() > OVERDRAFT_BYTES;
  }

  /** Whether a slab that is read should stay in memory. One command may read much more than the cache holds. */
  get hasRoom(): boolean {
    return !this.needsMaintenance || this.#excessBytes() < MAX_EVICTED_BYTES / 2;
  }

  get status(): PagingStatus {
    const files = this.#files;
    return {
      cacheBytes: this.#cacheBytes,
      cacheLimitBytes: Math.min(this.#cacheLimitBytes(), Number.MAX_SAFE_INTEGER),
      fileBytes: files?.bytes ?? 0,
      liveBytes: files?.liveBytes ?? 0,
      misses: this.#misses,
      reads: this.reads,
      writtenBytes: files?.writtenBytes ?? 0,
    };
  }

  /** Pages these pools from now on, and retires all others: a restore has replaced them, or has failed to. */
  keepOnly(pools: readonly (PagedPool & { pageTo(pager: Pager): void })[]): void {
    for (const pool of pools) pool.pageTo(this);
    const kept = new Set<PagedPool>(pools);
    for (const pool of this.pools.all) if (!kept.has(pool)) pool.retire();
  }

  /**
   * Evicts what exceeds the budget.
   *
   * @throws the `failure`. A machine may have caught it when it arose, and continued as if the command were
   * invalid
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
        const cleaned = this.#hasQueueRoom(files) ? this.#clean() : 0;
        this.#cleaningDueBytes = cleaned === 0 ? 0 : this.#cleaningDueBytes - cleaned;
      }
    } catch (error) {
      throw this.#fail(error);
    }
  }

  /** Does a bounded piece of what no command waits for. Returns whether there is more. Throws like `maintain`, unless a page is `lost`. */
  work(): boolean {
    const files = this.#files;
    const isIdle = !this.needsMaintenance && this.#unsettled.size === 0 && !this.memory.hasClosing;
    if (isIdle && files?.isUnused !== false) return false;
    const before = this.#cacheBytes;
    if (this.lost === null) this.maintain();
    if (files === null) return false;
    try {
      for (const pool of this.#unsettled) if (!pool.settleSome()) this.#unsettled.delete(pool);
      if (this.memory.hasClosing && this.lost === null) this.#vacateArenas(files);
      const isShrinking = (this.needsMaintenance || this.memory.hasClosing) && this.#cacheBytes < before;
      const hasMore = this.#unsettled.size > 0 || isShrinking;
      files.advance(false);
      if (this.loading === null && this.lost === null && this.bad.step(files)) return true;
      return (files.queuedBytes === 0 && (this.#clean() > 0 || this.#warm())) || hasMore;
    } catch (error) {
      throw this.#fail(error);
    }
  }

  /**
   * Loads the slabs that `announce` asks for with `SlabPool.isAtHand`, and calls it again for those that they lead to. It
   * evicts nothing, so it can be called within a command. Throws only if the disk fails.
   */
  prefetch(announce: () => void, onWanted?: (address: Address) => void): void {
    if (this.#files === null || this.failure !== null) return;
    const prefetch = new Prefetch(this.#files);
    prefetch.onWanted = onWanted;
    try {
      for (let round = 0, loaded = 1; round < PREFETCH_ROUNDS && loaded > 0 && this.hasRoom; round++) {
        this.prefetching = prefetch;
        announce();
        this.#guarded(() => (loaded = prefetch.fetch()));
        this.#misses += loaded;
      }
    } catch (error) {
      // Replicas prefetch at different times, so a machine's error here must not become that of a command.
      if (error === this.failure) throw error;
    } finally {
      this.prefetching = null;
      this.#prefetchReads += prefetch.reads;
    }
  }

  /** Called with whether all members can read a snapshot that names more than 4,095 files. */
  allowManyFiles(mayBeMany: boolean): void {
    if (this.#files !== null) this.#files.mayBeMany = mayBeMany;
  }

  /** Called now and then: tries again to write what found no space. */
  retry(): void {
    this.#files?.retry();
  }

  /** Resolves when the pager is not behind. This is for loading a state, when no turns call `work`. */
  async caughtUp(): Promise<void> {
    // `work` comes first: a job may have ended since its last call, and then nothing would end the wait.
    for (this.work(); this.isBehind && !this.#sparesDisk; this.work()) {
      if (this.failure !== null) throw this.failure;
      if (this.#files!.isFull || this.room.level === 'full') throw this.#fail(noRoomToLoad());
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

  /** Begins a snapshot by reference. */
  checkpoint(sync: SyncPages): Checkpoint {
    return new Checkpoint(this, this.#files!, sync);
  }

  /**
   * Calls `restore`, whose pools can claim the records of the files `named`. Afterwards the cache is filled from these
   * files in the background. They must be pinned.
   */
  async restoring<T>(named: readonly NamedPageFile[], restore: () => Promise<T>): Promise<T> {
    const files = this.#files!;
    if (this.lost !== null) this.lost = this.failure = null;
    const { isChanging } = this;
    this.isChanging = true;
    this.#replaced = new Set(this.pools.all);
    files.voids = 0;
    files.ages.index = Infinity;
    const loading = new Map<number, PageFile>();
    try {
      // The files of the old state, which may be damaged, can then be removed whole.
      files.endFile();
      if (named.length > 0) await files.device.open();
      for (const file of named) loading.set(file.slot, files.adopt(file));
      this.loading = loading;
      return await restore();
    } finally {
      this.loading = null;
      this.#replaced.clear();
      this.isChanging = isChanging;
      this.bad.startAgain(files);
      for (const file of loading.values()) files.endLoading(file);
      this.#warmer.begin(files, loading.values());
    }
  }

  /** Keeps page files on disk until the returned function is called. Then those that are not in use are removed. */
  pin(numbers: readonly number[]): () => void {
    const unpin = this.#files!.pin(numbers);
    return () => {
      unpin();
      this.onWork();
    };
  }

  isPinned(number: number): boolean {
    return (this.#files?.pinsOf(number) ?? 0) > 0;
  }

  /** Returns a new number for a file of another node's snapshot. */
  reserveNumber(): number {
    return this.#files!.reserveNumber();
  }

  /** Returns the size of those among the files `named` that hold no slab of the state. */
  unusedBytesOf(named: readonly NamedPageFile[]): number {
    const isUsed = ({ number }: NamedPageFile): boolean => this.#files!.byNumber.get(number)?.use === 'live';
    return named.reduce((sum, file) => sum + (isUsed(file) ? 0 : file.bytes), 0);
  }

  /** Called when someone else has found a file damaged. Returns false if the state does not use that file. */
  markDamaged(number: number, position: number): boolean {
    const file = this.#files?.byNumber.get(number);
    try {
      if (file !== undefined) this.#files!.markDamaged(file, position);
    } catch (error) {
      this.#fail(error);
    }
    return file !== undefined;
  }

  /** Tries to read a bad page again. Returns whether that has worked. */
  reread(page: BadPage): boolean {
    return this.#guarded((files) => this.bad.reread(files, page));
  }

  /** @internal Passes everything that has been appended on to the disk. */
  flush(): void {
    this.#guarded((files) => files.flush());
  }

  /** @internal Resolves when writes have made `isDone` true. It needs no turns, so it works while a node stops. */
  async until(isDone: () => boolean): Promise<void> {
    for (;;) {
      if (this.failure !== null) throw this.failure;
      this.#guarded((files) => files.advance(false));
      if (isDone()) return;
      if (this.#files!.isFull) throw new CordwoodError('DISK_FULL', 'the disk has no space for page files');
      await new Promise<void>((resume) => this.#jobWaiters.push(resume));
    }
  }

  /** @internal Lets `work` reclaim the slabs of a pool's closed views. */
  settleLater(pool: PagedPool): void {
    this.#unsettled.add(pool);
    this.onWork();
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
    this.memory.give(memory);
  }

  /** @internal */
  write(pool: number, slab: Slab, source: Uint8Array, start: number, bytes: number): Address {
    try {
      const files = this.#files!;
      // A snapshot waits for the disk between its chunks, unless a machine around the pool reads them all at once.
      if (files.queuedBytes > 4 * QUEUED_BLOCKS * files.sizes.blockBytes) files.advance(true);
      return files.append(pool, slab, source, start, bytes);
    } catch (error) {
      throw this.#fail(error);
    }
  }

  /** @internal Returns a slab that is only on disk, valid until the next call. Throws `UnreadablePage`, or the `failure`. */
  read(pool: PagedPool, slab: Slab): Uint8Array {
    if (this.failure !== null) throw this.failure;
    const fetched = this.reader?.read(pool, slab) ?? null;
    this.#misses++;
    if (fetched !== null) return fetched;
    const address = pool.addressOf(slab);
    const known = this.bad.at(address);
    // While a state is restored, only views read the old one.
    const isChanging = this.isChanging && !this.#replaced.has(pool);
    let page: BadPage;
    try {
      const mayRetry = isChanging && (known?.missing ?? known?.absence ?? null) === null;
      const bytes = this.#files!.read(address, pool.bytes(slab), mayRetry);
      if (bytes !== null) {
        this.bad.forget(address, pool);
        return bytes;
      }
      page = this.bad.add(this.#files!, pool, slab, isChanging);
    } catch (error) {
      throw this.#fail(error);
    }
    // Only a new bad page wakes the node. Each turn asks the machine for its next timer, so a timer on a bad
    // page would otherwise make the loop spin.
    if (page !== known) this.onWork();
    if (!isChanging) throw new UnreadablePage(page);
    this.lost = page;
    throw this.#fail(new UnreadablePage(page));
  }

  /** @internal */
  free(pool: PagedPool, address: Address, bytes: number): void {
    try {
      this.bad.forget(address, pool);
      this.#files!.free(address, bytes);
    } catch (error) {
      throw this.#fail(error);
    }
  }

  #cacheLimitBytes(): number {
    const budget = this.#budgetBytes;
    if (budget === Infinity) return budget;
    return Math.max(budget - this.tableBytes, Math.min(budget, MIN_CACHE_BYTES));
  }

  #excessBytes(): number {
    return this.#cacheBytes - this.#cacheLimitBytes();
  }

  /**
   * Whether eviction must not write, because a snapshot by reference is being restored on a nearly full disk.
   * The restore needs little memory, and the changed pages that it replaces may not fit on the disk.
   */
  get #sparesDisk(): boolean {
    return this.loading !== null && this.loading.size > 0 && this.room.level !== 'ample';
  }

  #checkBudget(): void {
    this.needsMaintenance = this.failure !== null || (this.#files !== null && this.#excessBytes() > 0);
  }

  /** Second-chance FIFO over chunks. Their order is that of their creation, so a backlog lies on disk in its own order. */
  #evict(files: PageFiles): void {
    const limit = this.#cacheLimitBytes();
    const target = Math.max(limit - Math.min(SLACK_BYTES, limit / 8), this.#cacheBytes - MAX_EVICTED_BYTES);
    let stuckSteps = 0;
    // The iterator also visits the chunks that are added, or put back at the end.
    for (const [chunk, pool] of this.#chunks) {
      if (this.#cacheBytes <= target || stuckSteps === STEPS_WHILE_STUCK) break;
      const mayWrite = this.room.level !== 'full' && !this.#sparesDisk && this.#hasQueueRoom(files);
      if (!mayWrite) stuckSteps++;
      pool.evict(chunk, mayWrite);
      if (this.#chunks.delete(chunk)) this.#chunks.set(chunk, pool);
      else if (this.poisons) chunk.memory.fill(0xdb);
    }
    this.#checkBudget();
  }

  #vacateArenas(files: PageFiles): void {
    const target = this.#cacheBytes - MAX_EVICTED_BYTES;
    // This never waits for the disk: `work` calls it again when a write has ended.
    const mayWrite = (): boolean =>
      !files.isFull && files.queuedBytes < QUEUED_BLOCKS * files.sizes.blockBytes;
    for (const [chunk, pool] of this.#chunks) {
      if (this.#cacheBytes <= target || this.room.level === 'full' || !mayWrite()) break;
      // A loop, because `evict` first gives a recently used chunk a second chance.
      while (this.memory.isInTheWay(chunk.memory) && this.#chunks.has(chunk)) pool.evict(chunk, true);
    }
    this.memory.discardEmpty();
  }

  /** Whether more can be appended. One entry can change any number of pages, so this waits for the disk if need be. */
  #hasQueueRoom(files: PageFiles): boolean {
    while (files.queuedBytes > 2 * QUEUED_BLOCKS * files.sizes.blockBytes)
      if (!files.advance(true)) return false;
    return !files.isFull;
  }

  #clean(): number {
    // While a state is being replaced, its files look like garbage, or are about to be.
    return this.loading === null && this.lost === null ? this.#cleaner!.step(this) : 0;
  }

  #warm(): boolean {
    if (this.#cacheBytes >= WARM_SHARE * this.#cacheLimitBytes() || this.lost !== null) this.#warmer.stop();
    return this.#warmer.step();
  }

  #guarded<T>(action: (files: PageFiles) => T): T {
    try {
      return action(this.#files!);
    } catch (error) {
      throw this.#fail(error);
    }
  }

  #wake(): void {
    for (const resume of this.#jobWaiters.splice(0)) resume();
    this.onWork();
  }

  #fail(error: unknown): Error {
    // A disk failure replaces the error of a bad page, because no repair can succeed on a failed disk.
    if (this.failure !== null && error !== this.failure && this.lost !== null)
      this.lost = this.failure = null;
    this.failure ??= error as Error;
    this.needsMaintenance = true;
    this.#wake();
    return this.failure;
  }
}
