// @shares-process
import t from '../support/tap.ts';
import type { Client } from '../../lib/built-in/client.ts';
import { clientAddressOf } from '../../lib/testing/cluster/sim-network.ts';
import type { SimNode } from '../../lib/testing/cluster/sim-node.ts';
import { SimulatedCluster, stacksOnly } from '../support/cluster/simulated-cluster.ts';

const REST_MS = 20_000;

/** What a client may ask of a node that needs its leader for it, or tells who leads. */
const queries: Readonly<Record<string, (client: Client) => Promise<unknown>>> = {
  push: (client) => client.stack('s').push('v'),
  read: (client) => client.stack('s').size(),
  status: (client) => client.status(),
  'change of members': (client) => client.admin.promote(1),
};

async function atRest(seed: number): Promise<{ simulation: SimulatedCluster; leader: SimNode }> {
  const options = { restMs: REST_MS };
  const simulation = new SimulatedCluster({ seed, machine: stacksOnly, options });
  const isResting = (): boolean => (simulation.leader?.core.state.quiescenceMs ?? 0) > 0;
  await simulation.until('a leader at rest', isResting, 2 * REST_MS);
  // Its followers have answered, and are not asked again for long.
  await simulation.run(100);
  return { simulation, leader: simulation.leader! };
}

t.test('if a quiescent leader has frozen, any request to another node starts an election', async (t) => {
  for (const [name, ask] of Object.entries(queries)) {
    for (let seed = 1; seed <= 4; seed++) {
      const { simulation, leader: first } = await atRest(seed);
      first.pause();
      await simulation.run(REST_MS / 4);
      t.equal(simulation.leader, first);
      const others = simulation.nodes.filter((node) => node !== first);
      const client = simulation.client({ addresses: others.map(({ id }) => clientAddressOf(id)) });
      const askedMs = simulation.nowMs;
      void ask(client).catch(() => undefined);
      await simulation.until('another leader', () => simulation.leader !== first, REST_MS / 4);
      t.comment(`${name}, seed ${seed}: after ${simulation.nowMs - askedMs} ms`);
      await client.close();
    }
  }
});

t.test('a follower that froze during quiescence neither counts as alive nor becomes leader', async (t) => {
  for (let seed = 1; seed <= 4; seed++) {
    const { simulation, leader } = await atRest(seed);
    const [frozen, other] = simulation.nodes.filter((node) => node !== leader);
    frozen!.pause();
    await simulation.run(REST_MS / 4);
    const members = leader.core.config.members.filter(({ id }) => id !== other!.id);
    const voters = members.map(({ id }) => id);
    let refused: unknown;
    // Of the two that would be left one does not answer: they could never commit anything, this change included.
    leader.raft!.reconfigure({ voters, members }).catch((error: unknown) => (refused = error));
    await simulation.until('an answer', () => refused !== undefined, 2000);
    t.match(refused, { code: 'WOULD_LOSE_QUORUM' });

    let next = 0;
    void leader.raft!.transferLeadershipTo().then((id) => (next = id));
    await simulation.until('a hand-over', () => next !== 0, 2000);
    t.equal(next, other!.id);
  }
});
