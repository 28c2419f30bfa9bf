// @shares-process
// All nodes are under repair at once, and have come to different entries.
import t from '../../support/tap.ts';
import { HandOver } from '../../../lib/node/5-leadership/hand-over.ts';
import { Snapshots } from '../../../lib/node/3-apply-writes/snapshots/snapshots.ts';
import { crashAndRot, DamagedCluster, keyOf, withoutRounds } from '../support/damaged-cluster.ts';
import { isValueOf, rot } from '../support/rot.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

withoutRounds(t);

const valueIn = (name: string): Buffer => Buffer.alloc(3000, `<${name}>`);

async function withJobs(names: readonly string[], size = 3, seed?: number): Promise<DamagedCluster> {
  const cluster = new DamagedCluster(size, seed === undefined ? {} : { seed });
  for (const name of names) await cluster.one(cluster.client.queue(name).push(valueIn(name)));
  await cluster.saveAll();
  return cluster;
}

function restartWithout({ nodes }: DamagedCluster, names: readonly string[]): void {
  for (const node of nodes) for (const name of names) crashAndRot(node, valueIn(name).subarray(0, 90));
  for (const node of nodes) node.start();
}

for (let seed = 500_000_001; seed <= 500_000_006; seed++)
  t.test(`a leader that is held up before the others' snapshots makes way, seed ${seed}`, async (t) => {
    const cluster = await withJobs(['a', 'b'], 3, seed);
    const { client, leader: behind, nodes, simulation } = cluster;
    await cluster.one(client.queue('a').take());
    for (const node of nodes) if (node !== behind) await cluster.save(node);
    await cluster.one(client.queue('b').take());
    restartWithout(cluster, ['a', 'b']);
    const leadsAfterRewinds = (): boolean => {
      const { leader } = simulation;
      if (cluster.count('rewinds') < 3) return false;
      if (leader !== behind && leader?.core.transferring === false) leader.core.transfer(behind.id);
      return leader === behind;
    };
    await simulation.until('the wrong leader', leadsAfterRewinds, 5000);
    const sinceMs = simulation.nowMs;
    await cluster.one(client.queue('b').drop());
    // A node may wait ten election timeouts, 2 s, for a peer that has not caught up, but not twice.
    t.ok(simulation.nowMs - sinceMs < 4000, `${simulation.nowMs - sinceMs} simulated ms`);
    await cluster.one(client.queue('a').drop());
    await cluster.verify();
  });

t.test('nodes that all wait for their snapshots do not keep swapping the leadership', async (t) => {
  const cluster = await withJobs(['a']);
  const { client, simulation } = cluster;
  await cluster.put(1);
  // Nodes report a sum of their answers for each second in the log.
  await simulation.run(2000);
  await cluster.one(client.queue('a').take());
  const maybeTake = Reflect.get(Snapshots.prototype, 'maybeTake');
  Snapshots.prototype.maybeTake = (): void => undefined;
  restartWithout(cluster, ['a']);
  await simulation.run(10_000);
  Snapshots.prototype.maybeTake = maybeTake;
  const { term } = cluster.nodes[0]!.core;
  t.ok(term < 20, `term ${term}`);
  await cluster.one(client.queue('a').drop());
  await cluster.verify();
});

t.test('a lost value below a lost page does not keep the snapshot from a node that needs it', async () => {
  const cluster = await withJobs(['a']);
  const { client, leader, nodes } = cluster;
  const map = client.map('v');
  await cluster.done([map.put('long', valueIn('b')), map.put('short', valueIn('b').subarray(0, 100))]);
  await cluster.saveAll();
  await cluster.one(client.queue('a').take());
  for (const node of nodes) if (node !== leader) await cluster.save(node);
  await cluster.one(client.stack('next').push(1));
  restartWithout(cluster, ['a', 'b']);
  await cluster.one(client.stack('other').push(1));
});

