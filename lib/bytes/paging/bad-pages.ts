import { CordwoodError } from '../../../protocol/errors.ts';
import { setNewest } from '../../util/recently-used.ts';
import type { DiskRoom } from './disk-room.ts';
import type { Absence } from './page-device.ts';
import type { PageFile, PageFiles } from './page-files.ts';
import { type Address, positionOf, RECORD_HEADER_BYTES } from './page-record.ts';
import type { PagedPool } from './paged-pool.ts';
import type { Slab } from './slab-sizes.ts';
import { recogniseAcrossCopies } from '../../util/across-copies.ts';

/**
 * The most bad pages that are listed, since each takes a few hundred bytes. The search continues when some
 * have been repaired.
 */
const MAX_PAGES = 1 << 16;
const FEW_PAGES = 1 << 12;
/**
 * The list may grow by this share for pages that a reader has needed. The pages that the search has found may
 * all be hidden below those.
 */
const SPARE_SHARE = 1 / 8;
const MAX_OBSTACLES = 256;
/** A step of the search for bad pages ends after this many slabs, or this many reads. */
const STEP_SLABS = 1 << 16;
const STEP_READS = 64;
/**
 * A step also ends after this many reads that were not served by read-ahead, because clients wait for each.
 */
const STEP_WAITS = 2;

/** A slab that is in use, and whose only copy on this node cannot be read. */
export interface BadPage {
  readonly file: PageFile;
  readonly position: number;
  readonly address: Address;
  readonly slab: Slab;
  readonly bytes: number;
  readonly pool: PagedPool;
  /** Whether the page's bytes were read and are wrong. A read error, in contrast, may be transient. */
  isCorrupt: boolean;
  /** Why its last read has failed, if the reason is its file and not the disk. */
  absence: Absence | null;
  /** Whether its last read has failed because no file descriptor was free. */
  lackedDescriptor?: boolean;
  /** The key whose value the page holds, if a lookup has revealed it. */
  key: Uint8Array | null;
  /** Set when the page's value has moved to another map, until its repair has restarted. */
  hasMoved?: boolean;
  /**
   * Set when no other node could supply the page; `text` describes its content for messages. Only then may a
   * snapshot keep it as it is.
   */
  missing: { readonly text: string; readonly isLost: boolean } | null;
}

const gonePositions = new WeakMap<PageFile, Set<number>>();

/**
 * Whether a page's record is permanently lost. A mere read error never counts, because the disk may recover.
 * Once true, the result stays true after a rewind, or the entries that have given up the record would fail in
 * the replay.
 */
export function isPermanentlyLost({ file, isCorrupt, missing, position }: BadPage): boolean {
  if (file.number === 0) return true;
  if (isCorrupt && missing?.isLost === true)
    gonePositions.set(file, (gonePositions.get(file) ?? new Set<number>()).add(position));
  return gonePositions.get(file)?.has(position) === true;
}

function absenceOf(files: PageFiles, address: Address, bytes: number): Absence | null {
  const file = files.fileOf(address).number;
  return files.device.absenceOf({ file, position: positionOf(address), length: RECORD_HEADER_BYTES + bytes });
}

/**
 * Whether the file of a page is missing or may not be opened, so that an operator may yet make it available
 * again.
 */
export function mayComeBack({ absence, isCorrupt }: BadPage): boolean {
  return !isCorrupt && (absence === 'missing' || absence === 'forbidden');
}

/** Whether a page is listed only because no file descriptor is free. However long that lasts, it is not damage. */
export function awaitsDescriptor({ absence, isCorrupt, lackedDescriptor, missing }: BadPage): boolean {
  return lackedDescriptor === true && !isCorrupt && absence === null && missing === null;
}

/** Thrown by whatever reads a bad page. */
export class UnreadablePage extends CordwoodError {
  declare readonly page: BadPage;

