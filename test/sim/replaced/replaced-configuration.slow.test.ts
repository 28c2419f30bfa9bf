// @shares-process
import t from '../../support/tap.ts';
import { memberOf } from '../../../lib/testing/cluster/sim-network.ts';
import { SimulatedCluster, stacksOnly } from '../../support/cluster/simulated-cluster.ts';

// Node 1 refused node 4 forever, being itself of entry 13, which was void: node 4 was not in it, and came with entry 10.
t.test('a cut-off leader follows the next one, which its own last configuration does not have', async (t) => {
  const simulation = new SimulatedCluster({ seed: 7, machine: stacksOnly, callLimitMs: 5000 });
  // Asked again: a leader that is no member any more gives leadership away automatically, and to whom it likes.
  const leadBy = (id: number): Promise<void> =>
    simulation.until(
      `node ${id} to lead`,
      () => {
        const { leader } = simulation;
        if (leader !== undefined && leader.id !== id) leader.transferTo(id);
        return leader?.id === id;
      },
      5000,
    );
  await leadBy(1);
  const one = simulation.node(1)!;
  const client = simulation.client();
  await simulation.settle(client.stack('jobs').push(0));

  simulation.isolate(1, [2, 3]);
  for (let i = 0; i < 12; i++) {
    client
      .stack('jobs')
      .push(i)
      .catch(() => undefined);
    await simulation.run(8);
  }
  one.run(() => {
    one.raft!.reconfigure({ voters: [1, 2], learners: [3] }).catch(() => undefined);
  });
  await simulation.run(1500);
  const index = one.core.configIndex;

  simulation.add();
  await simulation.run(500);
  const next = simulation.leader!;
  t.not(next, one);
  const target = { voters: [1, 2, 4], members: [1, 2, 4].map(memberOf) };
  await simulation.settle(simulation.callAt(next, (raft) => raft.reconfigure(target)));
  await leadBy(4);
  const four = simulation.node(4)!;
  t.ok(four.core.configIndex < index, `entry ${four.core.configIndex} is in force, ${index} never was`);
  simulation.node(2)!.crash(false);
  simulation.node(3)!.crash(false);
  simulation.network.heal();
  await simulation.until('node 1 to follow node 4', () => one.core.config.voters.includes(4), 10_000);
  await simulation.until('a leader', () => simulation.leader?.core.termCommitted === true, 10_000);
});
