// @shares-process
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { encode } from '@msgpack/msgpack';
import { root } from '../../../support/root.ts';
import t from '../../../support/tap.ts';
import { MapLevel, MapOp, NOT_CACHED } from '../../../../lib/data/maps/operations.ts';
import { MapPart } from '../../../../lib/data/maps/state/map-part.ts';
import { LOSS } from '../../../../lib/machine/abilities.ts';
import { Random } from '../../../../lib/core/random.ts';
import { Status } from '../../../../protocol/constants.ts';
import { PartRun } from '../../../machine/support/part-run.ts';
import { chunked, collect } from '../../../machine/support/run-machine.ts';

function start(level: number = MapLevel.durableMark): { part: MapPart; maps: PartRun<MapPart> } {
  const part = new MapPart();
  const maps = new PartRun(part);
  part.level.inForce = level;
  return { part, maps };
}

function keysOf(maps: PartRun<MapPart>, name: string): string[] {
  return (maps.ask(MapOp.list, name)[1] as [number, boolean, [string][]])[2].map(([key]) => key);
}

t.test('trim evicts exactly the oldest writes of its own map, across snapshots and discards', async (t) => {
  const { part, maps } = start();
  const rng = new Random(1);
  const below = (limit: number): number => Math.floor(rng.between(0, limit));
  const names = ['cache:a', 'cache:a\u0001', 'cache:ab', 'keyv:a', 'session:a'];
  /** For each map, the cost of each key, in the order of the writes. */
  const models = names.map(() => new Map<string, number>());
  for (let step = 1; step <= 8000; step++) {
    const which = below(names.length);
    const [name, model, key, dice] = [names[which]!, models[which]!, `k${below(200)}`, below(400)];
    if (dice < 300) {
      const value = 'x'.repeat(below(dice < 20 ? 9000 : 200));
      maps.run(MapOp.put, name, key, value);
      model.delete(key);
      model.set(key, encode(value).length + 3 * (name.length + key.length) + 83);
    } else if (dice < 370) {
      maps.run(MapOp.delete, name, key);
      model.delete(key);
    } else if (dice === 370) {
      maps.run(MapOp.clear, name);
      model.clear();
    } else if (dice < 373) await part.restore(chunked(collect(part.snapshot()), 1000));
    else if (dice < 376) part[LOSS].discard!([], step);
    // This leaves the index partly built while further writes arrive.
    else if (dice < 395) maps.run(MapOp.trim, name, 2 ** 40, 3);
    else if (name !== 'session:a') {
      const maxBytes = 1 + below(40_000);
      while ((maps.run(MapOp.trim, name, maxBytes, 7)[1] as [number, boolean])[1]);
      while ([...model.values()].reduce((sum, cost) => sum + cost, 0) > maxBytes)
        model.delete(model.keys().next().value!);
      t.equal(
        names.map((each) => keysOf(maps, each)).join('|'),
        models.map((each) => [...each.keys()].sort()).join('|'),
      );
    }
  }
  t.ok(part.counts()['map_evicted_total']! > 500);
  for (const name of names) maps.run(MapOp.clear, name);
  t.equal(part.storedBytes, 0, 'the index disappears with the entries');
});

const durable = (bytes: number): unknown => ['x'.repeat(bytes), '"k"', NOT_CACHED];

for (const level of [MapLevel.trim, MapLevel.durableMark])
  for (const isIndexed of [false, true])
    t.test(`durable entries stay; written at level ${level}, into an index: ${isIndexed}`, async (t) => {
      const { part, maps } = start(level);
      const name = 'keyv:keyv';
      const sizes = { 'claimed::k': 10, large: 2 << 20, long: 9000, 'was cached': 10 };
      maps.run(MapOp.put, name, 'was cached', ['page']);
      if (isIndexed) maps.run(MapOp.trim, name, 2 ** 40, 16);
      maps.run(MapOp.put, name, 'was durable', durable(10));
      maps.run(MapOp.put, name, 'was durable', [NOT_CACHED]);
      for (const [key, bytes] of Object.entries(sizes)) maps.run(MapOp.put, name, key, durable(bytes));
      await part.restore(chunked(collect(part.snapshot()), 100_000));
      part.level.inForce = MapLevel.durableMark;
      for (const key of 'xyz') maps.run(MapOp.put, name, key, ['page']);
      // A cache whose own write was refused names a key that still has its durable value.
      for (const key of Object.keys(sizes)) maps.run(MapOp.trim, name, 400, 16, key);
      t.strictSame(maps.run(MapOp.trim, name, 300, 16), [Status.ok, [1, false]]);
      const isGone = (key: string): boolean => maps.ask(MapOp.get, name, key)[0] === Status.notFound;
      t.strictSame([...Object.keys(sizes), 'was durable', 'x', 'y', 'z'].filter(isGone), [
        'was durable',
        'x',
      ]);
      maps.run(MapOp.clear, name);
      t.equal(part.storedBytes, 0);
    });

t.test('the durable mark means nothing below its level, or outside the maps of Keyv', async (t) => {
  for (const [level, name] of [
    [MapLevel.trim, 'keyv:a'],
    [MapLevel.durableMark, 'cache:a'],
  ] as const) {
    const { maps } = start(level);
    maps.run(MapOp.put, name, 'k', durable(10));
    t.strictSame(maps.run(MapOp.trim, name, 1, 16), [Status.ok, [1, false]]);
  }
});

t.test('a map that is not a cache cannot be trimmed', async (t) => {
  const { maps } = start();
  for (const name of ['session:a', 'cache', 'my cache:a']) {
    maps.run(MapOp.put, name, 'k', 1);
    t.equal(maps.run(MapOp.trim, name, 1, 1, 'k')[0], Status.badCommand);
    t.strictSame(keysOf(maps, name), ['k']);
  }
});

t.test('below its level, trim is unknown and snapshots keep their format', async (t) => {
  const { part, maps } = start(MapLevel.keepTtl);
  maps.run(MapOp.put, 'cache:a', 'k', 1);
  t.strictSame(maps.run(MapOp.trim, 'cache:a', 1, 1), [Status.badCommand, 'Unknown operation.']);
  t.equal(collect(part.snapshot())[0], 1);
});

t.test(
  'a stored snapshot of format 2 keeps the eviction order, claims and a partly built index',
  async (t) => {
    const { part, maps } = start();
    const stored = readFileSync(path.join(root, 'test/fixtures/maps-0.5.0.bin'));
    t.equal(stored[0], 2);
    await part.restore(chunked(stored, 50));
    maps.revision = 100;
    // The keys were written in the order c, a, d, b. In `keyv:keyv`, a trim has claimed the key `own::k`.
    for (const name of ['cache:whole', 'cache:partial']) {
      t.strictSame(maps.run(MapOp.trim, name, 300, 16), [Status.ok, [2, false]]);
      t.strictSame(keysOf(maps, name), ['b', 'd']);
    }
    t.strictSame(maps.run(MapOp.trim, 'keyv:keyv', 1, 16), [Status.ok, [1, false]]);
    t.strictSame(keysOf(maps, 'keyv:keyv'), ['users::k']);
  },
);
