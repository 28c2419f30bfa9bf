// @shares-process
// What a node keeps in case it is the last copy must not keep the node from healing.
import t from '../../support/tap.ts';
import { SavedStates } from '../../../lib/log/directory/saved-states.ts';
import { DirectLogStore } from '../../../lib/log/engine/direct-log-store.ts';
import { failFiles } from '../../support/fail-files.ts';
import { asIfLarge, DamagedCluster } from '../support/damaged-cluster.ts';
import { adviceOf, caughtUp, leaveBehind, rotValue } from '../support/left-behind.ts';
import { changeBytes, entriesOnDisk } from '../support/log-rot.ts';
import { rot } from '../support/rot.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

for (const [needs, values, minFreeBytes] of [
  ['entries', 5, 1_400_000],
  ['a snapshot', 100, 100_000],
] as const)
  t.test(`a damaged log makes room for ${needs}`, async (t) => {
    const cluster = new DamagedCluster(3, { options: { snapshotLogBytes: 1 << 30, minFreeBytes } });
    await cluster.churn(20);
    await cluster.withValues(values);
    await cluster.churn(3);
    await cluster.simulation.run(500);
    const away = cluster.nodes[cluster.leader.id % 3]!;
    away.crash(false);
    const { file, offset } = [...entriesOnDisk(away).values()].at(-2)!;
    // With its end lost, only the leader can replace it.
    for (const path of away.storage.disk.files())
      if (path.endsWith('.log') && path >= file)
        changeBytes(away, path, path === file ? offset : 0, Infinity, () => 0);
    await cluster.put(1, false);
    if (needs === 'a snapshot') await cluster.one(cluster.client.admin.vacuum());
    away.storage.fill(150_000);
    // The node measures its disk before it hears of the leader.
    for (const { id } of cluster.nodes) cluster.simulation.network.cut(id, away.id);
    away.start();
    await cluster.simulation.run(1500);
    cluster.simulation.network.heal();
    await cluster.simulation.until(
      'the end of the quarantine',
      () => away.raft?.[INTERNALS].core.quarantined === false,
      10_000,
    );
    await t.resolves(cluster.verify());
  });

t.test('a member that has lost its snapshot has nothing to save', async (t) => {
  const cluster = await new DamagedCluster(3).withValues(20);
  await cluster.one(cluster.client.admin.vacuum());
  const away = await leaveBehind(cluster);
  const { disk } = away.storage;
  for (const path of disk.files()) if (path.includes('/snapshots/')) disk.unlink(path);
  away.storage.tainted = true;
  away.start();
  await caughtUp(cluster, away);
  t.equal(adviceOf(away), undefined);
});

t.test('a kept state makes room for the replay', async (t) => {
  asIfLarge(t);
  const cluster = new DamagedCluster(3, { options: { snapshotLogBytes: 1 << 30, minFreeBytes: 100_000 } });
  const { client, simulation } = cluster;
  await cluster.one(client.stack('s').push('x'.repeat(3000)));
  await cluster.withValues(20);
  const away = cluster.nodes.find((node) => node !== cluster.leader)!;
  const others = cluster.nodes.filter((node) => node !== away);
  t.ok(rot(away, (_, { content }) => content.layout === 'stacks'));
  away.crash(false);
  await cluster.one(client.stack('s').pop());
  // More than the cache may exceed its budget by.
  for (let i = 0; i < 42; i++) await cluster.one(client.stack('large').push(Buffer.alloc(500_000, i)));
  away.start();
  const isBack = ({ raft }: typeof away): boolean => raft![INTERNALS].state.appliedIndex < 10;
  await simulation.until('a rewind', () => others.some(isBack), 10_000);
  const helper = others.find(isBack)!;
  helper.storage.fill(1_000_000);
  await caughtUp(cluster, helper);
});

t.test('damage that is found on a full disk is known after a restart', async (t) => {
  const cluster = await new DamagedCluster(1).withValues(60);
  const { leader, simulation } = cluster;
  t.ok(rotValue(leader, 7));
  const { disk } = leader.storage;
  const { capacityBytes } = disk;
  disk.capacityBytes = 0;
  t.strictSame(await cluster.unread(60), [7]);
  await simulation.run(500);
  leader.crash(true);
  disk.capacityBytes = capacityBytes;
  t.equal(new SavedStates(disk, 'data').readDamaged().length, 1);
});

t.test('a list of damaged files that cannot be read is not forgotten', async (t) => {
  const cluster = await new DamagedCluster(1).withValues(60);
  const { leader, simulation } = cluster;
  t.ok(rotValue(leader, 7));
  t.strictSame(await cluster.unread(60), [7]);
  await simulation.run(500);
  leader.crash(true);
  const { disk } = leader.storage;
  failFiles(disk, new Set(['data/damaged']), 'read', 'EIO');
  // The scrubber would find the damage again at once in so little data.
  t.capture(DirectLogStore.prototype, 'scrub');
  leader.start();
  await simulation.until('the start', () => leader.raft !== null, 60_000);
  await simulation.run(1000);
  t.ok(leader.raft![INTERNALS].state.pager.bad.count > 0);
  t.equal(new SavedStates(disk.fork(), 'data').readDamaged().length, 1);
});
