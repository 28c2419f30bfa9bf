import type { OpenViews } from '../open-views.ts';
import type { Slab, SlabPool } from '../slab-pool.ts';
import {
  appendCells,
  CELL_HEADER_BYTES,
  cellAt,
  cellBytesAt,
  childAt,
  CHILD_BYTES,
  clearPage,
  compact,
  copyPage,
  countOf,
  insertCell,
  keyBytesAt,
  PAGE_BYTES,
  removeCell,
  ROOM_BYTES,
  search,
  setChild,
  setStamp,
  SLOT_BYTES,
  splitPoint,
  stampOf,
  usedBytes,
  wipePage,
} from './page.ts';
import { copyOfKey, shortestAbove, shortestBetween } from './separator-keys.ts';

/** Pages with fewer bytes in use are merged with a neighbour, if the result leaves some space for new entries. */
const SPARSE_BYTES: number = Math.floor(ROOM_BYTES / 3);
const JOINED_BYTES: number = Math.floor((ROOM_BYTES * 3) / 4);

/**
 * Keys in random order are hardly ever in the leaf of the last search. After this many misses in a row, only
 * one search in this many tries that leaf first. The number is prime, so that the try does not always fall on
 * the same step of a repeated command.
 */
const MISSES = 7;

/** Above all keys. */
const LAST_KEY = new DataView(new Uint8Array(PAGE_BYTES).fill(0xff).buffer);

/** The parts of a tree that readers use. A view has a copy of them that never changes. */
export interface TreeRoot {
  readonly root: Slab;
  /** Number of levels above the leaves. */
  readonly height: number;
  /** Number of changes that may have moved an entry. */
  readonly changes: number;
}

/**
 * A B+ tree of pages. `open` finds the place for a change and makes all pages on the path to it writable, by copying
 * those that an open view may refer to. So a view is opened in constant time, and each page is copied at most once for
 * it.
 */
export class PageTree implements TreeRoot {
  root: Slab;
  height = 0;
  changes = 0;
  /** The leaf that the last search found. */
  page: DataView;
  base: number;
  readonly #pool: SlabPool;
  readonly #views: OpenViews;
  /** The pages from the root to that leaf, and in each the index of the cell whose child comes next. */
  readonly #path: Slab[] = [];
  readonly #at: number[] = [];
  /** The epoch in which the path was found; −1: it has changed. */
  #pathAt = -1;
  /**
   * Whether the path's pages were writable in that epoch: no view referred to them, and they had no copy on
   * disk.
   */
  #isOwned = false;
  /** Index of the last search's key in the leaf. */
  #near = 0;
  /** Whether that leaf is the first or the last one. Jobs and times are taken and added there, without a search from the root. */
  #isFirst = false;
  #isLast = false;
  /** That leaf is too full to be merged unless it has fewer bytes in use. */
  #sparseBytes = 0;
  /** Number of searches in a row whose key was not in the leaf of the previous search. */
  #misses = 0;

  constructor(pool: SlabPool, views: OpenViews) {
    this.#pool = pool;
    this.#views = views;
    this.root = this.#newPage();
    this.page = pool.view(this.root);
    this.base = baseOf(pool, this.root);
  }

  /** Frees the page of this empty tree. Call `replant` before anything else. */
  uproot(): void {
    this.#pool.give(this.root);
  }

  /** Continues with the pages of a snapshot, or as an empty tree. */
  replant(root: Slab = this.#newPage(), height = 0): void {
    this.root = root;
    this.height = height;
    this.changes++;
    this.#pathAt = -1;
  }

  /** Finds a key. Returns its index in the leaf, or the complement of the index at which it would be inserted. */
  find(key: DataView, start: number, end: number): number {
    return this.#find(key, start, end, false);
  }

