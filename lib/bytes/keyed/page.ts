import { viewOf } from '../../../protocol/byte-writer.ts';
import { copyWords } from '../short-copy.ts';

/**
 * One page of a B+ tree: sorted cells, found through a table of slots.
 * ```
 * | stamp u32 | count u16 | heap u16 | unused u16 | last u16 | child u32 | prefix u16 | 0 u16 | slot u32 … |  free  | cells … |
 * slot: | offset of the cell u16 | start u16 |
 * cell: | keyBytes u16 | tailBytes u16 | key … | tail … |
 * ```
 * All keys of a page share their first `prefix` bytes. The two bytes after the prefix are the key's `start`, with the
 * first one in the upper half. A search reads only the slots, which are adjacent in memory, and one or two cells.
 * Reading every cell that the search compares would take three times as long, because each read waits for memory.
 *
 * In a leaf, the tail is the entry's head and value. A mark in its length means that the value is stored elsewhere. In
 * an inner page, the tail is the number of a child page, whose keys are equal to or above the cell's key. The page
 * `child` has all keys below the first cell.
 *
 * `stamp` is the newest view at the time when the page was created, `heap` the offset at which the cells begin,
 * `unused` the size of removed cells among them, and `last` the index of the last insertion.
 *
 * Pages are parts of larger buffers, so each function takes the buffer and the page's offset in it.
 */
export const PAGE_BYTES = 4096;
/** Stamps saturate at this number when view numbers exceed it. */
export const MAX_STAMP = 0xffff_ffff;
const COUNT = 4;
const HEAP = 6;
const UNUSED = 8;
const LAST = 10;
const CHILD = 12;
const PREFIX = 16;
const SLOTS = 20;
export const CELL_HEADER_BYTES = 4;
export const SLOT_BYTES = 4;
/** Size of a tail in an inner page. */
export const CHILD_BYTES = 4;
/** Flag in the length of a tail. */
export const MARK = 0x8000;

/** Maximum size of a cell. Three such cells always fit into a page, so half a page has space for one more. */
export const MAX_CELL_BYTES: number = Math.floor((PAGE_BYTES - SLOTS) / 3) - SLOT_BYTES;
/** Maximum size of all cells of a page with their slots. */
export const ROOM_BYTES: number = PAGE_BYTES - SLOTS;

/** Longer values are stored outside the pages, so that a page holds enough entries. */
const MAX_VALUE_BYTES_IN_PAGE = 512;

export function isLongValue(keyBytes: number, headBytes: number, valueBytes: number): boolean {
  return (
    valueBytes > MAX_VALUE_BYTES_IN_PAGE ||
    CELL_HEADER_BYTES + keyBytes + headBytes + valueBytes > MAX_CELL_BYTES
  );
}

export function clearPage(page: DataView, base: number, stamp: number): void {
  setStamp(page, base, stamp);
  page.setUint16(base + COUNT, 0, true);
  page.setUint16(base + HEAP, PAGE_BYTES, true);
  page.setUint16(base + UNUSED, 0, true);
  page.setUint16(base + LAST, 0, true);
  page.setUint32(base + CHILD, 0, true);
  page.setUint32(base + PREFIX, 0, true);
}

export function stampOf(page: DataView, base: number): number {
  return page.getUint32(base, true);
}

export function setStamp(page: DataView, base: number, stamp: number): void {
  page.setUint32(base, Math.min(stamp, MAX_STAMP), true);
}

export function countOf(page: DataView, base: number): number {
  return page.getUint16(base + COUNT, true);
}

/** Size of all cells of a page with their slots. */
export function usedBytes(page: DataView, base: number): number {
  const heap = page.getUint16(base + HEAP, true);
  return PAGE_BYTES - heap - page.getUint16(base + UNUSED, true) + countOf(page, base) * SLOT_BYTES;
}

/** Returns the offset of a cell in the buffer. */
export function cellAt(page: DataView, base: number, index: number): number {
  return base + (page.getInt32(base + SLOTS + index * SLOT_BYTES, true) & 0xffff);
}

export function keyBytesAt(page: DataView, cell: number): number {
  return page.getUint16(cell, true);
}

export function markCell(page: DataView, cell: number): void {
  page.setUint16(cell + 2, page.getUint16(cell + 2, true) | MARK, true);
}

export function cellBytesAt(page: DataView, cell: number): number {
  const header = page.getInt32(cell, true);
  return CELL_HEADER_BYTES + (header & 0xffff) + ((header >>> 16) & ~MARK);
}

