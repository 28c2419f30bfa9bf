// @shares-process
import t from '../../../support/tap.ts';
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import { LockPart } from '../../../../lib/data/locks/state/lock-part.ts';
import { MapPart } from '../../../../lib/data/maps/state/map-part.ts';
import { QueuePart } from '../../../../lib/data/queues/state/queue-part.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { collection, combine, defineMachine, StackMachine, wrapMachine } from '../../../../lib/index.ts';
import { Baseline } from '../../../../lib/machine/baseline.ts';
import { CLUSTER_FEATURES, supportedFeatures } from '../../../../lib/machine/features.ts';
import type { StateMachine } from '../../../../lib/machine/state-machine.ts';
import { Holds } from '../../../../lib/node/0-base/holds/holds.ts';
import { BaselineGate } from '../../../../lib/node/4-serve-requests/members/baseline-gate.ts';
import type { SimNode } from '../../../../lib/testing/cluster/sim-node.ts';
import { ReadLevel, Status } from '../../../../protocol/constants.ts';
import { Notes } from '../../../machine/combined/notes.ts';
import { SimulatedCluster } from '../../../support/cluster/simulated-cluster.ts';
import { type Answer, Caller } from '../../support/caller.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

/** What the configuration of a built-in machine lists after the raise. These are the features of 0.14.0. */
const BASELINE = [
  ...['revisions', 'timers', 'release-2', 'quorums', 'merged-data', 'engine-level:8', 'level:4'],
  ...['map', 'map.ifLock', 'map.level:7', 'lock', 'lock.level:3', 'counter', 'counter.level:4'],
  ...['queue', 'queue.maxTaken', 'queue.level:6', 'bullmq', 'bullmq.level:4'],
  ...['transaction', 'transaction.level:4', 'namespace', 'namespace.level:3'],
].sort();
/** The features of data from before there were levels. */
const OLD = ['revisions', 'timers', 'quorums', 'merged-data', 'map', 'queue'];

const featuresOf = (machine: StateMachine): string[] => [...supportedFeatures(machine), ...CLUSTER_FEATURES];
const baselineOf = (machine: StateMachine): Baseline => new Baseline(machine, featuresOf(machine));
const activeAt = (node: SimNode): string[] => [...node.raft!.members().features].sort();

const shop = (version = 1): StateMachine =>
  defineMachine({
    name: 'shop',
    version,
    collections: { orders: collection<number>() },
    commands: {
      place: ({ orders }, id: string, meta) => (orders.set(id, meta.version), meta.version),
    },
  });

/** Returns a cluster whose nodes have all been killed after two pushes at the old levels. `old` has the nodes that stay so. */
async function oldCluster(): Promise<{ cluster: SimulatedCluster; old: Set<number> }> {
  const old = new Set([1, 2, 3]);
  const cluster = await SimulatedCluster.start({ features: (id) => (old.has(id) ? OLD : undefined) });
  for (const value of ['oak', 'elm']) await answerOf(cluster, cluster.leader!, push(value));
  await cluster.run(500);
  for (const node of cluster.nodes) node.crash(false);
  old.clear();
  return { cluster, old };
}

type Request = (caller: Caller) => Promise<Answer>;
const push =
  (value: string): Request =>
  (caller) =>
    caller.command(StackOp.push, 's', value);
const size: Request = (caller) => caller.query(StackOp.size, 's');
const send = (cluster: SimulatedCluster, node: SimNode, request: Request): Promise<Answer> =>
  cluster.callAt(node, (raft) => request(new Caller(raft)));
const answerOf = (cluster: SimulatedCluster, node: SimNode, request: Request): Promise<Answer> =>
  cluster.settle(send(cluster, node, request));

t.test('built-in parts are recognized by what they declare, and not by their names', async (t) => {
  t.strictSame(baselineOf(builtInMachine()).raise([]).sort(), BASELINE);
  t.strictSame(baselineOf(wrapMachine(builtInMachine(), {})).raise([]).sort(), BASELINE);
  t.strictSame(baselineOf(builtInMachine()).raise(BASELINE), []);

  const own = wrapMachine(new Notes(), { name: 'queue', features: ['level:9'] });
  const namesake = baselineOf(combine({ name: 'app', parts: [own] }));
  t.strictSame(namesake.raise(['queue', ...CLUSTER_FEATURES]), [], "a program's own part keeps its level");

  const renamed = baselineOf(
    combine({ name: 'app', parts: [wrapMachine(new QueuePart(), { name: 'jobs' })] }),
  );
  t.strictSame(renamed.levelsMissingIn(['jobs', ...CLUSTER_FEATURES]), ['jobs.level:6']);
  t.strictSame(renamed.levelsMissingIn(CLUSTER_FEATURES), [], 'a part that is not active needs no level');
});

