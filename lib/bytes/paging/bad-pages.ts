import { CordwoodError } from '../../../protocol/errors.ts';
import { setNewest } from '../../util/recently-used.ts';
import type { DiskRoom } from './disk-room.ts';
import type { Absence } from './page-device.ts';
import type { PageFile, PageFiles } from './page-files.ts';
import { type Address, positionOf, RECORD_HEADER_BYTES } from './page-record.ts';
import type { PagedPool } from './paged-pool.ts';
import type { Slab } from './slab-sizes.ts';
import { recogniseAcrossCopies } from '../../util/across-copies.ts';

/** Each takes some hundred bytes. The search for more goes on when some have been repaired. */
const MAX_PAGES = 1 << 16;
const FEW_PAGES = 1 << 12;
/** This share more is for pages that somebody has asked for. Those that the search has found may all lie below these. */
const SPARE_SHARE = 1 / 8;
const MAX_OBSTACLES = 256;
/** A step of that search ends after so many slabs, or so many reads. */
const STEP_SLABS = 1 << 16;
const STEP_READS = 64;
/** Most of them have been read ahead. Clients wait for each that has not. */
const STEP_WAITS = 2;

/** A slab that is in use, and whose only copy on this node cannot be read. */
export interface BadPage {
  readonly file: PageFile;
  readonly position: number;
  readonly address: Address;
  readonly slab: Slab;
  readonly bytes: number;
  readonly pool: PagedPool;
  /** Whether its bytes were read and are wrong. An error of the disk, in contrast, may pass. */
  isCorrupt: boolean;
  /** Why its last read has failed, if the reason is its file and not the disk. */
  absence: Absence | null;
  /** Whether its last read has failed because no file descriptor was free. */
  lackedDescriptor?: boolean;
  /** The key whose value it is, if a lookup has told. */
  key: Uint8Array | null;
  /** Set when its value has gone to another map, until its repair has begun again. */
  hasMoved?: boolean;
  /** Set when no other node could supply it: says for people what it holds. Only then may a snapshot keep it as it is. */
  missing: { readonly text: string; readonly isLost: boolean } | null;
}

const gonePositions = new WeakMap<PageFile, Set<number>>();

/**
 * Whether nothing can be won from a page's record any more. A disk that only fails to read may recover. Once true, it stays so
 * after a rewind, or the entries that have given up the record would fail again.
 */
export function isGoneForGood({ file, isCorrupt, missing, position }: BadPage): boolean {
  if (file.number === 0) return true;
  if (isCorrupt && missing?.isLost === true)
    gonePositions.set(file, (gonePositions.get(file) ?? new Set<number>()).add(position));
  return gonePositions.get(file)?.has(position) === true;
}

function absenceOf(files: PageFiles, address: Address, bytes: number): Absence | null {
  const file = files.fileOf(address).number;
  return files.device.absenceOf({ file, position: positionOf(address), length: RECORD_HEADER_BYTES + bytes });
}

/** Whether the file of a page is missing or may not be opened, so that an operator may yet bring it back. */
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
    // Loggers must not follow it into the pool.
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
  /** The page that was last asked for in vain. A machine may have caught the error. */
  lastMissed: BadPage | null = null;
  /** Changes whenever a page is added or removed, or more is known about one. */
  changes = 0;
  /** How often the disk has not delivered a page at all. */
  failedReads = 0;
  /** The last such page. */
  lastFailed: Pick<BadPage, 'absence' | 'file'> | null = null;
  /** Whether the search waits, because the state is about to be replaced. */
  isPaused = false;
  /** Whether it stops early for the same reason. A long list slows down a node that its peers may need. */
  listsFew = false;
  /** Tests lower it. */
  maxPages: number = MAX_PAGES;
  /**
   * The last pages that commands have needed. They are listed however many there are, also after a rewind. With only the very
   * last, two commands would take turns in meeting an unlisted page.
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

  /** Whether none is known or suspected, as nearly always. */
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

  /** Makes room in a list that is too short. Nobody can reach these pages, and they must not keep others from being found. */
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

  /** Returns the result of `read`, and the last bad page that it has gone past. */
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

  /** Returns what `read` returns, unless it has caught the error of a bad page: then that is thrown after all. */
  strictly<T>(read: () => T): T {
    const [result, missed] = this.watch(read);
    if (missed !== null) throw new UnreadablePage(missed);
    return result;
  }

  check(file: PageFile): void {
    this.#unchecked.add(file);
  }

  /** Like `check`, and the good slabs leave the file. The cleaner cannot do that, because it follows the headers. */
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

  /** Goes on with the search. Returns whether there is more to do at once. */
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

  /** Without room, a lost page makes way, so that whoever asks for this one gets an answer. The search finds either again. */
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

  /** A read that fails takes several calls of the disk. Behind the end of a file, only a second copy is worth a look. */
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

  /** It follows the tables and not the records, whose headers may be what is damaged. So it never reads garbage. */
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
          // Its memory may be the last good copy, and must not be evicted unwritten. But a full disk cannot take the whole cache.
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
