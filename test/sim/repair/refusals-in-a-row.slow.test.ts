// After a crash of all nodes, several commands in their logs need the same lost job.
import t from 'tap';
import { Snapshots } from '../../../lib/node/snapshots/snapshots.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { DamagedCluster, upTo } from '../support/damaged-cluster.ts';
import { pageFilesOf } from '../support/paged-cluster.ts';

const LOST = Buffer.alloc(3000, 'lost ');

/** The state has moved the job since the snapshot, so it is found by its bytes. */
function crashAndRot(node: SimNode): void {
  const { storage } = node;
  node.crash(true);
  for (const path of pageFilesOf(node)) {
    const at = Buffer.from(storage.disk.content(path)).indexOf(LOST);
    if (at >= 0) for (const i of upTo(20)) storage.disk.corrupt(path, at + i, 0x55);
  }
  storage.tainted = true;
  storage.damages++;
}

t.test('a slow node saves a refusal while the others stand before the next', async (t) => {
  const cluster = new DamagedCluster(3);
  const { client, nodes, simulation } = cluster;
  const queue = client.queue('q');
  await cluster.one(queue.pushMany([LOST, 1, 2]));
  await cluster.saveAll();
  for (let i = 0; i < 3; i++) await cluster.one(queue.take());
  await cluster.one(client.map('v').put('k', 'acknowledged'));
  for (const node of nodes) crashAndRot(node);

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
