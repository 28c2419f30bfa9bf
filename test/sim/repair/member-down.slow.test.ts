// @shares-process
// A command in the log needs a page that only members which are down can read. SEEDS=500 runs more seeds.
import t from '../../support/tap.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { codeOf, DamagedCluster, keyOf, upTo } from '../support/damaged-cluster.ts';
import { caughtUp } from '../support/left-behind.ts';
import { valueOf } from '../support/paged-cluster.ts';
import { isLeafOf, isValueOf, rot } from '../support/rot.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const SEEDS = Number(process.env['SEEDS'] ?? 3);
const STACKS = ['a', 'b', 'c'];
const VALUES = 4;

async function withStacks(size: number): Promise<DamagedCluster> {
  const cluster = new DamagedCluster(size);
  for (const name of STACKS)
    await cluster.one(cluster.client.stack(name).pushMany(upTo(VALUES).map(valueOf)));
  await cluster.saveAll();
  return cluster;
}

function rotStacks(nodes: readonly SimNode[]): void {
  for (const node of nodes) rot(node, (_, { content }) => content.layout === 'stacks');
}

for (const end of ['started', 'removed'])
  t.test(`a command that needs a lost page waits until the member is ${end}`, async (t) => {
    const cluster = await withStacks(3);
    const { client, simulation } = cluster;
    const [away, ...others] = cluster.nodes;
    away!.crash(true);
    await simulation.run(3000);
    rotStacks(others);
    const popped = codeOf(client.stack('a').pop());
    await simulation.run(3000);
    t.match(others[0]!.raft!.explain().summary, 'cordwood member remove 1');
    if (end === 'started') away!.start();
    else await cluster.one(simulation.client({ timeoutMs: 60_000 }).admin.remove(1));
    t.equal(await cluster.one(popped), end === 'started' ? 'ok' : 'DATA_LOST');
    t.equal(await cluster.one(client.stack('other').push(1)), 1);
  });

t.test('a leader closes an amendment that version 0.3.0 has left open', async (t) => {
  const cluster = await withStacks(3);
  const { leader } = cluster;
  leader.run(() => leader.core.proposeAmendment({ index: leader.core.lastIndex + 1, outcome: null }));
  t.equal(await cluster.one(codeOf(cluster.client.stack('a').pop())), 'ok');
  t.equal(leader.core.config.amendment?.outcome?.length, 0);
  await cluster.verify();
});

t.test('the log is kept for the last copy through snapshots, rewinds and restarts', async (t) => {
  const cluster = await withStacks(3);
  const [away, ...others] = cluster.nodes;
  away!.crash(true);
  await cluster.simulation.run(2500);
  rotStacks(others);
  for (const name of STACKS)
    await t.rejects(cluster.one(cluster.client.stack(name).top()), { code: 'DATA_LOST' });
  const pop = (): Promise<unknown> => cluster.one(cluster.client.stack('a').pop({ idempotencyKey: 'once' }));
  await t.rejects(pop(), { code: 'DATA_LOST' });
  await cluster.churn(12);
  for (const node of others) {
    await cluster.save(node);
    node.crash(false);
    node.start();
  }
  await cluster.simulation.until('the starts', () => others.every(({ raft }) => raft !== null), 5000);
  await cluster.simulation.run(10);
  for (const { raft } of others)
    t.ok(raft![INTERNALS].state.pager.bad.count > 0, 'the damage is known at once');
  await t.rejects(cluster.one(cluster.client.stack('c').pop()), { code: 'DATA_LOST' });
  away!.start();
  await cluster.healed();
  t.equal(cluster.count('snapshots installed'), 0);
  t.ok(valueOf(VALUES - 1).equals((await pop()) as Buffer), 'the key has not kept the refusal');
  for (const { storage } of others) t.notOk(storage.disk.exists('data/damaged'));
});

t.test('a member that needs a snapshot first supplies what has not changed since', async (t) => {
  const cluster = await new DamagedCluster(3, { options: {} }).withValues(60);
  const [away, ...others] = cluster.nodes;
  const { lastIndex } = away!.core;
  away!.crash(true);
  while (others.some(({ core }) => core.prevIndex <= lastIndex)) await cluster.churn(1);
  for (const node of others) rot(node, (place) => isValueOf(place, keyOf(7)));
  t.strictSame(await cluster.unread(60), [7]);
  away!.start();
  await cluster.healed();
  t.strictSame(await cluster.unread(60), []);
});

t.test('what the leader has answered is not refused for a follower', async (t) => {
  const cluster = new DamagedCluster(3);
  const map = cluster.client.map('v');
  await cluster.done(upTo(100).map((n) => map.put(keyOf(n), 'x'.repeat(300))));
  await cluster.saveAll();
  const { leader, nodes, simulation } = cluster;
  const followers = nodes.filter((node) => node !== leader);
  await simulation.run(1000);
  rot(leader, (place, { owner }) => owner === '"map"' && isLeafOf(place, 0, ''));
  for (const node of followers) rot(node, ({ height }, { owner }) => owner === '"map"' && height > 0);
  const sinceMs = simulation.nowMs;
  t.strictSame(
    await cluster.done(
      [99, 0].map((n) => codeOf(map.put(keyOf(n), 'new'))),
      false,
    ),
    ['ok', 'DATA_LOST'],
  );
  t.equal(await cluster.one(map.get(keyOf(99))), 'new');
  t.ok(simulation.nowMs - sinceMs < 3000, `after ${simulation.nowMs - sinceMs} simulated ms`);
  for (const node of followers) await caughtUp(cluster, node);
});

