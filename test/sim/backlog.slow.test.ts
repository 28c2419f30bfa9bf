// Nodes whose machines take virtual time. All durations here are virtual.
import t from '../support/tap.ts';
import { Client } from '../../lib/built-in/client.ts';
import { RemoteSnapshots } from '../../lib/log/snapshots/remote-snapshots.ts';
import type { NodeOptions } from '../../lib/node/0-base/options/node-options.ts';
import type { RaftNode } from '../../lib/node/node.ts';
import type { SimNode } from '../../lib/testing/cluster/sim-node.ts';
import { type MachineCosts, slowMachine } from '../node/support/slow-machine.ts';
import { drainCallbacks } from './pairs/host/virtual-time.ts';
import { SimulatedCluster } from '../support/cluster/simulated-cluster.ts';
import { INTERNALS } from '../../lib/node/8-api/requests/internals.ts';

const WITH_SNAPSHOTS = { snapshotReplayMs: 200 };

class SlowCluster {
  readonly costs: MachineCosts[];
  readonly simulation: SimulatedCluster;
  #sent = 0;

  constructor(options: Partial<NodeOptions>, costs: Partial<MachineCosts>) {
    this.costs = [0, 1, 2, 3].map(() => ({ commandMs: 10, snapshotMs: 0, ...costs }));
    this.simulation = new SimulatedCluster({
      settle: drainCallbacks,
      machine: (id) => slowMachine(this.costs[id]!),
      options: { heartbeatMs: 100, electionTimeoutMs: 1000, snapshotLogBytes: 64 << 20, ...options },
    });
  }

  /** Returns a cluster with its leader, and its followers by ID. */
  static async start(
    options: Partial<NodeOptions> = {},
    costs: Partial<MachineCosts> = {},
  ): Promise<[SlowCluster, SimNode, SimNode, SimNode]> {
    const cluster = new SlowCluster(options, costs);
    const { simulation } = cluster;
    await simulation.run(3000);
    const leader = simulation.leader!;
    const [first, second] = simulation.followers;
    return [cluster, leader, first!, second!];
  }

  /** Resolves to the time that `action` has taken. */
  async time(action: () => Promise<unknown>): Promise<number> {
    const { simulation } = this;
    const startedMs = simulation.nowMs;
    await simulation.settle(action(), 200_000);
    return simulation.nowMs - startedMs;
  }

  in(node: SimNode, action: (raft: RaftNode) => Promise<unknown>): Promise<number> {
    return this.time(() => this.simulation.callAt(node, action));
  }

  write(count: number): Promise<number> {
    const client = this.simulation.client({ timeoutMs: 100_000 });
    return this.time(async () => {
      for (let i = 0; i < count; i++) await client.send(['add', `${this.#sent++}`]);
      await client.close();
    });
  }

  /** Starts `node`, and resolves to the time until it has applied the leader's log. */
  async catchUp(node: SimNode): Promise<number> {
    const { simulation } = this;
    const [startedMs, leader] = [simulation.nowMs, simulation.leader!];
    node.start();
    const isCurrent = (): boolean => node.raft?.status().appliedIndex === leader.core.lastIndex;
    await simulation.until('the node has caught up', isCurrent, 200_000);
    if (node.raft![INTERNALS].state.hash() !== leader.raft![INTERNALS].state.hash())
      throw new Error('the states differ');
    return simulation.nowMs - startedMs;
  }

  get installs(): number {
    return this.simulation.counts.get('snapshots installed') ?? 0;
  }
}

/** The follower with the lower ID, which a tie would favour, needs about 9 s to apply its log. */
async function withSlowFollower(): ReturnType<typeof SlowCluster.start> {
  const started = await SlowCluster.start();
  const [cluster, , slow] = started;
  cluster.costs[slow.id]!.commandMs = 50;
  await cluster.write(250);
  await cluster.simulation.run(300);
  return started;
}

