// @shares-process
// Locks end by the cluster's clock, and nothing depends on the wall clock of a node.
import t from '../../support/tap.ts';
import { combine } from '../../../lib/machine/combined/combine.ts';
import { CounterPart } from '../../../lib/data/counters/state/counter-part.ts';
import { LockPart } from '../../../lib/data/locks/state/lock-part.ts';
import { LockOp } from '../../../lib/data/locks/operations.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const HOUR_MS = 3_600_000;
const newMachine = (): ReturnType<typeof combine> =>
  combine({ name: 'locks', parts: [new LockPart(), new CounterPart()] });

t.test("a lock of 10 s ends after 10 s, even if the leader's clock is set an hour ahead", async (t) => {
  const simulation = await SimulatedCluster.start({ machine: newMachine });
  const client = simulation.client();
  const held = await simulation.settle(client.lock('kept').acquire({ ttlMs: 10_000 }));
  await simulation.settle(client.send([LockOp.acquire, 'vanished', 'nobody', 10_000]));
  const beganMs = simulation.nowMs;
  simulation.leader!.jumpWallClock(HOUR_MS);
  const next = await simulation.settle(simulation.client().lock('vanished').acquire());
  const passedMs = simulation.nowMs - beganMs;
  t.ok(next.token > 0 && passedMs >= 9900 && passedMs <= 10_200, `after ${passedMs} ms`);
  t.equal(held.signal.aborted, false, 'a holder that renews its lock keeps it');
  t.ok(held.remainingMs > 0);
});

t.test('after an hour without any node, a holder can still renew its lock', async (t) => {
  const simulation = await SimulatedCluster.start({ machine: newMachine });
  const client = simulation.client();
  const [token] = await simulation.settle(client.send<[number]>([LockOp.acquire, 'l', 'a', 60_000]));
  // It would look for a node all the time, and so would the test.
  await client.close();
  for (const node of simulation.nodes) node.crash(true);
  await simulation.run(HOUR_MS);
  for (const node of simulation.nodes) if (!node.up) node.start();
  await simulation.untilLeader();
  await simulation.run(5000);
  const [renewed] = await simulation.settle(
    simulation.client().send<[number]>([LockOp.renew, 'l', 'a', 60_000]),
  );
  t.equal(renewed, token);
});

for (const [stepMs, restarts] of [
  [3000, 1],
  [HOUR_MS, 1],
  [2000, 3],
  [HOUR_MS, 3],
] as const)
  t.test(`a lease lasts if clocks gain ${stepMs} ms in each of ${restarts} restarts`, async (t) => {
    const simulation = await SimulatedCluster.start({ machine: newMachine });
    const beganMs = simulation.nowMs;
    await simulation.settle(simulation.client().send([LockOp.acquire, 'l', 'cut off', 20_000]));
    for (let i = 0; i < restarts; i++) {
      for (const node of simulation.nodes) {
        node.crash(false);
        node.jumpWallClock(stepMs);
      }
      for (const node of simulation.nodes) node.start();
      t.equal(await simulation.settle(simulation.client().lock('l').tryAcquire()), null);
    }
    const restartsMs = simulation.nowMs - beganMs;
    await simulation.settle(simulation.client().lock('l').acquire());
    const passedMs = simulation.nowMs - beganMs;
    t.ok(passedMs >= 20_000 && passedMs <= 20_200 + restartsMs, `after ${passedMs} ms`);
  });

t.test("a change of leaders does not give a dead holder's lease back the time that has passed", async (t) => {
  const simulation = await SimulatedCluster.start({ machine: newMachine });
  const client = simulation.client();
  const beganMs = simulation.nowMs;
  await simulation.settle(client.send([LockOp.acquire, 'l', 'dead', 20_000]));
  await simulation.run(10_000);
  await simulation.settle(client.counter('c').add());
  await simulation.run(200);
  // This node knows the time of the last entry only from its snapshot.
  const leader = simulation.leader!;
  const restored = simulation.followers[0]!;
  restored.run(() => restored.raft!.snapshot());
  await simulation.run(200);
  restored.crash(false);
  restored.start();
  await simulation.run(200);
  t.equal(restored.raft!.status().snapshotIndex, leader.core.lastIndex);
  leader.run(() => leader.core.stepDown());

  await simulation.settle(client.lock('l').acquire());
  const passedMs = simulation.nowMs - beganMs;
  t.ok(passedMs >= 20_000 && passedMs <= 22_000, `after ${passedMs} ms`);
  await simulation.run(200);
  t.equal(new Set(simulation.nodes.map(({ raft }) => raft![INTERNALS].state.hash())).size, 1);
});
