// @shares-process
import t from '../../support/tap.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import type { ApplyMeta } from '../../../lib/machine/state-machine.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';

const HOUR_MS = 3_600_000;

/** Writes down by which time its commands run. */
class TimedMachine extends StackMachine {
  readonly #times: number[];

  constructor(times: number[]) {
    super();
    this.#times = times;
  }

  override apply(bytes: Uint8Array, start: number, end: number, out: ByteWriter, meta?: ApplyMeta): number {
    this.#times.push(meta!.timeMs);
    return super.apply(bytes, start, end, out);
  }
}

class Cluster {
  /** Of the commands each process ran, by node. */
  readonly times: number[][] = [[], [], [], []];
  readonly simulation: SimulatedCluster = new SimulatedCluster({
    machine: (id) => new TimedMachine(this.times[id]!),
    callLimitMs: 5000,
  });

  /** A node that does not lead; its machine's wall clock is off from now on. */
  async follower(offByMs: number): Promise<SimNode> {
    const { simulation } = this;
    await simulation.untilLeader();
    const follower = simulation.followers[0]!;
    follower.crash(false);
    follower.jumpWallClock(offByMs);
    return follower;
  }

  async lead(node: SimNode): Promise<void> {
    const { simulation } = this;
    const leader = simulation.leader!.raft!;
    const isConnected = (): boolean => leader.status().peers.some((p) => p.id === node.id && p.connected);
    await simulation.until('a way to the next leader', isConnected, 5000);
    simulation.leader!.transferTo(node.id);
    await simulation.until('the next leader', () => simulation.leader === node, 5000);
  }
}

// Sessions and keys expire by the cluster's clock. A command that is sent again after that runs again.
for (const hours of [-25, 25]) {
  t.test(`sessions and keys survive a new leader whose clock is ${hours} h off`, async (t) => {
    const cluster = new Cluster();
    const { simulation } = cluster;
    const [client, idle] = [simulation.client(), simulation.client()];
    const next = await cluster.follower(hours * HOUR_MS);
    next.start();
    await simulation.run(1000);
    t.equal(await cluster.simulation.settle(idle.stack('jobs').push(1)), 1);
    t.equal(await cluster.simulation.settle(client.stack('once').push(1, { idempotencyKey: 'k' })), 1);

    await cluster.lead(next);
    t.equal(
      await cluster.simulation.settle(client.stack('once').push(1, { idempotencyKey: 'k' })),
      1,
      'the key is remembered',
    );
    t.equal(next.raft!.status().sessions, 2, 'and so are the sessions');
    await Promise.all([client.close(), idle.close()]);
  });
}

t.test('sessions and keys survive a leader that has just started, with a clock 25 h ahead', async (t) => {
  const cluster = new Cluster();
  const client = cluster.simulation.client();
  t.equal(await cluster.simulation.settle(client.stack('once').push(1, { idempotencyKey: 'k' })), 1);
  await cluster.simulation.run(1000);
  const next = await cluster.follower(25 * HOUR_MS);
  next.start();
  // Nobody asks for anything: it hears of no new entry.
  await cluster.simulation.run(1000);
  await cluster.lead(next);
  t.equal(
    await cluster.simulation.settle(client.stack('once').push(1, { idempotencyKey: 'k' })),
    1,
    'the key is remembered',
  );
  t.equal(next.raft!.status().sessions, 1, 'and so is the session');
  await client.close();
});

t.test("the cluster's clock does not go back if a leader has all its data from a snapshot", async (t) => {
  const cluster = new Cluster();
  const { simulation } = cluster;
  const client = simulation.client();
  const next = await cluster.follower(-25 * HOUR_MS);
  await simulation.run(3000);
  await cluster.simulation.settle(client.stack('jobs').push('x'.repeat(40_000)));
  for (let i = 2; i < 5; i++) await cluster.simulation.settle(client.stack('jobs').push(i));
  simulation.leader!.raft!.snapshot();
  await simulation.run(500);
  next.start();
  const { leader } = simulation;
  await simulation.until(
    'the snapshot',
    () => next.raft?.status().appliedIndex === leader!.core.lastIndex,
    5000,
  );
  t.equal(next.raft!.status().firstIndex, leader!.core.lastIndex + 1);

  await cluster.lead(next);
  await cluster.simulation.settle(client.stack('jobs').push(5));
  const times = cluster.times[leader!.id]!;
  t.strictSame(times, times.toSorted(), 'no command runs before the one before it');
  await client.close();
});
