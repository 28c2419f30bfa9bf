import { copyOf, viewOf } from '../../../protocol/byte-writer.ts';
import type { Slab, SlabPool } from '../slab-pool.ts';
import { CELL_HEADER_BYTES, cellAt, childAt, countOf, keyBytesAt, PAGE_BYTES } from './page.ts';

/* For work that goes through a whole tree in many steps. It reads copies of the pages, which no eviction invalidates. */

export const NO_KEY: Uint8Array = new Uint8Array(0);

export interface Root {
  readonly root: Slab;
  readonly height: number;
}

/** A page, and the keys that belong below it. */
export interface Branch {
  readonly slab: Slab;
  readonly height: number;
  readonly from: Uint8Array;
  readonly before: Uint8Array | null;
}

export function rootOf({ root, height }: Root): Branch {
  return { slab: root, height, from: NO_KEY, before: null };
}

/** Does not load the page into the cache. */
export function copyOfPage(pool: SlabPool, slab: Slab): DataView {
  return viewOf(copyOf(pool.bytesOf(slab, 0, PAGE_BYTES, true)));
}

export function keyAt(page: DataView, index: number, base = 0): Uint8Array {
  const cell = cellAt(page, base, index);
  return new Uint8Array(page.buffer, page.byteOffset + cell + CELL_HEADER_BYTES, keyBytesAt(page, cell));
}

export function childrenOf(page: DataView, { height, from, before }: Branch): Branch[] {
  const keys = Array.from({ length: countOf(page, 0) }, (_, index) => keyAt(page, index));
  return [from, ...keys].map((first, i) => ({
    slab: childAt(page, 0, i - 1),
    height: height - 1,
    from: first,
    before: keys[i] ?? before,
  }));
}