t.test('what a program adds to its machine does not close the gate during the roll-out', async (t) => {
  const locks = new LockPart();
  const before = combine({ name: 'stack', base: new StackMachine(), parts: [new MapPart()] });
  const after = combine({ name: 'stack', base: new StackMachine(), parts: [locks, new MapPart({ locks })] });
  t.strictSame(baselineOf(after).raise(featuresOf(before)), []);
  t.strictSame(baselineOf(builtInMachine()).raise(featuresOf(new StackMachine())), []);
});

t.test('a majority raises old data and serves; the third node is refused until it is upgraded', async (t) => {
  const { cluster, old } = await oldCluster();
  const third = cluster.nodes[2]!;
  for (const node of cluster.nodes.slice(0, 2)) node.start();
  const stack = cluster.client().stack('s');
  t.equal(await cluster.settle(stack.push('ash')), 3);
  t.strictSame(activeAt(cluster.leader!), BASELINE);

  old.add(third.id);
  third.start();
  await cluster.run(3000);
  t.notOk(cluster.leader!.raft!.status().peers.find(({ id }) => id === third.id)!.connected);
  third.crash(false);
  old.clear();
  third.start();
  await cluster.run(3000);
  t.ok(await cluster.agree());
  t.strictSame(await cluster.settle(stack.popMany(3)), ['ash', 'elm', 'oak']);
});

t.test('requests wait for the entry that raises the levels, and keep their order', async (t) => {
  const { cluster } = await oldCluster();
  for (const node of cluster.nodes) node.start();
  await cluster.until('all have started', () => cluster.nodes.every(({ raft }) => raft !== null), 5000);
  // As if the commit of the leader's first entry took long.
  for (const { core } of cluster.nodes) core.proposeFeatures = () => 'changePending';
  await cluster.until(
    'all know the leader',
    () => cluster.nodes.every(({ core }) => core.leader !== 0),
    5000,
  );
  const localSize: Request = (caller) => caller.queryAt(ReadLevel.local, StackOp.size, 's');
  const answers = cluster.nodes.map((node) =>
    [push('a'), push('b'), size, localSize].map(async (request): Promise<[Answer, boolean]> => [
      await send(cluster, node, request),
      node.raft![INTERNALS].state.features.includes('level:4'),
    ]),
  );
  await cluster.run(40);
  for (const { core } of cluster.nodes) Reflect.deleteProperty(core, 'proposeFeatures');
  for (const ofNode of answers) {
    const results = await cluster.settle(Promise.all(ofNode));
    t.strictSame(
      results.map(([{ status }]) => status),
      Array(4).fill(Status.ok),
    );
    t.ok((results[0]![0].value as number) < (results[1]![0].value as number));
    t.ok(results[2]![1] && results[3]![1], 'the reads saw the raised state');
  }
  t.equal((await answerOf(cluster, cluster.leader!, size)).value, 8);
});

t.test('a leader raises nothing while a connected member lacks a level, and says so', async (t) => {
  const { cluster, old } = await oldCluster();
  const [first, second, third] = cluster.nodes as [SimNode, SimNode, SimNode];
  old.add(third.id);
  first.start();
  third.start();
  const leader = await cluster.untilLeader();
  await cluster.run(1000);
  if (leader === third)
    await cluster.settle(cluster.callAt(third, (raft) => raft.transferLeadershipTo(first.id)));
  second.start();
  await cluster.run(3000);
  t.strictSame(activeAt(first), [...OLD].sort());
  const message = /Node 3 lacks level:4: stop it, or start it with the same version/;
  for (const node of [first, second]) {
    for (const request of [push('ash'), size])
      t.match(await answerOf(cluster, node, request), { status: Status.busy, value: { message } });
    t.notOk(await cluster.settle(cluster.callAt(node, (raft) => raft.isCaughtUp())));
    t.match(node.raft![INTERNALS].whyNotReady().message, message);
  }
  const { admin } = cluster.clientAt(first.id);
  t.equal(await cluster.settle(admin.transferLeadershipTo(second.id)), second.id, 'admin requests run');

  third.crash(false);
  t.equal(await cluster.settle(cluster.client().stack('s').push('ash')), 3);
  t.strictSame(activeAt(second), BASELINE);
});

t.test('requests are refused after a bounded wait if the leader cannot raise the levels', async (t) => {
  const { cluster } = await oldCluster();
  for (const node of cluster.nodes) node.start();
  await cluster.until('all have started', () => cluster.nodes.every(({ raft }) => raft !== null), 5000);
  for (const { core } of cluster.nodes) core.proposeFeatures = () => 'changePending';
  await cluster.untilLeader();
  await cluster.run(500);
  for (const node of cluster.nodes)
    for (const request of [push('ash'), size])
      t.match(await cluster.settle(send(cluster, node, request), 10_000), {
        status: Status.busy,
        value: { message: /a leader raises them as soon as it can commit/ },
      });
});

