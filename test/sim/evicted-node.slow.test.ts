// @shares-process
import t from '../support/tap.ts';
import { SimulatedCluster, stacksOnly } from '../support/cluster/simulated-cluster.ts';
import { INTERNALS } from '../../lib/node/8-api/requests/internals.ts';

// Cluster seed 286472245: a leader's connection, half made when the node lost power, carried heartbeats to the process
// that came after it with an empty directory: it knew a leader whom it could not reach, and clients stayed with it.
t.test('a node that the cluster refuses follows no leader, and its clients use other nodes', async (t) => {
  for (let seed = 1; seed <= 16; seed++) {
    const simulation = new SimulatedCluster({ seed, machine: stacksOnly, conditions: { maxDelayMs: 20 } });
    const client = simulation.client({ timeoutMs: 5000 });
    void client.stack('jobs').push(seed);
    await simulation.until(
      'a push',
      () => (simulation.leader?.raft?.[INTERNALS].core.commitIndex ?? 0) > 2,
      5000,
    );
    const wiped = simulation.followers[0]!;
    for (const node of simulation.nodes) {
      if (node === wiped) continue;
      node.crash(true);
      node.start();
    }
    await simulation.run(2 * seed);
    wiped.crash(true);
    wiped.wipe();
    wiped.start();
    await simulation.until('it is turned away', () => wiped.raft?.status().quarantine !== null, 5000);
    await simulation.run(1000);
    t.equal(wiped.raft?.[INTERNALS].core.leader, 0, `seed ${seed}: it follows nobody`);

    let size = -1;
    const asked = simulation.client({ timeoutMs: 5000 }).stack('jobs').size();
    void asked.then((found) => (size = found));
    await simulation.until('an answer', () => size === 1, 5000);
  }
});