t.test(
  'a leader that is held up takes a snapshot at once for a member that stands further back',
  async (t) => {
    const cluster = new DamagedCluster(3);
    const map = cluster.client.map('v');
    await cluster.done(upTo(100).map((n) => map.put(keyOf(n), 'x'.repeat(300))));
    await cluster.saveAll();
    const { leader, nodes, simulation } = cluster;
    const behind = nodes.find((node) => node !== leader);
    for (const node of nodes)
      rot(
        node,
        (place, { owner }) =>
          owner === '"map"' && (node === behind ? place.height > 0 : isLeafOf(place, 0, '')),
      );
    const sinceMs = simulation.nowMs;
    t.equal(
      await cluster.one(codeOf(map.put(keyOf(99), 'new').then(() => map.put(keyOf(0), 'new')))),
      'DATA_LOST',
    );
    t.equal(await cluster.one(map.get(keyOf(99))), 'new');
    t.ok(simulation.nowMs - sinceMs < 4000, `after ${simulation.nowMs - sinceMs} simulated ms`);
  },
);

for (const role of ['leader', 'follower'])
  t.test(`a command is not refused without a ${role} that has run it`, async (t) => {
    const cluster = await withStacks(3);
    const { client, leader, nodes, simulation } = cluster;
    const away = nodes.find((node) => (node === leader) === (role === 'leader'))!;
    const others = nodes.filter((node) => node !== away);
    await cluster.one(client.counter('c').add(1));
    await simulation.run(500);
    rotStacks(others);
    const { revision } = away.raft![INTERNALS].state;
    const popped = client.stack('a').pop();
    while (away.raft![INTERNALS].state.revision === revision) await simulation.run(0.05);
    away.crash(true);
    await simulation.run(6000);
    t.match(
      others[0]!.raft!.explain().findings.find(({ code }) => code === 'QUARANTINED')?.message,
      /start the members that are down/,
    );
    if (role === 'leader') {
      await cluster.one(simulation.client({ timeoutMs: 60_000 }).admin.remove(away.id));
      popped.catch(() => undefined);
      await cluster.halted(others);
      return;
    }
    t.ok(valueOf(VALUES - 1).equals((await cluster.done([popped]))[0] as Buffer));
    await cluster.healed();
  });

for (const seed of upTo(SEEDS))
  t.test(`members come and go while commands wait, seed ${seed}`, async (t) => {
    let state = Math.imul(seed + 1, 0x9e3779b1);
    const below = (count: number): number =>
      Math.floor(((state = (Math.imul(state, 1664525) + 1013904223) >>> 0) / 2 ** 32) * count);
    const cluster = await withStacks(seed % 3 === 2 ? 5 : 3);
    const { client, nodes, simulation } = cluster;
    const first = below(nodes.length);
    const away = nodes.filter((_, i) => (i + first) % nodes.length < nodes.length >> 1);
    const others = nodes.filter((node) => !away.includes(node));
    for (const node of away) node.crash(true);
    await simulation.run(2500);
    rotStacks(others);

    const pops: Promise<string>[] = [];
    const adds: Promise<unknown>[] = [];
    for (const name of [...STACKS, ...STACKS]) {
      pops.push(codeOf(client.stack(name).pop()));
      adds.push(client.counter('c').add(1));
      await simulation.run(below(2) * below(5));
    }
    for (let round = 0; round < 3; round++) {
      await simulation.run(below(1500));
      const [one, other] = [nodes[below(nodes.length)]!, others[below(others.length)]!];
      const kind = below(5);
      if (kind === 0) other.crash(true);
      if (kind === 1) for (const { id } of nodes) simulation.network.cut(other.id, id);
      if (kind === 2) one.crash(true);
      if (below(2) === 0) away[below(away.length)]!.start();
      await simulation.run(below(2) === 0 ? below(20) : below(800));
      simulation.network.heal();
      for (const node of others) node.start();
    }
    for (const node of nodes) node.start();
    const codes = await cluster.done(pops, false);
    await cluster.done(adds, false);
    await cluster.healed();
    t.equal(await cluster.one(client.counter('c').get()), adds.length);
    for (const [i, name] of STACKS.entries()) {
      const own = codes.filter((_, n) => n % STACKS.length === i);
      t.strictSame(
        own.filter((code) => code !== 'ok' && code !== 'DATA_LOST'),
        [],
      );
      t.equal(
        await cluster.one(client.stack(name).size()),
        VALUES - own.filter((code) => code === 'ok').length,
        own.join(),
      );
    }
  });
