// @shares-process
import t from '../../../support/tap.ts';
import { DAY_MS } from '../../../../lib/backup/backup-settings.ts';
import { type Extent, listExtents } from '../../../../lib/backup/choose-history.ts';
import { findRestorePoint } from '../../../../lib/backup/restore-point.ts';
import { Pieces } from '../../../../lib/backup/object-names.ts';
import { MIN_CACHE_BYTES } from '../../../../lib/bytes/paging/pager.ts';
import { checkRestorable } from '../../../../lib/node/optional/backup/history-check.ts';
import { LOOK_MS, OLDEST_BASE_MS, REST_MS } from '../../../../lib/node/optional/backup/history-writer.ts';
import { pick } from '../../../../lib/testing/scenario.ts';
import { KEY, MemoryStore, stateAt } from '../../../backup/support/memory-store.ts';
import { ShippingCluster } from '../../../backup/support/shipping-cluster.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

const [FIRST_SEED = 1, LAST_SEED = FIRST_SEED] = (process.env['SEEDS'] ?? '1').split('-').map(Number);
const FAULTS = ['kill', 'freeze', 'outage', 'kill all', 'resign', 'kill'];

for (let seed = FIRST_SEED; seed <= LAST_SEED; seed++)
  await t.test(`each restored state is one that the cluster had, seed ${seed}`, async (t) => {
    const key = seed % 2 === 0 ? '' : KEY;
    const cluster = new ShippingCluster({ seed, settings: key === '' ? {} : { key } });
    const { simulation, store } = cluster;
    await cluster.shipped();
    cluster.failing = 0.2;
    for (let round = 0; round < FAULTS.length; round++) {
      await cluster.write(6, 1000);
      const leader = simulation.leader ?? simulation.nodes[0]!;
      const fault = seed === 1 ? FAULTS[round] : pick(simulation.random, FAULTS);
      if (fault === 'kill all') for (const node of simulation.nodes) node.crash(true);
      else if (fault === 'freeze') leader.pause();
      else if (fault === 'resign') leader.run(() => void leader.raft?.resign());
      else leader.crash(false);
      cluster.isStoreDown = fault === 'outage';
      if (fault !== 'kill all') await cluster.write(8, 1000);
      for (const node of simulation.nodes) node.start();
      leader.resume();
      await simulation.run(300);
      cluster.isStoreDown = false;
    }
    const last = await cluster.shipped();
    const repository = store.repository(key);
    t.ok(simulation.leader!.core.prevIndex > 0, 'the logs were compacted meanwhile');
    t.equal((await listExtents(repository)).length, 1, 'changes of leader leave no gap');
    t.ok((await findRestorePoint(repository, {})).end.index >= last);
    const noted = [...cluster.hashes].filter(([index]) => index <= last);
    for (let i = 0; i < 8; i++) {
      const [index, hash] = pick(simulation.random, noted);
      const point = await findRestorePoint(repository, { index });
      t.equal((await stateAt(point)).hash(), hash, `entry ${index}`);
      const { end } = await findRestorePoint(repository, { timeMs: point.end.timeMs });
      t.ok(
        end.index >= index && end.timeMs === point.end.timeMs,
        'its time leads to the last entry of that time',
      );
    }
  });

