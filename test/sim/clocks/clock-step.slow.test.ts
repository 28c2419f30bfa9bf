// @shares-process
import t from '../../support/tap.ts';
import { SimulatedCluster, stacksOnly } from '../../support/cluster/simulated-cluster.ts';

const HOUR_MS = 3_600_000;

// Sessions and keys expire by the cluster's clock. A command that is sent again after that runs again.
for (const hours of [-25, -2, 2, 25]) {
  t.test(`sessions and keys survive when the leader's clock is set by ${hours} h`, async (t) => {
    const simulation = await SimulatedCluster.start({ machine: stacksOnly, callLimitMs: 5000 });
    const leader = simulation.leader!;
    const client = simulation.client();
    t.equal(await simulation.settle(client.stack('once').push(1, { idempotencyKey: 'k' })), 1);
    t.equal(await simulation.settle(client.stack('jobs').push(1)), 1);

    leader.jumpWallClock(hours * HOUR_MS);
    await simulation.run(1000);
    t.equal(await simulation.settle(client.stack('other').push(1)), 1, 'time advances');
    t.equal(
      await simulation.settle(client.stack('once').push(1, { idempotencyKey: 'k' })),
      1,
      'the key is remembered',
    );
    t.equal(await simulation.settle(client.stack('jobs').push(2)), 2, 'and so is the session');
    t.equal(simulation.leader, leader, 'and it leads on');

    leader.crash(false);
    await simulation.untilLeader();
    t.equal(await simulation.settle(client.stack('once').push(1, { idempotencyKey: 'k' })), 1);
    t.equal(await simulation.settle(client.stack('jobs').push(3)), 3);
    await client.close();
  });
}
