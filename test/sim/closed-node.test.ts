// @shares-process
import t from '../support/tap.ts';
import { SimulatedCluster, stacksOnly } from '../support/cluster/simulated-cluster.ts';

t.test('a node whose process outlives its closing is dialled again after a restart', async (t) => {
  const simulation = new SimulatedCluster({ machine: stacksOnly });
  await simulation.run(1000);
  const leader = simulation.leader!;
  const follower = simulation.followers[0]!;
  const isConnected = (): boolean =>
    leader.raft!.status().peers.some(({ id, connected }) => id === follower.id && connected);
  follower.run(() => void follower.raft!.close());
  await simulation.run(1000);
  t.notOk(isConnected());
  follower.crash(false);
  follower.start();
  await simulation.run(1000);
  t.ok(isConnected());
});
