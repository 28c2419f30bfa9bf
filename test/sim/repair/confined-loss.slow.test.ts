// @shares-process
// A value or a file that cannot be read takes nothing else with it.
import t from '../../support/tap.ts';
import { systemError } from '../../../lib/log/disk/disk-error.ts';
import { DamagedCluster, keyOf } from '../support/damaged-cluster.ts';
import { adviceOf, caughtUp } from '../support/left-behind.ts';
import { valueOf } from '../support/paged-cluster.ts';
import { isValueOf, recordsOf, rot } from '../support/rot.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

for (const isWritten of [false, true])
  t.test(`a leaf is rebuilt around lost values, for a ${isWritten ? 'command' : 'query'}`, async (t) => {
    const cluster = await new DamagedCluster(3).withValues(20);
    const { leader, nodes, simulation } = cluster;
    const map = cluster.client.map('v');
    const lost = [0, 7, 8, 19];
    const keeper = nodes[leader.id % 3]!;
    for (const node of nodes)
      rot(node, (place) =>
        node === keeper ? lost.some((n) => isValueOf(place, keyOf(n))) : place.span === null,
      );
    if (isWritten) await cluster.one(map.put(keyOf(9), valueOf(9)));
    t.strictSame(await cluster.unread(20), lost);
    await simulation.run(20_000);
    for (const { raft } of nodes) t.match(raft!.metrics().integrity, { damagedPages: 4, lostPages: 4 });
    t.equal(cluster.count('snapshots installed'), 0);
    for (const node of nodes) node.crash(true);
    await cluster.put(1);
    t.equal(leader.raft![INTERNALS].state.pager.files!.voids, 4, 'further gaps get addresses of their own');
    t.strictSame(await cluster.unread(20), lost);
    t.match(await cluster.lostInBackup(), { length: 4 });
    await cluster.done(lost.map((n) => map.put(keyOf(n), valueOf(n))));
    await cluster.healed();
  });

t.test('a leaf that may come back is not given up, since it leads to the last copy of a value', async (t) => {
  const cluster = await new DamagedCluster(2).withValues(20);
  const { leader, nodes, simulation } = cluster;
  rot(nodes[leader.id % 2]!, (place) => isValueOf(place, keyOf(7)));
  const { disk } = leader.storage;
  const all = new Set(disk.files());
  disk.onCall = ({ operation, path }) => {
    if (operation === 'read' && path.endsWith('.pages') && all.has(path)) throw systemError('EIO', 'EIO');
    return undefined;
  };
  await cluster.unread(20);
  await simulation.run(10_000);
  disk.onCall = () => undefined;
  await simulation.run(10_000);
  t.strictSame(await cluster.unread(20), []);
});

for (const isPutBack of [true, false])
  t.test(
    `a leaf's file that is missing, then empty, is awaited until it is ${isPutBack ? 'back' : 'given up'}`,
    async (t) => {
      const cluster = await new DamagedCluster(2).withValues(60);
      const { leader, nodes, simulation } = cluster;
      rot(nodes[leader.id % 2]!, (place) => isValueOf(place, keyOf(7)));
      const { disk } = leader.storage;
      const leaves = recordsOf(leader, ({ span, height }) => span === null && height === 0);
      const paths = [...new Set(leaves.map(([path]) => path))];
      leader.crash(false);
      leader.storage.tainted = true;
      for (const path of paths) disk.rename(path, `${path}.away`);
      await cluster.put(1);
      await cluster.unread(60);
      await simulation.run(10_000);
      t.match(adviceOf(leader), /cannot open pages/);
      // A copy is begun, and fails.
      for (const path of paths) disk.close(disk.open(path, 'create'));
      await simulation.run(15_000);
      t.match(adviceOf(leader), /truncated.*pages-gone/);
      leader.crash(false);
      if (isPutBack) for (const path of paths) disk.rename(`${path}.away`, path);
      else disk.close(disk.open('data/pages-gone', 'create'));
      leader.start();
      await simulation.run(10_000);
      t.strictSame(await cluster.unread(60), isPutBack ? [] : [7]);
      await caughtUp(cluster, leader);
    },
  );

