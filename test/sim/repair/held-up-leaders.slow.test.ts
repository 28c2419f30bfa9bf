// All nodes are under repair at once, and have come to different entries.
import t from 'tap';
import { Snapshots } from '../../../lib/node/snapshots/snapshots.ts';
import { crashAndRot, DamagedCluster } from '../support/damaged-cluster.ts';

const valueIn = (stack: string): Buffer => Buffer.alloc(3000, `<${stack}>`);

async function withStacks(names: readonly string[]): Promise<DamagedCluster> {
  const cluster = new DamagedCluster(3);
  for (const name of names) await cluster.one(cluster.client.push(name, valueIn(name)));
  await cluster.saveAll();
  return cluster;
}

function restartWithout({ nodes }: DamagedCluster, names: readonly string[]): void {
  for (const node of nodes) for (const name of names) crashAndRot(node, valueIn(name).subarray(0, 90));
  for (const node of nodes) node.start();
}

t.test("a leader that is held up before the others' snapshots makes way", async () => {
  const cluster = await withStacks(['a', 'b']);
  const { client, leader: behind, nodes, simulation } = cluster;
  await cluster.one(client.pop('a'));
  for (const node of nodes) if (node !== behind) await cluster.save(node);
  await cluster.one(client.pop('b'));
  restartWithout(cluster, ['a', 'b']);
  const leadsAfterRewinds = (): boolean => {
    const { leader } = simulation;
    if (cluster.count('rewinds') < 3) return false;
    if (leader !== behind && leader?.core.transferring === false) leader.core.transfer(behind.id);
    return leader === behind;
  };
  await simulation.until('the wrong leader', leadsAfterRewinds, 5000);
  await cluster.one(client.drop('b'));
  await cluster.verify();
});

t.test('nodes that all wait for their snapshots do not keep swapping the leadership', async (t) => {
  const cluster = await withStacks(['a']);
  const { client, simulation } = cluster;
  await cluster.put(1);
  // Nodes report a sum of their answers for each second in the log.
  await simulation.run(2000);
  await cluster.one(client.pop('a'));
  const maybeTake = Reflect.get(Snapshots.prototype, 'maybeTake');
  Snapshots.prototype.maybeTake = (): void => undefined;
  restartWithout(cluster, ['a']);
  await simulation.run(10_000);
  Snapshots.prototype.maybeTake = maybeTake;
  const { term } = cluster.nodes[0]!.core;
  t.ok(term < 20, `term ${term}`);
  await cluster.one(client.drop('a'));
  await cluster.verify();
});
