// @shares-process
// Whole nodes that keep nothing in memory from one command to the next.
import t from '../support/tap.ts';
import { builtInMachine } from '../../lib/built-in/machine.ts';
import { REASON_LEVEL } from '../../lib/machine/engine-levels.ts';
import { engineLevelIn, supportedFeatures } from '../../lib/machine/features.ts';
import { damageAll, pageBytesOf, PagedCluster, pageFilesOf, valueOf } from './support/paged-cluster.ts';
import { INTERNALS } from '../../lib/node/8-api/requests/internals.ts';

const BEFORE_THE_LEVEL = supportedFeatures(builtInMachine());

t.test('a single node loses nothing, at whichever call its disk or its power fails', async (t) => {
  const cluster = new PagedCluster(1);
  await cluster.put(10);
  const node = cluster.simulation.node(1)!;
  for (let calls = 1; calls <= 60; calls++) {
    node.failDisk(calls, (['power', 'EIO', 'power', 'short', 'ENOSPC'] as const)[calls % 5]!);
    await cluster.put(3);
    if (calls % 2 === 0) await cluster.remove(5);
  }
  node.failDisk(Infinity, 'short');
  await cluster.verify();
  t.ok(cluster.simulation.counts.get('starts')! > 8, `${cluster.simulation.counts.get('starts')} starts`);
  t.ok(node.raft![INTERNALS].state.pager.status.misses > 50);
});

t.test(
  'a snapshot writes what has changed, and a start reads neither the pages nor the old log',
  async (t) => {
    const cluster = new PagedCluster(1, { options: { snapshotLogBytes: 1 << 30 } });
    for (let i = 0; i < 20; i++) await cluster.put(10);
    const node = cluster.leader;
    await cluster.save(node);
    await cluster.put(1);
    const moved = { read: 0, write: 0 };
    node.storage.disk.onCall = ({ operation, bytes, path }) => {
      if (operation === 'write' || (operation === 'read' && path.endsWith('.pages')))
        moved[operation] += bytes;
      return undefined;
    };
    await cluster.done([node.raft!.close()]);
    t.ok(moved.write < 30_000, `${moved.write} bytes written at the stop`);
    const { lastIndex } = node.core;
    const { segments } = node.raft!.metrics();
    node.crash(true);
    moved.read = 0;
    node.start();
    await cluster.simulation.until('the start', () => node.raft !== null, 60_000);
    t.equal(node.raft!.status().snapshotIndex, lastIndex);
    t.ok(moved.read < 60_000, `${moved.read} bytes read`);
    t.ok(segments > 10 && node.raft!.metrics().segments <= 3, `${segments} segments before`);
    await cluster.verify();
  },
);

t.test('snapshots hold all data themselves until the level is in force', async (t) => {
  let features: readonly string[] | undefined = BEFORE_THE_LEVEL;
  const cluster = new PagedCluster(1, { features: () => features });
  await cluster.put(30);
  const node = cluster.leader;
  t.strictSame(await cluster.save(node), []);
  node.crash(true);
  features = undefined;
  await cluster.put(1);
  t.equal(engineLevelIn(node.core.config.features), REASON_LEVEL, 'the baseline');
  t.ok((await cluster.save(node)).length > 0);
  node.crash(true);
  await cluster.verify();
});

for (const who of ['leader', 'follower'])
  t.test(`a ${who} with damaged pages serves none of them, and is repaired without a restart`, async (t) => {
    const cluster = new PagedCluster(3);
    await cluster.put(30);
    const node = who === 'leader' ? cluster.leader : cluster.simulation.node((cluster.leader.id % 3) + 1)!;
    const damaged = await cluster.save(node);
    damageAll(node, damaged);
    if (who === 'leader') await cluster.verify();
    // No command reads a follower's pages here, so it is the scrubber that finds them.
    await cluster.simulation.until('the repair', () => !node.storage.hasDamagedPages(), 30_000);
    await cluster.verify();
    t.equal(cluster.simulation.counts.get('starts'), 3);
    t.equal(cluster.simulation.counts.get('snapshots installed'), undefined);
    const damagedOf = (paths: string[]): string[] => paths.filter((path) => damaged.includes(path));
    // The oldest may also hold slabs from the node's start, which no snapshot names and nothing has read since.
    const [oldest] = damaged.toSorted(new Intl.Collator('en', { numeric: true }).compare);
    t.strictSame(damagedOf(pageFilesOf(node).filter((path) => path !== oldest)), []);
    t.strictSame(damagedOf(await cluster.save(node)), []);
  });

