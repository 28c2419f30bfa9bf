// @shares-process
// Damage to page files costs what is damaged, and nothing more.
import t from '../support/tap.ts';
import type { Place } from '../../lib/bytes/paging/pool-content.ts';
import { systemError } from '../../lib/log/disk/disk-error.ts';
import { asIfLarge, all, DamagedCluster, keyOf, upTo } from './support/damaged-cluster.ts';
import { valueOf } from './support/paged-cluster.ts';
import { isValueOf, rot } from './support/rot.ts';
import { INTERNALS } from '../../lib/node/8-api/requests/internals.ts';

t.test('rot in different values on all nodes is repaired value by value', async (t) => {
  const cluster = await new DamagedCluster(3).withValues(30);
  for (const node of cluster.nodes)
    t.equal(
      rot(node, (place) => [1, 2].some((i) => isValueOf(place, keyOf(((node.id + i) % 3) + 10)))),
      2,
    );
  t.strictSame(await cluster.unread(30), []);
  await cluster.healed();
  t.strictSame(
    ['starts', 'rewinds', 'snapshots installed', 'terms led'].map((what) => cluster.count(what)),
    [3, 0, 0, 1],
  );
});

t.test(
  'a leaf is put together from nodes that each lack some of its values, and its old values are freed',
  async (t) => {
    const cluster = await new DamagedCluster(3).withValues(30);
    const [first, ...others] = cluster.nodes;
    const { slabBytes } = first!.raft![INTERNALS].state.pager;
    t.ok(rot(first!, ({ span }) => span === null) > 0);
    for (const [i, node] of others.entries())
      rot(node, (place) => upTo(15).some((n) => isValueOf(place, keyOf(2 * n + i))));
    // The others have only each other.
    await cluster.healed();
    t.strictSame(await cluster.unread(30), []);
    t.equal(cluster.count('snapshots installed'), 0);
    t.equal(cluster.count('rewinds'), 0);
    t.ok(first!.raft![INTERNALS].state.pager.slabBytes < slabBytes + 20_000);
  },
);

t.test('the old values of a repaired leaf do not return with a restart', async (t) => {
  const cluster = await new DamagedCluster(3).withValues(30);
  const node = cluster.nodes[0]!;
  const { slabBytes } = node.raft![INTERNALS].state.pager;
  t.ok(rot(node, ({ span }, { part }) => span === null && part.machine.name === 'map') > 0);
  await cluster.healed();
  await cluster.simulation.run(500);
  node.crash(true);
  await cluster.put(1);
  await cluster.verify();
  t.ok(node.raft![INTERNALS].state.pager.slabBytes < slabBytes + 20_000);
});

t.test('inner pages, values of several slabs and stacks are repaired', async (t) => {
  const cluster = new DamagedCluster(3);
  const large = Buffer.alloc(1_200_000, 'abcdefg');
  await cluster.done<unknown>([
    ...upTo(300).map((n) => cluster.client.map('m').put(keyOf(n).padStart(400, '-'), n)),
    ...upTo(20).map((n) => cluster.client.stack('s').push(valueOf(n))),
    cluster.client.map('m').put('large', large),
  ]);
  await cluster.saveAll();
  const hits: ((place: Place) => boolean)[] = [
    ({ height, span }) => height === 1 || span?.offset === 0,
    ({ height, span }) => height === 2 || (span?.offset ?? 0) > 0,
  ];
  for (const [i, isHit] of hits.entries()) t.ok(rot(cluster.nodes[i]!, isHit) >= 3);
  await cluster.healed();
  t.equal(cluster.count('snapshots installed'), 0);
});

t.test('commands that need rotten pages on all nodes run once', async (t) => {
  asIfLarge(t);
  const cluster = new DamagedCluster(3);
  const { client } = cluster;
  const names = ['a', 'b', 'c'];
  await cluster.done(names.flatMap((name) => upTo(12).map((n) => client.stack(name).push(valueOf(n)))));
  await cluster.saveAll();
  for (const node of cluster.nodes)
    t.ok(rot(node, ({ key, span }) => span !== null && key[0] !== names[node.id - 1]!.charCodeAt(0)) > 2);
  for (let n = 11; n >= 0; n--) {
    const values = await cluster.done(
      names.map((name) => client.stack(name).pop()),
      false,
    );
    t.ok(values.every((value) => valueOf(n).equals(value as Buffer)));
  }
  await cluster.healed();
  t.ok(cluster.count('rewinds') >= 3);
  t.strictSame([cluster.count('starts'), cluster.count('snapshots installed')], [3, 0]);
});

