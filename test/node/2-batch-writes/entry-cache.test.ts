// @shares-process
import t from '../../support/tap.ts';
import { EntryCache } from '../../../lib/node/2-batch-writes/entry-cache.ts';
import { SlabArena, type ArenaSlab } from '../../../lib/node/2-batch-writes/slab-arena.ts';
import { collectGarbage } from '../../machine/support/run-machine.ts';

const RECORD_BYTES = 100;

/** A cache with `count` records, each in a large slab of its own; their arena; and those slabs. */
function filled(count: number): { cache: EntryCache; arena: SlabArena; slabs: WeakRef<ArenaSlab>[] } {
  const cache = new EntryCache(1);
  const arena = new SlabArena(RECORD_BYTES / 2);
  const slabs = Array.from({ length: count }, (_, i) => {
    const slab = arena.reserve(RECORD_BYTES);
    const offset = slab.used;
    slab.used += RECORD_BYTES;
    cache.add(i + 1, { slab, arena, offset, length: RECORD_BYTES });
    return new WeakRef(slab);
  });
  return { cache, arena, slabs };
}

/** References made in one turn hold until its end. */
const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

const kept = (slabs: readonly WeakRef<ArenaSlab>[]): number =>
  slabs.filter((slab) => slab.deref() !== undefined).length;

t.test('the memory of evicted records is released, however few they are', async (t) => {
  const { cache, arena, slabs } = filled(20);
  await turn();
  collectGarbage();
  t.equal(kept(slabs), 20);
  await turn();
  cache.evict(20, 3 * RECORD_BYTES);
  t.equal(cache.bytes, 3 * RECORD_BYTES);
  // The arena keeps large slabs until they have been idle from one trim to the next.
  arena.drained(0);
  arena.trim();
  arena.trim();
  collectGarbage();
  t.equal(kept(slabs), 3);
  t.strictSame([cache.first, cache.last], [18, 20]);
});

t.test('evicted records are not found, and all others are', async (t) => {
  const { cache } = filled(3000);
  for (const through of [1, 1000, 1600, 2999]) {
    cache.evict(through, 0);
    t.equal(cache.get(through), undefined);
    t.equal(cache.get(through + 1)?.length, RECORD_BYTES);
    t.strictSame([cache.first, cache.last], [through + 1, 3000]);
  }
  cache.truncateFrom(1);
  t.strictSame([cache.first, cache.last, cache.bytes], [1, 0, 0]);
});
