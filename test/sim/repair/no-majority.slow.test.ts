// @shares-process
// `recover` takes all pages from one directory, so nodes that can elect no leader must still repair each other.
// If they cannot supply each other's pages, they keep their data and wait until a majority returns.
import t from '../../support/tap.ts';
import { attempt } from '../../../lib/log/disk/disk-error.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { crashAndRot, DamagedCluster, keyOf, withoutRounds } from '../support/damaged-cluster.ts';
import { entriesOnDisk, wipeEntry } from '../support/log-rot.ts';
import { valueOf } from '../support/paged-cluster.ts';
import { isValueOf, rot } from '../support/rot.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

withoutRounds(t);

/** Reading all data stands in for the scrubber, which is slow. */
async function runOnly({ simulation }: DamagedCluster, nodes: readonly SimNode[]): Promise<void> {
  for (const node of nodes) node.start();
  for (let i = 0; i < 16; i++) {
    await simulation.run(500);
    for (const { raft } of nodes)
      if (!raft![INTERNALS].core.installing) attempt(() => raft![INTERNALS].state.hash());
  }
}

const lose = (node: SimNode, n: number): void => crashAndRot(node, valueOf(n).subarray(0, 1000));
const damaged = (nodes: readonly SimNode[]): number[] =>
  nodes.filter(({ storage }) => storage.hasDamagedPages()).map(({ id }) => id);

t.test('all are in quarantine for an entry that none has', async (t) => {
  const cluster = await new DamagedCluster(3).withValues(10);
  const { client, nodes } = cluster;
  for (const n of [20, 21, 22]) await cluster.one(client.stack('s').push(valueOf(n)));
  await cluster.simulation.run(100);
  for (const node of nodes) lose(node, node.id);
  for (const node of nodes) wipeEntry(node, [...entriesOnDisk(node).values()].at(-2)!);
  await runOnly(cluster, nodes);
  t.ok(nodes.every(({ core }) => core.quarantined));
  t.strictSame(damaged(nodes), []);
});

for (const isHeldUp of [false, true])
  t.test(`two of five have different snapshots, and a page holds up the older: ${isHeldUp}`, async (t) => {
    const cluster = new DamagedCluster(5);
    const { client, nodes } = cluster;
    const [ahead, behind] = [nodes[0]!, nodes[1]!];
    await cluster.one(client.stack('s').push(valueOf(30)));
    await cluster.withValues(10);
    await cluster.one(client.map('v').put('new', valueOf(20)));
    await cluster.one(client.stack('s').pop());
    await cluster.save(ahead);
    for (const node of nodes) node.crash(true);
    lose(ahead, isHeldUp ? 1 : 20);
    lose(behind, isHeldUp ? 30 : 2);
    await runOnly(cluster, [ahead, behind]);
    t.strictSame(damaged([ahead, behind]), isHeldUp ? [2] : [1, 2], 'repair waits for a majority');
    await cluster.done([client.stack('s').push(1)]);
    await cluster.healed();
    t.strictSame(damaged(nodes), []);
    t.equal(behind.raft![INTERNALS].state.hash(), ahead.raft![INTERNALS].state.hash());
  });

t.test('a page of keys and one of its values are repaired once a majority returns', async (t) => {
  const cluster = await new DamagedCluster(5).withValues(10);
  const [one, other] = [cluster.nodes[0]!, cluster.nodes[1]!];
  rot(one, ({ owner, span }, store) => store.owner === '"map"' && owner === 0 && span === null, 20, 0x55, 20);
  rot(other, (place) => isValueOf(place, keyOf(7)), 20, 0x55, 20);
  for (const node of cluster.nodes) node.crash(true);
  await runOnly(cluster, [one, other]);
  const texts = Array.from(one.raft![INTERNALS].state.pager.bad.all(), ({ missing }) => missing?.text);
  t.match(texts, [/Node 3 may have a copy, but does not answer/], 'the data is not declared lost');
  await cluster.done([cluster.client.stack('s').push(1)]);
  await cluster.simulation.run(3000);
  await cluster.healed();
  t.strictSame(damaged(cluster.nodes), []);
  const value = await cluster.one(cluster.client.map('v').get(keyOf(7)));
  t.strictSame(Buffer.from(value as Uint8Array), valueOf(7));
});
