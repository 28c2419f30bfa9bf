// @shares-process
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import { KeyedStore } from '../../../lib/bytes/keyed/keyed-store.ts';
import { TreePacker } from '../../../lib/bytes/keyed/tree-packer.ts';
import fc from '../../support/fast-check.ts';

const KEYS = 300;
/** With such long keys, the tree has three levels. */
const keyOf = (n: number): Buffer => Buffer.from(String(n).padStart(400, '0'));

t.test('cursors and seeks pass the empty leaves that stay beside bad pages', async () => {
  const number = fc.nat(KEYS);
  const step = fc.tuple(fc.constantFrom('delete', 'delete', 'set', 'pack'), number, number, number, number);
  await fc.assert(
    fc.property(
      fc.integer({ min: 1, max: 3 }),
      fc.array(step, { minLength: 5, maxLength: 12 }),
      (every, steps) => {
        const store = new KeyedStore();
        const map = store.map();
        // The pages only claim to be bad, as if they had been repaired before each read.
        Object.defineProperties(store.pool, {
          pager: { value: { files: { mayHaveEmptyLeaves: true }, bad: { count: 1 } } },
          isBad: { value: (slab: number) => slab % every === 0 },
        });
        const model = new Set<number>();
        for (const [kind, a, b, from, before] of [['set', 0, KEYS, 0, KEYS] as const, ...steps]) {
          if (kind === 'pack') for (const packer = new TreePacker(map.memory); packer.step(););
          for (let n = a; kind !== 'pack' && n !== b; n += Math.sign(b - a)) {
            if (kind === 'set') map.set(keyOf(n), 0, 400, keyOf(n), 0, 0);
            else map.delete(keyOf(n));
            model[kind === 'set' ? 'add' : 'delete'](n);
          }
          if (model.size === 0) assert.equal(map.tree.height, 0);
          const all = [...model].sort((x, y) => x - y);
          for (const reverse of [false, true])
            for (const isBounded of [false, true]) {
              const cursor = map.cursor({
                reverse,
                ...(isBounded && { from: keyOf(from), before: keyOf(before) }),
              });
              const found: number[] = [];
              while (cursor.next()) found.push(Number(cursor.key.buffer.toString('latin1', 0, 400)));
              assert.deepEqual(
                reverse ? found.reverse() : found,
                all.filter((n) => !isBounded || (n >= from && n < before)),
              );
            }
          const { entry } = map;
          const sought = map.seek(keyOf(from))
            ? Number(Buffer.from(entry.page.buffer, entry.page.byteOffset + entry.keyAt, 400).toString())
            : undefined;
          assert.equal(
            sought,
            all.find((n) => n >= from),
          );
        }
      },
    ),
    { numRuns: 60 },
  );
});