/** Returns the child of the cell `index`; for −1, the child with the keys below the first cell. */
export function childAt(page: DataView, base: number, index: number): number {
  if (index < 0) return page.getUint32(base + CHILD, true);
  return page.getUint32(childPlace(page, base, index), true);
}

export function setChild(page: DataView, base: number, index: number, child: number): void {
  page.setUint32(index < 0 ? base + CHILD : childPlace(page, base, index), child, true);
}

/**
 * Whether `PAGE_BYTES` arbitrary bytes look like an inner page. True for every inner page, but also for an
 * empty leaf, and for a leaf whose tails are all different and as long as a child's number.
 */
export function mayBeInnerPage(page: DataView, base: number): boolean {
  const count = countOf(page, base);
  if (SLOTS + count * SLOT_BYTES > PAGE_BYTES) return false;
  const end = base + PAGE_BYTES;
  let bytes = 0;
  for (let index = 0; index < count; index++) {
    const cell = cellAt(page, base, index);
    if (cell + CELL_HEADER_BYTES > end || page.getUint16(cell + 2, true) !== CHILD_BYTES) return false;
    if (cell + cellBytesAt(page, cell) > end) return false;
    bytes += cellBytesAt(page, cell) + SLOT_BYTES;
  }
  if (bytes !== usedBytes(page, base)) return false;
  if (childAt(page, base, -1) !== 0) return true;
  return new Set(Array.from({ length: count + 1 }, (_, i) => childAt(page, base, i - 1))).size > count;
}

function childPlace(page: DataView, base: number, index: number): number {
  const cell = cellAt(page, base, index);
  return cell + CELL_HEADER_BYTES + page.getUint16(cell, true);
}

/**
 * Returns the index of the cell with the key `key[start, end)`. If there is none, returns the complement of the index
 * at which it would be inserted. Checks the cell `near` and the next one first, because keys often arrive in order.
 */
export function search(
  page: DataView,
  base: number,
  key: DataView,
  start: number,
  end: number,
  near = 0,
): number {
  let high = page.getUint16(base + COUNT, true);
  if (high === 0) return ~0;
  if (near >= high) near = 0;
  const first = compare(key, start, end, page, cellAt(page, base, near));
  if (first === 0) return near;
  const prefix = page.getUint16(base + PREFIX, true);
  // The key does not have the prefix, so it is below all others or above them.
  if (shared < prefix) return first < 0 ? ~0 : ~high;
  const keyStart = startOf(key, start + prefix, end);
  let low = 0;
  if (first < 0) high = near;
  else low = near + 1;
  let middle = first > 0 && near > 0 ? low : (low + high) >>> 1;
  while (low < high) {
    const slot = page.getInt32(base + SLOTS + middle * SLOT_BYTES, true);
    let order = keyStart - (slot >>> 16);
    if (order === 0) order = compare(key, start, end, page, base + (slot & 0xffff), prefix);
    if (order === 0) return middle;
    if (order < 0) high = middle;
    else low = middle + 1;
    middle = (low + high) >>> 1;
  }
  return ~low;
}

/** Returns the two bytes of a key from `at` on. Bytes beyond its end count as zeros. */
function startOf(key: DataView, at: number, end: number): number {
  if (at + 2 <= end) return key.getUint16(at);
  return at < end ? key.getUint8(at) << 8 : 0;
}

/**
 * The second result of `compare`: the length of the prefix that the two keys have in common. Returning a pair would
 * allocate an object for each step of a search.
 */
let shared = 0;

/**
 * Returns a number below 0 if `key[start, end)` comes before the key of a cell, and above 0 if it comes after it. The
 * first `from` bytes are known to be equal.
 */
function compare(key: DataView, start: number, end: number, page: DataView, cell: number, from = 0): number {
  const length = end - start;
  const cellLength = page.getUint16(cell, true);
  const at = cell + CELL_HEADER_BYTES;
  const both = length < cellLength ? length : cellLength;
  if (both >= 4)
    for (let i = from; i < both; i += 4) {
      // The last word may overlap with bytes that are known to be equal.
      if (i > both - 4) i = both - 4;
      const ours = key.getInt32(start + i);
      const other = page.getInt32(at + i);
      if (ours === other) continue;
      shared = i + (Math.clz32(ours ^ other) >>> 3);
      return ours >>> 0 < other >>> 0 ? -1 : 1;
    }
  else
    for (let i = from; i < both; i++) {
      const order = key.getUint8(start + i) - page.getUint8(at + i);
      if (order === 0) continue;
      shared = i;
      return order;
    }
  shared = both;
  return length - cellLength;
}

