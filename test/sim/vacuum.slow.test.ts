// After a vacuum, no file of any member has what was deleted.
import t from 'tap';
import type { SimNode } from '../../lib/testing/cluster/sim-node.ts';
import { PagedCluster } from './support/paged-cluster.ts';
import { isValueOf, rot } from './support/rot.ts';

const MARK = 'secret!';
const secretOf = (bytes: number): string => MARK.repeat(bytes / MARK.length);
const upTo = (count: number): number[] => [...Array(count).keys()];
const ALL_DONE = { done: true, members: [1, 2, 3].map((id) => ({ id, state: 'done', reason: null })) };

/** Returns the folders in which a node has the mark. */
function grep({ storage: { disk } }: SimNode): string[] {
  const files = disk.files().filter((path) => Buffer.from(disk.content(path)).includes(MARK));
  return [...new Set(files.map((path) => path.split('/')[1]!))].sort();
}

/** Puts secrets between other data, in slabs of all kinds, and deletes them after a snapshot. */
async function leaveSecrets(cluster: PagedCluster): Promise<void> {
  const { simulation } = cluster;
  const client = simulation.client({ timeoutMs: 60_000 });
  const [map, merged] = [client.map('v'), client.merged.map('c')];
  const bytesOf = (n: number): number => [40, 700, 3000][n % 3]!;
  await cluster.done<unknown>([
    ...upTo(60).map((n) => map.put(`key ${n}`, n % 2 === 0 ? secretOf(bytesOf(n)) : 'x'.repeat(bytesOf(n)))),
    map.put('large', secretOf(280_000)),
    ...upTo(8).map((n) => client.push('s', n < 3 ? n : secretOf(100))),
    client.queue('q').push(secretOf(100)),
    merged.put('k', secretOf(100)),
  ]);
  await cluster.put(10);
  for (const node of simulation.nodes) await cluster.save(node);
  await cluster.done<unknown>([
    ...upTo(30).map((n) => map.delete(`key ${2 * n}`)),
    map.put('large', 'x'.repeat(270_000)),
    ...upTo(5).map(() => client.pop('s')),
    client.queue('q').drop(),
    merged.delete('k'),
  ]);
  // They take the memory of the secrets.
  await cluster.done(upTo(12).map((n) => map.put(`new ${n}`, 'y'.repeat(bytesOf(n) - 25))));
  // Its session has the answers of the pops.
  await cluster.done([client.close()]);
  await simulation.run(1000);
}

for (const [cache, seed] of [
  ['no cache', 500_000_001],
  ['a small cache', 500_000_002],
  ['all data in memory', 1],
] as const)
  t.test(`with ${cache}, deleted data is gone for good, although clients write meanwhile`, async (t) => {
    const cluster = new PagedCluster(3, { seed });
    const { nodes } = cluster.simulation;
    await leaveSecrets(cluster);
    for (const node of nodes) t.ok(grep(node).length >= 2, grep(node).join());
    const client = cluster.simulation.client({ timeoutMs: 60_000 });
    let isOver = false;
    const write = async (): Promise<void> => {
      for (let n = 1; !isOver && n < 400; n += 2) await client.map('v').put(`key ${n % 60}`, `z${n}`);
    };
    const vacuum = client.admin.vacuum().finally(() => (isOver = true));
    t.match((await cluster.done<unknown>([vacuum, write()], false))[0], ALL_DONE);
    t.strictSame(nodes.map(grep), [[], [], []]);
    t.equal(cluster.simulation.counts.get('snapshots installed') ?? 0, 0);

    await cluster.done(upTo(30).map((n) => client.map('v').put(`later ${n}`, 'w'.repeat(30 + 97 * n))));
    for (const node of nodes) await cluster.save(node);
    t.strictSame(nodes.map(grep), [[], [], []], 'nothing comes back from memory');
    for (const node of nodes) node.crash(true);
    t.strictSame(await cluster.done(upTo(4).map(() => client.pop('s'))), [2, 1, 0, undefined]);
    await cluster.verify();
  });

t.test('a member that is down is named, and a repeat with the index concerns only that one', async (t) => {
  const cluster = new PagedCluster(3);
  await leaveSecrets(cluster);
  const { leader } = cluster;
  const [away, follower] = cluster.simulation.nodes.filter((node) => node !== leader) as [SimNode, SimNode];
  away.crash(true);
  const [first] = await cluster.done([follower.raft!.vacuum()], false);
  t.strictSame(
    first!.members.filter(({ state }) => state !== 'done'),
    [{ id: away.id, state: 'failed', reason: 'it does not answer' }],
  );
  t.strictSame([first!.done, grep(leader), grep(follower)], [false, [], []]);
  const files = leader.storage.disk.files();
  away.start();
  await cluster.simulation.run(2000);
  t.match((await cluster.done([leader.raft!.vacuum({ index: first!.index })]))[0], ALL_DONE);
  t.strictSame(grep(away), []);
  t.strictSame(
    leader.storage.disk.files().filter((path) => path.endsWith('.log')),
    files.filter((path) => path.endsWith('.log')),
  );
  await t.rejects(cluster.done([leader.raft!.vacuum({ index: 1e9 })]), { code: 'BAD_OPTION' });
});

t.test('a vacuum waits for a backup and for a repair, and fails for lost data', async (t) => {
  const cluster = new PagedCluster(3);
  await leaveSecrets(cluster);
  const { leader, simulation } = cluster;
  const [backup] = await cluster.done([leader.raft!.backup()]);
  const [early] = await cluster.done([leader.raft!.vacuum({ timeoutMs: 3000 })]);
  t.match(early!.members[leader.id - 1], { state: 'running', reason: /backup/ });
  t.ok(rot(leader, (place) => isValueOf(place, 'key 5')) > 0);
  backup!.close();
  t.match((await cluster.done([leader.raft!.vacuum({ index: early!.index })]))[0], ALL_DONE);
  t.strictSame(simulation.nodes.map(grep), [[], [], []]);

  for (const node of simulation.nodes) rot(node, (place) => isValueOf(place, 'key 5'));
  const [failed] = await cluster.done([leader.raft!.vacuum()]);
  t.match(failed!.members[0], { state: 'failed', reason: /lost data/ });
  await cluster.done([simulation.client({ timeoutMs: 60_000 }).map('v').delete('key 5')]);
  t.match((await cluster.done([cluster.leader.raft!.vacuum({ index: failed!.index })]))[0], ALL_DONE);
});
