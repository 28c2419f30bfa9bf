// @shares-process
import { encode } from '@msgpack/msgpack';
import t from '../../support/tap.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import type { Client } from '../../../lib/index.ts';
import { KeyedCursor } from '../../../lib/bytes/keyed/keyed-cursor.ts';
import { MapLevel, MapOp } from '../../../lib/data/maps/operations.ts';
import { readableEntries } from '../../../lib/data/maps/readable-entries.ts';
import { ENDED_AT_ONCE, MapPart } from '../../../lib/data/maps/state/map-part.ts';
import type { CopySource } from '../../../lib/operations/data-copy.ts';
import { chunked, collect } from '../../machine/support/run-machine.ts';
import { PartRun } from '../../machine/support/part-run.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';

async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const found: Item[] = [];
  for await (const item of items) found.push(item);
  return found;
}

async function keysOf(entries: AsyncIterable<{ key: string }>): Promise<string[]> {
  return (await all(entries)).map(({ key }) => key);
}

async function initialKeys(client: Client): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of client.map('m').watch('', { initial: true, progress: true })) {
    if (key === undefined) break;
    keys.push(key);
  }
  return keys;
}

/** What each kind of read shows of the map `m`. */
async function reads(client: Client): Promise<unknown> {
  const map = client.map('m');
  return {
    get: await map.get('brief'),
    entry: await map.entry('brief'),
    list: await keysOf(map.list()),
    count: [await map.count(), await map.count('b')],
    maps: await all(client.maps()),
    initial: await initialKeys(client),
    inTransaction: await client.transaction(async (tx) => [
      await tx.map('m').get('brief'),
      await keysOf(tx.map('m').list()),
      await keysOf(tx.map('m').list('', { reverse: true })),
      await tx.map('m').count(),
    ]),
  };
}

const WITHOUT_BRIEF = {
  get: undefined,
  entry: undefined,
  list: ['kept', 'long', 'stays'],
  count: [3, 0],
  maps: [{ name: 'm', size: 3 }],
  initial: ['kept', 'long', 'stays'],
  inTransaction: [undefined, ['kept', 'long', 'stays'], ['stays', 'long', 'kept'], 3],
};

t.test('after an election, only a kept entry outlasts its time to live', async (t) => {
  const cluster = await SimulatedCluster.start();
  const client = cluster.client();
  const map = client.map('m');
  await cluster.settle(map.put('stays', 1));
  await cluster.settle(map.put('long', 1, { ttlMs: 600_000 }));
  await cluster.settle(map.put('brief', 1, { ttlMs: 1000 }));
  await cluster.settle(map.put('kept', 1, { ttlMs: 1000, isKept: true }));
  cluster.leader!.crash(false);
  await cluster.run(1500);
  await cluster.untilLeader();
  t.strictSame(await cluster.settle(reads(client)), WITHOUT_BRIEF);
  t.ok(await cluster.settle(map.put('brief', 2, { ifRevision: 0 })));
  await cluster.run(6000);
  t.equal(await cluster.settle(map.get('kept')), undefined, 'its owner has not renewed it');
  t.throws(() => client.map('m', { grace: false } as never), { code: 'BAD_OPTION' });
});

t.test('after an election, a cache serves nothing that has expired', async (t) => {
  const cluster = await SimulatedCluster.start();
  const cache = cluster.client().cache('c', { ttlMs: 1000 });
  await cluster.settle(cache.set('code', 1));
  cluster.leader!.crash(false);
  await cluster.run(1500);
  await cluster.untilLeader();
  t.equal(await cluster.settle(cache.get('code')), undefined);
  t.equal(await cluster.settle(cache.fetch('code', () => 2)), 2);
});

