import { type Chunk, NO_SLAB } from './paging/chunk.ts';
import type { Slab } from './paging/slab-sizes.ts';

/**
 * Tells `wiper` what is in use of each slab that the owner has at the first step, or replaces the slab. Returns false if
 * a bad page has hidden some.
 */
export type Survey = (wiper: SlabWiper) => Generator<void, boolean, undefined>;

const PAGE = 0xffff_ffff;

/**
 * Zeroes the parts of a pool's slabs that are not in use, during a vacuum. They hold what was removed from the slab, or
 * what its memory was used for before. No byte moves, so no reader notices.
 */
export class SlabWiper {
  /** For each slab: how many bytes at its start are in use, or `PAGE`. 0: nothing is to be wiped. */
  readonly #used: Uint32Array;
  #wipePage: (page: Uint8Array) => void = () => undefined;

  /** `numbers`: how many the pool has given out. Later slabs begin as zeros. */
  constructor(numbers: number) {
    this.#used = new Uint32Array(numbers);
  }

  /** For a slab that never changes. */
  noteValue(slab: Slab, usedBytes: number): void {
    this.#used[slab] = usedBytes;
  }

  /** For a slab whose own content says which bytes are in use. All pages of a pool have the same `wipe`. */
  notePage(slab: Slab, wipe: (page: Uint8Array) => void): void {
    this.#used[slab] = PAGE;
    this.#wipePage = wipe;
  }

  /** Called for a slab that has just been taken. */
  clear(slab: Slab, bytes: Uint8Array): void {
    if (slab < this.#used.length) this.#used[slab] = 0;
    bytes.fill(0);
  }

  /** Returns `bytes`, the whole slab. */
  wipe(slab: Slab, bytes: Uint8Array): Uint8Array {
    const used = this.#used[slab] ?? 0;
    if (used === PAGE) this.#wipePage(bytes);
    else if (used > 0) bytes.fill(0, used);
    return bytes;
  }

  /** Also wipes the free places, or the next slabs there would write the old content to disk again. */
  wipeChunk({ capacity, memory, slabBytes, slabs }: Chunk): void {
    for (let place = 0; place < capacity; place++) {
      const bytes = memory.subarray(place * slabBytes, (place + 1) * slabBytes);
      const slab = slabs[place] ?? NO_SLAB;
      if (slab === NO_SLAB) bytes.fill(0);
      else this.wipe(slab, bytes);
    }
  }
}
