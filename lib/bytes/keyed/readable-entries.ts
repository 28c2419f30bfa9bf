import { copyOf, viewOf } from '../../../protocol/byte-writer.ts';
import { unlessLost, UnreadablePage } from '../paging/bad-pages.ts';
import { keyAt } from './branch.ts';
import type { KeyedCursor } from './keyed-cursor.ts';
import type { KeyedMap } from './keyed-map.ts';
import { childAt, countOf, search } from './page.ts';
import { baseOf, childIndex } from './page-tree.ts';

/**
 * Yields a cursor at each entry from the key `first` on, and skips bad tree pages. Bad pages differ from node
 * to node, so a command that used this would make the replicas diverge.
 */
export function* readableEntries(
  map: KeyedMap,
  onBad: (error: UnreadablePage) => void,
  first: Uint8Array = new Uint8Array(0),
): Generator<KeyedCursor, void> {
  for (let from: Uint8Array | null = first; from !== null;) {
    const cursor = map.cursor({ from });
    try {
      while (cursor.next()) yield cursor;
      return;
    } catch (error) {
      if (!(error instanceof UnreadablePage)) throw error;
      onBad(error);
      const { buffer, position } = cursor.key;
      from = endOfPage(map, position > 0 ? buffer.subarray(0, position) : from);
    }
  }
}

/** Returns the first key beyond the leaf for `key`, or beyond a bad page above that leaf; null if there is none. */
function endOfPage({ memory: { pool }, tree }: KeyedMap, key: Uint8Array): Uint8Array | null {
  let end: Uint8Array | null = null;
  for (let { height, root: slab } = tree; height > 0; height--) {
    const page = unlessLost(() => pool.view(slab));
    if (page instanceof UnreadablePage) break;
    const base = baseOf(pool, slab);
    const index = childIndex(search(page, base, viewOf(key), 0, key.length));
    if (index + 1 < countOf(page, base)) end = copyOf(keyAt(page, index + 1, base));
    slab = childAt(page, base, index);
  }
  return end;
}
