// @shares-process
import t from '../../support/tap.ts';
import { SlotTable } from '../../../lib/client/calls/slot-table.ts';

const slotOf = (i: number): number => Math.imul(i, 0x9e3779b1) >>> 2;
const numbers = (length: number): number[] => Array.from({ length }, (_, i) => i);

t.test('counts survive the growth of the table, and the slots that come and go', (t) => {
  const table = new SlotTable();
  t.equal(table.get(0), 0);
  for (const i of numbers(5000)) table.add(slotOf(i), i + 1);
  for (const i of numbers(50_000)) for (const change of [1, -1]) table.add(slotOf(5000 + i), change);
  t.ok(numbers(55_000).every((i) => table.get(slotOf(i)) === (i < 5000 ? i + 1 : 0)));
  t.end();
});

t.test('a slot keeps its highest value until that has expired', (t) => {
  const table = new SlotTable();
  for (const value of [3, 2 ** 40, 4]) table.raise(1, value);
  table.raise(2, 5);
  table.floor = 5;
  for (const i of numbers(5000)) table.raise(slotOf(i + 1), 6);
  t.strictSame([table.get(1), table.get(2)], [2 ** 40, 0]);
  t.end();
});