await t.test(
  'a store that is down stops no write, is reported, and gets a new base if the log is gone',
  async (t) => {
    const cluster = new ShippingCluster({ nodes: 1 });
    const { simulation, store } = cluster;
    await cluster.write(3);
    await cluster.shipped();
    // Its sign that it is idle must not outlast the history.
    await simulation.run(REST_MS + 1000);
    t.equal(store.namesIn('signs').length, 1);
    t.strictSame(cluster.findings, ['BACKUP_CURRENT info']);
    t.equal(cluster.status!.lagMs, 0);

    cluster.isStoreDown = true;
    await cluster.write(30, 5000);
    await simulation.run(15_000);
    t.strictSame(cluster.findings, ['BACKUP_BEHIND warning']);
    t.match(
      simulation.leader!.raft!.explain().findings.find(({ topic }) => topic === 'backup')!.message,
      /503/,
    );
    t.ok(cluster.status!.lagMs >= 15_000);
    const node = simulation.leader!;
    t.ok(node.raft!.status().snapshotIndex > cluster.status!.shippedIndex, 'there has been a snapshot');
    t.ok(node.core.prevIndex < cluster.status!.shippedIndex, 'but the log is kept');

    const { disk } = node.storage;
    const { capacityBytes } = disk;
    disk.capacityBytes = (capacityBytes - disk.space().freeBytes) * 1.05;
    await simulation.until('compaction', () => node.core.prevIndex > cluster.status!.shippedIndex, 10_000);
    disk.capacityBytes = capacityBytes;
    node.pause(true);
    await simulation.run(300_000);
    node.resume();
    await simulation.run(1000);
    t.strictSame(cluster.findings, ['BACKUP_BEHIND problem']);

    cluster.isStoreDown = false;
    const last = await cluster.shipped();
    t.strictSame(cluster.findings, ['BACKUP_CURRENT info']);
    const repository = store.repository();
    const [before, after] = await listExtents(repository);
    t.equal(after!.history.line, before!.history.line);
    t.equal((await findRestorePoint(repository, {})).end.index, last);
    await t.rejects(findRestorePoint(repository, { timeMs: after!.fromMs - 1000 }), {
      code: 'NOT_FOUND',
      message: /has no record of the changes between/,
    });
  },
);

for (const [nodes, methods] of [
  [3, /put/],
  [3, /./],
  [1, /./],
] as const)
  await t.test(`the lag outlasts leaders: ${nodes} nodes, and ${methods} fails`, async (t) => {
    const cluster = new ShippingCluster({ nodes });
    const { simulation, store } = cluster;
    await cluster.write(1);
    await cluster.shipped();
    const first = simulation.leader!;
    store.before = (method) => (methods.test(method) ? Promise.reject(new Error('503')) : undefined);
    await cluster.write(1);
    const lags = (): number[] => simulation.nodes.map(({ raft }) => raft!.metrics().backup!.lagMs);
    await simulation.run(11_000);
    for (let round = 0; round < 2; round++) {
      const leader = simulation.leader!;
      leader.crash(true);
      await simulation.run(2000);
      leader.start();
      await simulation.run(2000);
    }
    t.ok(Math.max(...lags()) >= 19_000, lags().join());
    if (!methods.test('list')) {
      // The other nodes have never shipped, and cannot write their first object.
      first.crash(true);
      await simulation.run(4000);
      t.ok(cluster.status!.lagMs >= 23_000, 'the list tells the leader itself');
      first.start();
      await simulation.run(2000);
    }
    store.before = () => undefined;
    await simulation.until('no lag', () => lags().every((lagMs) => lagMs === 0), 30_000);
    const isNoted = (): boolean =>
      simulation.nodes.some(({ storage }) => storage.disk.files().some((file) => file.endsWith('unshipped')));
    await simulation.until('no note of it', () => !isNoted(), 30_000);
  });

await t.test('a base that nothing has changed is replaced after a week', async (t) => {
  const cluster = new ShippingCluster({ nodes: 1 });
  const { simulation, store } = cluster;
  await cluster.shipped();
  const node = simulation.leader!;
  node.crash(true);
  node.jumpWallClock(OLDEST_BASE_MS);
  node.start();
  await simulation.until('a second base', () => store.namesIn('bases').length === 2, 10_000);
  await simulation.run(2000);
  t.equal(store.namesIn('bases').length, 2);
});

await t.test('a log that is far ahead is shipped in order, in parts that go up together', async (t) => {
  const cluster = new ShippingCluster({ nodes: 1, options: { snapshotLogBytes: 64 << 20 } });
  const { client, store } = cluster;
  await cluster.shipped();
  cluster.isStoreDown = true;
  await cluster.write(1);
  await cluster.simulation.run(500);
  for (let i = 0; i < 10; i++) await cluster.finish(client.map('blobs').put('k', new Uint8Array(1 << 20)));
  const uploaded: string[] = [];
  let [running, most] = [0, 0];
  store.before = (method, name) => {
    if (method !== 'put' || !name.includes('/log/')) return;
    most = Math.max(most, ++running);
    if (!name.includes('.part')) uploaded.push(`${name} with ${running}`);
  };
  const { after } = store;
  store.after = async (method, name) => {
    await after(method, name);
    if (method === 'put' && name.includes('/log/')) running--;
  };
  cluster.isStoreDown = false;
  const last = await cluster.shipped();
  t.ok(
    uploaded.length >= 2 && uploaded.every((name) => name.endsWith('with 1')),
    'a piece follows its parts',
  );
  t.ok(most >= 3);
  t.strictSame(uploaded, uploaded.toSorted());
  t.equal((await stateAt(await findRestorePoint(store.repository(), { index: last }))).appliedIndex, last);

  store.objects.delete(store.namesIn('log').find((name) => name.endsWith('.part1'))!);
  const repository = store.repository();
  await t.rejects(findRestorePoint(repository, { index: last }).then(stateAt), { code: 'BACKUP_DAMAGED' });
  const [{ history, bases }] = (await listExtents(repository)) as [Extent];
  t.equal(await checkRestorable(repository, history, bases[0]!, last), 'parts of the log are missing');
});

