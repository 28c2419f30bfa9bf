import { bytesOf } from './short-copy.ts';

/** Smallest and largest slab. Sizes are powers of two. */
export const MIN_SLAB_BYTES = 64;
export const MAX_SLAB_BYTES: number = 256 * 1024;

/**
 * Slabs below this size are cut from pages; larger ones are a page each. A separate allocation for each small slab
 * would take more than a microsecond and burden the garbage collector, and a stack uses six of them before it reaches 4
 * KiB.
 */
const OWN_PAGE_BYTES = 8192;
/** Only a few, because a page stays allocated as long as any of its slabs is in use. */
const SLABS_PER_PAGE = 16;
const MIN_PAGE_BYTES = 16 * 1024;
/** How many bytes of unused pages are kept for each slab size. */
const IDLE_BYTES_PER_SIZE = 1024 * 1024;
/** How many slabs are reclaimed when a view is closed, and how many with each later call. */
const LOANS_AT_ONCE = 1000;
const LOANS_IN_PASSING = 8;
const SMALLEST_SHIFT = 31 - Math.clz32(MIN_SLAB_BYTES);

/**
 * A piece of memory in use, represented as a number, so that the owner of many slabs needs only one array of numbers.
 * The lower bits are the slab's place in its page, the others are the page's number.
 */
export type Slab = number;
const PLACE_BITS = 8;
const PLACE_MASK = (1 << PLACE_BITS) - 1;

/** The pools that may have slabs to reclaim. */
const unsettled = new Set<WeakRef<SlabPool>>();

interface Loan {
  readonly slab: Slab;
  readonly lastView: number;
}

/** The open views that may refer to slabs. Views are numbered in the order in which they are opened. */
export interface SlabViews {
  /** Number of the newest view. */
  readonly lastId: number;
  /** Whether any view is open whose number is above `after` and not above `upTo`. */
  anyOpen(after: number, upTo: number): boolean;
}

/** Memory for slabs of one size. */
class Page {
  readonly number: number;
  readonly view: DataView;
  readonly bytes: number;
  readonly slabBytes: number;
  /** Slabs that were given back. */
  readonly #free: Slab[] = [];
  /**
   * For each place, the newest view at the time when the slab was taken. Neither that view nor any earlier one refers
   * to the slab.
   */
  readonly #takenAt: number[] = [];
  /** Number of slabs that have been cut from the page so far. */
  #cut = 0;
  /** Number of slabs in use. */
  used = 0;
  /** The page's position among the pages that are not full. */
  place = 0;

  constructor(number: number, slabBytes: number) {
    this.number = number;
    this.slabBytes = slabBytes;
    const bytes =
      slabBytes < OWN_PAGE_BYTES ? Math.max(slabBytes * SLABS_PER_PAGE, MIN_PAGE_BYTES) : slabBytes;
    // The memory is not cleared, while a new `ArrayBuffer` would be filled with zeros.
    this.view = new DataView(Buffer.allocUnsafeSlow(bytes).buffer);
    this.bytes = bytes;
  }

  get isFull(): boolean {
    return this.#free.length === 0 && this.#cut * this.slabBytes === this.bytes;
  }

  take(lastView: number): Slab {
    this.used++;
    const slab = this.#free.pop() ?? (this.number << PLACE_BITS) | this.#cut++;
    this.#takenAt[slab & PLACE_MASK] = lastView;
    return slab;
  }

  takenAt(slab: Slab): number {
    return this.#takenAt[slab & PLACE_MASK]!;
  }

  give(slab: Slab): void {
    this.used--;
    this.#free.push(slab);
  }
}

/** The pages of one size that are not full. */
class OpenPages {
  readonly slabBytes: number;
  /** Slabs are taken from the last page. */
  readonly #pages: Page[] = [];
  idleBytes = 0;

  constructor(slabBytes: number) {
    this.slabBytes = slabBytes;
  }

  last(): Page | undefined {
    return this.#pages.at(-1);
  }

  add(page: Page): void {
    page.place = this.#pages.length;
    this.#pages.push(page);
  }

  remove(page: Page): void {
    const last = this.#pages.pop()!;
    if (last === page) return;
    this.#pages[page.place] = last;
    last.place = page.place;
  }
}

/**
 * The shared memory of all stacks, or of all keyed maps of a machine. Slabs that are given back are reused, so that a
 * stack that grows and shrinks around a slab boundary does not allocate each time. Unused pages are left to the garbage
 * collector, except for a few megabytes.
 */
export class SlabPool {
  /** Size of all pages, including slabs that are not in use. */
  allocatedBytes = 0;
  /** Pages by number. The numbers of released pages are used again. */
  readonly #pages: (Page | undefined)[] = [];
  readonly #freeNumbers: number[] = [];
  /** Open pages by size. */
  readonly #open: OpenPages[] = [];
  readonly #views: SlabViews;
  /**
   * Slabs that were given up while a view may have referred to them, each with the newest view at that time. No later
   * view refers to the slab.
   */
  #lent: Loan[] = [];
  /** Lent slabs that may have become free since a view was closed. */
  #due: Loan[] = [];
  #weakly: WeakRef<SlabPool> | undefined;