for (const isLogKept of [true, false])
  t.test(
    `a gap does not replace a value that is back, ${isLogKept ? 'with' : 'without'} a log`,
    async (t) => {
      const cluster = await new DamagedCluster(3, { options: { snapshotLogBytes: 200_000 } }).withValues(20);
      const { leader, nodes, simulation } = cluster;
      const keeper = nodes[leader.id % 3]!;
      const others = nodes.filter((node) => node !== keeper);
      const flip = (): number => rot(keeper, (place) => isValueOf(place, keyOf(7)));
      flip();
      for (const node of others) rot(node, ({ span }) => span === null);
      await cluster.unread(20);
      await simulation.run(10_000);
      flip();
      keeper.crash(false);
      // They forget that it has lacked the value.
      for (const node of isLogKept ? others : []) {
        node.crash(false);
        node.start();
      }
      await simulation.run(3000);
      await cluster.churn(20);
      for (const node of others) await cluster.save(node);
      keeper.start();
      await caughtUp(cluster, keeper);
      await simulation.run(5000);
      t.equal(cluster.count('snapshots installed'), isLogKept ? 0 : 1);
      if (isLogKept) t.strictSame(await cluster.unread(20), []);
      else t.match(adviceOf(keeper), /replaced-/);
    },
  );

for (const [nodes, code] of [
  [1, 'EACCES'],
  [3, 'EISDIR'],
] as const)
  t.test(`${code} for one page file does not stop a node of ${nodes}`, async (t) => {
    const cluster = await new DamagedCluster(nodes).withValues(60);
    const { leader, simulation } = cluster;
    const { disk } = leader.storage;
    const refused = (await cluster.save(leader)).sort()[1]!;
    leader.crash(false);
    disk.onCall = ({ operation, path }) => {
      if (path === refused && ['open', 'read', 'unlink'].includes(operation)) throw systemError(code, code);
      return undefined;
    };
    await cluster.put(1);
    const unread = await cluster.unread(60);
    if (nodes === 1)
      await t.rejects(cluster.one(cluster.client.map('v').get(keyOf(unread[0]!))), /may read and write/);
    t.ok(unread.length <= (nodes === 1 ? 30 : 0));
    await simulation.run(20_000);
    if (nodes === 3) t.ok(leader.raft!.metrics().integrity!.repairedPages > 0);
    disk.onCall = () => undefined;
    t.strictSame(await cluster.unread(60), []);
    t.equal(cluster.count('starts'), nodes + 1);
  });

t.test('a backup waits for all missing files at once', async (t) => {
  const cluster = await new DamagedCluster(1).withValues(150);
  const { leader, simulation } = cluster;
  const paths = (await cluster.save(leader)).sort();
  leader.crash(false);
  await cluster.put(1);
  const { disk } = leader.storage;
  const gone = paths.filter((_, i) => i % 2 === 1).slice(0, 5);
  disk.onCall = ({ path }) => {
    if (gone.includes(path)) throw systemError('ENOENT', 'ENOENT');
    return undefined;
  };
  const { nowMs } = simulation;
  t.ok((await cluster.lostInBackup())!.length >= 5);
  t.ok(simulation.nowMs - nowMs < 3000, `${simulation.nowMs - nowMs} ms`);
});

t.test('a transaction whose first read fails leaves no view behind', async (t) => {
  const cluster = await new DamagedCluster(1).withValues(20);
  t.ok(rot(cluster.leader, (place) => isValueOf(place, keyOf(7)), 20, 0x55, 20));
  await t.rejects(cluster.one(cluster.client.transaction((tx) => tx.map('v').get(keyOf(7)))), {
    code: 'DATA_LOST',
  });
  await cluster.simulation.run(100);
  t.equal(cluster.leader.raft![INTERNALS].state.views.count, 0);
});
