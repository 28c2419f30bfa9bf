import type { BadPage } from '../../../../bytes/paging/bad-pages.ts';
import { type NamedPageFile, positionOf } from '../../../../bytes/paging/page-record.ts';
import { UNUSED_NUMBER } from '../../../../bytes/paging/slab-sizes.ts';
import type { SlabPool } from '../../../../bytes/slab-pool.ts';
import type { Index } from '../../../../core/types.ts';

/** The most abandoned states that are remembered. Each costs one bit per slab. */
const MAX_STATES = 4;

/**
 * Remembers across a rewind which slabs of the snapshot were still unchanged in the abandoned state. For
 * those slabs, a peer's content is valid up to that state's entry. Without this, a blocked node with a
 * snapshot at entry 177 could get nothing from a peer with a snapshot at entry 180, while that peer in turn
 * waits for the node.
 */
export class UnchangedSlabs {
  /** The latest state first. `pools` maps each pool number to a bitmap of its unchanged slabs. */
  #states: { readonly index: Index; readonly pools: ReadonlyMap<number, Uint8Array> }[] = [];
  readonly #excluded = new WeakSet<object>();

  /**
   * Called when a pool has unreferenced slabs. They look unchanged even when their keys change, so they prove
   * nothing.
   */
  exclude(pool: object): void {
    this.#excluded.add(pool);
  }

  /**
   * Called before the state, which has reached `index`, is rewound to the snapshot that references the files
   * `named`.
   */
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
    // A repair may have created this slab since the rewind, under the former number of another slab.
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