t.test('a follower names `cordwood activate` if its leader will not raise the levels', async (t) => {
  const machine = builtInMachine();
  const features = featuresOf(machine);
  const facts = { features, release: '0.14.0' };
  const config = { features: OLD, members: [{ id: 1 }, { id: 2 }] };
  const core = { config, leader: 2, term: 3, lastIndex: 9, commitIndex: 9, termAt: () => 3 };
  const holds = new Holds();
  const gate = new BaselineGate({
    ...{ id: 1, core, holds, machine, options: { features }, connected: new Set([2]) },
    ...{ registry: { factsOf: () => facts }, state: { features: OLD, appliedIndex: 9 } },
  } as never);
  t.match(holds.writeRefusal, { status: Status.busy, message: /node 2, .* Run: cordwood activate$/ });
  t.strictSame(holds.readRefusal, holds.writeRefusal);
  core.term = 4;
  t.equal(gate.obstacle, null, 'a node that is catching up waits');
  core.term = 3;
  facts.release = '0.15.0';
  t.strictSame([gate.isClosed, gate.obstacle], [true, null]);
});

t.test('a built-in part that a program adds later begins at the baseline', async (t) => {
  let machine = shop;
  const cluster = await SimulatedCluster.start({ machine: () => machine() });
  await cluster.send('place', 'a');
  const before = activeAt(cluster.leader!);
  machine = () => combine({ name: 'shop', base: shop(), parts: [new QueuePart(), new MapPart()] });
  await cluster.restartAll();
  await cluster.send('place', 'b');
  t.strictSame(activeAt(cluster.leader!), before, 'the program can still go back');

  const cache = cluster.client().cache('pages', { ttlMs: 3_600_000, maxBytes: 10_000 });
  const keys = Array.from({ length: 40 }, (_, i) => `page ${i}`);
  for (const key of keys) await cluster.settle(cache.set(key, 'x'.repeat(1000)));
  const kept = (await cluster.settle(Promise.all(keys.map((key) => cache.get(key))))).filter(Boolean).length;
  t.ok(kept > 0 && kept <= 10, `${kept} entries of 1 kB`);
  t.ok(activeAt(cluster.leader!).includes('map.level:7'));
});

t.test('a worker may wait with a command that the cluster has not activated yet', async (t) => {
  let machine = shop;
  const cluster = await SimulatedCluster.start({ machine: () => machine() });
  machine = () => combine({ name: 'shop', base: shop(), parts: [new QueuePart()] });
  await cluster.restartAll();
  await cluster.send('place', 'a');
  t.notOk(activeAt(cluster.leader!).includes('queue'));
  const taken = cluster.client().queue('q').takeMany(5, { waitMs: 10_000 });
  await cluster.run(1000);
  await cluster.settle(cluster.client().queue('q').push('mail'));
  t.match(await cluster.settle(taken), [{ value: 'mail' }]);
});

t.test('a first command that needs a level of the baseline activates nothing beyond it', async (t) => {
  let machine = shop;
  const cluster = await SimulatedCluster.start({ machine: () => machine() });
  machine = () => combine({ name: 'shop', base: shop(), parts: [new QueuePart(), new MapPart()] });
  await cluster.restartAll();
  await cluster.send('place', 'a');
  const before = activeAt(cluster.leader!);
  const added = (): string[] => activeAt(cluster.leader!).filter((feature) => !before.includes(feature));

  await cluster.settle(cluster.client().queue('mail').set({ maxRuns: 3 }));
  t.strictSame(added(), ['queue', 'queue.level:6', 'queue.maxTaken', 'release-2', 'revisions', 'timers']);
  await cluster.settle(cluster.client().map('m').put('k', 1, { keepTtl: true }));
  t.strictSame(
    added().filter((feature) => feature.startsWith('map')),
    ['map', 'map.level:7'],
    'the previous release can still open the data',
  );
  await cluster.settle(cluster.client().admin.activateFeatures());
  t.ok(added().includes('queue.level:7'));
});

t.test("the raise leaves a program's held version as it is", async (t) => {
  let [version, isOld] = [1, true];
  const cluster = await SimulatedCluster.start({
    machine: () => shop(version),
    features: () => (isOld ? ['revisions', 'quorums', 'merged-data'] : undefined),
    options: { holdVersion: true },
  });
  await answerOf(cluster, cluster.leader!, (caller) => caller.command('place', 'a'));
  for (const next of [2, 1]) {
    for (const node of cluster.nodes) node.crash(false);
    [version, isOld] = [next, false];
    for (const node of cluster.nodes) node.start();
    t.equal(await cluster.send('place', 'b'), 1);
    t.strictSame(
      activeAt(cluster.leader!).filter((feature) => feature.includes(':')),
      ['engine-level:8'],
    );
  }
});
