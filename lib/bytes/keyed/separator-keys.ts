/**
 * The keys of inner pages. Each separates two pages and is as short as possible, so that an inner page has many
 * children.
 */
import { copyWords } from '../short-copy.ts';
import { CELL_HEADER_BYTES, keyBytesAt, PAGE_BYTES } from './page.ts';

/** Returns a copy of the shortest prefix of `key[start, end)` that is above the key of a cell. */
export function shortestAbove(
  page: DataView,
  cell: number,
  key: DataView,
  start: number,
  end: number,
): DataView {
  const from = cell + CELL_HEADER_BYTES;
  return shortestBetween(page, from, from + keyBytesAt(page, cell), key, start, end);
}

/** Returns a copy of the shortest prefix of the second key that is above the first one. */
export function shortestBetween(
  low: DataView,
  lowStart: number,
  lowEnd: number,
  high: DataView,
  start: number,
  end: number,
): DataView {
  let length = 0;
  while (
    lowStart + length < lowEnd &&
    start + length < end &&
    low.getUint8(lowStart + length) === high.getUint8(start + length)
  )
    length++;
  return copyOfKey(high, start, Math.min(start + length + 1, end));
}

/** Copies of keys are cut from this, because an `ArrayBuffer` for each would take longer than the rest of a split. */
let keyMemory = new ArrayBuffer(0);
let keyMemoryAt = 0;

/** Returns a copy of `page[start, end)`, which stays valid when the page changes. */
export function copyOfKey(page: DataView, start: number, end: number): DataView {
  if (keyMemoryAt + end - start > keyMemory.byteLength)
    [keyMemory, keyMemoryAt] = [new ArrayBuffer(PAGE_BYTES), 0];
  const copy = new DataView(keyMemory, keyMemoryAt, end - start);
  keyMemoryAt += end - start;
  copyWords(page, start, end, copy, 0);
  return copy;
}