/**
 * Inserts a cell at `index` with the key `key[start, end)`. Returns its offset in the buffer, or −1 if there is no
 * space. The caller must write the tail.
 */
export function insertCell(
  page: DataView,
  base: number,
  index: number,
  key: DataView,
  start: number,
  end: number,
  tailBytes: number,
): number {
  const keyBytes = end - start;
  const bytes = CELL_HEADER_BYTES + keyBytes + tailBytes;
  const count = page.getUint16(base + COUNT, true);
  const slotsEnd = SLOTS + (count + 1) * SLOT_BYTES;
  let heap = page.getUint16(base + HEAP, true);
  if (heap - bytes < slotsEnd) {
    if (heap + page.getUint16(base + UNUSED, true) - bytes < slotsEnd) return -1;
    compact(page, base);
    heap = page.getUint16(base + HEAP, true);
  }
  let prefix = page.getUint16(base + PREFIX, true);
  if (count === 0) page.setUint16(base + PREFIX, (prefix = keyBytes), true);
  // A key between two others has their prefix.
  else if (prefix > 0 && (index === 0 || index === count)) {
    compare(key, start, end, page, cellAt(page, base, index > 0 ? index - 1 : 0));
    if (shared < prefix) setPrefix(page, base, (prefix = shared));
  }
  heap -= bytes;
  const place = base + SLOTS + index * SLOT_BYTES;
  for (let at = base + slotsEnd - SLOT_BYTES; at > place; at -= SLOT_BYTES)
    page.setInt32(at, page.getInt32(at - SLOT_BYTES, true), true);
  page.setInt32(place, (startOf(key, start + prefix, end) << 16) | heap, true);
  page.setInt32(base + COUNT, (heap << 16) | (count + 1), true);
  page.setUint16(base + LAST, index, true);
  const cell = base + heap;
  page.setInt32(cell, (tailBytes << 16) | keyBytes, true);
  copyWords(key, start, end, page, cell + CELL_HEADER_BYTES);
  return cell;
}

/**
 * Gives the cell at `index` a tail of another size, without moving any slot. Its key and the first `keptBytes` of its tail
 * stay. Returns its new offset in the buffer, or −1 if the page would have to be compacted or split.
 */
export function resizeCell(
  page: DataView,
  base: number,
  index: number,
  keptBytes: number,
  tailBytes: number,
): number {
  const place = base + SLOTS + index * SLOT_BYTES;
  let cell = base + page.getUint16(place, true);
  const keyBytes = page.getUint16(cell, true);
  const bytes = CELL_HEADER_BYTES + keyBytes + tailBytes;
  let freed = cellBytesAt(page, cell);
  if (bytes <= freed) freed -= bytes;
  else {
    const heap = page.getUint16(base + HEAP, true) - bytes;
    if (heap < SLOTS + countOf(page, base) * SLOT_BYTES) return -1;
    copyWords(page, cell, cell + CELL_HEADER_BYTES + keyBytes + keptBytes, page, base + heap);
    cell = base + heap;
    page.setUint16(place, heap, true);
    page.setUint16(base + HEAP, heap, true);
  }
  page.setUint16(cell + 2, tailBytes, true);
  page.setUint16(base + UNUSED, page.getUint16(base + UNUSED, true) + freed, true);
  return cell;
}

/** Sets the length of the common prefix of a page's keys, and updates the slots. */
function setPrefix(page: DataView, base: number, prefix: number): void {
  page.setUint16(base + PREFIX, prefix, true);
  const end = base + SLOTS + countOf(page, base) * SLOT_BYTES;
  for (let slot = base + SLOTS; slot < end; slot += SLOT_BYTES) {
    const offset = page.getInt32(slot, true) & 0xffff;
    const key = base + offset + CELL_HEADER_BYTES;
    const start = startOf(page, key + prefix, key + page.getUint16(base + offset, true));
    page.setInt32(slot, (start << 16) | offset, true);
  }
}

