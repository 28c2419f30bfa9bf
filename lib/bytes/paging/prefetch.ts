import { MAX_READS } from './page-device.ts';
import type { PageFiles } from './page-files.ts';
import { type Address, positionOf } from './page-record.ts';
import { planReads, slabIn, type WantedRecord } from './read-plan.ts';
import type { Slab } from './slab-sizes.ts';

/** How many commands, queries, timers or jobs are looked at in advance. */
export const PREFETCH_GROUP: number = MAX_READS;
/** A larger slab takes longer to copy than to find, and a group of them would crowd the cache. */
const MAX_SLAB_BYTES = 16 * 1024;

export interface PrefetchingPool {
  isInMemory(slab: Slab): boolean;
  load(slab: Slab, bytes: Uint8Array): void;
}

interface Wanted extends WantedRecord {
  readonly pool: PrefetchingPool;
  readonly slab: Slab;
}

/**
 * Loads slabs that will be needed soon, many with one request. A command that misses waits for the page thread to wake up
 * and for the disk, one read after the other; here the thread wakes once, and the disk works on several reads at a time.
 * Whatever is left out or damaged is read again by the command that needs it, so answers never depend on this.
 */
export class Prefetch {
  /** How many reads the device was asked for. */
  reads = 0;
  /** Is told of each slab that is asked for. */
  onWanted: ((address: Address) => void) | undefined;
  readonly #files: PageFiles;
  #wanted: Wanted[] = [];

  constructor(files: PageFiles) {
    this.#files = files;
  }

  want(pool: PrefetchingPool, slab: Slab, address: Address, bytes: number): void {
    this.onWanted?.(address);
    // The rest of a file is still in memory.
    if (bytes <= MAX_SLAB_BYTES && positionOf(address) < this.#files.fileOf(address).writtenBytes)
      this.#wanted.push({ pool, slab, address, bytes });
  }

  /** Loads what is wanted, as far as one request goes, and forgets the rest. Returns how many slabs it has loaded. */
  fetch(): number {
    const reads = planReads(this.#files, this.#wanted);
    this.#wanted = [];
    if (reads.length === 0) return 0;
    this.reads += reads.length;
    let loaded = 0;
    for (const [i, found] of this.#files.device.readMany(reads).entries()) {
      for (const record of reads[i]!.records) {
        const { pool, slab } = record;
        const bytes = pool.isInMemory(slab) ? null : slabIn(found, reads[i]!, record);
        if (bytes === null) continue;
        pool.load(slab, bytes);
        loaded++;
      }
    }
    return loaded;
  }
}

/** What `ListPrefetch` needs of a `Pager`. */
export interface PrefetchingPager {
  readonly reads: number;
  prefetch(announce: () => void): void;
}

/** Paces the prefetching for a list whose items are handled in order. It does nothing as long as nothing is read. */
export class ListPrefetch {
  /** The pager's reads before the last group was fetched, and how many items of that group are left. */
  #reads = 0;
  #left = 0;

  /** Call this before each item. Returns whether the next group should be fetched. */
  isDue(pager: PrefetchingPager | null): boolean {
    if (this.#left > 0) this.#left--;
    return this.#left === 0 && pager !== null && pager.reads !== this.#reads;
  }

  fetch<Item>(pager: PrefetchingPager, group: readonly Item[], announce: (item: Item) => void): void {
    this.#reads = pager.reads;
    this.#left = group.length;
    if (group.length > 1) pager.prefetch(() => group.forEach(announce));
  }
}