t.test('status and explain show the backlog on every node, until it is gone', async (t) => {
  const [{ simulation }, leader, slow, current] = await withSlowFollower();
  const { appliedIndex, backlogMs, commitIndex } = slow.raft!.status();
  const trueMs = 50 * (commitIndex - appliedIndex);
  t.ok(trueMs > 5000 && Math.abs(backlogMs! / trueMs - 1) < 0.1, `${backlogMs} ms for ${trueMs} ms`);
  t.match(slow.raft!.explain().summary, /will take about \d+ s/);
  t.equal(slow.raft![INTERNALS].telemetry.own().backlogMs, backlogMs);
  for (const { raft } of [leader, current]) {
    t.match(raft!.explain().summary, new RegExp(`node ${slow.id} is behind: it needs about \\d+ s`));
    t.ok(raft!.status().peers.find(({ id }) => id === slow.id)!.backlogMs! > 5000);
  }
  await simulation.run(trueMs + 500);
  for (const { raft } of simulation.nodes) {
    t.match(raft!.explain().summary, /nothing is wrong/);
    t.match(raft!.status(), { backlogMs: 0, peers: [{ backlogMs: 0 }, { backlogMs: 0 }] });
  }
});

t.test('a leader that resigns passes over the follower that is behind', async (t) => {
  const [cluster, leader, , current] = await withSlowFollower();
  await cluster.in(leader, (raft) => raft.resign());
  t.equal(cluster.simulation.leader, current);
});

t.test('a node that becomes the leader while it is far behind hands over', async (t) => {
  const [cluster, leader, slow] = await withSlowFollower();
  await cluster.in(leader, (raft) => raft.transferLeadershipTo(slow.id));
  t.equal(cluster.simulation.leader, slow);
  const tookMs = await cluster.write(1);
  t.not(cluster.simulation.leader, slow);
  t.ok(tookMs < 2500, `a write has waited ${tookMs} ms`);
});

t.test('a leader stays if all nodes are equally behind', async (t) => {
  const [cluster, leader, first] = await SlowCluster.start();
  for (const costs of cluster.costs) costs.commandMs = 0;
  await cluster.write(400);
  // After a crash of all nodes, each has the whole log to apply.
  for (const costs of cluster.costs) costs.commandMs = 20;
  const { simulation } = cluster;
  for (const node of simulation.nodes) node.crash(false);
  for (const node of simulation.nodes) node.start();
  await simulation.until('a backlog', () => (simulation.leader?.raft!.status().backlogMs ?? 0) > 5000, 5000);
  const { term } = leader.core;
  await cluster.write(1);
  t.equal(first.core.term, term);
});

/** A follower misses 5 s of commands. */
async function returningFollower(
  catchUpBy: NodeOptions['catchUpBy'],
): Promise<{ ms: number; installs: number }> {
  const [cluster, , absent] = await SlowCluster.start({ ...WITH_SNAPSHOTS, catchUpBy });
  await cluster.write(1);
  absent.crash(false);
  await cluster.write(500);
  return { ms: await cluster.catchUp(absent), installs: cluster.installs };
}

t.test('a returning follower takes a small snapshot instead of slow commands', async (t) => {
  const [log, chosen] = [await returningFollower('log'), await returningFollower(undefined)];
  t.strictSame([log.installs, chosen.installs], [0, 1]);
  t.ok(log.ms > 5000 && chosen.ms < 2000, `${chosen.ms} ms instead of ${log.ms} ms`);
});

t.test('a paused follower applies its log', async (t) => {
  const [cluster, leader, paused] = await SlowCluster.start(WITH_SNAPSHOTS);
  await cluster.write(1);
  paused.pause();
  await cluster.write(200);
  await cluster.in(leader, (raft) => raft.takeSnapshot());
  cluster.costs[paused.id]!.commandMs = 50;
  paused.resume();
  await cluster.in(paused, (raft) => raft.ready());
  t.equal(cluster.installs, 0);
  t.equal(paused.raft![INTERNALS].state.hash(), leader.raft![INTERNALS].state.hash());
});

for (const namespace of [undefined, 'created-meanwhile'])
  t.test(
    `a returning follower applies its log for a watch in the namespace ${namespace ?? 'default'}`,
    async (t) => {
      const [cluster, leader, absent] = await SlowCluster.start(WITH_SNAPSHOTS);
      const { simulation } = cluster;
      await cluster.write(1);
      absent.crash(false);
      await cluster.write(250);
      let after = 0;
      await cluster.in(leader, async (raft) => {
        const client = Client.local(raft, { namespace });
        after = await client.map('prices').put('birch', 1);
        await client.map('prices').put('birch', 2);
        await client.close();
      });
      await cluster.write(100);
      absent.start();
      await simulation.until('the node is back', () => absent.raft !== null, 5000);
      await cluster.in(absent, async (raft) => {
        const client = Client.local(raft, { namespace });
        t.match(await client.map('prices').watch('', { after }).next(), { value: { value: 2 } });
        await client.close();
      });
      t.equal(cluster.installs, 0);
    },
  );

