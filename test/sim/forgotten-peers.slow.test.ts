// @shares-process
import t from '../support/tap.ts';
import { memberOf } from '../../lib/testing/cluster/sim-network.ts';
import { SimulatedCluster, stacksOnly } from '../support/cluster/simulated-cluster.ts';

/** A cluster in which one bit of node 1's list of those it has met flips while node 1, its leader, is down. */
async function forgetful(nodes: number, voters: number[], learners: number[]): Promise<SimulatedCluster> {
  const simulation = await SimulatedCluster.start({
    seed: 5,
    nodes,
    machine: stacksOnly,
    awaitsCommit: true,
  });
  if (nodes === 1) {
    simulation.add();
    await simulation.run(500);
    const target = { voters, learners, members: [1, 2].map(memberOf) };
    const changing = simulation.callAt(simulation.leader!, (raft) => raft.reconfigure(target));
    await simulation.settle(changing, 5000);
  }
  await simulation.run(500);
  const one = simulation.node(1)!;
  one.crash(false);
  one.storage.disk.corrupt('data/peers', 3, 1);
  one.storage.disk.unlink('data/peers.parity');
  one.storage.tainted = true;
  one.storage.damages++;
  // A leader would end its quarantine before the test has looked.
  for (const { id } of simulation.nodes) simulation.network.cut(id, 1);
  one.start();
  await simulation.until('node 1 to run', () => one.raft !== null, 5000);
  simulation.network.heal();
  return simulation;
}

for (const [voters, learners] of [
  [[1], [2]],
  [[1, 2], []],
] as const) {
  const name = `voters ${voters.join(' ')}, learners ${learners.join(' ')}`;
  t.test(`a node that loses its list of peers finds them in its configuration: ${name}`, async (t) => {
    const simulation = await forgetful(1, [...voters], [...learners]);
    t.equal(simulation.node(1)!.raft!.status().quarantine, null);
    await simulation.until('a leader', () => simulation.leader?.core.termCommitted === true, 10_000);
  });
}

t.test('a node that forgets peers outside of its configuration waits for a leader', async (t) => {
  const simulation = await forgetful(3, [1, 2, 3], []);
  const one = simulation.node(1)!;
  t.match(one.raft!.status().quarantine, 'data/peers');
  await simulation.until('its end', () => one.raft!.status().quarantine === null, 10_000);
});
