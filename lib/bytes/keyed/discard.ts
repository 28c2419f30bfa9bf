import { copyOf, viewOf } from '../../../protocol/byte-writer.ts';
import type { ContentRange } from '../../../protocol/peer/peer-repair.ts';
import { type Branch, childrenOf, copyOfPage, rootOf } from './branch.ts';
import type { KeyedMap } from './keyed-map.ts';

/** The keys from `key` up to `before` in the map at the position `owner` of a store. */
export type LostRange = Pick<ContentRange, 'owner' | 'key' | 'before'>;

/** Whether `key` is in one of the ranges of the map at the position `owner`. */
export function isInRanges(ranges: readonly LostRange[], owner: number, key: Uint8Array): boolean {
  return ranges.some((range) => range.owner === owner && isInRange(range, key));
}

export function isInRange(range: LostRange, key: Uint8Array): boolean {
  return Buffer.compare(range.key, key) <= 0 && isBelow(key, range.before);
}

/**
 * Removes the keys of `ranges` from `map`, without reading any page that lies entirely within them. The
 * number of keys on such pages is unknown, so the remaining entries are recounted. The slabs of such pages
 * are not freed.
 */
export function discardRanges(map: KeyedMap, ranges: readonly LostRange[]): void {
  const whole = joined(ranges);
  for (const range of whole)
    for (let branch; (branch = firstWithin(map, rootOf(map.tree), range)) !== null;) {
      const isRoot = branch.height === map.tree.height;
      map.tree.cut(viewOf(branch.from), branch.height);
      if (isRoot) break;
    }
  // Pages end at different keys on each replica, so the remaining keys of the ranges are deleted one by one.
  for (const { key, before } of whole)
    for (const cursor = map.cursor({ from: key, before: before ?? undefined }); cursor.next();)
      map.delete(copyOf(cursor.key.buffer, 0, cursor.key.position));
  map.count = map.bytes = 0;
  for (const cursor = map.cursor(); cursor.next(); map.count++)
    map.bytes += cursor.entry.keyBytes + map.headBytes + cursor.entry.valueBytes;
  if (map.count === 0) map.tree.shed();
}

/**
 * Merges ranges that overlap or touch. A page that is cut out passes its key range to a neighbour, and a lost
 * neighbour must still lie within a single range after that.
 */
function joined(ranges: readonly LostRange[]): LostRange[] {
  const whole: LostRange[] = [];
  for (const range of [...ranges].sort((a, b) => Buffer.compare(a.key, b.key))) {
    const last = whole.at(-1);
    if (last === undefined || (last.before !== null && Buffer.compare(last.before, range.key) < 0))
      whole.push(range);
    else if (last.before !== null && isBelow(last.before, range.before))
      whole[whole.length - 1] = { ...last, before: range.before };
  }
  return whole;
}

function firstWithin(map: KeyedMap, branch: Branch, range: LostRange): Branch | null {
  if (!isBelow(branch.from, range.before) || !isBelow(range.key, branch.before)) return null;
  const endsWithin = range.before === null || !isBelow(range.before, branch.before);
  if (endsWithin && Buffer.compare(range.key, branch.from) <= 0) return branch;
  for (const child of branch.height === 0
    ? []
    : childrenOf(copyOfPage(map.memory.pool, branch.slab), branch)) {
    const found = firstWithin(map, child, range);
    if (found !== null) return found;
  }
  return null;
}

function isBelow(key: Uint8Array, before: Uint8Array | null): boolean {
  return before === null || Buffer.compare(key, before) < 0;
}
