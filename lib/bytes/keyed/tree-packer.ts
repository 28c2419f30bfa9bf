import { viewOf } from '../../../protocol/byte-writer.ts';
import { UnreadablePage } from '../paging/bad-pages.ts';
import type { SlabPool } from '../slab-pool.ts';
import { type Branch, childrenOf, copyOfPage, NO_KEY, rootOf } from './branch.ts';
import { cellAt, cellBytesAt, countOf, PAGE_BYTES, ROOM_BYTES, SLOT_BYTES } from './page.ts';
import type { PageTree } from './page-tree.ts';

/** At most so many leaves are rewritten to free one. */
const RUN_LEAVES = 16;
export const MAX_PACKED_BYTES: number = RUN_LEAVES * PAGE_BYTES;
/** A pass reads all leaves, so it is due only when this share of the store has become unused since the last. */
const WORTH_SHARE = 1 / 64;
/**
 * Keys that arrive in random order leave this share unused. Packing that much is useless, because the leaves
 * would soon split again.
 */
const USUAL_SHARE = 1 / 3;
/** A cell's header and slot. */
const ENTRY_BYTES = 8;

interface PackedMemory {
  readonly pool: SlabPool;
  readonly maps: readonly { readonly tree: PageTree; readonly bytes: number; readonly count: number }[];
}

/**
 * Moves the entries of a store into fewer leaves, for a disk that is nearly full. Removals merge leaves only
 * when they are less than a third full, so deleting every other key frees no page. No answer depends on the
 * layout, so each node packs independently.
 */
export class TreePacker {
  readonly #memory: PackedMemory;
  /** The lowest amount of unused space since the end of the last pass. */
  #leastUnusedBytes: number | null = null;
  /** The index of the map that is being packed, or −1, and the key at which packing continues. */
  #owner = -1;
  #key: Uint8Array | null = null;

  constructor(memory: PackedMemory) {
    this.#memory = memory;
  }

  /** Call this between commands. Returns false if there is nothing to gain. */
  step(): boolean {
    const { maps, pool } = this.#memory;
    if (this.#owner < 0) {
      const unusedBytes = this.#unusedBytes;
      this.#leastUnusedBytes = Math.min(this.#leastUnusedBytes ?? USUAL_SHARE * pool.slabBytes, unusedBytes);
      if (unusedBytes - this.#leastUnusedBytes < WORTH_SHARE * pool.slabBytes + PAGE_BYTES) return false;
    }
    if (this.#key === null) [this.#owner, this.#key] = [this.#owner + 1, NO_KEY];
    const map = maps[this.#owner];
    if (map !== undefined) this.#key = this.#packFrom(map.tree, this.#key);
    else [this.#owner, this.#key, this.#leastUnusedBytes] = [-1, null, this.#unusedBytes];
    return true;
  }

  get #unusedBytes(): number {
    const { maps, pool } = this.#memory;
    return maps.reduce((rest, { bytes, count }) => rest - bytes - ENTRY_BYTES * count, pool.slabBytes);
  }

  /** Frees one of the next leaves if it can. Returns the key from which to continue; null at the end. */
  #packFrom(tree: PageTree, key: Uint8Array): Uint8Array | null {
    const { pool } = this.#memory;
    let branch = rootOf(tree);
    let run: Branch[] = [];
    try {
      while (branch.height > 0) {
        const children = childrenOf(copyOfPage(pool, branch.slab), branch);
        run = children.slice(children.findLastIndex(({ from }) => Buffer.compare(from, key) <= 0));
        branch = run[0]!;
      }
      let [first, room] = [0, 0];
      for (const [i, leaf] of run.slice(0, RUN_LEAVES).entries()) {
        const sizes = sizesIn(copyOfPage(pool, (branch = leaf).slab));
        if (sizes[0]! > room) first = i;
        while (sizes.length > 0 && sizes[0]! <= room) room -= sizes.shift()!;
        if (sizes.length === 0) return fill(tree, run[first]!.from, i - first) ?? leaf.before;
        room = sizes.reduce((rest, bytes) => rest - bytes, ROOM_BYTES);
      }
      return run.length > RUN_LEAVES ? (first > 0 ? run[first]! : branch).from : branch.before;
    } catch (error) {
      if (error instanceof UnreadablePage) return branch.before;
      throw error;
    }
  }
}

function sizesIn(page: DataView): number[] {
  return Array.from(
    { length: countOf(page, 0) },
    (_, i) => cellBytesAt(page, cellAt(page, 0, i)) + SLOT_BYTES,
  );
}

/**
 * Fills `count` leaves, beginning with the leaf for `key`. Returns a key of the last leaf; null if a split of
 * the parent interfered.
 */
function fill(tree: PageTree, key: Uint8Array, count: number): Uint8Array | null {
  for (; count > 1; count--) {
    const next = tree.fillLeaf(viewOf(key));
    if (next === null) return null;
    key = new Uint8Array(next.buffer, next.byteOffset, next.byteLength);
  }
  return count === 1 && tree.fillLeaf(viewOf(key)) === null ? key : null;
}