t.test('two nodes with different damage are repaired by the third', async (t) => {
  const cluster = new PagedCluster(3);
  await cluster.put(30);
  const nodes = [cluster.leader, cluster.simulation.node((cluster.leader.id % 3) + 1)!];
  for (const [i, node] of nodes.entries()) damageAll(node, (await cluster.save(node)).slice(i, i + 2));
  await cluster.put(5);
  await cluster.simulation.until(
    'the repair',
    () => !nodes.some(({ storage }) => storage.hasDamagedPages()),
    30_000,
  );
  await cluster.verify();
  t.equal(cluster.simulation.counts.get('starts'), 3);
});

t.test('a single node replaces damaged pages that are in its memory', async (t) => {
  const cluster = new PagedCluster(1);
  await cluster.put(30);
  const node = cluster.leader;
  const named = await cluster.save(node);
  node.crash(false);
  node.memory.imposedCacheBytes = 1 << 20;
  await cluster.put(1);
  await cluster.simulation.run(100);
  await cluster.verify();
  t.ok(node.raft![INTERNALS].state.pager.status.misses < 10, 'the cache was filled in the background');
  damageAll(node, named);
  await cluster.simulation.until('new files', () => !node.storage.hasDamagedPages(), 30_000);
  await cluster.save(node);
  node.crash(true);
  node.memory.imposedCacheBytes = 0;
  await cluster.verify();
});

t.test('a follower gets the log after a short absence, and the page files after a long one', async (t) => {
  const cluster = new PagedCluster(3);
  await cluster.put(100);
  const away = cluster.simulation.node((cluster.leader.id % 3) + 1)!;
  away.crash(true);
  await cluster.churn(5);
  await cluster.simulation.run(500);
  t.ok(cluster.leader.raft!.status().snapshotIndex > away.log.lastIndex + 2);
  await cluster.verify();
  t.equal(cluster.simulation.counts.get('snapshots installed'), undefined);
  await cluster.simulation.run(200);
  t.ok(cluster.leader.core.lastIndex - cluster.leader.core.prevIndex < 4, 'then that log is removed');
  away.crash(true);
  await cluster.churn(20);
  await cluster.verify();
  t.equal(cluster.simulation.counts.get('snapshots installed'), 1);
});

for (const fate of ['hands over', 'crashes'])
  t.test(`a transfer of page files ends well if its leader ${fate}`, async (t) => {
    const cluster = new PagedCluster(fate === 'crashes' ? 5 : 3);
    await cluster.put(1);
    const { leader, simulation } = cluster;
    const away = simulation.node((leader.id % 3) + 1)!;
    const next = simulation.node((away.id % 3) + 1)!;
    away.crash(true);
    await cluster.put(60, false);
    while ([leader, next].some(({ core }) => core.prevIndex <= away.log.lastIndex)) await cluster.churn(1);
    await simulation.run(500);
    // The leader reads a few page files in an election timeout.
    const diskMs = simulation.diskMs.bind(simulation);
    simulation.diskMs = (id, step, bytes) =>
      id === leader.id && step === 'snapshot' ? 150 : diskMs(id, step, bytes);
    const created = new Set<string>();
    away.storage.disk.onCall = ({ operation, path }) => {
      if (operation === 'write' && /\.snap\.\d+\.tmp$/.test(path)) created.add(path);
      return undefined;
    };
    away.start();
    await simulation.until('the transfer', () => created.size > 0, 30_000);
    await simulation.run(700);
    t.equal(simulation.counts.get('snapshots installed'), undefined);
    if (fate === 'crashes') leader.crash(true);
    else leader.transferTo(next.id);
    await simulation.until('its end', () => simulation.counts.has('snapshots installed'), 30_000);
    t.not(cluster.leader, leader);
    t.equal(created.size, fate === 'crashes' ? 2 : 1);
    simulation.diskMs = diskMs;
    await cluster.verify();
    if (fate !== 'crashes') t.equal(simulation.counts.get('snapshots installed'), 1);
  });

