// @shares-process
// Every reason to hand over, with one unfit follower of each kind. Node 1 leads, and a tie would favour node 2.
import type { Test } from 'tap';
import t from '../support/tap.ts';
import { Driver } from '../../lib/node/9-turns/driver.ts';
import { SimulatedCluster, stacksOnly } from '../support/cluster/simulated-cluster.ts';

const TIMEOUT_MS = 200;
const MIN_FREE_BYTES = 4 << 20;

class Cluster {
  readonly simulation = new SimulatedCluster({
    nodes: 5,
    machine: stacksOnly,
    options: { electionTimeoutMs: TIMEOUT_MS, minFreeBytes: MIN_FREE_BYTES },
    callLimitMs: 10_000,
  });
  readonly #drivers = new Map<number, Driver>();

  static async start(t: Test, copies?: number): Promise<Cluster> {
    const cluster = new Cluster();
    const { simulation } = cluster;
    const onApplied = Reflect.get(Driver.prototype, 'onApplied');
    const capture = t.capture(Driver.prototype, 'onApplied', function (this: Driver, index: number) {
      cluster.#drivers.set(this.id, this);
      onApplied.call(this, index);
    });
    await simulation.until('all nodes have applied an entry', () => cluster.#drivers.size === 5, 5000);
    capture.restore();
    await simulation.settle(simulation.leader!.raft!.transferLeadershipTo(1));
    const { core, raft } = simulation.node(1)!;
    await simulation.until('node 1 serves', () => core.termCommitted, 1000);
    const { voters, learners, members } = core.config;
    if (copies !== undefined)
      await simulation.settle(raft!.reconfigure({ voters, learners, members, copies }));
    for (const { id, storage } of simulation.nodes) storage.fill(id === 2 ? 1 << 29 : 1 << 28);
    return cluster;
  }

  driver(id: number): Driver {
    return this.#drivers.get(id)!;
  }

  /** Starts a write through a follower that is always fit. */
  push(bytes = 1): void {
    const client = this.simulation.clientAt(3);
    client
      .stack('s')
      .push(new Uint8Array(bytes))
      .catch(() => undefined);
  }

  fillDisk(id: number): void {
    this.simulation.node(id)!.storage.fill(MIN_FREE_BYTES - 100_000);
  }

  damage(id: number): void {
    this.driver(id).holds.register({ name: 'damage', stopsLeading: () => true });
  }

  fallBehind(id: number): void {
    const { backlog, holds } = this.driver(id);
    holds.register({ name: 'backlog', why: () => 'the node is slow', applyLimit: () => 0 });
    for (const name of ['ms', 'observedMs']) Object.defineProperty(backlog, name, { value: 5000 });
    this.push();
  }

  keepStalling(id: number): void {
    this.driver(id).health.stalled(TIMEOUT_MS / 2);
    this.simulation.events.after(TIMEOUT_MS, () => this.keepStalling(id));
  }

  dropLargePackets(id: number): void {
    this.simulation.network.faults.add({
      maxPacketBytes: 1400,
      affects: (from, to) => from <= 5 && to <= 5 && (from === id || to === id),
    });
    this.push(2000);
  }
}

const reasons: Record<string, (cluster: Cluster) => void> = {
  stop: ({ simulation }) => void simulation.node(1)!.raft!.resign(),
  space: (cluster) => cluster.fillDisk(1),
  damage: (cluster) => cluster.damage(1),
  backlog: (cluster) => cluster.fallBehind(1),
  stalls: (cluster) => cluster.keepStalling(1),
  priority: (cluster) => {
    for (const id of [2, 3]) Object.assign(cluster.driver(1).registry.factsOf(id)!, { priority: 10 - id });
  },
  // The leader must keep a majority, or it would simply step down.
  reach: (cluster) => cluster.simulation.isolate(1, cluster.simulation.node(2)!.paused ? [5] : [4, 5]),
};

const flaws: Record<string, (cluster: Cluster) => void> = {
  'has a nearly full disk': (cluster) => cluster.fillDisk(2),
  'reaches no other follower': (cluster) => cluster.simulation.isolate(2, [3, 4, 5]),
  'is under repair': (cluster) => cluster.damage(2),
  'is behind': (cluster) => cluster.fallBehind(2),
  'keeps stalling': (cluster) => cluster.keepStalling(2),
  'has a failed link': (cluster) => cluster.dropLargePackets(2),
  'is frozen': ({ simulation }) => simulation.node(2)!.pause(),
};

/** Returns the targets of the transfers that node 1 needed. */
async function targetsOf(t: Test, reason: string, impair: (cluster: Cluster) => void): Promise<unknown[]> {
  const cluster = await Cluster.start(t, reason === 'reach' ? 4 : undefined);
  const { simulation } = cluster;
  const { core } = cluster.driver(1);
  const transfers = t.capture(core, 'transfer', core.transfer.bind(core));
  impair(cluster);
  await simulation.run((['stalls', 'priority'].includes(reason) ? 12 : 6) * TIMEOUT_MS);
  simulation.node(1)!.run(() => reasons[reason]!(cluster));
  const { term } = core;
  await simulation.until('a new leader', () => (simulation.leader?.core.term ?? 0) > term, 10 * TIMEOUT_MS);
  return transfers().map(({ args }) => args[0]);
}

for (const reason of Object.keys(reasons))
  t.test(`the reason "${reason}" passes over an unfit follower`, async (t) => {
    // With a backlog, the first voter that reports its progress is chosen.
    if (reason !== 'backlog')
      t.strictSame(await targetsOf(t, reason, () => undefined), [2], 'node 2 is chosen if it is fit');
    for (const [flaw, impair] of Object.entries(flaws))
      t.match((await targetsOf(t, reason, impair)).join(), /^[345]$/, `but not if it ${flaw}`);
  });

t.test('after a leader has stepped down for its links, a fit follower ends up leading', async (t) => {
  for (const [flaw, impair] of Object.entries(flaws)) {
    const cluster = await Cluster.start(t);
    const { simulation } = cluster;
    impair(cluster);
    await simulation.run(6 * TIMEOUT_MS);
    cluster.dropLargePackets(1);
    const serves = (): boolean => (simulation.leader?.id ?? 0) > 2 && simulation.leader!.core.termCommitted;
    await t.resolves(simulation.until('a fit node leads', serves, 30 * TIMEOUT_MS), `node 2 ${flaw}`);
  }
});

// The core chooses this successor, by its log alone.
t.test('after the removal of the leader, a fit follower ends up leading', async (t) => {
  for (const [flaw, impair] of Object.entries(flaws)) {
    const cluster = await Cluster.start(t);
    const { simulation } = cluster;
    impair(cluster);
    await simulation.run(6 * TIMEOUT_MS);
    // Node 2 then stores the removal before it is committed, if it can.
    for (const id of [4, 5]) simulation.slowDisks.set(id, TIMEOUT_MS / 10);
    await simulation.settle(simulation.node(1)!.raft!.reconfigure({ voters: [2, 3, 4, 5], learners: [] }));
    const serves = (): boolean => (simulation.leader?.id ?? 0) > 2 && simulation.leader!.core.termCommitted;
    await t.resolves(simulation.until('a fit node leads', serves, 30 * TIMEOUT_MS), `node 2 ${flaw}`);
  }
});

t.test('a stop takes the best voter, even if all are poor', async (t) => {
  const impair = (cluster: Cluster): void => {
    for (const id of [2, 3, 4, 5]) cluster.fillDisk(id);
    cluster.simulation.isolate(2, [3, 4, 5]);
    cluster.keepStalling(3);
    cluster.damage(4);
  };
  t.strictSame(await targetsOf(t, 'stop', impair), [5]);
});

t.test('a follower answers the probe although a function passed to addFindings throws', async (t) => {
  const impair = ({ simulation }: Cluster): void =>
    void simulation.node(2)!.raft!.addFindings(() => {
      throw new Error('a bug in the program');
    });
  t.strictSame(await targetsOf(t, 'stop', impair), [2]);
});

t.test('a stop prefers a nearly full disk to a disk that hangs', async (t) => {
  const impair = (cluster: Cluster): void => {
    cluster.simulation.slowDisks.set(2, 1e9);
    cluster.push();
    cluster.simulation.events.after(TIMEOUT_MS, () => [3, 4, 5].forEach((id) => cluster.fillDisk(id)));
  };
  t.match((await targetsOf(t, 'stop', impair)).join(), /^[345]$/);
});

t.test('probes that find nobody become rare, and their old results do not count', async (t) => {
  const cluster = await Cluster.start(t);
  const { reachProbe, registry, runtime, successors } = cluster.driver(1);
  const probes = t.capture(reachProbe, 'start', reachProbe.start.bind(reachProbe));
  cluster.simulation.isolate(2, [3, 4, 5]);
  Object.assign(registry.factsOf(2)!, { priority: 1 });
  await cluster.simulation.run(36 * TIMEOUT_MS);
  t.equal(probes().length, 5);
  t.capture(reachProbe, 'hasReached', (id: number) => id === 5);
  t.equal(successors.rank(runtime.now())[0], 2);
});

t.test('a leader that must rewind waits for its probe', async (t) => {
  const cluster = await Cluster.start(t);
  const { core, dataRepair, reachProbe, runtime } = cluster.driver(1);
  const { rewind } = dataRepair['pageRepair'];
  Object.defineProperty(rewind, 'reach', { value: 1 });
  rewind.begin();
  reachProbe.start(runtime.now());
  rewind.turn(runtime.now() + TIMEOUT_MS / 4, true);
  t.equal(core.role, 'leader');
  rewind.turn(runtime.now() + TIMEOUT_MS, true);
  t.equal(core.role, 'follower');
});
