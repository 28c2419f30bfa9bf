// @shares-process
import t from '../support/tap.ts';
import { SimulatedCluster, stacksOnly } from '../support/cluster/simulated-cluster.ts';

for (const fate of ['crashed', 'frozen']) {
  t.test(`a leader that was just elected does not choose a ${fate} voter as its successor`, async (t) => {
    const simulation = new SimulatedCluster({ machine: stacksOnly });
    await simulation.run(1000);
    const first = simulation.node(1)!;
    simulation.leader!.transferTo(1);
    await simulation.run(500);
    t.equal(simulation.leader, first);
    if (fate === 'crashed') first.crash(false);
    else first.pause();
    while ([first, undefined].includes(simulation.leader)) await simulation.run(0.05);
    const leader = simulation.leader!;
    const other = 5 - leader.id;
    t.equal(leader.core.progressOf(other)!.match, 0, 'no voter has answered it yet');
    t.equal(await simulation.settle(leader.raft!.transferLeadershipTo(), 2000), other);
  });
}