  constructor(views: SlabViews) {
    this.#views = views;
    for (let bytes = MIN_SLAB_BYTES; bytes <= MAX_SLAB_BYTES; bytes *= 2) {
      this.#open.push(new OpenPages(bytes));
    }
  }

  /** Returns the buffer that contains a slab. */
  view(slab: Slab): DataView {
    return this.#pageOf(slab).view;
  }

  /** Returns a slab's offset in that buffer, for an owner whose slabs all have `bytes`. */
  static startOf(slab: Slab, bytes: number): number {
    return (slab & PLACE_MASK) * bytes;
  }

  /** Returns a slab's offset in that buffer. */
  start(slab: Slab): number {
    return (slab & PLACE_MASK) * this.bytes(slab);
  }

  /** Returns the length of a slab. */
  bytes(slab: Slab): number {
    return this.#pageOf(slab).slabBytes;
  }

  /** Returns a slab's bytes from `start` on, `count` bytes or as many as there are, without copying them. */
  bytesOf(slab: Slab, start: number, count: number): Uint8Array {
    const from = this.start(slab) + start;
    return bytesOf(this.view(slab), from, from + Math.min(count, this.bytes(slab) - start));
  }

  /** Returns a slab of the smallest size that holds `bytes` (at most the largest size). Its content is undefined. */
  take(bytes: number): Slab {
    this.settle();
    const open = this.#openFor(Math.min(Math.max(bytes, MIN_SLAB_BYTES), MAX_SLAB_BYTES));
    let page = open.last();
    if (page === undefined) {
      page = this.#newPage(open.slabBytes);
      open.add(page);
    } else if (page.used === 0) open.idleBytes -= page.bytes;
    const slab = page.take(this.#views.lastId);
    if (page.isFull) open.remove(page);
    return slab;
  }

  /** Takes back a slab that is no longer referred to. */
  give(slab: Slab): void {
    const page = this.#pageOf(slab);
    const open = this.#openFor(page.slabBytes);
    if (page.isFull) open.add(page);
    page.give(slab);
    if (page.used > 0) return;
    if (open.idleBytes + page.bytes > IDLE_BYTES_PER_SIZE) {
      open.remove(page);
      this.#pages[page.number] = undefined;
      this.allocatedBytes -= page.bytes;
      this.#freeNumbers.push(page.number);
    } else open.idleBytes += page.bytes;
  }

  /** Takes back a slab to which views may refer. It is not reused before all of these views are closed. */
  lend(slab: Slab): void {
    const lastView = this.#views.lastId;
    if (this.#isReferenced(slab, lastView)) this.#lent.push({ slab, lastView });
    else this.give(slab);
  }

  /**
   * Called when a view has been closed. Slabs to which only that view referred become free, even if other views are
   * open. Otherwise each snapshot taken during a backup of several hours would retain another copy of everything that
   * changes.
   *
   * If there are many slabs, most of them are reclaimed by the next calls of `take` and `settle`: reclaiming a hundred
   * thousand at once would block the node for a tenth of a second.
   */
  endLoans(): void {
    this.#due = this.#due.length === 0 ? this.#lent : this.#due.concat(this.#lent);
    this.#lent = [];
    this.#settle(LOANS_AT_ONCE);
    if (this.#due.length > 0) unsettled.add((this.#weakly ??= new WeakRef(this)));
  }

  /**
   * Reclaims the slabs of all closed views in this process. This is for a node whose memory is full: it refuses the
   * commands that would reclaim them in passing, so what was removed during a snapshot would stay for good.
   */
  static settleAll(): void {
    for (const weakly of unsettled) {
      const pool = weakly.deref();
      if (pool !== undefined) pool.#settle(Infinity);
    }
    unsettled.clear();
  }

  /** Reclaims a few slabs of views that have been closed. Cheap if there are none. */
  settle(): void {
    if (this.#due.length > 0) this.#settle(LOANS_IN_PASSING);
  }

  #settle(count: number): void {
    for (; count > 0; count--) {
      const loan = this.#due.pop();
      if (loan === undefined) return;
      if (this.#isReferenced(loan.slab, loan.lastView)) this.#lent.push(loan);
      else this.give(loan.slab);
    }
  }

  #isReferenced(slab: Slab, lastView: number): boolean {
    return this.#views.anyOpen(this.#pageOf(slab).takenAt(slab), lastView);
  }

  #pageOf(slab: Slab): Page {
    return this.#pages[slab >>> PLACE_BITS]!;
  }

  /** Returns the list of open pages with the smallest slabs that hold `bytes`. */
  #openFor(bytes: number): OpenPages {
    return this.#open[32 - Math.clz32(bytes - 1) - SMALLEST_SHIFT]!;
  }

  #newPage(slabBytes: number): Page {
    const page = new Page(this.#freeNumbers.pop() ?? this.#pages.length, slabBytes);
    this.#pages[page.number] = page;
    this.allocatedBytes += page.bytes;
    return page;
  }
}
