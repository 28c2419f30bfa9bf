// @shares-process
// In a stream of writes, followers that commits do not need get their entries in batches, and nobody waits for that.
import { setImmediate as nextTurn } from 'node:timers/promises';
import t, { type Test } from '../support/tap.ts';
import { SimLog } from '../../lib/testing/cluster/sim-log.ts';
import type { SimNode } from '../../lib/testing/cluster/sim-node.ts';
import { SimulatedCluster, stacksOnly } from '../support/cluster/simulated-cluster.ts';
import { INTERNALS } from '../../lib/node/8-api/requests/internals.ts';

async function start(t: Test, nodes = 3, slowerMs = 0.45) {
  const options = { snapshotLogBytes: 1 << 30 };
  const simulation = await SimulatedCluster.start({
    nodes,
    machine: stacksOnly,
    options,
    conditions: { minDelayMs: 0.1, maxDelayMs: 0.2, minDiskMs: 0.3, maxDiskMs: 0.5 },
  });
  const leader = simulation.leader!;
  // The followers beyond a majority have slower disks.
  const slower = simulation.nodes.filter((node) => node !== leader).slice(nodes >> 1);
  const diskMs = simulation.diskMs.bind(simulation);
  simulation.diskMs = (id, step, bytes) =>
    diskMs(id, step, bytes) + (step === 'sync' && slower.includes(simulation.node(id)!) ? slowerMs : 0);
  const client = simulation.client();
  let sent = 0;
  const writes = t.capture(SimLog.prototype, 'append', SimLog.prototype.append);
  const stream = async (count: number, gapMs = 5): Promise<{ writes: number; longestMs: number }> => {
    let [longestMs, answered] = [0, 0];
    writes();
    for (let i = 0; i < count; i++) {
      const sentMs = simulation.nowMs;
      void client
        .stack('s')
        .push(sent++)
        .then(() => {
          longestMs = Math.max(longestMs, simulation.nowMs - sentMs);
          answered++;
        });
      // The call leaves in a microtask, and no virtual time may pass before that.
      await Promise.resolve();
      await simulation.run(gapMs);
    }
    await simulation.until('all answers', () => answered === count, 5000);
    return { writes: writes().length / count, longestMs };
  };
  /** Returns the followers at a moment when one of them lacks a committed entry. */
  const followers = async (): Promise<{ spare: SimNode; needed: SimNode }> => {
    const others = simulation.nodes.filter((node) => node !== leader);
    const lacks = ({ core }: SimNode): boolean => core.lastIndex < leader.core.commitIndex;
    for (let i = 0; i < 20 && !others.some(lacks); i++) await stream(1);
    return { spare: others.find(lacks)!, needed: others.find((node) => !lacks(node))! };
  };
  await stream(130);
  await stream(10);
  return { simulation, leader, stream, followers, sent: () => sent };
}

for (const [nodes, most] of [
  [3, 2.4],
  [5, 3.8],
] as const)
  t.test(
    `${nodes} nodes write little more than a majority needs, and all end up with everything`,
    async (t) => {
      const { leader, simulation, stream } = await start(t, nodes);
      const { writes, longestMs } = await stream(60);
      t.ok(writes <= most, `${writes} writes for each entry`);
      t.ok(longestMs < 2, `${longestMs} ms`);
      await simulation.run(35);
      for (const { core } of simulation.nodes) t.equal(core.durableIndex, leader.core.lastIndex);
      await simulation.run(50);
      t.equal((await stream(20, 25)).writes, nodes, 'rare writes go to all at once');
    },
  );

t.test('equally fast followers both get each entry at once', async (t) => {
  const { writes } = await (await start(t, 3, 0)).stream(60);
  t.ok(writes > 2.85, `${writes} writes for each entry`);
});

const FAULTS: Record<string, (simulation: SimulatedCluster, needed: SimNode, leader: SimNode) => void> = {
  'the needed follower dies': (_, needed) => needed.crash(true),
  'its disk stalls': ({ slowDisks }, { id }) => void slowDisks.set(id, 150),
  "the leader's disk stalls": ({ slowDisks }, _, { id }) => void slowDisks.set(id, 80),
};
for (const [fault, cause] of Object.entries(FAULTS))
  t.test(`the spare follower takes over when ${fault}`, async (t) => {
    const { followers, leader, simulation, stream } = await start(t);
    cause(simulation, (await followers()).needed, leader);
    const first = await stream(1);
    t.ok(first.longestMs < 5, `the first write: ${first.longestMs} ms`);
    const further = await stream(10);
    t.ok(further.longestMs < 2.45, `further ones: ${further.longestMs} ms`);
  });

t.test('a read at the spare follower does not wait for its batch', async (t) => {
  const { followers, sent, simulation } = await start(t);
  const readers = simulation.nodes.map(({ id }) => simulation.clientAt(id));
  const { spare } = await followers();
  let size: number | undefined;
  void readers[spare.id - 1]!.stack('s')
    .size()
    .then((answer) => (size = answer));
  await Promise.resolve();
  await simulation.run(3);
  t.equal(size, sent());
});

t.test('the spare follower can be given leadership', async (t) => {
  const { followers, leader, simulation } = await start(t);
  const { spare } = await followers();
  void leader.raft!.transferLeadershipTo(spare.id);
  await nextTurn();
  await simulation.run(6);
  t.equal(simulation.leader, spare);
});

t.test('a leader that hands over prefers it to a follower that has just restarted', async (t) => {
  const { followers, leader, simulation, stream } = await start(t);
  await simulation.run(1000);
  const [cold, warm] = simulation.nodes.filter((node) => node !== leader) as [SimNode, SimNode];
  cold.crash(true);
  cold.start();
  await simulation.run(500);
  await stream(20);
  for (let i = 0; i < 50 && (await followers()).spare !== warm; i++) await stream(1);
  t.equal((await followers()).spare, warm);
  void leader.raft!.transferLeadershipTo();
  await nextTurn();
  await simulation.run(20);
  t.equal(simulation.leader, warm);
});

t.test('the needed follower applies each entry as soon as it is committed', async (t) => {
  const { leader, simulation, stream } = await start(t, 2);
  const follower = simulation.nodes.find((node) => node !== leader)!;
  let lag = 0;
  for (let i = 0; i < 30; i++) {
    await stream(1);
    lag = Math.max(lag, follower.core.commitIndex - follower.raft![INTERNALS].state.appliedIndex);
  }
  t.equal(lag, 0);
});
