// @shares-process
import assert from 'node:assert/strict';
import t from '../../support/tap.ts';
import { Random } from '../../../lib/core/random.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { caseOf, runMishap, ShopCluster } from './mishap-run.ts';
import { failFiles } from '../../support/fail-files.ts';
import { FILES } from './mishap.ts';

async function busyCluster(): Promise<ShopCluster> {
  const cluster = new ShopCluster(2, 3, undefined);
  const random = new Random(2);
  for (let day = 0; day < 3; day++) await cluster.day(random);
  await cluster.simulation.run(2500);
  return cluster;
}

/** Restarts the cluster while these kinds of files fail with EIO. Returns a function that ends the fault. */
async function restartWith(
  cluster: ShopCluster,
  victims: readonly SimNode[],
  kinds: readonly string[],
  call: 'open' | 'read',
): Promise<() => void> {
  await cluster.stop(false);
  cluster.victims = victims;
  cluster.expectDamage();
  const failing = victims.map(({ storage: { disk } }) => {
    const paths = new Set(disk.files().filter((path) => kinds.some((kind) => FILES[kind]!.test(path))));
    assert.ok(paths.size >= kinds.length);
    failFiles(disk, paths, call, 'EIO');
    return paths;
  });
  await cluster.start();
  await cluster.simulation.run(3000);
  return () => failing.forEach((paths) => paths.clear());
}

async function restart(cluster: ShopCluster): Promise<void> {
  await cluster.stop(false);
  await cluster.start();
  await cluster.simulation.run(3000);
}

const unreadFilesOf = ({ storage }: SimNode): string[] =>
  storage.disk.files().filter((path) => path.includes('unread'));

for (const [call, ...kinds] of [
  ['read', 'peers'],
  ['open', 'vote'],
  ['read', 'vote', 'snapshots'],
  ['open', 'vote', 'peers', 'snapshots'],
  ['read', 'peers', 'segments'],
  ['read', 'merged/', 'journal mark'],
] as const) {
  const name = `${kinds.join(' and ')} fail to ${call}`;

  t.test(`${name} on all nodes: the cluster returns when the error has passed`, async (t) => {
    const cluster = await busyCluster();
    const endFault = await restartWith(cluster, cluster.simulation.nodes, kinds, call);
    await restart(cluster);
    endFault();
    await restart(cluster);
    t.strictSame(cluster.complaints(), []);
    t.ok((await cluster.check(true)) && (await cluster.work(2)));
  });

  t.test(`${name} permanently on one node: it heals, and can then form a majority`, async (t) => {
    const cluster = await busyCluster();
    const { simulation } = cluster;
    await restartWith(cluster, simulation.nodes.slice(0, 1), kinds, call);
    for (const id of [1, 2]) {
      simulation.network.cut(id, 3);
      simulation.network.cut(3, id);
    }
    await restart(cluster);
    t.equal(simulation.node(1)!.raft!.status().quarantine, null);
    t.ok(await cluster.use((client) => cluster.shop.check(client), simulation.nodes.slice(0, 2)));
  });
}

t.test('a CRDT change that only an unreadable journal has returns with that journal', async (t) => {
  const cluster = await busyCluster();
  const { network, nodes } = cluster.simulation;
  const one = nodes[0]!;
  const countAt = (node: SimNode): Promise<unknown> =>
    cluster.use((client) => client.merged.counter('own').get(), [node]);
  for (const id of [2, 3]) network.cut(1, id);
  await cluster.use((client) => client.merged.counter('own').add(5), [one]);
  const endFault = await restartWith(cluster, [one], ['journal segments'], 'read');
  network.heal();
  await restart(cluster);
  await cluster.use((client) => client.merged.counter('own').add(1), [one]);
  await restart(cluster);
  t.equal(await countAt(one), 1, 'the node serves without the journal');
  t.ok((await cluster.use((client) => client.admin.vacuum(), [one])).done, 'a vacuum must keep the journal');
  endFault();
  // Without this file, the node would let the leader retire the replica that has made the change.
  failFiles(one.storage.disk, new Set([...unreadFilesOf(one), 'data/journal-gap']), 'read', 'EIO');
  await restart(cluster);
  await cluster.simulation.run(20_000);
  one.storage.disk.onCall = null;
  await restart(cluster);
  for (const node of nodes) t.equal(await countAt(node), 6);
  t.strictSame([unreadFilesOf(one), cluster.complaints()], [[], []]);
});

t.test('the first handshake does not overwrite an unreadable list of peers', async (t) => {
  await t.resolves(runMishap(caseOf(9270043), 9270043));
});
