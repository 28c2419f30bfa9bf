import type { BadPage } from '../../../bytes/paging/bad-pages.ts';
import { type NamedPageFile, positionOf } from '../../../bytes/paging/page-record.ts';
import { UNUSED_NUMBER } from '../../../bytes/paging/slab-sizes.ts';
import type { SlabPool } from '../../../bytes/slab-pool.ts';
import type { Index } from '../../../core/types.ts';

/** Each takes a bit for each slab. */
const MAX_STATES = 4;

/**
 * Remembers across a rewind which slabs of the snapshot were still unchanged in the state that was given up. For those, a
 * peer's content of that later time is right, too. Without this, a node that is held up after its snapshot of the entry 177
 * could get nothing from a peer whose own is of 180, while that peer waits for it in turn.
 */
export class UnchangedSlabs {
  /** The latest first. A set of slabs for each number of a pool. */
  #states: { readonly index: Index; readonly pools: ReadonlyMap<number, Uint8Array> }[] = [];
  readonly #excluded = new WeakSet<object>();

  /** Called when a pool has slabs that nothing refers to. They stay as they are while their keys change. */
  exclude(pool: object): void {
    this.#excluded.add(pool);
  }

  /** Called before the state, which has reached `index`, goes back to the snapshot that names the files `named`. */
  record(index: Index, pools: readonly SlabPool[], named: readonly NamedPageFile[]): void {
    const ends = new Map(named.map(({ number, bytes }) => [number, bytes]));
    const unchangedIn = (pool: SlabPool): Uint8Array => {
      const inUse = pool.inventory();
      const bits = new Uint8Array(Math.ceil(inUse.length / 8));
      for (let slab = 0; slab < inUse.length; slab++) {
        const address = inUse.get(slab) === UNUSED_NUMBER ? 0 : pool.addressOf(slab);
        const end = address === 0 ? 0 : (ends.get(pool.pager!.files!.fileOf(address).number) ?? 0);
        if (positionOf(address) < end) bits[slab >>> 3]! |= 1 << (slab & 7);
      }
      return bits;
    };
    const known = pools.filter((pool) => !this.#excluded.has(pool));
    const state = { index, pools: new Map(known.map((pool) => [pool.number, unchangedIn(pool)])) };
    const others = this.#states.filter((each) => each.index !== index);
    this.#states = [...others, state].sort((a, b) => b.index - a.index).slice(0, MAX_STATES);
  }

  /** Returns the last entry up to which a page is known to keep its content; 0 if nothing is known. */
  until({ file, pool, slab }: BadPage): Index {
    // A repair may have made this slab since, under a number that another had.
    if (file.number === 0) return 0;
    const has = (bits: Uint8Array | undefined): boolean =>
      ((bits?.[slab >>> 3] ?? 0) & (1 << (slab & 7))) !== 0;
    return (file.isRestored ? this.#states.find(({ pools }) => has(pools.get(pool.number)))?.index : 0) ?? 0;
  }

  /** Called when the node has another snapshot. */
  clear(): void {
    this.#states = [];
  }
}
