import { FileScan } from './file-scan.ts';
import type { PageFile, PageFiles } from './page-files.ts';
import type { PoolList } from './pool-list.ts';

/** Fills the cache in the background, from the files of the last snapshot that was restored. */
export class CacheWarmer {
  readonly #pools: PoolList;
  /** The files that are still to be read, the next one last. */
  #scans: FileScan[] = [];

  constructor(pools: PoolList) {
    this.#pools = pools;
  }

  begin(files: PageFiles, restored: Iterable<PageFile>): void {
    this.#scans = Array.from(restored, (file) => new FileScan(files, file));
  }

  stop(): void {
    this.#scans.length = 0;
  }

  /** Loads one block. Returns false if none is left. */
  step(): boolean {
    const scans = this.#scans;
    while (scans.at(-1)?.isOver === true) scans.pop();
    scans.at(-1)?.step({
      ownerOf: (number, slab, address) => {
        const pool = this.#pools.ownersOf(number, slab, address)?.at(-1);
        return pool?.isInMemory(slab) === false && !pool.isRetired ? pool : undefined;
      },
      visit: (pool, slab, bytes) => pool.load(slab, bytes),
    });
    return scans.length > 0;
  }
}
