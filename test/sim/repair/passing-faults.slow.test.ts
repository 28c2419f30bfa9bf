// @shares-process
// A second in which no node can open or read any file stops none of them, whatever they are doing.
import t from '../../support/tap.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { DamagedCluster, keyOf } from '../support/damaged-cluster.ts';
import { beginFault } from '../support/passing-fault.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const moments: Record<string, (cluster: DamagedCluster, node: SimNode) => Promise<unknown>> = {
  async 'all apply their logs after a start'({ nodes, simulation }) {
    for (const node of nodes) node.crash(false);
    for (const node of nodes) node.start();
    await simulation.until('the starts', () => nodes.every(({ raft }) => raft !== null), 5000);
  },
  async 'a snapshot is being received'(cluster, node) {
    await cluster.one(cluster.client.admin.vacuum());
    node.start();
    const isReceiving = (): boolean => node.storage.disk.files().some((path) => /snapshots.*tmp$/.test(path));
    await cluster.simulation.until('the transfer', isReceiving, 5000);
  },
  async 'a snapshot is being installed'(cluster, node) {
    await cluster.one(cluster.client.admin.vacuum());
    node.start();
    await cluster.simulation.until(
      'the installation',
      () => node.raft?.[INTERNALS].core.installing === true,
      5000,
    );
  },
};

for (const code of ['EIO', 'EMFILE'] as const)
  for (const [moment, reach] of Object.entries(moments))
    t.test(`${code} while ${moment}`, async (t) => {
      const cluster = await new DamagedCluster(3).withValues(5);
      const away = cluster.nodes[cluster.leader.id % 3]!;
      away.crash(false);
      await cluster.put(5, false);
      await reach(cluster, away);
      const starts = cluster.count('starts');
      const end = beginFault(cluster.nodes, code);
      await cluster.simulation.run(1000);
      end();
      await cluster.put(5, false);
      await cluster.verify();
      t.equal(cluster.count('starts'), starts);
    });

t.test('failed reads are not logged as damage', async (t) => {
  let log = '';
  const cluster = await new DamagedCluster(1, { trace: (line) => void (log += line) }).withValues(20);
  const end = beginFault(cluster.nodes, 'EIO');
  const value = cluster.client.map('v').get(keyOf(3));
  await cluster.simulation.run(1500);
  end();
  await cluster.one(value);
  await cluster.simulation.run(15_000);
  t.match(log, 'reads of a page file keep failing');
  t.notMatch(log, 'damage at rest');
});

t.test('a discard leaves the pages of a file that may come back', async (t) => {
  const cluster = new DamagedCluster(1);
  const { client, simulation } = cluster;
  const job = 'in a missing file '.repeat(200);
  const id = await cluster.one(client.queue('q').push(job));
  await cluster.withValues(60);
  const node = cluster.leader;
  const { disk } = node.storage;
  node.crash(false);
  node.storage.tainted = true;
  const paths = disk
    .files()
    .filter((path) => path.endsWith('.pages') && Buffer.from(disk.content(path)).includes(job));
  for (const path of paths) disk.rename(path, `${path}.away`);
  node.start();
  await t.rejects(cluster.one(client.queue('q').job(id)), { code: 'DATA_LOST' });
  t.match(await cluster.one(client.admin.discardLost()), {
    discarded: { length: 0 },
    left: [/list of queues.*cannot open/, /names of queues.*cannot open/, /waiting jobs.*cannot open/],
  });
  for (const path of paths) disk.rename(`${path}.away`, path);
  await simulation.run(5000);
  t.equal((await cluster.one(client.queue('q').job(id)))?.value, job);
});