t.test('a follower loses nothing and keeps no stray file, at whichever call a transfer fails', async (t) => {
  const cluster = new PagedCluster(3);
  await cluster.put(1);
  const away = cluster.simulation.node((cluster.leader.id % 3) + 1)!;
  for (let calls = 1; calls <= 73; calls += 9) {
    away.crash(true);
    await cluster.put(1, false);
    while (cluster.leader.core.prevIndex <= away.log.lastIndex) await cluster.churn(1);
    away.start();
    await cluster.simulation.until('the start', () => away.raft !== null, 60_000);
    away.failDisk(calls, (['power', 'ENOSPC', 'power', 'EIO'] as const)[calls % 4]!);
    await cluster.simulation.run(300);
    away.failDisk(Infinity, 'short');
    await cluster.verify();
  }
  const installed = cluster.simulation.counts.get('snapshots installed')!;
  t.ok(installed >= 7, `${installed} snapshots installed`);
  await cluster.put(1);
  const named = await cluster.save(away);
  const { fileBytes } = away.raft![INTERNALS].state.pager.status;
  t.ok(named.length > 0 && pageBytesOf(away) < fileBytes + 512 * named.length, `${pageBytesOf(away)} bytes`);
});

t.test('space comes back automatically, and a full disk refuses growth and can be emptied', async (t) => {
  const cluster = new PagedCluster(1, { options: { minFreeBytes: 400_000 } });
  await cluster.put(200);
  const node = cluster.leader;
  await cluster.save(node);
  // The cleaner and compaction make room first.
  for (let i = 0; i < 3; i++) {
    node.storage.fill(390_000);
    await cluster.simulation.run(3000);
  }
  const client = cluster.simulation.client();
  await t.rejects(cluster.done([client.map('m').put('more', valueOf(0))]), { code: 'DISK_FULL' });
  await cluster.remove(190);
  await cluster.simulation.until('room', () => pageBytesOf(node) < 400_000, 10_000);
  await cluster.put(50);
  await cluster.verify();
  t.equal(cluster.simulation.counts.get('starts'), 1);
});

t.test('a leader whose page files are not written applies nothing, and hands over', async (t) => {
  const cluster = new PagedCluster(3);
  await cluster.put(1);
  const { leader } = cluster;
  const { state } = leader.raft![INTERNALS];
  const { appliedIndex } = state;
  Object.defineProperty(state.pager, 'isBehind', { value: true });
  await cluster.put(1);
  t.not(cluster.leader, leader);
  t.equal(state.appliedIndex, appliedIndex);
});

t.test(
  'a snapshot that cannot fit is not begun, because it would use up the room for removals',
  async (t) => {
    const cluster = new PagedCluster(1, { features: () => BEFORE_THE_LEVEL });
    await cluster.put(100);
    const node = cluster.leader;
    await cluster.simulation.run(2000);
    await cluster.put(1);
    // The cleaner makes room first.
    for (let i = 0; i < 3; i++) {
      node.storage.fill(200_000);
      await cluster.simulation.run(1000);
    }
    node.run(() => node.raft!.snapshot());
    await cluster.simulation.run(100);
    const finding = node.raft!.explain().findings.find(({ code }) => code === 'SNAPSHOT_FAILED');
    t.match(finding?.message, /the snapshot needs about \d+ MiB/);
  },
);
