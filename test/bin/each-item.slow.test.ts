import t from 'tap';
import { eachItem } from '../../bin/support/cluster/each-item.ts';

const ALL = Array.from({ length: 2_500 }, (_, i) => i);

for (const limit of [1, 1_000, 1_001, 2_500, Infinity]) {
  t.test(`a list of 2500 items, of which ${limit} are wanted, is fetched page by page`, async (t) => {
    const shown: number[] = [];
    const pages: number[] = [];
    await eachItem<number>(
      limit,
      async (last, count) => {
        pages.push(count);
        const from = last === null ? 0 : last + 1;
        // An answer may end before it has as many items as were asked for.
        const items = ALL.slice(from, from + Math.min(count, 700));
        return { items, more: from + items.length < ALL.length };
      },
      (item) => shown.push(item),
    );
    t.same(shown, ALL.slice(0, limit));
    t.ok(pages.every((count) => count <= 1_000));
  });
}
