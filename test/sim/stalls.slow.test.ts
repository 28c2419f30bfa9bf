// @shares-process
import t from '../support/tap.ts';
import type { SimNode } from '../../lib/testing/cluster/sim-node.ts';
import { SimulatedCluster, stacksOnly } from '../support/cluster/simulated-cluster.ts';

/** Two fifths of an election timeout: followers miss nobody yet. */
const STALL_MS = 80;

async function cluster(seed: number): Promise<SimulatedCluster> {
  const simulation = await SimulatedCluster.start({ seed, machine: stacksOnly });
  await simulation.run(1000);
  return simulation;
}

/** Lets processes stand still for a while, at the same time, and run again for longer. */
async function stall(simulation: SimulatedCluster, nodes: readonly SimNode[], times: number): Promise<void> {
  for (let i = 0; i < times; i++) {
    for (const node of nodes) node.pause();
    await simulation.run(STALL_MS);
    for (const node of nodes) node.resume();
    await simulation.run(2 * STALL_MS);
  }
}

t.test('a leader whose process keeps pausing hands over', async (t) => {
  for (let seed = 1; seed <= 8; seed++) {
    const simulation = await cluster(seed);
    const first = simulation.leader!;
    await stall(simulation, [first], 12);
    t.not(simulation.leader?.id, first.id, `seed ${seed}`);
  }
});

// Handing over to a node that is no better would only add to what keeps all of them busy.
t.test('if the processes of all nodes keep pausing, leadership does not go round', async (t) => {
  const changes: number[] = [];
  for (let seed = 1; seed <= 8; seed++) {
    const simulation = await cluster(seed);
    const before = simulation.leader!.raft!.status().term;
    // A hundred election timeouts.
    await stall(simulation, simulation.nodes, 83);
    changes.push(simulation.leader!.raft!.status().term - before);
  }
  const average = changes.reduce((sum, count) => sum + count) / changes.length;
  t.ok(average <= 3, `${changes.join(', ')} changes`);
});
