// @shares-process
// A leader that reaches too few nodes for a write, when a write needs more copies than a majority.
import t from '../support/tap.ts';
import { PeerRegistry } from '../../lib/node/0-base/peers/peer-registry.ts';
import { zoneOf } from '../../lib/testing/scenario.ts';
import { SimulatedCluster, stacksOnly } from '../support/cluster/simulated-cluster.ts';

/** Five nodes, led by node 1. */
async function led(target: { copies?: number; zones?: number }): Promise<SimulatedCluster> {
  const simulation = await SimulatedCluster.start({
    seed: 7,
    nodes: 5,
    machine: stacksOnly,
    awaitsCommit: true,
  });
  const [first, leader] = [simulation.leader!, simulation.node(1)!];
  if (first !== leader) first.transferTo(1);
  await simulation.until(
    'node 1 to lead',
    () => simulation.leader === leader && leader.core.termCommitted,
    5000,
  );
  const { voters, learners, members } = leader.core.config;
  const zoned = members.map((member) => ({ ...member, zone: zoneOf(member.id) }));
  const setting = simulation.callAt(leader, (raft) =>
    raft.reconfigure({ voters, learners, members: zoned, ...target }),
  );
  await simulation.settle(setting, 5000);
  return simulation;
}

/** Pushes a value; returns whether that has been answered. */
function push(simulation: SimulatedCluster): () => boolean {
  let isDone = false;
  void simulation
    .client({ timeoutMs: 60_000 })
    .stack('jobs')
    .push(1)
    .then(() => (isDone = true));
  return () => isDone;
}

t.test('a leader that reaches too few nodes for a write hands over to one that reaches enough', async (t) => {
  const simulation = await led({ copies: 4 });
  simulation.isolate(1, [4, 5]);
  await simulation.until('a write', push(simulation), 10_000);
  t.ok([2, 3].includes(simulation.leader!.id), 'these reach all others');
});

t.test('a leader that reaches too few zones hands over', async (t) => {
  const simulation = await led({ copies: 3, zones: 3 });
  // Zone a, which is node 3 alone.
  simulation.isolate(1, [3]);
  await simulation.until('a write', push(simulation), 10_000);
  t.not(simulation.leader!.id, 1);
});

t.test('a leader stays, and answers reads, if no other node reaches more nodes', async (t) => {
  for (const deed of ['die', 'stand still'] as const) {
    const simulation = await led({ copies: 4 });
    const { term } = simulation.leader!.core;
    if (deed === 'die') for (const id of [4, 5]) simulation.node(id)!.crash(true);
    else {
      // Connections to them stay open and carry nothing.
      simulation.isolate(4, [1, 2, 3, 5]);
      simulation.isolate(5, [1, 2, 3, 4]);
    }
    const isWritten = push(simulation);
    await simulation.run(4000);
    t.notOk(isWritten());
    t.equal(simulation.leader!.id, 1, `when two ${deed}`);
    t.equal(simulation.leader!.core.term, term, 'there was no election');
    let size = -1;
    void simulation
      .client()
      .stack('jobs')
      .size()
      .catch(() => 0)
      .then((found) => (size = found));
    await simulation.until('a read', () => size === 0, 5000);
  }
});

t.test('a node of higher priority gets the leadership only when it reaches a quorum', async (t) => {
  const simulation = await led({});
  // Simulated nodes have no priorities.
  const { factsOf } = PeerRegistry.prototype;
  t.teardown(() => void (PeerRegistry.prototype.factsOf = factsOf));
  PeerRegistry.prototype.factsOf = function (id) {
    const facts = factsOf.call(this, id);
    return facts && { ...facts, priority: id === 5 ? 10 : 0 };
  };
  simulation.isolate(5, [2, 3, 4]);
  // Node 5 may learn only from one lost election that its connections carry nothing.
  await simulation.run(5000);
  const { term } = simulation.node(1)!.core;
  await simulation.run(8000);
  t.equal(
    simulation.node(1)!.core.term,
    term,
    'it would depose the leader and lose the election, again and again',
  );
  simulation.network.heal();
  await simulation.until('node 5 to lead', () => simulation.leader?.id === 5, 10_000);
});
