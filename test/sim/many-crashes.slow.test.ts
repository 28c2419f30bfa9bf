// @shares-process
import t from '../support/tap.ts';
import { SimulatedCluster, stacksOnly } from '../support/cluster/simulated-cluster.ts';

// Each start after a crash begins a new file of the log, however little the old one holds.
t.test('a node that keeps crashing does not fill its disk with files of its log', async (t) => {
  const simulation = new SimulatedCluster({
    nodes: 1,
    machine: stacksOnly,
    options: { snapshotLogBytes: 1 << 20 },
  });
  const [node] = simulation.nodes;
  let most = 0;
  for (let crashes = 0; crashes < 200; crashes++) {
    await simulation.untilLeader();
    await simulation.run(300);
    most = Math.max(most, node!.raft!.metrics().segments);
    node!.crash(false);
    node!.start();
  }
  t.ok(most > 50, `${most} files at most: the crashes leave some`);
  t.ok(most < 80, `${most} files at most`);
});
