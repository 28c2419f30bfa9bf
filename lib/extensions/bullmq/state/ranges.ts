import type { EntryRange } from '../../../machine/defined/collection.ts';
import { BullLevel, PAGE_ENTRIES, type Rest } from './calls.ts';
import { readLink } from './flows.ts';
import type { Store } from './store.ts';

/* Ranges of lists, logs and children for queries. What they cost follows the size of the answer, not its position. */

/** A page ends after about this many characters. */
const PAGE_SIZE = 1 << 20;

/** Entries without the prefix of their keys, and what is left of the range. */
export type Page = [entries: [key: string, value: string][], rest: Rest | null];

/** Returns the first position of a range and its length. Both ends are included, and negative ones count from the end. */
export function spanOf(length: number, start: number, end: number): [first: number, count: number] {
  const first = Math.max(Math.ceil(start < 0 ? length + start : start), 0);
  const last = Math.min(Math.floor(end < 0 ? length + end : end), length - 1);
  return last >= first ? [first, last - first + 1] : [0, 0];
}

/**
 * Returns a range of the `length` entries with a prefix. With `isPaged`, it may leave a rest: but not while nodes without
 * the query `more` may have to answer that.
 */
export function readRange(
  store: Store,
  [table, prefix, length]: readonly [table: Rest[0], prefix: string, length: number],
  [start, end, reverse]: readonly [start: number, end: number, reverse: boolean],
  isPaged: boolean,
): Page {
  const [first, count] = spanOf(length, start, end);
  if (count === 0) return [[], null];
  let after: string | undefined;
  if (first > 0) {
    // The entry before the range is looked for from the nearer end.
    const from: EntryRange =
      first <= length / 2 ? { reverse, offset: first - 1 } : { reverse: !reverse, offset: length - first };
    [after] = store.tables[table].keys({ prefix, ...from });
  }
  return readPage(
    store,
    [table, prefix, after, count, reverse],
    isPaged && store.rules >= BullLevel.boundedSteps,
  );
}

export function readPage(
  store: Store,
  [table, prefix, after, count, reverse]: readonly [Rest[0], string, string | undefined, number, boolean],
  isPaged: boolean,
): Page {
  const entries: Page[0] = [];
  let size = 0;
  const range = reverse ? { prefix, before: after, reverse } : { prefix, after };
  for (const [key, value] of store.tables[table].entries(range)) {
    const name = key.slice(prefix.length);
    entries.push(table === 'children' ? readLink(name, value) : [name, value]);
    if (entries.length >= count) break;
    size += key.length + value.length;
    if (isPaged && (entries.length >= PAGE_ENTRIES || size > PAGE_SIZE))
      return [entries, [table, prefix, key, count - entries.length, reverse]];
  }
  return [entries, null];
}
