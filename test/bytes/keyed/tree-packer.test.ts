// @shares-process
import t from '../../support/tap.ts';
import { KeyedStore } from '../../../lib/bytes/keyed/keyed-store.ts';
import type { KeyedCursor } from '../../../lib/bytes/keyed/keyed-cursor.ts';
import { randomFrom } from '../../support/random.ts';

function keysOf(cursor: KeyedCursor): string {
  const keys: string[] = [];
  while (cursor.next()) keys.push(Buffer.from(cursor.key.buffer.subarray(0, cursor.key.position)).toString());
  return keys.join();
}

for (const padding of [0, 300, 900])
  t.test(
    `packing frees pages, and changes no map and no view, with keys of up to ${padding + 6} bytes`,
    async (t) => {
      const random = randomFrom(padding + 1);
      const store = new KeyedStore();
      const [map, { pool }] = [store.map(), store];
      const kept = new Set<string>();
      // Separators of very different lengths make parents split.
      const keyOf = (n: number): string =>
        `${n >> 2}`.padStart(5, '0') + '-'.repeat(n % 8 < 4 ? padding : 0) + (n % 4);
      const change = (n: number, isKept: boolean): void => {
        const key = Buffer.from(keyOf(n));
        if (isKept) map.set(key, 0, key.length, Buffer.alloc(200), 0, 200);
        else map.delete(key);
        kept[isKept ? 'add' : 'delete'](keyOf(n));
      };
      for (let n = 0; n < 3000; n++) change(n, true);
      t.notOk(pool.packer!.step(), 'full pages are left alone');
      for (let n = 0; n < 3000; n += 2) change(n, false);
      const before = { bytes: pool.slabBytes, keys: [...kept].sort().join() };
      const view = store.view();
      while (pool.packer!.step()) if (random(4) === 0) change(random(3000), random(2) === 0);
      t.equal(keysOf(view.maps[0]!.cursor()), before.keys);
      view.release();
      t.equal(keysOf(map.cursor()), [...kept].sort().join());
      t.ok([...kept].every((key) => map.find(Buffer.from(key))));
      t.ok(pool.slabBytes < 0.85 * before.bytes, `${pool.slabBytes} of ${before.bytes} bytes`);
    },
  );
