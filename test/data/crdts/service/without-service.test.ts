// @shares-process
// The engine's node has no CRDTs, and loses none.
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
import { StackMachine } from '../../../../lib/data/stacks/state/stack-machine.ts';
import { RaftNode as EngineNode } from '../../../../lib/node/node.ts';
import { memoryEnvironment } from '../../../support/cluster/memory-environment.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { MergedCaller } from './support/merged-caller.ts';

/** A transfer fails if it takes an election timeout, which a short one may on a busy host. */
const PATIENT = { electionTimeoutMs: 20_000, heartbeatMs: 100 };

/** Starts the engine's node on the disk of a stopped member. */
function startEngine(cluster: NodeCluster, id: number): Promise<EngineNode> {
  const addresses = Array.from({ length: cluster.size }, (_, i) => cluster.peerAddress(i + 1));
  const options = { id, cluster: addresses, dataDir: 'in memory', machine: new StackMachine() };
  return EngineNode.start({ ...options, ...PATIENT }, memoryEnvironment(cluster.disk(id)));
}

t.test('it refuses a directory with CRDTs, and leaves them as they are', async (t) => {
  const cluster = await NodeCluster.start(t, 1, FAST_ELECTIONS);
  await new MergedCaller(await cluster.settled()).add('likes', 5);
  await cluster.stop(1, { transfer: false });
  await t.rejects(startEngine(cluster, 1), { code: 'INCOMPATIBLE_VERSION', message: /has CRDTs in merged/ });
  t.equal(await new MergedCaller(await cluster.startNode(1)).count('likes'), 5);
});

t.test('it replaces a node without CRDTs, and removes no member once others have some', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { ...FAST_ELECTIONS, ...PATIENT });
  await cluster.settled();
  await cluster.stop(3, { transfer: false });
  const engine = await startEngine(cluster, 3);
  t.teardown(() => engine.close({ transfer: false }));
  await engine.ready({ timeoutMs: 60_000 });
  const client = Client.local(engine, { timeoutMs: 60_000 });
  await t.rejects(client.merged.counter('likes').add(), { code: 'UNSUPPORTED', outcome: 'not_applied' });

  await new MergedCaller(cluster.node(1)).add('likes', 5);
  await cluster.until('a warning', () =>
    engine.explain().findings.some(({ message }) => /without CRDTs/.test(message)),
  );
  await client.admin.transferLeadershipTo(3);
  await t.rejects(client.admin.remove(1), { code: 'UNSUPPORTED', message: /may have CRDT changes/ });
  await client.admin.transferLeadershipTo(1);
  await (await cluster.settled()).reconfigure({ voters: [1, 2] });
  t.strictSame(cluster.node(1).status().config.voters, [1, 2], 'it has told the leader that it has none');
});
