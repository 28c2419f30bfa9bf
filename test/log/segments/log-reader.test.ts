// @shares-process
import t from '../../support/tap.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import fc from '../../support/fast-check.ts';
import { entry, open, writeOf } from '../support/log-model.ts';

t.test('entries that fit are read into the given memory, with the same result', async (t) => {
  const bodies = fc.array(fc.integer({ min: 0, max: 3000 }), { minLength: 5, maxLength: 60 });
  let inside = 0;
  await fc.assert(
    fc.property(
      bodies,
      fc.integer({ min: 1, max: 6 }),
      fc.nat(),
      fc.nat(),
      fc.nat({ max: 60_000 }),
      (sizes, inBlock, a, b, room) => {
        const { engine } = open(new MemoryDisk(), 1);
        const entries = sizes.map((bytes, i) => entry(i + 1, 1, i & 0xff, bytes));
        for (let i = 0; i < entries.length; i += inBlock) {
          const group = entries.slice(i, i + inBlock);
          engine.write([writeOf(i + 1, group, i === 0 ? { term: 1, vote: 1 } : null)]);
          engine.sync();
        }
        // The tail is replaced, so that what was there before lies between entries that are read together.
        const replaced = Math.max(2, entries.length - 3);
        const again = entries.slice(replaced - 1).map((_, i) => entry(replaced + i, 1, 0xaa, 50));
        entries.splice(replaced - 1, again.length, ...again);
        engine.write([writeOf(1000, again)]);
        engine.sync();

        const first = 1 + (a % entries.length);
        const last = first + (b % (entries.length - first + 1));
        const into = new Uint8Array(new SharedArrayBuffer(room)).fill(0xee);
        const slice = engine.read(first, last, 1 << 20, into);
        if (slice.bytes.buffer === into.buffer) inside++;
        const wanted = Buffer.concat(entries.slice(first - 1, last).map(({ bytes }) => bytes));
        t.strictSame([slice.first, slice.last], [first, last]);
        t.ok(Buffer.from(slice.bytes).equals(wanted));
      },
    ),
    { numRuns: 200 },
  );
  t.ok(inside > 20 && inside < 180, `${inside} of 200 fitted`);
});
