import type { Slab } from './paging/slab-sizes.ts';

const SEGMENT_BITS = 10;
const MASK = (1 << SEGMENT_BITS) - 1;

/**
 * `Chunk.takenAt` for slabs that are only on disk. Without it, all open views might refer to them, and a slow backup would
 * retain every value that is written and overwritten meanwhile. It has entries only while such a view is open.
 */
export class SpilledAges {
  /** The highest entry; 0 if there is none. */
  newest = 0;
  readonly #segments = new Map<number, Float64Array>();

  get(slab: Slab): number {
    return this.newest === 0 ? 0 : (this.#segments.get(slab >>> SEGMENT_BITS)?.[slab & MASK] ?? 0);
  }

  set(slab: Slab, takenAt: number): void {
    let segment = this.#segments.get(slab >>> SEGMENT_BITS);
    if (segment === undefined) {
      if (takenAt === 0) return;
      this.#segments.set(slab >>> SEGMENT_BITS, (segment = new Float64Array(MASK + 1)));
    }
    segment[slab & MASK] = takenAt;
    this.newest = Math.max(this.newest, takenAt);
  }

  clear(): void {
    this.newest = 0;
    this.#segments.clear();
  }
}