t.test('a refusal is saved although a damaged log asks for a later snapshot', async () => {
  const cluster = await withJobs(['a']);
  await cluster.one(cluster.client.queue('a').take());
  await cluster.put(1);
  const { lastIndex } = cluster.leader.core;
  const maybeTake = Reflect.get(Snapshots.prototype, 'maybeTake');
  const asked = new Set<Snapshots>();
  Snapshots.prototype.maybeTake = function (this: Snapshots): void {
    if (!asked.has(this)) this.renewPages(lastIndex);
    asked.add(this);
    maybeTake.call(this);
  };
  restartWithout(cluster, ['a']);
  const isRenewed = (): boolean =>
    cluster.nodes.every(({ raft }) => (raft?.status().snapshotIndex ?? 0) >= lastIndex);
  await cluster.simulation
    .until('the later snapshot', isRenewed, 10_000)
    .finally(() => (Snapshots.prototype.maybeTake = maybeTake));
});

t.test('nodes find more damage before they have saved a refusal, and a peer has continued', async () => {
  const cluster = await (await withJobs(['a'])).withValues(30);
  const { client, nodes, simulation } = cluster;
  await cluster.one(client.queue('a').take());
  await cluster.put(1);
  const { lastIndex } = cluster.leader.core;
  const maybeTake = Reflect.get(Snapshots.prototype, 'maybeTake');
  const quick = new Set<Snapshots>();
  Snapshots.prototype.maybeTake = function (this: Snapshots): void {
    if (quick.size === 0) quick.add(this);
    if (quick.has(this)) maybeTake.call(this);
  };
  restartWithout(cluster, ['a']);
  await simulation.until(
    'one to continue',
    () => nodes.some(({ raft }) => (raft?.[INTERNALS].state.appliedIndex ?? 0) >= lastIndex),
    10_000,
  );
  await simulation.run(500);
  for (const node of nodes) {
    rot(node, (place) => isValueOf(place, keyOf(20)));
    const { bad, files } = node.raft![INTERNALS].state.pager;
    for (const file of files!.byNumber.values()) bad.check(file);
  }
  await simulation.run(200);
  Snapshots.prototype.maybeTake = maybeTake;
  await simulation.until(
    'all',
    () => nodes.every(({ raft }) => raft![INTERNALS].state.appliedIndex >= lastIndex),
    5000,
  );
  await cluster.done<unknown>([client.queue('a').drop(), client.map('v').put(keyOf(20), 1)]);
  await cluster.verify();
});

t.test('a discard waits for the word of a member that has just come back', async (t) => {
  const cluster = new DamagedCluster(3);
  const { client, nodes, simulation } = cluster;
  const id = await cluster.one(client.queue('q').push(valueIn('q')));
  await cluster.saveAll();
  for (const node of nodes) crashAndRot(node, valueIn('q'));
  for (const node of nodes.slice(1)) node.start();
  await t.rejects(cluster.one(client.queue('q').job(id)), { code: 'DATA_LOST' });
  await simulation.run(300);
  nodes[0]!.start();
  await simulation.until(
    'the member',
    () => nodes[0]!.raft?.[INTERNALS].core.leader === cluster.leader.id,
    5000,
  );
  // Its lanes connect one by one.
  await simulation.run(200);
  t.match(await cluster.one(client.admin.discardLost()), { discarded: { length: 1 }, left: { length: 0 } });
});

t.test('a leader makes way for a peer that has denied a page, and returned to its kept state', async () => {
  const cluster = await withJobs(['a', 'b'], 2);
  const { client, leader: behind, nodes, simulation } = cluster;
  await cluster.one(client.queue('a').take());
  await simulation.run(200);
  const { storage } = nodes[behind.id % 2]!;
  const running = { storage, crash: () => undefined } as unknown as typeof behind;
  for (const node of [running, behind]) for (const name of ['a', 'b']) crashAndRot(node, valueIn(name));
  behind.start();
  const handOver = Reflect.get(HandOver.prototype, 'turn');
  HandOver.prototype.turn = (): void => undefined;
  client
    .queue('b')
    .take()
    .catch(() => undefined);
  for (let i = 0; i < 100; i++) {
    const { leader } = simulation;
    if (leader !== behind && leader?.core.transferring === false) leader.core.transfer(behind.id);
    await simulation.run(20);
  }
  HandOver.prototype.turn = handOver;
  await cluster.one(client.stack('other').push(1));
});
