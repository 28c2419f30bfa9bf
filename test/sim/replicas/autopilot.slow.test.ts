// @shares-process
// AUTOPILOT_SEEDS=1000-2000 runs other seeds; a single one is traced.
import t from '../../support/tap.ts';
import { memberOf } from '../../../lib/testing/cluster/sim-network.ts';
import { AutopilotRun, simulatedSlot } from './support/autopilot-run.ts';
import { spokenVersions } from '../../../protocol/constants.ts';
import { sampledSeeds } from '../../support/sampled-seeds.ts';
import { SimulatedCluster, stacksOnly } from '../../support/cluster/simulated-cluster.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const [first = 1, last = first] = (process.env['AUTOPILOT_SEEDS'] ?? '1-5').split('-').map(Number);

t.test(
  'identical replicas never become two clusters, and never lose their majority on their own',
  async (t) => {
    const seen = new Set<string>();
    const wanted = ['closed', 'gone permanently', 'back empty', 'voters changed', 'new cluster'];
    const isEnough = (): boolean =>
      !('AUTOPILOT_SEEDS' in process.env) && wanted.every((what) => seen.has(what));
    for (const seed of sampledSeeds(first, last - first + 1, isEnough)) {
      const scenario = new AutopilotRun(seed, first === last ? (line) => console.error(line) : undefined);
      t.equal(await scenario.run().then(() => 'holds', String), 'holds', `seed ${seed}`);
      for (const what of scenario.counts.keys()) seen.add(what);
    }
    for (const what of wanted) t.ok(seen.has(what), `${what}: it happened`);
  },
);

t.test('a replica joins although the leader that added it was lost with that entry', async (t) => {
  const list = [1, 2, 3].map((id) => memberOf(id).peerAddress);
  const options = { slot: simulatedSlot(list, list, true) };
  const simulation = new SimulatedCluster({ machine: stacksOnly, options });
  await simulation.run(1000);
  const leader = simulation.leader!;
  const fourth = simulation.add();
  while (leader.raft!.members().waiting.length === 0) await simulation.run(0.1);
  for (const { id } of simulation.nodes.slice(0, 3)) simulation.network.cut(leader.id, id);
  await simulation.until('it has the entry', () => fourth.raft![INTERNALS].core.configIndex > 0, 1000);
  t.ok(leader.core.configIndex > leader.core.commitIndex, 'which is not committed');
  leader.crash(true);
  await simulation.until(
    'another leader to add it',
    () => simulation.leader?.core.config.members.length === 4,
    10_000,
  );
});

// Random runs seldom get to where one rule alone saves the cluster, so each of the following runs goes there.

/** Starts `voters` replicas that are in the list and `learners` that are not, each with a volume of its own. */
async function replicas(voters: number, learners: number) {
  const list = Array.from({ length: voters }, (_, i) => memberOf(i + 1).peerAddress);
  const options = { slot: simulatedSlot(list, list, false) };
  const simulation = new SimulatedCluster({ nodes: voters, machine: stacksOnly, options });
  await simulation.run(1000);
  simulation.leader!.run(() => void simulation.leader!.raft!.transferLeadershipTo(1));
  for (let i = 0; i < learners; i++) simulation.add();
  const leading = simulation.node(1)!;
  const isSettled = (): boolean =>
    leading.core.config.learners.length === learners && !leading.raft!.members().changing;
  await simulation.until('node 1 leads all', () => simulation.leader === leading && isSettled(), 10_000);
  /** Crashes nodes, and gives the leader time to act on that. */
  const crash = async (...ids: number[]): Promise<void> => {
    for (const id of ids) simulation.node(id)!.crash(false);
    await simulation.run(1000);
  };
  /** Whether the nodes that run have a leader which has committed all that it has. */
  const works = async (): Promise<boolean> => {
    await simulation.run(2000);
    const { leader } = simulation;
    return leader !== undefined && leader.core.commitIndex === leader.core.lastIndex;
  };
  return { simulation, leading, crash, works };
}

t.test(
  'replicas outside the list cannot continue without it, because it may begin a second cluster',
  async (t) => {
    const { leading, crash, works } = await replicas(3, 2);
    await crash(3);
    t.strictSame(leading.core.config.voters, [1, 2, 4]);
    await crash(2);
    await crash(1);
    t.notOk(await works());
  },
);

t.test('nor can they after listed replicas have come back empty, one by one', async (t) => {
  const { simulation, leading, crash, works } = await replicas(5, 2);
  await crash(4, 5);
  t.strictSame(leading.core.config.voters, [1, 2, 3, 6, 7]);
  for (const id of [3, 2]) {
    simulation.node(id)!.crash(false);
    // A new node at its address announces itself, so the leader removes the old one without the usual wait.
    const waits = { id: 10 + id, incarnation: `empty-${id}`, peerAddress: memberOf(id).peerAddress };
    leading.listening!.introduction(spokenVersions, { waits });
    await simulation.run(1000);
  }
  t.notOk(
    leading.core.config.members.some(({ id }) => id === 3),
    'one was removed',
  );
  await crash(1);
  t.notOk(await works());
});

t.test('a voter that no learner can replace keeps its vote, however long it is away', async (t) => {
  const { simulation, leading, crash, works } = await replicas(3, 1);
  await crash(3, 4);
  const isRemoved = (): boolean => leading.core.config.learners.length === 0;
  await simulation.until('the silent learner is removed', isRemoved, 20_000);
  await crash(2);
  simulation.node(3)!.start();
  t.ok(await works());
});

t.test('a voter that stops keeps its vote if the others that answer are too few', async (t) => {
  const { simulation, crash, works } = await replicas(5, 1);
  const leaving = simulation.node(3)!;
  await crash(6);
  for (const id of [4, 5]) simulation.node(id)!.crash(false);
  await simulation.run(10);
  leaving.run(() => void leaving.raft!.close().then(() => leaving.crash(false)));
  await simulation.until('it has stopped', () => !leaving.up, 2000);
  leaving.start();
  t.ok(await works());
});
