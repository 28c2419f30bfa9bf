/** Number of items requested at a time. */
const PAGE_SIZE = 1000;

export interface Page<Item> {
  readonly items: readonly Item[];
  /** Whether more may follow. */
  readonly more: boolean;
}

/**
 * Passes up to `limit` items of a list to `show`, page by page.
 *
 * @param fetch returns at most `count` items, from after the item `last`; null: from the beginning
 */
export async function eachItem<Item>(
  limit: number,
  fetch: (last: Item | null, count: number) => Promise<Page<Item>>,
  show: (item: Item) => void,
): Promise<void> {
  let last: Item | null = null;
  for (let left = limit; left > 0;) {
    const { items, more }: Page<Item> = await fetch(last, Math.min(left, PAGE_SIZE));
    for (const item of items) show(item);
    if (!more || items.length === 0) return;
    last = items.at(-1)!;
    left -= items.length;
  }
}
