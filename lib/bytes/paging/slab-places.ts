import { copyOf } from '../../../protocol/byte-writer.ts';
import { type Address, BANK } from './page-record.ts';
import type { Slab } from './slab-sizes.ts';

const SEGMENT_BITS = 13;
const SEGMENT_SLABS = 1 << SEGMENT_BITS;
const MASK = SEGMENT_SLABS - 1;
const MIN_SLABS = 64;
/** Size of a slab's frame, address and size class. */
export const PLACE_BYTES = 9;

/**
 * For each slab of a pool: where it is in memory, where on disk, and how large it is.
 *
 * It grows by segments as large as the cache's chunks, so that it gets the memory that the cache gives up for it. One large
 * array would get new memory from the system, twice its size while it grows, and the allocator would keep what the cache
 * has freed: with 6 GiB of values, the kernel then kills a node of 512 MiB.
 */
export class SlabPlaces {
  /** How many slabs there is space for. */
  length = 0;
  readonly #frames: Int32Array[] = [];
  readonly #addresses: Uint32Array[] = [];
  readonly #sizeClasses: Uint8Array[] = [];
  /** The upper bits of addresses. A segment has them only once it needs them, beyond 128 GiB of files. */
  readonly #banks = new Map<number, Uint8Array>();
  #hasBanks = false;

  frame(slab: Slab): number {
    return this.#frames[slab >>> SEGMENT_BITS]![slab & MASK]!;
  }

  setFrame(slab: Slab, frame: number): void {
    this.#frames[slab >>> SEGMENT_BITS]![slab & MASK] = frame;
  }

  address(slab: Slab): Address {
    const low = this.#addresses[slab >>> SEGMENT_BITS]![slab & MASK]!;
    return this.#hasBanks ? low + BANK * (this.#banks.get(slab >>> SEGMENT_BITS)?.[slab & MASK] ?? 0) : low;
  }

  setAddress(slab: Slab, address: Address): void {
    this.#addresses[slab >>> SEGMENT_BITS]![slab & MASK] = address;
    if (this.#hasBanks || address >= BANK) this.#setBank(slab, Math.floor(address / BANK));
  }

  sizeClass(slab: Slab): number {
    return this.#sizeClasses[slab >>> SEGMENT_BITS]![slab & MASK]!;
  }

  setSizeClass(slab: Slab, sizeClass: number): void {
    this.#sizeClasses[slab >>> SEGMENT_BITS]![slab & MASK] = sizeClass;
  }

  /** Makes space for more slabs. The first segment begins small, because most pools stay small. */
  grow(): void {
    const segment = this.length >>> SEGMENT_BITS;
    const slabs = Math.min(Math.max(2 * this.length, MIN_SLABS), SEGMENT_SLABS);
    this.#frames[segment] = filled(new Int32Array(slabs), this.#frames[segment]);
    this.#addresses[segment] = filled(new Uint32Array(slabs), this.#addresses[segment]);
    this.#sizeClasses[segment] = filled(new Uint8Array(slabs), this.#sizeClasses[segment]);
    this.length = segment * SEGMENT_SLABS + slabs;
  }

  /** Returns the size classes of the first `count` slabs as they are now. */
  copySizeClasses(count: number): SizeClasses {
    return new SizeClasses(
      this.#sizeClasses.map((segment) => copyOf(segment)),
      count,
    );
  }

  #setBank(slab: Slab, bank: number): void {
    const segment = slab >>> SEGMENT_BITS;
    if (!this.#banks.has(segment)) {
      if (bank === 0) return;
      this.#banks.set(segment, new Uint8Array(SEGMENT_SLABS));
      this.#hasBanks = true;
    }
    this.#banks.get(segment)![slab & MASK] = bank;
  }
}

export class SizeClasses {
  readonly length: number;
  readonly #segments: readonly Uint8Array[];

  constructor(segments: readonly Uint8Array[], length: number) {
    this.#segments = segments;
    this.length = length;
  }

  get(slab: Slab): number {
    return this.#segments[slab >>> SEGMENT_BITS]![slab & MASK]!;
  }

  set(slab: Slab, sizeClass: number): void {
    this.#segments[slab >>> SEGMENT_BITS]![slab & MASK] = sizeClass;
  }
}

function filled<T extends Int32Array | Uint32Array | Uint8Array>(array: T, from: T | undefined): T {
  if (from !== undefined) array.set(from);
  return array;
}
