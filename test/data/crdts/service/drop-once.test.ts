// @shares-process
import t from '../../../support/tap.ts';
import { DamagedCluster } from '../../../sim/support/damaged-cluster.ts';
import { entriesOnDisk, wipeEntry } from '../../../sim/support/log-rot.ts';

t.test('a leader that cannot commit yet does not repeat a drop whose key it has not applied', async (t) => {
  const cluster = new DamagedCluster(3);
  const [whole, ...others] = cluster.nodes;
  await cluster.churn(4);
  await cluster.save(whole!);
  const set = cluster.client.merged.set('s');
  await cluster.one(set.drop({ idempotencyKey: 'once' }));
  await cluster.one(set.add('kept'));
  await cluster.simulation.run(100);
  // The others vote, and stay in quarantine until they have the leader's snapshot.
  for (const node of cluster.nodes) {
    node.crash(false);
    const first = [...entriesOnDisk(node).values()].find(({ bodyBytes }) => bodyBytes > 20_000)!;
    wipeEntry(node, first);
  }
  for (const node of cluster.nodes) node.start();
  await cluster.simulation.until('a leader', () => cluster.simulation.leader !== undefined, 5000);
  for (const { id } of others) cluster.simulation.slowDisks.set(id, 1000);
  const repeated = set.drop({ idempotencyKey: 'once' });
  await cluster.simulation.run(2000);
  cluster.simulation.slowDisks.clear();
  await cluster.one(repeated);
  await cluster.simulation.run(1000);
  t.equal(await cluster.one(set.has('kept')), true);
});
