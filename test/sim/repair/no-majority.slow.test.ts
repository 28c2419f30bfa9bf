// @shares-process
// `recover` takes all pages from one directory, so nodes that can elect no leader must still repair each other.
import t from '../../support/tap.ts';
import { attempt } from '../../../lib/log/disk/disk-error.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { crashAndRot, DamagedCluster, withoutRounds } from '../support/damaged-cluster.ts';
import { entriesOnDisk, wipeEntry } from '../support/log-rot.ts';
import { valueOf } from '../support/paged-cluster.ts';

withoutRounds(t);

/** Reading all data stands in for the scrubber, which is slow. */
async function runOnly({ simulation }: DamagedCluster, nodes: readonly SimNode[]): Promise<void> {
  for (const node of nodes) node.start();
  for (let i = 0; i < 16; i++) {
    await simulation.run(500);
    for (const { raft } of nodes) if (!raft!.core.installing) attempt(() => raft!.state.hash());
  }
}

const lose = (node: SimNode, n: number): void => crashAndRot(node, valueOf(n).subarray(0, 1000));
const damaged = (nodes: readonly SimNode[]): number[] =>
  nodes.filter(({ storage }) => storage.hasDamagedPages()).map(({ id }) => id);

t.test('all are in quarantine for an entry that none has', async (t) => {
  const cluster = await new DamagedCluster(3).withValues(10);
  const { client, nodes } = cluster;
  for (const n of [20, 21, 22]) await cluster.one(client.push('s', valueOf(n)));
  await cluster.simulation.run(100);
  for (const node of nodes) lose(node, node.id);
  for (const node of nodes) wipeEntry(node, [...entriesOnDisk(node).values()].at(-2)!);
  await runOnly(cluster, nodes);
  t.ok(nodes.every(({ core }) => core.quarantined));
  t.strictSame(damaged(nodes), []);
});
