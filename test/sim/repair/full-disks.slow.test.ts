// @shares-process
// A repair takes space before it frees any, and so does a change.
import t from '../../support/tap.ts';
import { collection, defineMachine } from '../../../lib/index.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { codeOf, DamagedCluster, keyOf, upTo } from '../support/damaged-cluster.ts';
import { fullDiskChaos, lossChaos, onlyMaps, rotChaos } from '../support/disk-chaos.ts';
import { rotValue } from '../support/left-behind.ts';
import { valueOf } from '../support/paged-cluster.ts';
import { beginFault } from '../support/passing-fault.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const COUNT = 160;
const OPTIONS = { minFreeBytes: 100_000, snapshotLogBytes: 1 << 30 };
const roomOf = ({ raft }: SimNode) => raft![INTERNALS].state.pager.room;

async function withFree(size: number, freeBytes: number): Promise<DamagedCluster> {
  const cluster = await new DamagedCluster(size, { machine: onlyMaps, options: OPTIONS }).withValues(COUNT);
  await cluster.one(cluster.client.admin.vacuum());
  for (const { storage } of cluster.nodes) storage.fill(freeBytes);
  await cluster.simulation.run(500);
  return cluster;
}

t.test('damage in all files of all nodes heals without room for a second copy', async (t) => {
  const cluster = await withFree(3, 150_000);
  for (const node of cluster.nodes) {
    for (let n = node.id; n < COUNT; n += 12) rotValue(node, n);
    const { pager } = node.raft![INTERNALS].state;
    for (const number of pager.files!.byNumber.keys()) pager.markDamaged(number, 0);
  }
  await cluster.healed();
  t.strictSame(await cluster.unread(COUNT), []);
  for (const { raft } of cluster.nodes)
    t.notOk([...raft![INTERNALS].state.pager.files!.byNumber.values()].some(({ isDamaged }) => isDamaged));
});

for (const freeBytes of [150_000, 500_000])
  t.test(
    `files with lost values take neither the last of ${freeBytes} bytes, nor endless snapshots`,
    async (t) => {
      const cluster = await withFree(1, freeBytes);
      const { leader, simulation } = cluster;
      const lost = [10, 40, 70, 100, 130];
      for (const n of lost) rotValue(leader, n);
      t.strictSame(await cluster.unread(COUNT), lost);
      await simulation.run(3000);
      const calls = t.capture(leader.raft![INTERNALS].state.pager, 'checkpoint');
      await simulation.run(3000);
      t.equal(calls().length, 0);
      t.ok(roomOf(leader).spareBytes > OPTIONS.minFreeBytes);
    },
  );

for (const crashes of [false, true])
  t.test(
    `changes that have outgrown the disk are saved in steps${crashes ? ' after a crash' : ''}`,
    async (t) => {
      const machine = () =>
        defineMachine({
          name: 'notes',
          collections: { notes: collection<string>() },
          commands: {
            fill: ({ notes }) => upTo(1200).forEach((n) => notes.set(keyOf(n), 'x'.repeat(400))),
            remove: ({ notes }, n: number) => notes.delete(keyOf(n)),
          },
        });
      const cluster = new DamagedCluster(1, {
        machine,
        options: OPTIONS,
        onDiverged: (_, error) => t.error(error),
      });
      const { client, nodes, simulation } = cluster;
      const [node, notes] = [nodes[0]!, client.for(machine)];
      await cluster.one(notes.send('fill'));
      await cluster.one(client.admin.vacuum());
      node.memory.imposedCacheBytes = 4 << 20;
      await simulation.run(2000);
      for (let n = 0; n < 1200; n += 15) await cluster.one(notes.send('remove', n));
      const { lastIndex } = node.core;
      node.storage.fill(130_000);
      t.ok(node.raft![INTERNALS].state.pager.unsavedBytes > 260_000);
      if (crashes) {
        node.crash(false);
        node.memory.imposedCacheBytes = 0;
        node.start();
      }
      await simulation.until(
        'a snapshot of all',
        () => (node.raft?.status().snapshotIndex ?? 0) >= lastIndex,
        20_000,
      );
      t.strictSame(await cluster.done([notes.send('remove', 15), notes.send('remove', 16)], false), [
        false,
        true,
      ]);
    },
  );

t.test('a single node does not give up the last copy in its memory for space', async (t) => {
  const cluster = await withFree(1, 1 << 30);
  const { client, leader, simulation } = cluster;
  leader.memory.imposedCacheBytes = 4 << 20;
  await simulation.run(2000);
  await cluster.unread(COUNT);
  await cluster.done(upTo(COUNT / 2).map((n) => client.map('v').put(keyOf(2 * n), valueOf(2 * n))));
  leader.storage.fill(130_000);
  t.ok(rotValue(leader, 7));
  const { pager } = leader.raft![INTERNALS].state;
  for (const number of pager.files!.byNumber.keys()) pager.markDamaged(number, 0);
  await simulation.run(5000);
  leader.storage.empty();
  t.strictSame(await cluster.unread(COUNT), []);
  await cluster.healed();
});

t.test('a repair keeps the log for a member that is away', async (t) => {
  const cluster = await new DamagedCluster(5).withValues(20);
  const { leader, nodes } = cluster;
  nodes[leader.id % 5]!.crash(false);
  await cluster.put(1, false);
  t.ok(rotValue(leader, 3));
  await cluster.healed();
  await cluster.put(1);
  t.equal(cluster.count('snapshots installed'), 0);
});

t.test('a node that nobody has asked for a snapshot outlasts a failed read', async (t) => {
  const cluster = new DamagedCluster(1);
  await cluster.one(cluster.client.counter('c').add(1));
  await cluster.put(100);
  await cluster.simulation.run(500);
  const end = beginFault(cluster.nodes, 'EIO');
  const added = codeOf(cluster.client.counter('c').add(1));
  await cluster.simulation.run(300);
  t.ok(cluster.nodes[0]!.raft![INTERNALS].state.pager.lost);
  end();
  t.equal(await cluster.one(added), 'ok');
});

t.test('random faults', async (t) => {
  for (const seed of [0, 107, 881300031]) await t.resolves(rotChaos(seed));
  for (const seed of [0, 179]) await t.resolves(lossChaos(seed));
  await t.resolves(fullDiskChaos(12));
});
