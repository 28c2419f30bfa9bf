// @shares-process
// After a vacuum, no file of any member has what was deleted.
import t from '../support/tap.ts';
import { systemError } from '../../lib/log/disk/disk-error.ts';
import type { SimNode } from '../../lib/testing/cluster/sim-node.ts';
import { PagedCluster } from './support/paged-cluster.ts';
import { beginFault } from './support/passing-fault.ts';
import { isValueOf, rot } from './support/rot.ts';
import { INTERNALS } from '../../lib/node/8-api/requests/internals.ts';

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
    ...upTo(8).map((n) => client.stack('s').push(n < 3 ? n : secretOf(100))),
    ...[10, 5000].map((bytes) => client.stack(`t${bytes}`).pushMany([secretOf(100), 'x'.repeat(bytes)])),
    client.queue('q').push(secretOf(100)),
    merged.put('k', secretOf(100)),
  ]);
  await cluster.put(10);
  for (const node of simulation.nodes) await cluster.save(node);
  await cluster.done<unknown>([
    ...upTo(30).map((n) => map.delete(`key ${2 * n}`)),
    map.put('large', 'x'.repeat(270_000)),
    ...upTo(5).map(() => client.stack('s').pop()),
    ...[10, 5000].map((bytes) => client.stack(`t${bytes}`).trim(1)),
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
  t.test(`with ${cache}, deleted data is gone permanently, although clients write meanwhile`, async (t) => {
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
    t.strictSame(await cluster.done(upTo(4).map(() => client.stack('s').pop())), [2, 1, 0, undefined]);
    t.strictSame(await cluster.done([client.stack('t10').pop(), client.stack('t5000').pop()]), [
      'x'.repeat(10),
      'x'.repeat(5000),
    ]);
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
    [{ id: away.id, state: 'failed', reason: 'the node does not respond' }],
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

t.test('a file that counts as damaged is emptied, also of the slabs that no snapshot names', async (t) => {
  const cluster = new PagedCluster(1);
  await leaveSecrets(cluster);
  const { leader, simulation } = cluster;
  const { pager } = leader.raft![INTERNALS].state;
  for (const number of [...pager.files!.byNumber.keys()]) leader.run(() => pager.markDamaged(number, 0));
  t.match(await cluster.done([simulation.client().admin.vacuum({ timeoutMs: 5000 })]), [{ done: true }]);
  t.strictSame(grep(leader), []);
  await cluster.verify();
});

t.test('a vacuum outlasts a fault of the disk, whenever that begins', async (t) => {
  for (let atMs = 10; atMs < 200; atMs += 24) {
    const cluster = new PagedCluster(1);
    await leaveSecrets(cluster);
    const { leader, simulation } = cluster;
    const vacuum = simulation.client({ timeoutMs: 60_000 }).admin.vacuum();
    await simulation.run(atMs);
    for (const code of ['EIO', 'EMFILE'] as const) {
      const end = beginFault([leader], code);
      await simulation.run(500);
      end();
    }
    t.match(await cluster.done([vacuum], false), [{ done: true }], `after ${atMs} ms`);
    t.strictSame(grep(leader), []);
  }
});

t.test('a block that the cleaner cannot read for a moment is no damage', async (t) => {
  const cluster = new PagedCluster(1);
  await leaveSecrets(cluster);
  const { leader, simulation } = cluster;
  const { pager } = leader.raft![INTERNALS].state;
  let failures = 0;
  pager.onDamage = () => t.fail('damage');
  leader.storage.disk.onCall = ({ operation, path }) => {
    if (pager.files!.firstKept > 0 && operation === 'read' && path.endsWith('.pages') && failures++ < 3)
      throw systemError('EIO', 'EIO');
    return undefined;
  };
  t.match(await cluster.done([simulation.client().admin.vacuum()]), [{ done: true }]);
  t.ok(failures > 3);
});

for (const [ending, seed] of [
  ['.snap', 1],
  ['.pages', 500_000_001],
] as const)
  t.test(`a vacuum is not done while an old ${ending} file cannot be removed`, async (t) => {
    const cluster = new PagedCluster(1, { seed });
    await leaveSecrets(cluster);
    const { leader, simulation } = cluster;
    leader.storage.disk.onCall = ({ operation, path }) => {
      if (operation === 'unlink' && path.endsWith(ending)) throw systemError('EIO', 'EIO');
      return undefined;
    };
    const vacuum = simulation.client().admin.vacuum();
    await simulation.run(2000);
    leader.storage.disk.onCall = null;
    t.match(await cluster.done([vacuum]), [{ done: true }]);
    t.strictSame(grep(leader), []);
  });
