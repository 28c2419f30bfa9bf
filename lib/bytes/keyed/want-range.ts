import { viewOf } from '../../../protocol/byte-writer.ts';
import type { LongValues } from '../long-values.ts';
import type { LongReader } from '../paging/long-reader.ts';
import type { SlabPool } from '../slab-pool.ts';
import { type Branch, childrenOf, copyOfPage, keyAt, type Root, rootOf } from './branch.ts';
import { KeyedEntry } from './keyed-entry.ts';
import { cellAt, countOf } from './page.ts';

/** A scan may end at any entry, so no more than this many leaves are looked at, or fetched, in advance. */
const LEAVES = 32;

interface Ahead {
  readonly from: Uint8Array;
  readonly before: Uint8Array | null;
  readonly reverse: boolean;
  readonly withValues: boolean;
}

/**
 * Tells `reader` to fetch the next slabs that a cursor will need, as far as the pages at hand reveal them.
 */
export function wantRange(
  reader: LongReader,
  { pool, longValues }: { readonly pool: SlabPool; readonly longValues: LongValues },
  tree: Root,
  headBytes: number,
  { from, before, reverse, withValues }: Ahead,
): void {
  const entry = new KeyedEntry(headBytes, longValues);
  const isBelowEnd = (key: Uint8Array): boolean => before === null || Buffer.compare(key, before) <= 0;
  const overlaps = (branch: Branch): boolean =>
    isBelowEnd(branch.from) && (branch.before === null || Buffer.compare(branch.before, from) > 0);
  for (let open = [rootOf(tree)], leaves = 0; open.length > 0 && leaves < LEAVES;) {
    const branch = open.pop()!;
    const { height, slab } = branch;
    if (!reader.want(pool, slab)) return;
    if (height === 0) leaves++;
    if (height === 0 && !withValues) continue;
    const fetched = pool.isInMemory(slab) ? null : reader.fetched(pool.addressOf(slab));
    const page = fetched === null ? (pool.isInMemory(slab) ? copyOfPage(pool, slab) : null) : viewOf(fetched);
    if (page === null) leaves += height * LEAVES;
    else if (height > 0) {
      const children = childrenOf(page, branch).filter(overlaps);
      open.push(...(reverse ? children : children.reverse()));
    } else
      for (let i = 0, count = countOf(page, 0); i < count; i++) {
        const index = reverse ? count - 1 - i : i;
        entry.moveTo(page, cellAt(page, 0, index));
        const key = keyAt(page, index);
        if (entry.valueSlab < 0 || Buffer.compare(key, from) < 0 || !isBelowEnd(key)) continue;
        if (!longValues.slabsOf(entry.valueSlab, entry.valueBytes).every((one) => reader.want(pool, one)))
          return;
      }
  }
}
