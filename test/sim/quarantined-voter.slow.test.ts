// @shares-process
import t from '../support/tap.ts';
import type { SimNode } from '../../lib/testing/cluster/sim-node.ts';
import { changeBytes } from './support/log-rot.ts';
import { SimulatedCluster, stacksOnly } from '../support/cluster/simulated-cluster.ts';
import { INTERNALS } from '../../lib/node/8-api/requests/internals.ts';

/** Three nodes, led by node 1, and a rotten log on node 3, which takes its time to fetch it again. */
async function withRottenLog(): Promise<SimulatedCluster> {
  const simulation = new SimulatedCluster({
    seed: 3,
    machine: stacksOnly,
    options: { maxBatchBytes: 4 << 10 },
  });
  await leadBy(simulation, 1);
  const client = simulation.client();
  const sick = simulation.node(3)!;
  let count = 0;
  // Rot that a snapshot covers costs nothing, so the log must continue behind the last one.
  while (count < 100 || entriesBehindSnapshot(sick) < 8) {
    client
      .stack('jobs')
      .push(`${count++}:${'x'.repeat(500)}`)
      .catch(() => undefined);
    await simulation.run(count < 100 ? 6 : 500);
  }
  const { storage } = sick;
  sick.crash(false);
  const rotten = `${count - 4}:`;
  const file = storage.disk
    .files()
    .find((name) => name.endsWith('.log') && Buffer.from(storage.disk.content(name)).includes(rotten))!;
  // With the end of the log gone, the node leaves the repair to the leader.
  const offset = Buffer.from(storage.disk.content(file)).indexOf(rotten);
  for (const name of storage.disk.files().filter((one) => one.endsWith('.log') && one >= file))
    changeBytes(sick, name, name === file ? offset : 0, Infinity, () => 0);
  sick.start();
  await simulation.until('the quarantine', () => typeof quarantineOf(simulation) === 'string', 1000);
  // A slow disk would also delay the node's word to the leader, for a random time.
  await simulation.until('its report', () => simulation.leader!.core.progressOf(3)!.neededIndex > 0, 1000);
  simulation.slowDisks.set(3, 8000);
  return simulation;
}

function entriesBehindSnapshot(node: SimNode): number {
  const { lastIndex, snapshotIndex } = node.raft!.status();
  return lastIndex - snapshotIndex;
}

function quarantineOf(simulation: SimulatedCluster): string | null | undefined {
  return simulation.node(3)!.raft?.status().quarantine;
}

async function leadBy(simulation: SimulatedCluster, id: number): Promise<void> {
  await simulation.untilLeader();
  if (simulation.leader!.id !== id) simulation.leader!.transferTo(id);
  await simulation.until(`node ${id} to lead`, () => simulation.leader?.id === id, 5000);
}

/** How the call of `node` ends: the code of its error, or `done`. */
function change(simulation: SimulatedCluster, node: SimNode, voters: number[]): Promise<string> {
  const changing = simulation.callAt(node, (raft) => raft.reconfigure({ voters }).then(() => 'done'));
  return simulation.resultOrCode(changing, 20_000);
}

// Without node 2 the votes of both 1 and 3 are needed. If 1 is lost for a moment while its change is under way, nobody
// can be elected: 3 does not vote before it has fetched its log, and it has nobody to fetch that from.
t.test('a change of members that needs the vote of a node in quarantine is refused', async (t) => {
  const simulation = await withRottenLog();
  const leader = simulation.node(1)!;
  await simulation.run(150);
  t.equal(await change(simulation, leader, [1, 3]), 'WOULD_LOSE_QUORUM');
  t.strictSame(leader.raft![INTERNALS].core.config.outgoing, []);
  t.equal(await change(simulation, leader, [1, 2]), 'done', 'what does without its vote continues');
});

// Its progress table is new: it says nothing of the loss before that has been reported to it.
t.test('a new leader refuses such a change before it has been told of the quarantine', async (t) => {
  const simulation = await withRottenLog();
  await simulation.run(150);
  const next = simulation.node(2)!;
  simulation.network.cut(3, 2);
  simulation.node(1)!.transferTo(2);
  await simulation.until('node 2 to lead', () => next.raft![INTERNALS].core.termCommitted, 5000);
  t.equal(next.raft![INTERNALS].core.progressOf(3)!.neededIndex, 0);
  t.equal(next.raft!.members().members[2]!.live, true);
  t.equal(await change(simulation, next, [2, 3]), 'WOULD_LOSE_QUORUM');
});

t.test('a node in quarantine does not become leader, and counts again once its log is whole', async (t) => {
  const simulation = await withRottenLog();
  const leader = simulation.node(1)!;
  simulation.node(2)!.crash(false);
  await simulation.run(1100);
  t.type(quarantineOf(simulation), 'string');
  t.equal(leader.raft!.members().members[2]!.live, true);
  await t.rejects(
    simulation.settle(leader.raft!.transferLeadershipTo()),
    /no other voter/,
    'nobody is left who could lead',
  );

  simulation.node(2)!.start();
  simulation.slowDisks.clear();
  await simulation.until('the end', () => quarantineOf(simulation) === null, 20_000);
  // Word of it is on its way.
  await simulation.run(100);
  t.equal(await change(simulation, leader, [1, 3]), 'done');
});