t.test('a follower on which writes depend loads no snapshot in place of its log', async (t) => {
  const [cluster, leader, absent, other] = await SlowCluster.start(WITH_SNAPSHOTS, { restoreMs: 3000 });
  const { term } = leader.core;
  await cluster.write(1);
  absent.crash(false);
  await cluster.write(300);
  absent.start();
  await cluster.simulation.until('the node is back', () => absent.raft?.status().leader === leader.id, 5000);
  other.crash(false);
  let longestMs = 0;
  for (let i = 0; i < 30; i++) longestMs = Math.max(longestMs, await cluster.write(1));
  t.ok(longestMs < 1000, `a write has waited ${longestMs} ms`);
  t.strictSame([leader.core.role, leader.core.term, cluster.installs], ['leader', term, 0]);
});

for (const fault of ['process', 'disk'] as const)
  t.test(`writes do not wait for a transfer if the ${fault} of the third node stalls`, async (t) => {
    const [cluster, leader, absent, other] = await SlowCluster.start({
      ...WITH_SNAPSHOTS,
      maxBatchBytes: 300,
    });
    const { simulation } = cluster;
    await cluster.write(1);
    absent.crash(false);
    await cluster.write(300);
    absent.start();
    await simulation.until('the node is back', () => absent.raft !== null, 5000);
    // The simulated log and snapshot are small. So the log stops arriving after 100 entries, and the transfer never ends.
    let isReceiving = false;
    const create = Reflect.get(RemoteSnapshots.prototype, 'create');
    t.teardown(() => void (RemoteSnapshots.prototype.create = create));
    RemoteSnapshots.prototype.create = function (meta, incoming) {
      if (incoming === undefined) return create.call(this, meta);
      isReceiving = true;
      const never = new Promise<never>(() => undefined);
      return Promise.resolve({ write: () => Promise.resolve(), commit: () => never, abort: () => never });
    };
    const { core } = absent;
    const receive = core.receive.bind(core);
    // The leader probes again when another lane connects, and offers no snapshot until that probe is answered.
    const isReplicating = (): boolean => leader.core.progressOf(absent.id)?.state === 'replicate';
    core.receive = (from, message) =>
      message.kind === 'append' && core.lastIndex > 100 && !isReceiving && isReplicating()
        ? 0
        : receive(from, message);
    await simulation.until('a transfer', () => isReceiving, 10_000);
    await simulation.run(2000);
    t.ok(core.lastIndex < 300, 'the follower stores no entries while the others commit');
    if (fault === 'process') other.pause();
    else simulation.slowDisks.set(other.id, 1e7);
    const tookMs = await cluster.write(1);
    t.ok(tookMs < 1000, `a write has waited ${tookMs} ms`);
    t.equal(simulation.leader, leader);
  });

t.test('a follower that is too slow for the load applies its log', async (t) => {
  const [cluster, leader, slow] = await SlowCluster.start(WITH_SNAPSHOTS);
  cluster.costs[slow.id]!.commandMs = 50;
  await cluster.write(500);
  await cluster.in(slow, (raft) => raft.ready());
  t.equal(cluster.installs, 0);
  t.equal(slow.raft![INTERNALS].state.hash(), leader.raft![INTERNALS].state.hash());
  slow.crash(true);
  await cluster.catchUp(slow);
});

t.test('snapshots that block for longer than an election timeout cause no election', async (t) => {
  const [cluster, leader, ...followers] = await SlowCluster.start(WITH_SNAPSHOTS, { snapshotMs: 2500 });
  const { term } = leader.core;
  await cluster.write(600);
  const taken = (): number[] => [leader, ...followers].map(({ raft }) => raft!.metrics().snapshots.taken);
  t.strictSame(taken(), [0, 1, 0], 'one follower has measured the pause');
  for (const costs of cluster.costs) costs.commandMs = 100;
  await cluster.write(500);
  t.equal(leader.core.term, term);
  t.equal(leader.core.role, 'leader');
  t.ok(taken()[0] === 0 && taken()[1]! > 1 && taken()[2]! > 0, `only followers continue: ${taken().join()}`);
});

t.test('all nodes take snapshots that are quick', async (t) => {
  const [cluster] = await SlowCluster.start(WITH_SNAPSHOTS);
  await cluster.write(150);
  for (const { raft } of cluster.simulation.nodes) t.ok(raft!.metrics().snapshots.taken >= 2);
});
