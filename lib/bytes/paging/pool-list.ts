import type { Address } from './page-record.ts';
import type { PagedPool } from './paged-pool.ts';
import type { Slab } from './slab-sizes.ts';

/** The pools of a pager, and the numbers by which records name them. */
export class PoolList {
  readonly all: Set<PagedPool> = new Set();
  /** A restored pool keeps its number, which a pool of the old state may have, too. */
  readonly #byNumber = new Map<number, PagedPool[]>();
  #last = 0;

  /**
   * Returns the pools that use a record. After a rewind, the old and the new state share records while views
   * of the old state are open.
   */
  readonly ownersOf = (number: number, slab: Slab, address: Address): PagedPool[] | undefined => {
    const owners = this.#byNumber.get(number)?.filter((pool) => pool.isAt(slab, address));
    return owners?.length === 0 ? undefined : owners;
  };

  /** Returns the pool's number, which is new unless it is given. */
  add(pool: PagedPool, number: number = this.#last + 1): number {
    this.#last = Math.max(this.#last, number);
    this.all.add(pool);
    this.#byNumber.set(number, [...(this.#byNumber.get(number) ?? []), pool]);
    return number;
  }

  remove(pool: PagedPool): void {
    const others = this.#byNumber.get(pool.number)!.filter((each) => each !== pool);
    if (others.length > 0) this.#byNumber.set(pool.number, others);
    else this.#byNumber.delete(pool.number);
    this.all.delete(pool);
  }
}
