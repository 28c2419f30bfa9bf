// @shares-process
import t from '../support/tap.ts';
import type { Slab, SlabViews } from '../../lib/bytes/slab-pool.ts';
import { MAX_SLAB_BYTES, MIN_SLAB_BYTES, SlabPool } from '../../lib/bytes/slab-pool.ts';
import { randomFrom } from '../support/random.ts';

/** Views by number. */
class Views implements SlabViews {
  readonly #open = new Set<number>();
  lastId = 0;

  open(): number {
    this.#open.add(++this.lastId);
    return this.lastId;
  }

  close(id: number): void {
    this.#open.delete(id);
  }

  anyOpen(after: number, upTo: number): boolean {
    return [...this.#open].some((id) => id > after && id <= upTo);
  }
}

/** Where a slab's bytes are, to see whether two slabs share any. */
const placeOf = (pool: SlabPool, slab: Slab): [ArrayBufferLike, number, number] => [
  pool.view(slab).buffer,
  pool.start(slab),
  pool.start(slab) + pool.bytes(slab),
];

t.test('slabs in use never share a byte', async (t) => {
  const random = randomFrom(41);
  const pool = new SlabPool(new Views());
  const held: Slab[] = [];
  let overlaps = 0;
  let wrongSizes = 0;
  for (let step = 0; step < 20_000; step++) {
    const growing = step % 4000 < 2000;
    if (held.length === 0 || random(10) < (growing ? 7 : 3)) {
      const bytes = 1 + random(2 ** random(14));
      const slab = pool.allocate(bytes);
      const got = pool.bytes(slab);
      if (got < bytes || got >= Math.max(2 * bytes, MIN_SLAB_BYTES + 1)) wrongSizes++;
      held.push(slab);
    } else {
      const [slab] = held.splice(random(held.length), 1);
      pool.give(slab!);
    }
    if (step % 500 !== 0) continue;
    const ends = new Map<ArrayBufferLike, [number, number][]>();
    for (const [memory, start, end] of held.map((slab) => placeOf(pool, slab))) {
      const others = ends.get(memory) ?? [];
      if (others.some(([from, to]) => start < to && end > from)) overlaps++;
      others.push([start, end]);
      ends.set(memory, others);
    }
  }
  t.equal(overlaps, 0);
  t.equal(wrongSizes, 0);
});

t.test('memory freed by many stacks is reused, even if one of them stays in each page', async (t) => {
  const pool = new SlabPool(new Views());
  const pages = new Set<ArrayBufferLike>();
  for (let round = 0; round < 20; round++) {
    const slabs = Array.from({ length: 20_000 }, () => pool.allocate(128));
    for (const slab of slabs) pages.add(pool.view(slab).buffer);
    for (const [i, slab] of slabs.entries()) if (i % 100 !== 50) pool.give(slab);
  }
  // 20,000 in use at once and 20 times 200 that stay: 24,000 slabs of 128 bytes.
  const bytes = [...pages].reduce((sum, page) => sum + page.byteLength, 0);
  t.ok(bytes <= 24_000 * 128 + (1 << 16), `${bytes} bytes`);
});

t.test('unused pages are released, except for a few', async (t) => {
  const pool = new SlabPool(new Views());
  const first = Array.from({ length: 400 }, () => pool.allocate(MAX_SLAB_BYTES));
  const before = new Set(first.map((slab) => pool.view(slab).buffer));
  for (const slab of first) pool.give(slab);
  const again = Array.from({ length: 400 }, () => pool.allocate(MAX_SLAB_BYTES));
  const kept = again.filter((slab) => before.has(pool.view(slab).buffer)).length;
  t.equal(kept, (1 << 20) / MAX_SLAB_BYTES);
});

t.test('a slab that a capture refers to is not reused before the captures are released', async (t) => {
  const views = new Views();
  const pool = new SlabPool(views);
  const shown = pool.allocate(1024);
  const view = views.open();
  pool.deferFree(shown);
  const others = Array.from({ length: 200 }, () => pool.allocate(1024));
  t.notOk(others.includes(shown));
  views.close(view);
  pool.freeDeferred();
  t.equal(pool.allocate(1024), shown);
  pool.deferFree(shown);
  t.equal(pool.allocate(1024), shown, 'at once when there is no capture');
});

t.test('slabs of a closed snapshot are reused even if an older view is open', async (t) => {
  // During a backup over a slow line each snapshot kept another copy of all that changed.
  const views = new Views();
  const pool = new SlabPool(views);
  const old = pool.allocate(1024);
  const backup = views.open();
  const young = pool.allocate(1024);
  const snapshot = views.open();
  pool.deferFree(old);
  pool.deferFree(young);
  t.notOk([old, young].includes(pool.allocate(1024)));
  views.close(snapshot);
  pool.freeDeferred();
  t.equal(pool.allocate(1024), young);
  t.not(pool.allocate(1024), old);
  views.close(backup);
  pool.freeDeferred();
  t.equal(pool.allocate(1024), old);
});

t.test('slabs that a closed view has left come back on request, without further writes', async (t) => {
  const views = new Views();
  const pool = new SlabPool(views);
  const slabs = Array.from({ length: 3000 }, () => pool.allocate(8192));
  const view = views.open();
  for (const slab of slabs) pool.deferFree(slab);
  views.close(view);
  pool.freeDeferred();
  t.ok(pool.allocatedBytes > 1000 * 8192, 'most wait for later calls');
  SlabPool.settleAll();
  t.ok(pool.allocatedBytes <= 1 << 20);
});