t.test('a peer goes back to the entry before a command that took the value', async (t) => {
  asIfLarge(t);
  const cluster = new DamagedCluster(3);
  await cluster.done(upTo(12).map((n) => cluster.client.stack('s').push(valueOf(n))));
  await cluster.saveAll();
  const { leader } = cluster;
  rot(cluster.nodes[leader.id % 3]!, ({ span }) => span !== null);
  await cluster.done(upTo(6).map(() => cluster.client.stack('s').pop()));
  await cluster.healed();
  t.ok(cluster.count('rewinds') >= 2);
  t.strictSame([cluster.count('snapshots installed'), cluster.count('terms led')], [0, 1]);
});

for (const nodes of [1, 3]) {
  t.test(`a value that is damaged on all of ${nodes} fails alone, until it is replaced`, async (t) => {
    const cluster = await new DamagedCluster(nodes).withValues(20);
    const map = cluster.client.map('v');
    for (const node of cluster.nodes) rot(node, (place) => isValueOf(place, keyOf(7)));
    await t.rejects(cluster.one(map.get(keyOf(7))), {
      code: 'DATA_LOST',
      outcome: 'not_applied',
      message:
        /the value of the key "key 0007" in the map "v": pages\/\d+\.pages of node \d is damaged.*No other node has a copy/,
    });
    await cluster.put(3);
    await cluster.simulation.run(5000);
    for (const node of cluster.nodes) {
      t.match(
        node.raft!.explain().findings.filter(({ code }) => code === 'DATA_LOST'),
        { length: 1 },
      );
      node.run(() => node.raft!.snapshot());
      await cluster.simulation.run(500);
      t.equal(node.raft!.status().snapshotIndex, node.core.lastIndex, 'snapshots continue');
    }
    t.match(await cluster.lostInBackup(), { length: 1, 0: /key 0007/ });
    t.match(cluster.leader.raft!.metrics().integrity, { damagedPages: 1, lostPages: 1 });
    for (const node of cluster.nodes) node.crash(true);
    await cluster.put(1);
    t.strictSame(await cluster.unread(20), [7]);
    await cluster.one(map.put(keyOf(7), valueOf(7)));
    await cluster.healed();
    t.strictSame(await cluster.unread(20), []);
  });

  t.test(`a command whose data is damaged on all of ${nodes} is refused by all`, async (t) => {
    const cluster = new DamagedCluster(nodes);
    const { client } = cluster;
    await cluster.done(
      upTo(12).flatMap((n) => [client.stack('bad').push(valueOf(n)), client.stack('good').push(n)]),
    );
    await cluster.saveAll();
    for (const node of cluster.nodes) rot(node, ({ key, span }) => span !== null && key.length === 3);
    const calls = ['good', 'bad', 'good', 'bad', 'good'].map((name) =>
      client
        .stack(name)
        .pop()
        .catch((error: unknown) => (error as { code: string }).code),
    );
    t.strictSame(await cluster.done(calls, false), [11, 'DATA_LOST', 10, 'DATA_LOST', 9]);
    for (const node of cluster.nodes) node.crash(true);
    t.strictSame(await cluster.done([client.stack('bad').size(), client.stack('good').size()]), [12, 9]);
    await cluster.one(client.stack('bad').drop());
    await cluster.healed();
  });
}

t.test('a follower catches up from a leader with a lost value', async (t) => {
  const cluster = await new DamagedCluster(3, { options: {} }).withValues(20);
  for (const node of cluster.nodes) rot(node, (place) => isValueOf(place, keyOf(7)));
  t.strictSame(await cluster.unread(20), [7]);
  const away = cluster.nodes[cluster.leader.id % 3]!;
  away.crash(true);
  await cluster.put(1, false);
  const { leader } = cluster;
  while (leader.core.prevIndex <= away.log.lastIndex) await cluster.churn(1);
  away.start();
  await cluster.simulation.until(
    'the follower',
    () => away.raft?.[INTERNALS].state.appliedIndex === leader.core.lastIndex,
    30_000,
  );
  t.equal(cluster.count('snapshots installed'), 1);
  await cluster.one(cluster.client.map('v').delete(keyOf(7)));
  await cluster.healed();
});

t.test('a single node writes pages again that only its log has', async (t) => {
  const cluster = await new DamagedCluster(1).withValues(5);
  await cluster.done(upTo(30).map((n) => cluster.client.map('v').put(keyOf(n), valueOf(n))));
  await cluster.simulation.run(100);
  t.ok(rot(cluster.leader, ({ span }) => span !== null) > 10);
  t.strictSame(await cluster.unread(30), []);
  t.strictSame([cluster.count('starts'), cluster.count('rewinds')], [1, 1]);
});