  constructor(page: BadPage) {
    const { file, missing, position } = page;
    if (missing?.isLost === true) super('DATA_LOST', missing.text);
    else if (file.number === 0)
      super('DATA_LOST', 'It needs data that was already lost when its key was restored.');
    else super('LOG_DAMAGED', missing?.text ?? `Page file ${file.number} is damaged at byte ${position}.`);
    // Not enumerable, so that loggers do not serialise the page and its whole pool.
    Object.defineProperty(this, 'page', { value: page });
  }
}
recogniseAcrossCopies(UnreadablePage, 'UnreadablePage');

/** Lets a command read as a query does, so that a bad page does not fail its entry. Returns that page, or null. */
export function tryReading(pager: { isChanging: boolean } | null, read: () => void): BadPage | null {
  const wasChanging = pager?.isChanging === true;
  try {
    if (wasChanging) pager.isChanging = false;
    const result: unknown = unlessLost(read);
    return result instanceof UnreadablePage ? result.page : null;
  } finally {
    if (wasChanging) pager.isChanging = true;
  }
}

/** Returns what `read` returns, or the error if it has needed a bad page. */
export function unlessLost<T>(read: () => T): T | UnreadablePage {
  try {
    return read();
  } catch (error) {
    if (error instanceof UnreadablePage) return error;
    throw error;
  }
}

/** The bad pages of a node's present state. Once a file is known to be damaged, all of its slabs are checked. */
export class BadPages {
  /** The bad page that a read has last needed. It is recorded here because a machine may catch the error. */
  lastMissed: BadPage | null = null;
  /** Changes whenever a page is added or removed, or more is known about one. */
  changes = 0;
  /** How often the disk has not delivered a page at all. */
  failedReads = 0;
  /** The last such page. */
  lastFailed: Pick<BadPage, 'absence' | 'file'> | null = null;
  /** Whether the search waits, because the state is about to be replaced. */
  isPaused = false;
  /**
   * Whether the search stops at `FEW_PAGES`, because the state is about to be replaced. A long list slows
   * down a node that its peers may need.
   */
  listsFew = false;
  /** Tests lower it. */
  maxPages: number = MAX_PAGES;
  /**
   * The latest bad pages that commands have needed. They are listed even if the list is full, also after a
   * rewind. If only the very last were kept, two commands could take turns in failing on an unlisted page.
   */
  readonly #obstacles = new Map<Address, Slab>();
  readonly #pools: ReadonlySet<PagedPool>;
  readonly #room: DiskRoom;
  readonly #pages = new Map<Address, BadPage>();
  #hasDropped = false;
  #unchecked = new Set<PageFile>();
  readonly #toEmpty = new WeakSet<PageFile>();
  #search: Generator<void, void, undefined> | null = null;

  constructor(pools: ReadonlySet<PagedPool>, room: DiskRoom) {
    this.#room = room;
    this.#pools = pools;
  }

  /** Whether no bad page is known or suspected, which is the normal case. */
  get isEmpty(): boolean {
    return this.#pages.size === 0 && !this.isSearching;
  }

  get isSearching(): boolean {
    return this.#search !== null || this.#unchecked.size > 0;
  }

  /** Whether the search has listed all that it will for now. */
  get isListed(): boolean {
    return !this.isSearching || this.isFull;
  }

  get count(): number {
    return this.#pages.size;
  }

  /** Whether the search has stopped for lack of room. */
  get isFull(): boolean {
    return this.#pages.size >= this.#limit;
  }

  /** Whether more pages may be bad than are listed. */
  get isPartial(): boolean {
    return this.isFull || this.#hasDropped;
  }