  /** Finds the first key that is not below this one. Returns its index in the leaf, or −1 if there is none. */
  seek(key: DataView, start: number, end: number): number {
    const found = this.#find(key, start, end, false);
    const index = found >= 0 ? found : ~found;
    if (index < countOf(this.page, this.base)) return index;
    while (this.#toNextLeaf()) if (countOf(this.page, this.base) > 0) return 0;
    return -1;
  }

  /** Moves to the leaf that follows, by the key that separates the two. Returns false if there is none. */
  #toNextLeaf(): boolean {
    const pool = this.#pool;
    for (let level = this.height - 1; level >= 0; level--) {
      const page = pool.view(this.#path[level]!);
      const base = baseOf(pool, this.#path[level]!);
      const index = this.#at[level]! + 1;
      if (index === countOf(page, base)) continue;
      const cell = cellAt(page, base, index);
      const from = cell + CELL_HEADER_BYTES;
      this.#descend(page, from, from + keyBytesAt(page, cell), false);
      return true;
    }
    return false;
  }

  /** Same as `find`, but afterwards the leaf may be changed. */
  open(key: DataView, start: number, end: number): number {
    this.#pool.settle();
    this.changes++;
    return this.#find(key, start, end, true);
  }

  #find(key: DataView, start: number, end: number, isToChange: boolean): number {
    if (this.#pathAt === this.#views.epoch && (this.#isOwned || !isToChange) && this.#misses <= MISSES) {
      const { page, base } = this;
      const index = search(page, base, key, start, end, this.#near);
      // A key below or above all of this leaf may belong to another.
      if (index >= 0 || ((this.#isFirst || index < ~0) && (this.#isLast || ~index < countOf(page, base)))) {
        this.#misses = 0;
        this.#near = index < 0 ? ~index : index;
        return index;
      }
    }
    return this.#descend(key, start, end, isToChange);
  }

  #descend(key: DataView, start: number, end: number, isToChange: boolean): number {
    const { newest, epoch } = this.#views;
    if (++this.#misses === 2 * MISSES) this.#misses = MISSES;
    const pool = this.#pool;
    let slab = isToChange ? this.#own(this.root) : this.root;
    this.root = slab;
    let page = pool.view(slab);
    let base = baseOf(pool, slab);
    this.#path[0] = slab;
    this.#isFirst = this.#isLast = true;
    for (let level = 0; level < this.height; level++) {
      const index = childIndex(search(page, base, key, start, end));
      if (index >= 0) this.#isFirst = false;
      if (index < countOf(page, base) - 1) this.#isLast = false;
      const child = childAt(page, base, index);
      slab = isToChange ? this.#own(child) : child;
      if (slab !== child) setChild(page, base, index, slab);
      this.#at[level] = index;
      this.#path[level + 1] = slab;
      page = pool.view(slab);
      base = baseOf(pool, slab);
    }
    this.page = page;
    this.base = base;
    this.#pathAt = epoch;
    this.#isOwned = isToChange || (newest === 0 && !pool.hasSpilled);
    this.#sparseBytes = SPARSE_BYTES;
    const index = search(page, base, key, start, end);
    this.#near = index < 0 ? ~index : index;
    return index;
  }

  /** Returns the leaf for a key, or −1 if it or a page above it is not `isAtHand`. It loads nothing. */
  leafAtHand(key: DataView, start: number, end: number): Slab {
    const pool = this.#pool;
    let slab = this.root;
    for (let level = 0; pool.isAtHand(slab); level++) {
      if (level === this.height) return slab;
      const page = pool.view(slab);
      const base = baseOf(pool, slab);
      slab = childAt(page, base, childIndex(search(page, base, key, start, end)));
    }
    return -1;
  }

  /** During `Pager.prefetch`, asks for `count` leaves from the one for `key` on, as far as they have the same parent. */
  wantLeaves(key: DataView, count: number): void {
    const pool = this.#pool;
    let slab = this.root;
    for (let level = 1; pool.isAtHand(slab) && level <= this.height; level++) {
      const [page, base] = [pool.view(slab), baseOf(pool, slab)];
      const index = childIndex(search(page, base, key, 0, key.byteLength));
      const end = level < this.height ? index : Math.min(index + count, countOf(page, base));
      for (let next = index + 1; next < end; next++) pool.isAtHand(childAt(page, base, next));
      slab = childAt(page, base, index);
    }
  }

  /**
   * Splits the leaf that `open` found because it has no space for a cell at `index`. Inserts the cell into the correct
   * half. Returns the cell's offset in `page`.
   */
  splitLeaf(index: number, key: DataView, start: number, end: number, tailBytes: number): number {
    const { page: left, base: leftBase, height } = this;
    this.#pathAt = -1;
    const right = this.#newPage();
    const page = this.#pool.view(right);
    const base = baseOf(this.#pool, right);
    const count = countOf(left, leftBase);
    const middle = splitPoint(left, leftBase, index, CELL_HEADER_BYTES + end - start + tailBytes);
    const isRight = index > middle || middle === count;
    let separator: DataView;
    if (middle === count) separator = shortestAbove(left, cellAt(left, leftBase, count - 1), key, start, end);
    else {
      appendCells(page, base, left, leftBase, middle, count);
      const cell = cellAt(page, base, 0);
      const from = cell + CELL_HEADER_BYTES;
      const to = from + keyBytesAt(page, cell);
      separator =
        index === middle
          ? shortestBetween(key, start, end, page, from, to)
          : shortestAbove(left, cellAt(left, leftBase, middle - 1), page, from, to);
      compact(left, leftBase, middle);
    }
    this.#addChild(height - 1, separator, right);
    if (isRight) {
      this.page = page;
      this.base = base;
      index -= middle;
    }
    return insertCell(this.page, this.base, index, key, start, end, tailBytes);
  }

  /** Removes a cell of the leaf that `open` found. */
  removeFromLeaf(index: number): void {
    if (removeCell(this.page, this.base, index) < this.#sparseBytes) this.#shrink(this.height);
  }

  /**
   * Moves as many entries as fit into the leaf for `key`, from the next leaf under the same parent. Returns
   * the key at which that next leaf now begins; null if it has been emptied and removed, or if there is none.
   */
  fillLeaf(key: DataView): DataView | null {
    this.open(key, 0, key.byteLength);
    const pool = this.#pool;
    const { page, base } = this;
    const level = this.height - 1;
    const parent = pool.view(this.#path[level]!);
    const parentBase = baseOf(pool, this.#path[level]!);
    const between = this.#at[level]! + 1;
    if (between === countOf(parent, parentBase)) return null;
    const right = this.#own(childAt(parent, parentBase, between));
    const [rightPage, rightBase] = [pool.view(right), baseOf(pool, right)];
    const count = countOf(rightPage, rightBase);
    let moved = 0;
    for (let room = ROOM_BYTES - usedBytes(page, base); moved < count; moved++)
      if ((room -= cellBytesAt(rightPage, cellAt(rightPage, rightBase, moved)) + SLOT_BYTES) < 0) break;
    this.#pathAt = -1;
    compact(page, base);
    appendCells(page, base, rightPage, rightBase, 0, moved);
    removeCell(parent, parentBase, between);
    if (moved === count) {
      pool.deferFree(right);
      this.#shrink(level);
      return null;
    }
    for (; moved > 0; moved--) removeCell(rightPage, rightBase, 0);
    const first = cellAt(rightPage, rightBase, 0);
    const from = first + CELL_HEADER_BYTES;
    const last = cellAt(page, base, countOf(page, base) - 1);
    const separator = shortestAbove(page, last, rightPage, from, from + keyBytesAt(rightPage, first));
    this.#addChild(level, separator, right);
    return separator;
  }

  /** Adds an empty leaf for all keys from `key` on, which must be above all entries and separators. */
  appendLeaf(key: DataView): void {
    this.open(LAST_KEY, 0, LAST_KEY.byteLength);
    this.#pathAt = -1;
    this.#addChild(this.height - 1, key, this.#newPage());
  }

  /**
   * Called when no entry is left. Frees any remaining empty leaves, because a snapshot expects an empty map
   * to have only its root.
   */
  shed(): void {
    if (this.height === 0) return;
    const pool = this.#pool;
    const free = (slab: Slab, height: number): void => {
      if (height > 0 && !pool.isBad(slab))
        for (let index = -1; index < this.#cellsOf(slab); index++)
          free(this.#childOf(slab, index), height - 1);
      pool.deferFree(slab);
    };
    free(this.root, this.height);
    this.replant();
  }

  /** Takes the page at `height` on the way to `key` out of the tree, with all below it. None of them is read or freed. */
  cut(key: DataView, height: number): void {
    if (height === this.height) {
      this.replant();
      return;
    }
    const pool = this.#pool;
    const last = this.height - height - 1;
    this.changes++;
    this.#pathAt = -1;
    this.#path[0] = this.root = this.#own(this.root);
    for (let level = 0; level <= last; level++) {
      const [page, base] = [pool.view(this.#path[level]!), baseOf(pool, this.#path[level]!)];
      const index = (this.#at[level] = childIndex(search(page, base, key, 0, key.byteLength)));
      if (level < last)
        setChild(page, base, index, (this.#path[level + 1] = this.#own(childAt(page, base, index))));
    }
    this.#dropChild(last);
  }

  /** Returns a page that may be changed: `slab` itself, or a copy that replaces it because a view may refer to it. */
  #own(slab: Slab): Slab {
    const pool = this.#pool;
    const { newest } = this.#views;
    if (newest !== 0 && stampOf(pool.view(slab), baseOf(pool, slab)) < newest && pool.takenAt(slab) < newest)
      return this.#copy(slab);
    pool.willChange(slab);
    return slab;
  }

  #copy(slab: Slab): Slab {
    const pool = this.#pool;
    const copy = pool.allocate(PAGE_BYTES);
    const page = pool.view(copy);
    copyPage(pool.view(slab), baseOf(pool, slab), page, baseOf(pool, copy));
    // A running vacuum has surveyed only the original page, and would not wipe the copy.
    if (pool.wiper !== null) wipePage(pool.bytesOf(copy, 0, PAGE_BYTES));
    setStamp(page, baseOf(pool, copy), this.#views.lastId);
    pool.deferFree(slab, stampOf(pool.view(slab), baseOf(pool, slab)));
    return copy;
  }

  #newPage(): Slab {
    const slab = this.#pool.allocate(PAGE_BYTES);
    clearPage(this.#pool.view(slab), baseOf(this.#pool, slab), this.#views.lastId);
    return slab;
  }

  /** Adds a child, which has the keys from `separator` on, to the page at `level`, after the child on the path. */
  #addChild(level: number, separator: DataView, child: Slab): void {
    const pool = this.#pool;
    const keyBytes = separator.byteLength;
    if (level < 0) {
      const root = this.#newPage();
      setChild(pool.view(root), baseOf(pool, root), -1, this.root);
      writeChild(pool.view(root), baseOf(pool, root), 0, separator, child);
      this.root = root;
      this.height++;
      return;
    }
    const slab = this.#path[level]!;
    const index = this.#at[level]! + 1;
    const page = pool.view(slab);
    const base = baseOf(pool, slab);
    if (writeChild(page, base, index, separator, child)) return;
    // The cell in the middle moves up. Its child becomes the first one of the right half.
    const count = countOf(page, base);
    const middle = Math.min(splitPoint(page, base, index, CHILD_CELL_BYTES + keyBytes), count - 1);
    const right = this.#newPage();
    const rightPage = pool.view(right);
    const rightBase = baseOf(pool, right);
    const cell = cellAt(page, base, middle);
    const from = cell + CELL_HEADER_BYTES;
    const up = copyOfKey(page, from, from + keyBytesAt(page, cell));
    setChild(rightPage, rightBase, -1, childAt(page, base, middle));
    appendCells(rightPage, rightBase, page, base, middle + 1, count);
    compact(page, base, middle);
    this.#addChild(level - 1, up, right);
    const isDone =
      index <= middle
        ? writeChild(page, base, index, separator, child)
        : writeChild(rightPage, rightBase, index - middle - 1, separator, child);
    if (!isDone) throw new Error(`half a page has no space for a key of ${keyBytes} bytes`);
  }

  /** Restores the balance of the path's page at `level` after a removal. */
  #shrink(level: number): void {
    const slab = this.#path[level]!;
    const page = this.#pool.view(slab);
    const base = baseOf(this.#pool, slab);
    const used = usedBytes(page, base);
    if (used >= SPARSE_BYTES) return;
    if (level === 0) this.#lowerRoot();
    else if (used === 0 && level === this.height) {
      if (this.#hasBadHeir()) return;
      this.#pathAt = -1;
      this.#pool.deferFree(slab);
      this.#dropChild(level - 1);
    } else this.#join(level);
  }

  /**
   * Whether a bad page would inherit the key range of the path's leaf. The leaf is then kept although it is
   * empty. Otherwise the range of one lost page of running jobs would grow to cover all queues as soon as the
   * other jobs had ended.
   */
  #hasBadHeir(): boolean {
    const pool = this.#pool;
    if (pool.pager?.files?.mayHaveEmptyLeaves !== true || pool.pager.bad.count === 0) return false;
    let level = this.#path.findLastIndex((slab, at) => at < this.height && this.#cellsOf(slab) > 0);
    if (level < 0) return false;
    const index = this.#at[level]!;
    let heir = this.#childOf(this.#path[level]!, index < 0 ? 0 : index - 1);
    while (++level < this.height && !pool.isBad(heir))
      heir = this.#childOf(heir, index < 0 ? -1 : this.#cellsOf(heir) - 1);
    return pool.isBad(heir);
  }

  #cellsOf(slab: Slab): number {
    return countOf(this.#pool.view(slab), baseOf(this.#pool, slab));
  }

  #childOf(slab: Slab, index: number): Slab {
    return childAt(this.#pool.view(slab), baseOf(this.#pool, slab), index);
  }

  /** Removes inner pages at the root that have only one child. */
  #lowerRoot(): void {
    while (this.height > 0) {
      const slab = this.root;
      const page = this.#pool.view(slab);
      if (countOf(page, baseOf(this.#pool, slab)) > 0) return;
      this.root = childAt(page, baseOf(this.#pool, slab), -1);
      this.height--;
      this.#pathAt = -1;
      this.#pool.deferFree(slab);
    }
  }

  /** Removes the child on the path from the page at `level`. */
  #dropChild(level: number): void {
    const slab = this.#path[level]!;
    const page = this.#pool.view(slab);
    const base = baseOf(this.#pool, slab);
    const index = this.#at[level]!;
    if (countOf(page, base) > 0) {
      if (index < 0) setChild(page, base, -1, childAt(page, base, 0));
      removeCell(page, base, Math.max(index, 0));
      // A neighbour inherits the range without being changed, and so do the pages along its edge.
      if (this.#pool.hasSpilled)
        this.#noteHeirs(childAt(page, base, Math.max(index, 0) - 1), level + 1, index < 0);
      this.#shrink(level);
      return;
    }
    this.#pool.deferFree(slab);
    if (level > 0) this.#dropChild(level - 1);
    else {
      this.root = this.#newPage();
      this.height = 0;
    }
  }

  #noteHeirs(slab: Slab, level: number, isLeftEdge: boolean): void {
    const pool = this.#pool;
    const isKnown = level === this.height || pool.isInMemory(slab);
    pool.pager?.files?.noteMove(isKnown ? pool.addressOf(slab) : null);
    if (isKnown && level < this.height)
      this.#noteHeirs(this.#childOf(slab, isLeftEdge ? -1 : this.#cellsOf(slab) - 1), level + 1, isLeftEdge);
  }

  /** Merges the sparse page at `level` with a neighbour under the same parent, if both fit into one page. */
  #join(level: number): void {
    const pool = this.#pool;
    const parentSlab = this.#path[level - 1]!;
    const parent = pool.view(parentSlab);
    const parentBase = baseOf(pool, parentSlab);
    if (countOf(parent, parentBase) === 0) return;
    /** The cell that separates the two pages. */
    const between = Math.max(this.#at[level - 1]!, 0);
    const leftBefore = childAt(parent, parentBase, between - 1);
    const right = childAt(parent, parentBase, between);
    // Merging is optional, and a removal beside a lost page must not fail for it.
    if (pool.isBad(leftBefore) || pool.isBad(right)) return;
    const rightPage = pool.view(right);
    const rightBase = baseOf(pool, right);
    const cell = cellAt(parent, parentBase, between);
    const keyBytes = keyBytesAt(parent, cell);
    const isInner = level < this.height;
    const bytes =
      usedBytes(pool.view(leftBefore), baseOf(pool, leftBefore)) +
      usedBytes(rightPage, rightBase) +
      (isInner ? CHILD_CELL_BYTES + keyBytes : 0);
    // The cached path stays valid if nothing is merged. That is common: for a third of its removals, the
    // first leaf of a queue is sparse beside a full neighbour.
    if (bytes > JOINED_BYTES) {
      if (!isInner)
        this.#sparseBytes = Math.max(1, usedBytes(this.page, this.base) - (bytes - JOINED_BYTES) + 1);
      return;
    }
    this.#pathAt = -1;
    const left = this.#own(leftBefore);
    if (left !== leftBefore) setChild(parent, parentBase, between - 1, left);
    const page = pool.view(left);
    const base = baseOf(pool, left);
    compact(page, base);
    if (isInner) {
      const from = cell + CELL_HEADER_BYTES;
      const separator = copyOfKey(parent, from, from + keyBytes);
      writeChild(page, base, countOf(page, base), separator, childAt(rightPage, rightBase, -1));
    }
    appendCells(page, base, rightPage, rightBase, 0, countOf(rightPage, rightBase));
    pool.deferFree(right);
    removeCell(parent, parentBase, between);
    this.#shrink(level - 1);
  }
}

/** Returns the offset of a page in its buffer. */
export function baseOf(pool: SlabPool, slab: Slab): number {
  return pool.start(slab, PAGE_BYTES);
}

/** Returns the index of the cell whose child contains a key, given the result of `search` for that key. */
export function childIndex(found: number): number {
  return found >= 0 ? found : ~found - 1;
}

/** Size of a child in an inner page, without its key. */
const CHILD_CELL_BYTES: number = CELL_HEADER_BYTES + CHILD_BYTES + SLOT_BYTES;

/** Adds a child, which has the keys from `key` on, to an inner page. Returns false if there is no space. */
function writeChild(page: DataView, base: number, index: number, key: DataView, child: Slab): boolean {
  const cell = insertCell(page, base, index, key, 0, key.byteLength, CHILD_BYTES);
  if (cell >= 0) setChild(page, base, index, child);
  return cell >= 0;
}