t.test('errors of the disk that pass cost a query only time', async (t) => {
  const cluster = await new DamagedCluster(1).withValues(20);
  const { disk } = cluster.leader.storage;
  for (const code of ['EIO', 'EMFILE']) {
    const untilMs = cluster.simulation.nowMs + 200;
    disk.onCall = ({ path }) => {
      if (path.endsWith('.pages') && cluster.simulation.nowMs < untilMs) throw systemError(code, code);
      return undefined;
    };
    t.strictSame(await cluster.unread(20), []);
    t.ok(cluster.simulation.nowMs >= untilMs);
  }
  t.strictSame([cluster.count('starts'), cluster.count('rewinds')], [1, 0]);
});

t.test('a disk that fails for six election timeouts is named, and nothing is called lost', async (t) => {
  const cluster = await new DamagedCluster(1).withValues(20);
  const { simulation, leader } = cluster;
  const map = cluster.client.map('v');
  const timeoutMs = 600;
  const failure = (n: number): Promise<unknown> =>
    cluster.one(map.get(keyOf(n), { timeoutMs }).catch((error: unknown) => error));
  leader.storage.disk.onCall = ({ operation, path }) => {
    if (operation === 'read' && path.endsWith('.pages')) throw systemError('EIO', 'EIO');
    return undefined;
  };
  const refusal = { code: 'BUSY', outcome: 'not_applied', message: /node 1 says: .*disk/ };
  t.match(await failure(1), refusal);
  // A command that needs the disk takes the node out of service.
  const put = map.put(keyOf(2), valueOf(2));
  await simulation.run(50);
  t.match(await failure(3), refusal);
  leader.storage.disk.onCall = () => undefined;
  await cluster.one(put);
  t.strictSame(await cluster.unread(20), []);
  const hasFinding = (): boolean =>
    leader.raft!.explain().findings.some(({ code }) => code === 'DISK_ERRORS');
  t.ok(hasFinding());
  await simulation.run(601_000);
  t.notOk(hasFinding());
});

t.test('a backup waits for the repair of what it meets, and makes the node wait for no read', async (t) => {
  const cluster = await new DamagedCluster(3).withValues(30);
  const { pager } = cluster.leader.raft![INTERNALS].state;
  const { reads } = pager;
  t.strictSame(await cluster.lostInBackup(), []);
  t.equal(pager.reads, reads);
  t.ok(rot(cluster.leader, (place) => place.span === null || isValueOf(place, keyOf(7))) > 1);
  t.strictSame(await cluster.lostInBackup(), []);
});

t.test('a scan of a slow disk makes the node wait for a few reads only', async (t) => {
  const cluster = new DamagedCluster(1);
  const map = cluster.client.map<Buffer>('v');
  const scattered = upTo(150).map((n) => (n * 67) % 150);
  await cluster.done(scattered.map((n) => map.put(keyOf(n).padEnd(300), valueOf(n))));
  await cluster.saveAll();
  const { pager } = cluster.leader.raft![INTERNALS].state;
  Object.defineProperty(pager.files!.device, 'waitedMs', { get: () => pager.reads });
  const { reads } = pager;
  const entries = await cluster.one(all(map.list()));
  t.ok(entries.length === 150 && entries.every(({ value }, n) => valueOf(n).equals(value)));
  t.ok(pager.reads - reads <= 10, `${pager.reads - reads} reads`);
});

t.test('repeats of a command that needs lost data cost no further rewind', async (t) => {
  const cluster = new DamagedCluster(1);
  const { client } = cluster;
  await cluster.done(upTo(4).map((n) => client.stack('bad').push(valueOf(n))));
  await cluster.saveAll();
  rot(cluster.leader, ({ span }) => span !== null);
  for (let i = 0; i < 5; i++) await t.rejects(cluster.one(client.stack('bad').pop()), { code: 'DATA_LOST' });
  t.equal(cluster.count('rewinds'), 1);
  t.match(await cluster.lostInBackup(), { 0: /of the stack "bad"/ });
  await cluster.one(client.stack('bad').drop());
  await cluster.one(client.stack('bad').push(1));
  t.equal(await cluster.one(client.stack('bad').pop()), 1);
});

t.test('page files that are missing at a start are repaired like other damage', async (t) => {
  const cluster = await new DamagedCluster(3).withValues(60);
  for (const [i, node] of cluster.nodes.entries()) {
    // They are far apart, so that they hold different values.
    const path = (await cluster.save(node)).sort().at(i * 2)!;
    node.crash(false);
    node.storage.disk.unlink(path);
    node.storage.tainted = true;
    node.storage.damages++;
    await cluster.put(1);
  }
  await cluster.healed();
  t.strictSame(await cluster.unread(60), []);
  t.strictSame([cluster.count('quarantines'), cluster.count('snapshots installed')], [0, 0]);
});