t.test('no read returns an expired entry whose deletion is late', async (t) => {
  const cluster = await SimulatedCluster.start();
  const client = cluster.client();
  const map = client.map('m');
  for (const key of ['kept', 'stays']) await cluster.settle(map.put(key, 1));
  await cluster.settle(map.put('long', 1, { ttlMs: 600_000 }));
  t.capture(MapPart.prototype, 'dueMs', () => null);
  await cluster.settle(client.map('gone').put('brief', 1, { ttlMs: 1000 }));
  await cluster.settle(map.put('brief', 1, { ttlMs: 1000 }));
  const first = await cluster.settle(
    client.transaction(async (tx) => {
      await tx.map('m').get('stays');
      await new Promise<void>((resolve) => client.partCalls.runtime.timer(1500, resolve));
      return tx.map('m').get('brief');
    }),
  );
  t.equal(first, 1, 'a transaction sees the moment of its first read');
  t.strictSame(await cluster.settle(reads(client)), WITHOUT_BRIEF);
  await cluster.settle(
    client.transaction(async (tx) => {
      const inside = tx.map('m');
      inside.put('brief', [await inside.get('brief'), await inside.count()]);
    }),
  );
  t.strictSame(await cluster.settle(map.get('brief')), [null, 3], 'the conditions agree with the reads');
});

function start(level: number): PartRun<MapPart> {
  const maps = new PartRun(new MapPart());
  maps.part.level.inForce = level;
  return maps;
}

t.test('map.keep marks its entry once the level is in force', async (t) => {
  const cluster = await SimulatedCluster.start();
  const client = cluster.client();
  await cluster.settle(client.map('m').put('stays', 1));
  const kept = await cluster.settle(client.map('m').keep('kept', 1, { ttlMs: 1000 }));
  cluster.leader!.crash(false);
  await cluster.run(1500);
  await cluster.untilLeader();
  t.equal(await cluster.settle(client.map('m').get('kept')), 1);
  await cluster.settle(kept.release());
});

t.test('to a command, an expired entry is absent', async (t) => {
  const expired = (): PartRun<MapPart> => {
    const maps = start(MapLevel.kept);
    maps.run(MapOp.put, 'm', 'k', 'old', null, 1000);
    maps.timeMs += 1000;
    return maps;
  };
  t.equal(expired().run(MapOp.put, 'm', 'k', 'new', 0)[0], Status.ok);
  t.equal(expired().run(MapOp.put, 'm', 'k', 'new', 1)[0], Status.conflict);
  t.equal(expired().run(MapOp.transact, [['m', 'k', 1]], [])[0], Status.conflict);
  t.equal(expired().run(MapOp.delete, 'm', 'k')[0], Status.notFound);
  const maps = expired();
  maps.run(MapOp.put, 'm', 'k', 'new', null, 500, null, true);
  t.strictSame(maps.ask(MapOp.get, 'm', 'k', true), [Status.ok, [2, maps.timeMs + 500, 'new']]);

  const holds = (revision: number, heldTimers: string[]): boolean => {
    const { part, timeMs } = expired();
    const bytes = encode([MapOp.expect, 'm', 'k', revision]);
    const dryRun = part.dryRun({ index: 1, revision: 2, timeMs, heldTimers });
    return dryRun.condition(bytes, 0, bytes.length, new ByteWriter()) === Status.ok;
  };
  t.strictSame([holds(0, []), holds(1, []), holds(0, ['map']), holds(1, ['map'])], [true, false, true, true]);
});

t.test('an expired entry does not hide a deletion from the condition on a listed range', async (t) => {
  const maps = start(MapLevel.kept);
  for (const key of ['a', 'b']) maps.run(MapOp.put, 'm', key, 1);
  maps.run(MapOp.put, 'm', 'expired', 1, null, 1000);
  maps.timeMs += 1000;
  const [revision, , listed] = maps.ask(MapOp.list, 'm')[1] as [number, boolean, unknown[]];
  const holds = (count: number, hasTicket = false): boolean => {
    const bytes = encode([MapOp.expectRange, 'm', null, null, null, count, revision]);
    const dryRun = maps.part.dryRun({ index: 1, revision: maps.revision, timeMs: maps.timeMs, hasTicket });
    return dryRun.condition(bytes, 0, bytes.length, new ByteWriter()) === Status.ok;
  };
  t.ok(holds(listed.length));
  t.ok(holds(3, true), 'a commit with a ticket counts the stored keys');
  maps.run(MapOp.delete, 'm', 'b');
  t.notOk(holds(listed.length));
  maps.part.level.inForce = MapLevel.kept - 1;
  t.ok(holds(2), 'and so does an older log');
});