await t.test('a busy cluster makes as many requests as the manual says', async (t) => {
  const cluster = new ShippingCluster({
    nodes: 1,
    settings: { intervalMs: 750 },
    options: { electionTimeoutMs: 10_000, heartbeatMs: 5000 },
  });
  const work = async (ms: number): Promise<void> => {
    for (const endMs = cluster.simulation.nowMs + ms; cluster.simulation.nowMs < endMs;) {
      await cluster.finish(cluster.client.counter('n').add(1));
      await cluster.simulation.run(300);
    }
  };
  await work(5000);
  const { requests } = cluster.store;
  await work(120_000);
  const monthly = ((cluster.store.requests - requests) * 30 * DAY_MS) / 120_000;
  t.ok(monthly > 3.4e6 && monthly < 3.6e6, `${monthly} in 30 days`);
});

await t.test('an idle cluster makes no requests for an hour', async (t) => {
  const cluster = new ShippingCluster({
    nodes: 1,
    options: { restMs: 60_000, electionTimeoutMs: 10_000, heartbeatMs: 5000 },
  });
  await cluster.finish(cluster.client.map('m').put('k', 1));
  await cluster.finish(cluster.client.close());
  await cluster.shipped();
  await cluster.simulation.run(REST_MS + 1000);
  const { requests } = cluster.store;
  await cluster.simulation.run(120_000);
  t.equal(cluster.store.requests, requests);
  const extent = async (): Promise<Extent> => (await listExtents(cluster.store.repository()))[0]!;
  const resting = await extent();
  t.ok(resting.isResting, 'but it has said that it continues');
  const node = cluster.simulation.leader!;
  node.run(() => void node.raft!.close());
  await cluster.simulation.run(1000);
  t.match(await extent(), { isResting: false, toMs: resting.toMs });
  t.ok((await extent()).seenMs >= resting.seenMs + 120_000, 'and says when it stops');
});

await t.test('a store that is emptied gets a new base, whether the cluster stays busy or not', async (t) => {
  const cluster = new ShippingCluster({
    nodes: 1,
    options: { restMs: 60_000, electionTimeoutMs: 10_000, heartbeatMs: 5000 },
  });
  const { simulation, store } = cluster;
  await cluster.write(1);
  await cluster.shipped();
  await cluster.write(1);
  await simulation.run(2000);
  store.objects.clear();
  for (let ms = 0; ms <= LOOK_MS; ms += 10_000) {
    await cluster.write(1);
    await simulation.run(10_000);
  }
  t.equal(store.namesIn('bases').length, 1, 'within a minute');
  store.objects.clear();
  await cluster.write(1);
  const last = await cluster.shipped();
  await simulation.run(REST_MS + 1000);
  t.ok((await findRestorePoint(store.repository(), {})).end.index >= last, 'or when it falls idle');
  await cluster.finish(cluster.client.close());
  await simulation.run(2 * REST_MS);
  store.objects.clear();
  await simulation.run(3_600_000);
  t.equal(store.namesIn('bases').length, 1, 'or within an hour, if it is idle already');
});

