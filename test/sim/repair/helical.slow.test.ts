// @shares-process
// All nodes go down under load, and each has lost other pages of those that the load keeps changing.
import t from '../../support/tap.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { crashAndRot, DamagedCluster, keyOf, upTo } from '../support/damaged-cluster.ts';

const SEEDS = upTo(Number(process.env['SEEDS'] ?? 1)).map((n) => n + Number(process.env['FIRST'] ?? 0));
const GROUPS = upTo(3);
const KEYS = 24;

const markOf = (group: number): string => `<this is of the group ${group}>`;
const valueOf = (group: number, n: number): string => `${n} ${markOf(group)}`.padEnd(n % 3 ? 300 : 700);
const storedBy = ({ raft }: SimNode): number => raft!.status().snapshotIndex;

/** No page has values of two groups. Resolves to what it has found, and what it has expected. */
async function work(
  { client }: DamagedCluster,
  group: number,
  continues: () => boolean,
): Promise<unknown[][]> {
  const name = `${group}`;
  const [map, queue] = [client.map(name), client.queue(name)];
  const found: unknown[] = [];
  const expected: unknown[] = [];
  const stack: string[] = [];
  const entries: string[] = [];
  for (let n = 0; continues(); n++) {
    stack.push(valueOf(group, n));
    entries[n % KEYS] = valueOf(0, n);
    await Promise.all([
      map.put(keyOf(n % KEYS), valueOf(0, n)),
      client.stack(name).push(stack.at(-1)),
      queue.push(valueOf(1, n)),
    ]);
    if (n % 2 === 0) continue;
    const job = (await queue.take({ leaseMs: 600_000 }))!;
    found.push(job.value, await client.stack(name).pop());
    expected.push(valueOf(1, n >> 1), stack.pop());
    await job.ack();
  }
  for (const n of entries.keys()) found.push(await map.get(keyOf(n)));
  found.push(...(await client.stack(name).popMany(1000)));
  return [found, [...expected, ...entries, ...stack.reverse()]];
}

async function close(cluster: DamagedCluster, nodes: readonly SimNode[]): Promise<void> {
  const closing = (node: SimNode): Promise<void> =>
    new Promise((resolve) => node.run(() => resolve(node.raft!.close().then(() => node.crash(false)))));
  await cluster.done(nodes.map(closing), false);
}

const WAYS: Record<string, (cluster: DamagedCluster, nodes: SimNode[]) => Promise<void>> = {
  'lose power': () => Promise.resolve(),
  'lose power, and return one by one': () => Promise.resolve(),
  'lose power, and keep crashing': () => Promise.resolve(),
  'close at once': close,
  async 'close in turn'(cluster, nodes) {
    for (const node of nodes) await close(cluster, [node]).then(() => cluster.simulation.run(30));
  },
  async 'close, but for the last'(cluster, nodes) {
    for (const node of nodes.slice(1)) await close(cluster, [node]).then(() => cluster.simulation.run(300));
  },
};

for (const seed of SEEDS)
  for (const [way, end] of Object.entries(WAYS))
    t.test(`the nodes ${way}, seed ${seed}`, async (t) => {
      const cluster = new DamagedCluster(3, {
        seed: 500_000_001 + 3 * seed,
        options: { snapshotLogBytes: seed % 2 === 0 ? 40_000 : 1 << 30 },
      });
      const { nodes, simulation } = cluster;
      let continues = true;
      const working = GROUPS.map((group) => work(cluster, group, () => continues));
      await simulation.run(600);
      nodes[0]!.run(() => nodes[0]!.raft!.snapshot());
      await simulation.run((seed * 37 + 100) % 300);
      await end(
        cluster,
        GROUPS.map((n) => nodes[(n + seed) % 3]!),
      );
      for (const group of GROUPS) crashAndRot(nodes[group]!, Buffer.from(markOf(group)));
      continues = false;
      for (const node of way.endsWith('one by one') ? nodes : []) {
        node.start();
        await simulation.run(3000);
      }
      for (const i of upTo(way.endsWith('crashing') ? 8 : 0)) {
        for (const node of nodes) node.start();
        await simulation.run(100 + (((seed + 1) * (i + 3) * 7919) % 500));
        for (const node of nodes) if ((((seed + i) * 5 + (seed >> 3)) >> (node.id - 1)) & 1) node.crash(true);
      }
      for (const [found, expected] of await cluster.done(working)) t.strictSame(found, expected);
      await cluster.healed();
      t.strictSame((await cluster.lostInBackup()) ?? [], []);
    });

t.test('a node that has missed a round catches up with the snapshots of the others', async (t) => {
  const cluster = await new DamagedCluster(3).withValues(10);
  const { client, leader, nodes, simulation } = cluster;
  const away = nodes[leader.id % 3]!;
  await cluster.one(client.stack('s').push(1));
  await close(cluster, [away]);
  await cluster.one(client.stack('s').push(2));
  away.start();
  await simulation.run(2000);
  t.equal(new Set(nodes.map(storedBy)).size, 1);

  const before = nodes.map(storedBy);
  await cluster.one(client.stack('s').push(3));
  await simulation.run(5000);
  t.strictSame(nodes.map(storedBy), before, 'and then they take no more');
});

t.test('neither a frozen peer nor the lack of a majority prevents a snapshot', async (t) => {
  const cluster = await new DamagedCluster(3).withValues(10);
  const { client, leader, nodes } = cluster;
  for (const peer of nodes.filter((node) => node !== leader)) {
    await cluster.one(client.stack('s').push(1));
    peer.pause();
    await cluster.save(leader);
    t.equal(storedBy(leader), leader.core.lastIndex);
  }
});