t.test('the mark of a kept entry survives a snapshot, and ends with a plain put', async (t) => {
  const source = start(MapLevel.kept);
  for (const key of ['kept', 'replaced']) source.run(MapOp.put, 'm', key, 1, null, 1000, null, null, true);
  source.run(MapOp.put, 'm', 'replaced', 2, null, 1000);
  const maps = start(MapLevel.kept);
  await maps.part.restore(chunked(collect(source.part.snapshot()), 1000));
  maps.pass(60_000, true);
  t.strictSame(maps.ask(MapOp.get, 'm', 'kept', true), [Status.ok, [1, maps.timeMs + 5000, 1]]);
  t.equal(maps.ask(MapOp.get, 'm', 'replaced')[0], Status.notFound);
  maps.pass(5000);
  t.equal(maps.ask(MapOp.get, 'm', 'kept')[0], Status.notFound);
});

t.test('a kept entry has its own time of expiry in a backup with gaps', async (t) => {
  const maps = start(MapLevel.kept);
  maps.run(MapOp.put, 'm', 'kept', 1, null, 1000, null, null, true);
  maps.run(MapOp.put, 'm', 'plain', 1, null, 2000);
  const source = { parts: [maps.part], hasGaps: true } as unknown as CopySource;
  const entries = readableEntries(source, 'm', '', (what) => t.fail(what));
  t.strictSame(
    Array.from(entries, ({ endMs }) => endMs),
    [maps.timeMs + 1000, maps.timeMs + 2000],
  );
});

t.test('a kept entry has its grace while other timers precede its own', async (t) => {
  const maps = start(MapLevel.kept);
  for (let n = 0; n < ENDED_AT_ONCE + 1; n++) maps.run(MapOp.put, 'm', `k${n}`, 1, null, 500);
  const [, revision] = maps.run(MapOp.put, 'm', 'kept', 1, null, 1000, null, null, true);
  maps.timeMs += 60_000;
  maps.part.tick({ index: 1, timeMs: maps.timeMs, revision: ++maps.revision, newLeader: true });
  t.strictSame(maps.ask(MapOp.list, 'm')[1], [
    maps.revision,
    false,
    [['kept', revision, maps.timeMs + 5000, 1]],
  ]);
  t.strictSame([maps.ask(MapOp.count, 'm')[1], maps.ask(MapOp.maps)[1]], [[1, null], [['m', 1]]]);
  t.equal(maps.run(MapOp.put, 'm', 'kept', 1, revision, 1000, null, null, true)[0], Status.ok);
});

t.test('a count visits only the timers that are due, and not the map', async (t) => {
  const maps = start(MapLevel.kept);
  for (let n = 0; n < 1000; n++) maps.run(MapOp.put, 'm', `k${n}`, 1, null, n < 3 ? 1000 : 1001);
  for (const name of ['l', 'mm']) maps.run(MapOp.put, name, 'k', 1, null, 1000);
  maps.timeMs += 1000;
  const steps = t.capture(KeyedCursor.prototype, 'next', Reflect.get(KeyedCursor.prototype, 'next'));
  t.strictSame(maps.ask(MapOp.count, 'm')[1], [997, null]);
  t.ok(steps().length < 20);
});

t.test('below that level, a log replays with a grace for every entry', async (t) => {
  const maps = start(MapLevel.kept - 1);
  maps.run(MapOp.put, 'm', 'k', 'old', null, 1000);
  maps.pass(60_000, true);
  t.equal(maps.ask(MapOp.get, 'm', 'k', true)[0], Status.notFound);
  t.equal(maps.run(MapOp.put, 'm', 'k', 'new', 0)[0], Status.conflict);
  t.equal(maps.run(MapOp.put, 'm', 'k', 'new', null, 1000, null, null, true)[0], Status.badCommand);
  maps.pass(4999);
  t.equal(maps.ask(MapOp.get, 'm', 'k')[0], Status.ok);
  t.strictSame(maps.ask(MapOp.count, 'm')[1], [1, null]);
  maps.pass(1);
  t.equal(maps.ask(MapOp.get, 'm', 'k')[0], Status.notFound);
});
