// @shares-process
// One node is restarted with other settings than those that made the history.
import t from '../../../support/tap.ts';
import type { BackupSettings } from '../../../../lib/backup/backup-settings.ts';
import { listExtents } from '../../../../lib/backup/choose-history.ts';
import type { SimNode } from '../../../../lib/testing/cluster/sim-node.ts';
import { KEY, MemoryStore, OTHER_KEY } from '../../../backup/support/memory-store.ts';
import { ShippingCluster } from '../../../backup/support/shipping-cluster.ts';

async function shipping(nodes: number, settings: BackupSettings): Promise<ShippingCluster> {
  const cluster = new ShippingCluster({ nodes, settings });
  await cluster.write(1);
  await cluster.shipped();
  return cluster;
}

async function restart(
  cluster: ShippingCluster,
  node: SimNode,
  settings: BackupSettings,
  ms = 2000,
): Promise<void> {
  node.crash(true);
  Object.assign(cluster.settings, settings);
  node.start();
  await cluster.simulation.run(ms);
}

const findingsOf = ({ raft }: SimNode): string[] =>
  raft!
    .explain()
    .findings.flatMap(({ topic, code, message }) => (topic === 'backup' ? [`${code} ${message}`] : []));
const followerOf = ({ simulation }: ShippingCluster): SimNode =>
  simulation.nodes.find((node) => node !== simulation.leader)!;

for (const [key, text] of [
  [undefined, /has no key/],
  [OTHER_KEY, /none of the backup's keys/],
] as const)
  await t.test(`a node that ${text.source} says so, and ships nothing`, async (t) => {
    const three = await shipping(3, { key: KEY });
    const follower = followerOf(three);
    await restart(three, follower, { key });
    t.match(findingsOf(follower), [text]);

    const one = await shipping(1, { key: KEY });
    const node = one.simulation.leader!;
    const names = [...one.store.objects.keys()];
    await restart(one, node, { key });
    await one.write(1);
    await one.simulation.run(12_000);
    t.match(findingsOf(node), [new RegExp(`BACKUP_BEHIND.*${text.source}.*another path`)]);
    t.strictSame([...one.store.objects.keys()], names);
    await restart(one, node, { key: `${OTHER_KEY}\n${KEY}` });
    await one.shipped();
    t.equal(
      (await listExtents(one.store.repository())).length,
      1,
      'with the key, it continues without a gap',
    );
    await restart(one, node, { key: KEY });
    t.ok(await one.shipped(), 'so does a node that a rotation has not reached yet');
  });

await t.test('a shorter keepMs does not delete what was shipped under a longer one', async (t) => {
  const cluster = await shipping(1, { keepMs: 30_000 });
  const firstMs = async (seconds: number): Promise<number> => {
    for (let i = 0; i < seconds; i++) await cluster.write(1).then(() => cluster.simulation.run(1000));
    return (await listExtents(cluster.store.repository()))[0]!.fromMs;
  };
  const fromMs = await firstMs(0);
  await restart(cluster, cluster.simulation.leader!, { keepMs: 2000 });
  t.equal(await firstMs(10), fromMs);
  t.ok((await firstMs(25)) > fromMs + 25_000, 'until that time is over');
});

await t.test('a follower with another store says so', async (t) => {
  const cluster = await shipping(3, {});
  const follower = followerOf(cluster);
  await restart(cluster, follower, { store: new MemoryStore() }, 70_000);
  t.match(findingsOf(follower), [/BACKUP_FAILING.*uploaded nothing to.*the same --backup-to/]);
});

await t.test('so do the others, once that node leads', async (t) => {
  const options = { restMs: 20_000, electionTimeoutMs: 5000, heartbeatMs: 1000 };
  const cluster = new ShippingCluster({ nodes: 2, options });
  const { simulation } = cluster;
  await cluster.write(1);
  await cluster.shipped();
  const [old, other] = [simulation.leader!, followerOf(cluster)];
  await restart(cluster, other, { store: new MemoryStore() });
  await cluster.finish(cluster.client.admin.transferLeadershipTo(other.id));
  await simulation.until('a finding', () => findingsOf(old).length > 0, 400_000);
  t.match(findingsOf(old), [/BACKUP_FAILING.*uploaded nothing since.*the same --backup-to/]);
});
