// REPLICA_SEEDS=1000-2000 runs other seeds; a single one is traced.
import t from 'tap';
import { StackMachine } from '../../lib/machine/stacks/stack-machine.ts';
import { memberOf } from '../../lib/testing/cluster/sim-network.ts';
import { Simulation } from '../../lib/testing/cluster/simulation.ts';
import { ReplicaStory, simulatedPlace } from './support/replica-story.ts';

const [first = 1, last = first] = (process.env['REPLICA_SEEDS'] ?? '1-10').split('-').map(Number);

t.test(
  'identical replicas never become two clusters, and never lose their majority by themselves',
  async (t) => {
    const seen = new Set<string>();
    for (let seed = first; seed <= last; seed++) {
      const story = new ReplicaStory(seed, first === last ? (line) => console.error(line) : undefined);
      t.equal(await story.run().then(() => 'holds', String), 'holds', `seed ${seed}`);
      for (const what of story.counts.keys()) seen.add(what);
    }
    for (const what of ['closed', 'gone for good', 'back empty', 'voters changed', 'begun anew'])
      t.ok(seen.has(what), `${what}: it happened`);
  },
);

t.test('a replica joins although the leader that added it was lost with that entry', async (t) => {
  const list = [1, 2, 3].map((id) => memberOf(id).peerAddress);
  const options = { place: simulatedPlace(list, list, true) };
  const simulation = new Simulation({ seed: 1, nodes: 3, machine: () => new StackMachine(), options });
  await simulation.run(1000);
  const leader = simulation.leader!;
  const fourth = simulation.add();
  while (leader.raft!.members().waiting.length === 0) await simulation.run(0.1);
  for (const { id } of simulation.nodes.slice(0, 3)) simulation.network.cut(leader.id, id);
  await simulation.until('it has the entry', () => fourth.raft!.core.configIndex > 0, 1000);
  t.ok(leader.core.configIndex > leader.core.commitIndex, 'which is not committed');
  leader.crash(true);
  await simulation.until(
    'another leader to add it',
    () => simulation.leader?.core.config.members.length === 4,
    10_000,
  );
});