  /**
   * Removes pages that lie below other bad pages from a full list. They are unreachable, and must not keep
   * others from being found.
   */
  dropHidden(pages: readonly BadPage[]): void {
    this.#hasDropped ||= pages.length > 0;
    for (const { address, pool } of pages) if (!this.#obstacles.has(address)) this.forget(address, pool);
  }

  all(): Iterable<BadPage> {
    return this.#pages.values();
  }

  at(address: Address): BadPage | undefined {
    return this.#pages.get(address);
  }

  has(page: BadPage): boolean {
    return this.#pages.get(page.address) === page;
  }

  /** Whether a command has needed it. */
  isObstacle({ address }: BadPage): boolean {
    return this.#obstacles.has(address);
  }

  /** Called after `files.read` has failed. The page is remembered unless it belongs to a state that has been replaced. */
  add(files: PageFiles, pool: PagedPool, slab: Slab, isForCommand = false): BadPage {
    const address = pool.addressOf(slab);
    if (isForCommand) setNewest(this.#obstacles, address, slab, MAX_OBSTACLES);
    const absence = files.wasReadWhole ? null : absenceOf(files, address, pool.bytes(slab));
    const page = this.#note(files, pool, slab, absence);
    if (!files.wasReadWhole) {
      page.lackedDescriptor = files.device.lackedDescriptor;
      this.failedReads++;
      this.lastFailed = { file: page.file, absence };
    }
    page.isCorrupt ||= files.wasReadWhole;
    if (page.isCorrupt) files.markDamaged(page.file, page.position);
    return (this.lastMissed = page);
  }

  /** Called when a record has been read after all, or `pool` no longer uses it. */
  forget(address: Address, pool: PagedPool): void {
    if (this.#pages.size === 0 || this.#pages.get(address)?.pool !== pool) return;
    this.#pages.delete(address);
    this.#hasDropped &&= this.#pages.size > 0;
    this.changes++;
  }

  /** Called when the value with this record has gone to another map. Peers must be asked for it there. */
  noteMove(address: Address): void {
    const page = this.#pages.get(address);
    if (page === undefined) return;
    page.hasMoved = true;
    this.changes++;
  }

  /** Returns the result of `read`, and the last bad page whose error `read` has caught. */
  watch<T>(read: () => T): [result: T, missed: BadPage | null] {
    this.lastMissed = null;
    return [read(), this.lastMissed];
  }

  /** Tries a page again. Returns whether it can be read now. */
  reread(files: PageFiles, page: BadPage): boolean {
    const isRead = files.read(page.address, page.bytes) !== null;
    if (isRead) this.forget(page.address, page.pool);
    else if (files.wasReadWhole) this.add(files, page.pool, page.slab);
    else {
      page.lackedDescriptor = files.device.lackedDescriptor;
      page.absence = absenceOf(files, page.address, page.bytes);
    }
    return isRead;
  }

  /**
   * Returns the result of `read`. If `read` has caught the error of a bad page, throws that error instead.
   */
  strictly<T>(read: () => T): T {
    const [result, missed] = this.watch(read);
    if (missed !== null) throw new UnreadablePage(missed);
    return result;
  }

  check(file: PageFile): void {
    this.#unchecked.add(file);
  }

  /**
   * Like `check`, and also moves the good slabs out of the file. The cleaner cannot do that, because it
   * relies on the record headers.
   */
  empty(file: PageFile): void {
    this.#toEmpty.add(file);
    this.check(file);
  }

  /** Called when another state has been restored, which may use other records of the same files. */
  startAgain(files: PageFiles): void {
    for (const { file } of this.#pages.values()) this.check(file);
    for (const file of files.byNumber.values()) if (file.isDamaged) this.check(file);
    if (files.void.liveBytes > 0) this.check(files.void);
    this.#pages.clear();
    this.#hasDropped = false;
    this.changes++;
    this.#search = null;
  }

  /** Continues the search. Returns whether there is more to do at once. */
  step(files: PageFiles): boolean {
    if (!this.isSearching || this.isFull || this.isPaused) return false;
    if (this.#search === null) {
      this.#search = this.#searchIn(files, this.#unchecked);
      this.#unchecked = new Set();
    }
    if (this.#search.next().done === true) {
      this.#search = null;
      this.changes++;
    }
    if (this.count >= this.#limit)
      for (const [address, slab] of this.#obstacles) this.#findObstacle(files, address, slab);
    return true;
  }

  get #limit(): number {
    return Math.min(this.maxPages, this.listsFew ? FEW_PAGES : Infinity);
  }

  #note(files: PageFiles, pool: PagedPool, slab: Slab, absence: Absence | null): BadPage {
    const address = pool.addressOf(slab);
    const known = this.#pages.get(address);
    const [file, position, bytes] = [files.fileOf(address), positionOf(address), pool.bytes(slab)];
    const page =
      known?.pool === pool
        ? known
        : { file, position, address, slab, bytes, pool, isCorrupt: false, absence, key: null, missing: null };
    if (page !== known || page.missing === null) this.changes++;
    page.absence = absence;
    if (!pool.isRetired && page !== known) this.#list(page);
    return page;
  }

  /**
   * Adds a page to the list. If the list is full, a lost page is dropped, so that the reader of the new page
   * gets an outcome. The search finds any omitted page again.
   */
  #list(page: BadPage): void {
    const pages = this.#pages;
    if (pages.size >= (1 + SPARE_SHARE) * this.#limit && !this.isObstacle(page)) {
      const oldest = this.#oldest;
      const left = oldest?.missing?.isLost === true ? oldest : page;
      this.check(left.file);
      if (left === page) return;
      pages.delete(left.address);
    }
    pages.set(page.address, page);
  }

  get #oldest(): BadPage | undefined {
    for (const page of this.#pages.values()) if (!this.isObstacle(page)) return page;
    return undefined;
  }

  #findObstacle(files: PageFiles, address: Address, slab: Slab): void {
    if (this.#pages.has(address)) return;
    for (const pool of this.#pools) {
      const isThere = pool.isAt(slab, address) && !pool.isInMemory(slab);
      if (isThere && files.read(address, pool.bytes(slab)) === null) this.add(files, pool, slab);
    }
  }

  /**
   * Checks a slab that is only on disk. A failed read costs several system calls, so in a missing file, or
   * beyond the end of a truncated file, only the second copy is tried.
   */
  #probe(files: PageFiles, pool: PagedPool, slab: Slab, firstAbsent: Map<PageFile, BadPage>): void {
    const [address, bytes] = [pool.addressOf(slab), pool.bytes(slab)];
    const [file, position] = [files.fileOf(address), positionOf(address)];
    const first = firstAbsent.get(file);
    const isBehind = first !== undefined && (first.absence !== 'cut' || position > first.position);
    if (isBehind && first.absence !== null && this.has(first) && position < file.syncedBytes) {
      if (files.corrector.copyAt(file, position, bytes) === null)
        this.#note(files, pool, slab, first.absence);
      return;
    }
    const content = files.read(address, bytes);
    if (content === null) firstAbsent.set(file, this.add(files, pool, slab));
    else if (this.#toEmpty.has(file)) pool.leaveFile(slab, content);
  }

  /**
   * Finds the bad pages in the `wanted` files. It follows the slab tables, because the record headers may be
   * damaged, and so never reads garbage.
   */
  *#searchIn(files: PageFiles, wanted: ReadonlySet<PageFile>): Generator<void, void, undefined> {
    const firstAbsent = new Map<PageFile, BadPage>();
    let reads = 0;
    let waits = files.readAhead.reads;
    for (const pool of this.#pools)
      for (let slab = 0; slab < pool.numbers && !pool.isRetired; slab++) {
        const address = pool.addressOf(slab);
        if (address !== 0 && wanted.has(files.fileOf(address))) {
          const file = files.fileOf(address);
          const mustLeave = this.#toEmpty.has(file) || positionOf(address) >= file.syncedBytes;
          // The slab in memory may be the last good copy, so it is marked for writing. If disk space is
          // short, that happens only if its record is bad, because the disk cannot take the whole cache.
          if (pool.isInMemory(slab) && (mustLeave || this.#room.isAmple)) pool.willChange(slab);
          else {
            if (!pool.isInMemory(slab)) this.#probe(files, pool, slab, firstAbsent);
            else if (files.read(address, pool.bytes(slab)) === null) pool.willChange(slab);
            if (++reads % STEP_READS === 0 || files.readAhead.reads >= waits + STEP_WAITS || this.isFull) {
              yield;
              waits = files.readAhead.reads;
            }
          }
        }
        if ((slab + 1) % STEP_SLABS === 0) yield;
      }
  }
}
