// @shares-process
import t from '../../../support/tap.ts';
import { ById } from '../../../../lib/data/stacks/state/stack-table.ts';

const idsIn = (items: Iterable<{ id: number }>): number[] => Array.from(items, ({ id }) => id);
const idsFrom = (first: number, last: number): number[] =>
  Array.from({ length: last - first + 1 }, (_, i) => first + i);

t.test('an iteration stays in order while thousands of items are added and removed', async (t) => {
  const items = new ById<{ id: number }>();
  const all = idsFrom(1, 50_000).map((id) => ({ id }));
  for (const item of all) items.add(item);
  const walk = items.values();
  const before = Array.from({ length: 10_000 }, () => walk.next().value!.id);
  t.strictSame(before, idsFrom(1, 10_000));
  for (const item of all) if (item.id < 40_000) items.delete(item);
  items.add({ id: 50_001 });
  t.strictSame(idsIn(walk), idsFrom(40_000, 50_001));
  t.equal(items.size, 10_002);
  t.notOk(items.has(39_999));
  t.ok(items.has(40_000));
});

t.test('sort() sorts items by id, whatever the order of their addition', async (t) => {
  const items = new ById<{ id: number }>();
  const late = [20_000, 3, 50_000];
  for (const id of [...idsFrom(1, 60_000).filter((id) => !late.includes(id)), ...late]) items.add({ id });
  items.sort();
  items.add({ id: 60_001 });
  t.strictSame(idsIn(items.values()), idsFrom(1, 60_001));
  t.equal(items.size, 60_001);
});
