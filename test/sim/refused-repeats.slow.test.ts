// @shares-process
// The repeats of a lost command are refused along with it, and that must hit no other command.
import t from '../support/tap.ts';
import { skipsLostValues } from '../../lib/machine/sessions/refusals.ts';
import { describePlace } from '../../lib/node/7-repair/data/stores.ts';
import type { SimNode } from '../../lib/testing/cluster/sim-node.ts';
import { DamagedCluster, upTo } from './support/damaged-cluster.ts';
import { caughtUp } from './support/left-behind.ts';
import { valueOf } from './support/paged-cluster.ts';
import { rot } from './support/rot.ts';
import { INTERNALS } from '../../lib/node/8-api/requests/internals.ts';

const rotJob = (node: SimNode, id: number): number =>
  rot(node, (place, store) => describePlace(store, place) === `job ${id} in the queue "q"`);

for (const restarts of [false, true])
  t.test(
    `a member that was down refuses no repeat that has been answered, restarts: ${restarts}`,
    async (t) => {
      const cluster = new DamagedCluster(3);
      const { client } = cluster;
      const queue = client.queue('q');
      const lost = await cluster.one(queue.push(valueOf(0)));
      await cluster.saveAll();
      const [decider, ...others] = cluster.nodes as [SimNode, ...SimNode[]];
      rotJob(decider, lost);
      decider.crash(false);
      // The take frees the page, so its place is looked up before, and it rots after.
      const later = others.map((node) => {
        const { disk } = node.storage;
        const path = disk
          .files()
          .find((each) => each.endsWith('.pages') && Buffer.from(disk.content(each)).includes(valueOf(0)))!;
        const at = Buffer.from(disk.content(path)).indexOf(valueOf(0));
        return () => {
          for (let i = 0; i < 2000; i++) disk.corrupt(path, at + i, 0x55);
          node.storage.tainted = true;
          node.storage.damages++;
        };
      });
      await cluster.one(queue.take());
      await cluster.one(queue.drop());
      await cluster.one(queue.push('done once'));
      await cluster.one((await cluster.one(queue.take()))!.ack());
      for (const damage of later) damage();
      if (restarts) for (const node of others) node.crash(false);
      for (const node of cluster.nodes) node.start();
      await caughtUp(cluster, decider);
      // After a crash of all that have run the first take, it runs without its job's value.
      const { commands } = decider.raft![INTERNALS].state.refusals.recorded;
      t.equal(commands.length > 0, restarts);
      t.ok(commands.every(skipsLostValues));
      t.match(await cluster.one(queue.stats()), { waiting: 0 });
    },
  );

// With these, all members restart when only some have the snapshot with the first decision.
for (const seed of [2, 13, 15])
  t.test(`replicas agree despite crashes around the decision, seed ${seed}`, async (t) => {
    const cluster = new DamagedCluster(3, { options: { snapshotLogBytes: 1 << 30, maxBatchBytes: 200 } });
    const { client, nodes, simulation } = cluster;
    const workers = upTo(8).map(() => simulation.client({ timeoutMs: 60_000 }));
    const names = ['q', 'r'];
    const ids = await cluster.done(names.map((name) => client.queue(name).push(valueOf(0))));
    await cluster.done(workers.map((worker) => worker.counter('c').add(1)));
    await cluster.saveAll();
    for (const node of nodes)
      rot(node, (place, store) =>
        names.some((name, i) => describePlace(store, place) === `job ${ids[i]!} in the queue "${name}"`),
      );
    // The takes from the second queue need a decision among the repeats of the first.
    const calls = workers.flatMap((worker, n): Promise<unknown>[] => [
      worker
        .queue(names[n % 3 === 2 ? 1 : 0]!)
        .take()
        .catch((error: unknown) => {
          if ((error as { code: string }).code !== 'DATA_LOST') throw error;
        }),
      worker.counter('c').add(1),
    ]);
    let bits = Math.imul(seed + 1, 0x9e3779b1);
    const below = (count: number): number =>
      ((bits = Math.imul(bits, 1_103_515_245) + 12_345) >>> 12) % count;
    const watched = nodes[below(3)]!;
    while (watched.raft![INTERNALS].state.refusals.agreed.length === 0 && simulation.nowMs < 60_000)
      await simulation.run(0.5);
    for (let round = below(3); round >= 0; round--) {
      await simulation.run(below(2 ** below(11)));
      const hit = 1 + below(7);
      for (const [i, node] of nodes.entries()) if ((hit >> i) & 1) node.crash(below(2) === 0);
      await simulation.run(below(300));
      for (const node of nodes) node.start();
    }
    await cluster.done(calls);
    t.equal(await cluster.one(client.counter('c').get()), 16);
    for (const name of names) await cluster.one(client.queue(name).drop());
    await cluster.healed();
  });

t.test('no backup has refusals of entries that it lacks', async (t) => {
  const cluster = await new DamagedCluster(1).withValues(1);
  const raft = cluster.leader.raft!;
  const index = raft[INTERNALS].state.appliedIndex + 1;
  raft[INTERNALS].state.refusals.recorded = { commands: [{ index, offset: 0 }], forgottenIndex: 0 };
  await t.rejects(cluster.one(raft.backup({ timeoutMs: 100 })), { code: 'BUSY' });
  await t.rejects(cluster.one(cluster.client.stack('s').push(1)), { code: 'DATA_LOST' });
  (await cluster.one(raft.backup())).close();
});
