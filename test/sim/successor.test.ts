// @shares-process
import t from '../support/tap.ts';
import { StackMachine } from '../../lib/data/stacks/state/stack-machine.ts';
import { Simulation } from '../../lib/testing/cluster/simulation.ts';

for (const fate of ['crashed', 'frozen']) {
  t.test(`a leader that was just elected does not choose a ${fate} voter as its successor`, async (t) => {
    const simulation = new Simulation({ seed: 1, nodes: 3, machine: () => new StackMachine() });
    await simulation.run(1000);
    const first = simulation.node(1)!;
    simulation.leader!.run(() => simulation.leader!.raft!.transferLeadership(1));
    await simulation.run(500);
    t.equal(simulation.leader, first);
    if (fate === 'crashed') first.crash(false);
    else first.pause();
    while ([first, undefined].includes(simulation.leader)) await simulation.run(0.05);
    const leader = simulation.leader!;
    const other = 5 - leader.id;
    t.equal(leader.core.progressOf(other)!.match, 0, 'no voter has answered it yet');
    let outcome: unknown;
    leader.raft!.transferLeadershipTo().then(
      (id) => (outcome = id),
      (error: unknown) => (outcome = String(error)),
    );
    await simulation.until('the end of the transfer', () => outcome !== undefined, 2000);
    t.equal(outcome, other);
  });
}
