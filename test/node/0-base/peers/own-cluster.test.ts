// @shares-process
import t from '../../../support/tap.ts';
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import {
  engineFeature,
  MERGED,
  QUORUMS,
  recordedIdentity,
  supportedFeatures,
} from '../../../../lib/machine/features.ts';
import { OwnCluster } from '../../../../lib/node/0-base/peers/own-cluster.ts';
import type { SimNode } from '../../../../lib/testing/cluster/sim-node.ts';
import { silent } from '../../../../lib/util/logger.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import { SimulatedCluster } from '../../../support/cluster/simulated-cluster.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

const ACTIVE = [engineFeature(9)];
const OF_0_14 = [...supportedFeatures(builtInMachine()), QUORUMS, MERGED, engineFeature(8)];

const own = (clusterId: string, incarnation: string, clusterIdentity?: string): OwnCluster =>
  new OwnCluster({ clusterId, incarnation, clusterIdentity }, silent, { ...systemRuntime, wallNow: () => 0 });
const identities = (cluster: SimulatedCluster): (string | undefined)[] =>
  cluster.nodes.map((node) => node.raft!.status().clusterIdentity);

t.test('a restored cluster ignores the identity of its source, and replaces it', async (t) => {
  const source = own('source', 'a').complete(ACTIVE);
  const [first, second] = [own('restored', 'b'), own('restored', 'c')];
  t.equal(first.follow(source), false);
  t.equal(first.clusterIdentity, undefined);
  const features = first.complete(source);
  t.equal(features.length, source.length);
  t.equal(first.follow(features), true);
  t.equal(new Set([source, features, second.complete(source)].map(recordedIdentity)).size, 3);
  t.equal(second.complete(features), features, 'a later leader keeps it');
});

t.test('a directory and a log with different identities stop the node', async (t) => {
  const [ours, theirs] = ['a', 'b'].map((incarnation) => own('c', incarnation).complete(ACTIVE));
  const node = own('c', 'z', recordedIdentity(ours!));
  t.strictSame(node.complete(ACTIVE), ours, 'a log that has lost the entry gets the same identity again');
  t.equal(node.follow(ours!), false);
  t.throws(() => node.follow(theirs!), { code: 'WRONG_CLUSTER' });
});

t.test('an identity that was proposed and never committed binds nobody', async (t) => {
  const old = new Set([1, 2, 3]);
  const cluster = await SimulatedCluster.start({ features: (id) => (old.has(id) ? OF_0_14 : undefined) });
  old.clear();
  await cluster.restartAll();
  const first = await cluster.untilLeader();
  await cluster.run(500);
  const client = cluster.clientAt(first.id, { preferLeader: false });
  await cluster.settle(client.stack('s').push('oak'));
  cluster.isolate(first.id);
  void cluster.callAt(first, (raft) => raft.activateFeatures()).catch(() => undefined);
  await cluster.run(50);
  const proposed = recordedIdentity(first.raft![INTERNALS].core.config.features!);
  t.ok(proposed);
  t.equal(first.raft!.status().clusterIdentity, undefined);
  await cluster.run(2000);
  cluster.network.heal();
  await cluster.run(2000);
  await cluster.settle(cluster.callAt(await cluster.untilLeader(), (raft) => raft.activateFeatures()));
  await cluster.run(500);
  const [identity, ...others] = identities(cluster);
  t.not(identity, proposed);
  t.ok(identity);
  t.strictSame(others, [identity, identity]);
  t.equal(await cluster.settle(client.stack('s').pop()), 'oak');
});

t.test('a rolling upgrade can be rolled back, and gets the identity at its activation', async (t) => {
  const old = new Set([1, 2, 3]);
  const cluster = await SimulatedCluster.start({ features: (id) => (old.has(id) ? OF_0_14 : undefined) });
  const stack = cluster.client().stack('s');
  const restart = async (node: SimNode, isOld: boolean): Promise<void> => {
    old[isOld ? 'add' : 'delete'](node.id);
    node.crash(false);
    node.start();
    await cluster.run(1000);
    await cluster.settle(stack.push(node.id));
  };
  for (const isOld of [false, true, false]) for (const node of cluster.nodes) await restart(node, isOld);
  t.strictSame(identities(cluster), [undefined, undefined, undefined]);
  await cluster.settle(cluster.callAt(cluster.leader!, (raft) => raft.activateFeatures()));
  await cluster.run(500);
  const [identity] = identities(cluster);
  t.match(identity, /^[0-9a-f]{8}-[0-9a-f]{32}$/);
  t.notMatch(cluster.leader!.raft!.members().features.join(), /identity/);
  for (const node of cluster.nodes) await restart(node, false);
  t.strictSame(identities(cluster), [identity, identity, identity]);
  t.equal(await cluster.settle(stack.size()), 12, 'one client has worked throughout');
});

t.test('a twin at the address of a node that is down gets no request', async (t) => {
  const cluster = await SimulatedCluster.start();
  const stack = cluster.client().stack('s');
  await cluster.settle(stack.push('oak'));
  await cluster.run(500);
  for (const node of cluster.nodes) node.crash(false);
  cluster.admitStranger(1);
  const pushed = stack.push('elm', { timeoutMs: 20_000 });
  await cluster.run(3000);
  const twin = cluster.strangers.get(1)!.raft!;
  t.match(twin.status(), { clusterId: cluster.clusterId, role: 'leader', sessions: 0 });
  for (const id of [2, 3]) cluster.node(id)!.start();
  t.equal(await cluster.settle(pushed), 2, 'the call has waited for its own cluster');
  t.equal(twin.status().sessions, 0);
});
