// @shares-process
import t from '../../support/tap.ts';
import { SlabArena } from '../../../lib/node/2-batch-writes/slab-arena.ts';

const SLAB_BYTES = 64;

function inBoth(some: ReadonlySet<unknown>, others: ReadonlySet<unknown>): number {
  return [...some].filter((slab) => others.has(slab)).length;
}

/** Takes a record of the size of a slab, which seals the one before. */
function fill(arena: SlabArena): ReturnType<SlabArena['reserve']> {
  const slab = arena.reserve(SLAB_BYTES);
  slab.used = SLAB_BYTES;
  slab.live++;
  return slab;
}

t.test('a slab is reused once nobody can be reading from it', (t) => {
  const arena = new SlabArena(SLAB_BYTES);
  const first = fill(arena);
  arena.writing(1);
  fill(arena);
  arena.release(first);
  t.not(fill(arena), first, 'a socket may still read from it');
  arena.drained(1);
  t.equal(fill(arena), first);
  t.end();
});

t.test('entries that are replaced during their write keep their bytes until it is done', (t) => {
  const arena = new SlabArena(SLAB_BYTES);
  const replaced = fill(arena);
  arena.writing(7);
  fill(arena);
  // The conflict: the entry is gone from the log, but the log thread has not written it yet.
  arena.release(replaced);
  arena.drained(6);
  t.not(fill(arena), replaced);
  arena.drained(7);
  t.equal(fill(arena), replaced);
  t.end();
});

t.test('records of every size reuse slabs, and large slabs are released when they are idle', (t) => {
  const arena = new SlabArena(SLAB_BYTES);
  const pass = (bytes: number): ReturnType<SlabArena['reserve']> => {
    const slab = arena.reserve(bytes);
    if (slab.bytes.length - slab.used < bytes) t.fail(`no room for ${bytes} bytes`);
    slab.used += bytes;
    slab.live++;
    arena.release(slab);
    arena.drained(0);
    return slab;
  };
  const sizes = Array.from({ length: 31 * SLAB_BYTES }, (_, n) => SLAB_BYTES + 1 + n);
  const slabs = new Set(sizes.map(pass));
  t.ok(slabs.size <= 10, `${slabs.size} slabs for five size classes`);
  const largest = (): Set<unknown> => new Set([pass(32 * SLAB_BYTES), pass(32 * SLAB_BYTES)]);
  for (let i = 0; i < 3; i++) {
    arena.trim();
    t.equal(inBoth(largest(), slabs), 2, 'slabs in use are kept');
  }
  t.equal(pass(SLAB_BYTES).bytes.length, SLAB_BYTES, 'small records do not keep a large slab in use');
  arena.trim();
  arena.trim();
  t.equal(inBoth(new Set(sizes.map(pass)), slabs), 0);
  t.end();
});

t.test('a large slab also waits until nobody can be reading from it', (t) => {
  const arena = new SlabArena(SLAB_BYTES);
  const large = arena.reserve(4 * SLAB_BYTES);
  large.used = large.bytes.length;
  arena.writing(1);
  fill(arena);
  arena.drained(0);
  t.not(arena.reserve(4 * SLAB_BYTES), large);
  arena.reserve(4 * SLAB_BYTES).used = 4 * SLAB_BYTES;
  arena.drained(1);
  t.equal(arena.reserve(4 * SLAB_BYTES), large);
  t.end();
});

t.test('all slabs of a load are reused, and those that are not needed later are released', (t) => {
  const arena = new SlabArena(SLAB_BYTES);
  const load = (count: number): Set<unknown> => {
    const slabs = Array.from({ length: count }, () => fill(arena));
    fill(arena);
    for (const slab of slabs) arena.release(slab);
    arena.drained(0);
    return new Set(slabs);
  };
  const first = load(100);
  t.equal(inBoth(load(100), first), 100);
  arena.trim();
  load(50);
  arena.trim();
  const left = inBoth(load(100), first);
  t.ok(left < 90 && left >= 70, `${left} of 100 are left when half of them were not needed for a while`);
  for (let i = 0; i < 20; i++) arena.trim();
  t.equal(inBoth(load(100), first), 8, 'some are kept permanently');
  t.end();
});