/** Returns the `usedBytes` that are left. */
export function removeCell(page: DataView, base: number, index: number): number {
  const at = base + SLOTS + index * SLOT_BYTES;
  const offset = page.getUint16(at, true);
  const bytes = cellBytesAt(page, base + offset);
  const count = page.getUint16(base + COUNT, true) - 1;
  let heap = page.getUint16(base + HEAP, true);
  let unused = page.getUint16(base + UNUSED, true);
  if (offset === heap) heap += bytes;
  else page.setUint16(base + UNUSED, (unused += bytes), true);
  page.setInt32(base + COUNT, (heap << 16) | count, true);
  if (index < count) copyWords(page, at + SLOT_BYTES, base + SLOTS + (count + 1) * SLOT_BYTES, page, at);
  return PAGE_BYTES - heap - unused + count * SLOT_BYTES;
}

/**
 * Returns the index of the first cell to move to a new page when there is no space for a cell of `bytes` at `index`. If
 * the result is the end of the page, only the new cell goes to the new page.
 *
 * If keys are inserted in ascending order, such as 'job 101' and 'job 102' before 'job 2', the page is split after the
 * last of them. So such keys fill their pages, and do not leave them half empty.
 */
export function splitPoint(page: DataView, base: number, index: number, bytes: number): number {
  if (index !== page.getUint16(base + LAST, true) + 1) return middleOf(page, base);
  const count = countOf(page, base);
  if (index === count) return count;
  let left = bytes + SLOT_BYTES;
  for (let i = 0; i < index; i++) left += cellBytesAt(page, cellAt(page, base, i)) + SLOT_BYTES;
  return left <= ROOM_BYTES ? index : middleOf(page, base);
}

/**
 * Returns the index of the first cell of the second half of a page. The halves differ by at most one cell, and neither
 * is empty.
 */
function middleOf(page: DataView, base: number): number {
  const last = page.getUint16(base + COUNT, true) - 1;
  const half = usedBytes(page, base) / 2;
  let bytes = 0;
  for (let index = 0; index < last; index++) {
    const cell = cellBytesAt(page, cellAt(page, base, index)) + SLOT_BYTES;
    if (index > 0 && bytes + cell / 2 >= half) return index;
    bytes += cell;
  }
  return last;
}

export function copyPage(from: DataView, fromBase: number, to: DataView, base: number): void {
  bytesOf(to, base).set(bytesOf(from, fromBase));
}

/** Zeroes all of a page but its header, slots and cells. */
export function wipePage(bytes: Uint8Array): void {
  const page = viewOf(bytes);
  const cells = Uint16Array.from({ length: countOf(page, 0) }, (_, index) => cellAt(page, 0, index)).sort();
  let end = SLOTS + cells.length * SLOT_BYTES;
  for (const cell of cells) {
    if (cell > end) bytes.fill(0, end, cell);
    end = cell + cellBytesAt(page, cell);
  }
  bytes.fill(0, end);
}

function bytesOf(page: DataView, base: number): Uint8Array {
  return new Uint8Array(page.buffer, page.byteOffset + base, PAGE_BYTES);
}

/** Appends the cells `[first, end)` of another page, whose keys are higher. There must be space for them. */
export function appendCells(
  page: DataView,
  base: number,
  from: DataView,
  fromBase: number,
  first: number,
  end: number,
): void {
  let heap = page.getUint16(base + HEAP, true);
  let count = page.getUint16(base + COUNT, true);
  for (let index = first; index < end; index++, count++) {
    const cell = cellAt(from, fromBase, index);
    const bytes = cellBytesAt(from, cell);
    heap -= bytes;
    copyWords(from, cell, cell + bytes, page, base + heap);
    page.setInt32(base + SLOTS + count * SLOT_BYTES, heap, true);
  }
  page.setUint16(base + HEAP, heap, true);
  page.setUint16(base + COUNT, count, true);
  if (count === 0) return;
  // All keys are sorted, so their common prefix is that of the first and the last one.
  const start = cellAt(page, base, 0) + CELL_HEADER_BYTES;
  const keyEnd = start + page.getUint16(start - CELL_HEADER_BYTES, true);
  compare(page, start, keyEnd, page, cellAt(page, base, count - 1));
  setPrefix(page, base, shared);
}

const scratch = new DataView(new ArrayBuffer(PAGE_BYTES));

/** Keeps the cells before `end`, and reclaims the space of all others. */
export function compact(page: DataView, base: number, end: number = countOf(page, base)): void {
  copyPage(page, base, scratch, 0);
  page.setUint16(base + COUNT, 0, true);
  page.setUint16(base + HEAP, PAGE_BYTES, true);
  page.setUint16(base + UNUSED, 0, true);
  appendCells(page, base, scratch, 0, 0, end);
}