await t.test('what is older than keepMs goes, and every time since can be restored', async (t) => {
  const keepMs = 4000;
  const cluster = new ShippingCluster({ settings: { keepMs } });
  const { simulation, store } = cluster;
  for (let second = 0; second < 14; second++) {
    await cluster.write(2);
    await simulation.run(1000);
  }
  await cluster.shipped();
  const repository = store.repository();
  const [{ fromMs, toMs, bases }] = (await listExtents(repository)) as [
    Awaited<ReturnType<typeof listExtents>>[0],
  ];
  t.ok(fromMs <= toMs - keepMs && fromMs > toMs - 3 * keepMs, `${toMs - fromMs} ms are kept`);
  for (const [index, hash] of [...cluster.hashes].filter(([at]) => at >= bases[0]!.index))
    t.equal((await stateAt(await findRestorePoint(repository, { index }))).hash(), hash);
  await t.rejects(findRestorePoint(repository, { timeMs: fromMs - 1 }), { code: 'NOT_FOUND' });

  for (const node of simulation.nodes) node.jumpWallClock(365 * 86_400_000);
  await cluster.write(2);
  await simulation.run(3000);
  const [later] = await listExtents(repository);
  t.ok(later!.toMs - later!.fromMs >= keepMs, 'a wrong clock removes nothing');

  store.objects.clear();
  await simulation.until('a new base', () => store.namesIn('bases').length > 0, 2 * keepMs);
  t.ok(await findRestorePoint(repository, {}), 'an idle cluster notices that the store was emptied');
});

await t.test(
  'followers say where they run, so that a copy is recognised whichever of its nodes leads',
  async (t) => {
    const cluster = new ShippingCluster();
    await cluster.shipped();
    await cluster.simulation.run(2000);
    t.equal(cluster.store.namesIn('sources').length, 3);
    const { requests } = cluster.store;
    await cluster.simulation.run(3000);
    t.equal(cluster.store.requests, requests, 'once');
  },
);

await t.test('a second cluster with the same id and place harms nothing', async (t) => {
  const first = new ShippingCluster({ nodes: 1 });
  await first.write(5);
  await first.shipped();
  const { end } = await findRestorePoint(first.store.repository(), {});
  const before = new Map(first.store.objects);
  const second = new ShippingCluster({
    seed: 2,
    nodes: 1,
    store: new MemoryStore(first.store.objects),
    settings: { keepMs: 1000 },
  });
  await second.simulation.run(5000);
  second.simulation.nodes[0]!.crash(true);
  second.simulation.nodes[0]!.start();
  await second.write(20);
  await second.shipped();
  await second.simulation.run(3000);
  t.ok(
    [...before].every(([name, bytes]) => first.store.objects.get(name) === bytes),
    'no object is changed or deleted',
  );
  t.match(second.findings, ['BACKUP_CURRENT info', 'BACKUP_SHARED warning']);
  const repository = first.store.repository();
  const point = await findRestorePoint(repository, { history: first.status!.history! });
  t.strictSame(point.end, end);
  t.equal((await listExtents(repository)).length, 2);
});

await t.test('a new leader whose store hangs does not claim that there is no base', async (t) => {
  const cluster = new ShippingCluster({ nodes: 3 });
  const { simulation, store } = cluster;
  await cluster.write(3);
  await cluster.shipped();
  store.before = () => new Promise(() => undefined);
  simulation.leader!.crash(false);
  await cluster.write(3);
  await simulation.run(12_000);
  const { findings } = simulation.leader!.raft!.explain();
  t.match(findings.find(({ topic }) => topic === 'backup')?.message, /the backup store is slow/);
});

await t.test('a node with little memory leaves room for its uploads, and keeps them small', async (t) => {
  const cluster = new ShippingCluster({ nodes: 1 });
  await cluster.shipped();
  const node = cluster.simulation.leader!;
  node.crash(true);
  node.memory.limit(256 << 20, () => node.raft?.[INTERNALS].state);
  node.start();
  await cluster.shipped();
  cluster.isStoreDown = true;
  for (let i = 0; i < 10; i++)
    await cluster.finish(cluster.client.map('m').put('k', new Uint8Array(1 << 19)));
  cluster.isStoreDown = false;
  await cluster.shipped();
  t.equal(node.raft![INTERNALS].state.pager.budgetBytes, MIN_CACHE_BYTES);
  const repository = cluster.store.repository();
  const pieces = await Pieces.all(repository, (await listExtents(repository))[0]!.history);
  t.ok(pieces.length >= 3);
  t.ok(pieces.every(({ bytes }) => bytes <= 2 << 20));
});
