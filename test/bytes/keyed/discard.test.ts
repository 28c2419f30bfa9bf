// @shares-process
import t from '../../support/tap.ts';
import { isInRanges, type LostRange } from '../../../lib/bytes/keyed/discard.ts';
import type { KeyedCursor } from '../../../lib/bytes/keyed/keyed-cursor.ts';
import { KeyedStore } from '../../../lib/bytes/keyed/keyed-store.ts';

const COUNT = 400;
/** Long keys make a tree of several levels. */
const keyOf = (n: number): Buffer => Buffer.from(String(n).padStart(300, '0'));
const valueOf = (n: number): Buffer => Buffer.alloc(n % 7 === 0 ? 700 : 200, n);

function numbersOf(cursor: KeyedCursor): number[] {
  const numbers: number[] = [];
  while (cursor.next()) numbers.push(Number(cursor.key.buffer.toString('latin1', 0, cursor.key.position)));
  return numbers;
}

t.test('a discard leaves the same entries and sizes, whatever the layout, and views as they are', (t) => {
  const all = [...Array(COUNT).keys()];
  const cases: [from: number | null, before: number | null][][] = [
    [[null, null]],
    [[null, 390]],
    [[7, null]],
    [[100, 101]],
    [
      [200, 330],
      [20, 150],
      [150, 180],
      [210, 220],
    ],
  ];
  for (const bounds of cases)
    for (const stride of [1, 173]) {
      const store = new KeyedStore();
      const map = store.map(2);
      const { slabBytes } = store.pool;
      for (const n of all.map((i) => (i * stride) % COUNT))
        map.set(keyOf(n), 0, 300, valueOf(n), 0, valueOf(n).length);
      const ranges = bounds.map(([from, before]): LostRange => ({
        owner: 0,
        key: from === null ? Buffer.of() : keyOf(from),
        before: before === null ? null : keyOf(before),
      }));
      const view = store.view();
      store.discard(ranges);
      const left = all.filter((n) => !isInRanges(ranges, 0, keyOf(n)));
      const bytes = left.reduce((sum, n) => sum + 302 + valueOf(n).length, 0);
      t.equal(numbersOf(map.cursor()).join(), left.join());
      t.equal(numbersOf(view.maps[0]!.cursor()).join(), all.join());
      t.strictSame([map.count, map.bytes], [left.length, bytes]);
      view.release();
      for (const n of left) map.delete(keyOf(n));
      t.equal(store.pool.slabBytes, slabBytes, 'no slab is left behind');
    }
  t.end();
});

t.test('of two sweeps that overlap, one frees what nothing refers to', async (t) => {
  for (const steps of [1, 3, 10, 30]) {
    const store = new KeyedStore();
    const [map, { pool }] = [store.map(), store];
    const value = Buffer.alloc(3000, 1);
    const put = (n: number): unknown =>
      map.set(Buffer.from(`${n}`), 0, `${n}`.length, value, 0, value.length);
    for (let n = 0; n < 600; n++) put(n);
    const usedBytes = pool.slabBytes;
    const leaked = pool.allocate(64);
    const sweep = (): Generator<void, boolean> => pool.content!.search(new Set(), () => undefined, true);
    const view = store.view();
    const first = sweep();
    for (let i = 0; i < steps; i++) first.next();
    Array.from(sweep());
    Array.from(first);
    // A slab that waits for a view to close is not freed once more.
    Array.from(sweep());
    view.release();
    t.equal(pool.slabBytes, usedBytes);
    t.strictSame([pool.allocate(64) === leaked, pool.allocate(64) === leaked], [true, false]);
  }
});
