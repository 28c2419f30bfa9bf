// After a crash of all nodes, acknowledged commands in their logs need a job that none can read.
import t from 'tap';
import { systemError } from '../../../lib/log/disk/disk-error.ts';
import { Snapshots } from '../../../lib/node/snapshots/snapshots.ts';
import { crashAndRot, DamagedCluster } from '../support/damaged-cluster.ts';
import { pageFilesOf } from '../support/paged-cluster.ts';

const LOST = Buffer.alloc(3000, 'lost ');
const IN_A_LEAF = LOST.subarray(0, 100);

t.test('a slow node saves a refusal while the others stand before the next', async (t) => {
  const cluster = new DamagedCluster(3);
  const { client, nodes, simulation } = cluster;
  const queue = client.queue('q');
  await cluster.one(queue.pushMany([IN_A_LEAF, 1, 2]));
  await cluster.saveAll();
  for (let i = 0; i < 3; i++) await cluster.one(queue.take());
  await cluster.one(client.map('v').put('k', 'acknowledged'));
  for (const node of nodes) crashAndRot(node, IN_A_LEAF);

  const maybeTake = Reflect.get(Snapshots.prototype, 'maybeTake');
  const slow = new Set<Snapshots>();
  Snapshots.prototype.maybeTake = function (this: Snapshots): void {
    if (slow.size === 0) slow.add(this);
    if (!slow.has(this)) maybeTake.call(this);
  };
  for (const node of nodes) node.start();
  const hasRefused = (): boolean => nodes.every(({ raft }) => (raft?.state.refused.length ?? 0) > 0);
  await simulation.until('the first refusal', hasRefused, 20_000);
  await simulation.run(300);
  Snapshots.prototype.maybeTake = maybeTake;

  const sinceMs = simulation.nowMs;
  t.equal(await cluster.one(client.map('v').get('k')), 'acknowledged');
  const tookMs = simulation.nowMs - sinceMs;
  t.ok(tookMs < 2000, `after ${tookMs} simulated ms`);
});

for (const [size, end] of [
  [1, 'allowed'],
  [3, 'moved back'],
  [1, 'given up'],
] as const)
  t.test(`an acknowledged take waits until its file is ${end}, nodes: ${size}`, async (t) => {
    // A cluster at rest does not test its readiness with a read.
    const cluster = new DamagedCluster(size, { options: { snapshotLogBytes: 1 << 30, restMs: 300 } });
    const { client, nodes, simulation } = cluster;
    await cluster.one(client.queue('q').push(LOST));
    await cluster.withValues(60);
    const job = (await cluster.one(client.queue('q').take()))!;
    await cluster.one(
      client.transaction((tx) => {
        tx.ack(job);
        tx.map('done').put('k', 'acknowledged');
      }),
    );
    for (const node of nodes) node.crash(false);
    const files = nodes.flatMap((node) => {
      const { disk } = node.storage;
      node.storage.tainted = true;
      return pageFilesOf(node)
        .filter((path) => Buffer.from(disk.content(path)).includes(LOST))
        .sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
        .slice(0, 1)
        .map((path) => ({ disk, path }));
    });
    for (const { disk, path } of files)
      if (end !== 'allowed') disk.rename(path, `${path}.away`);
      else
        disk.onCall = (call) => {
          if (call.path === path && call.operation === 'open') throw systemError('EACCES', 'EACCES');
          return undefined;
        };
    for (const node of nodes) node.start();
    await simulation.run(6000);
    t.match(JSON.stringify(nodes[0]!.raft!.explain().findings), /Move that file back/);
    for (const { raft } of nodes) t.equal(await cluster.one(raft!.isCaughtUp()), false);
    for (const { disk, path } of files)
      if (end === 'allowed') disk.onCall = () => undefined;
      else if (end === 'moved back') disk.rename(`${path}.away`, path);
      else disk.close(disk.open(path, 'create'));
    if (end !== 'given up') t.equal(await cluster.one(client.map('done').get('k')), 'acknowledged');
    await cluster.one(client.push('s', 1));
    t.equal(cluster.leader.raft!.state.refusals.commands.length > 0, end === 'given up');
  });
