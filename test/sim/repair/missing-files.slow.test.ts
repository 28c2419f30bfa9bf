// @shares-process
// Missing page files cost what they held, and no more.
import { basename, dirname } from 'node:path/posix';
import t from '../../support/tap.ts';
import { replaceSmallFile, withFile } from '../../../lib/log/disk/disk.ts';
import type { SimNode } from '../../../lib/testing/cluster/sim-node.ts';
import { codeOf, crashAndRot, DamagedCluster, keyOf, upTo } from '../support/damaged-cluster.ts';
import { pageFilesOf, valueOf } from '../support/paged-cluster.ts';
import { isLeafOf, recordsOf } from '../support/rot.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const COUNT = 150;
const partOf = (n: number): Buffer => valueOf(n).subarray(0, 2000);
const said = ({ raft }: SimNode): string => JSON.stringify(raft!.explain().findings);

async function filled(cluster: DamagedCluster): Promise<DamagedCluster> {
  await cluster.one(cluster.client.stack('s').push(valueOf(1000)));
  await cluster.withValues(COUNT);
  // Otherwise the logs could stand in for the snapshots.
  await cluster.one(cluster.client.admin.vacuum());
  return cluster;
}

/** Stops a node, and takes page files away. Returns a function that puts them back, or empty ones. */
function takeAway(node: SimNode, isGone: (content: Buffer) => boolean): (areEmpty?: boolean) => void {
  node.crash(false);
  node.storage.tainted = true;
  const { disk } = node.storage;
  const paths = pageFilesOf(node).filter((path) => isGone(Buffer.from(disk.content(path))));
  for (const path of paths) disk.rename(path, `${path}.away`);
  return (areEmpty = false) => {
    for (const path of paths)
      if (areEmpty) replaceSmallFile(disk, 'data/pages', path.split('/').at(-1)!, new Uint8Array(0));
      else disk.rename(`${path}.away`, path);
  };
}

const allButKeysAnd7 = (content: Buffer): boolean =>
  !content.includes(partOf(7)) && !content.includes('key 0');

async function start({ nodes, simulation }: DamagedCluster, maxPages?: number): Promise<void> {
  for (const node of nodes) {
    node.start();
    await simulation.until('the start', () => node.raft !== null, 5000);
    if (maxPages !== undefined) node.raft![INTERNALS].state.pager.bad.maxPages = maxPages;
  }
}

for (const role of ['follower', 'leader'])
  t.test(`a ${role} without page files gets a snapshot, and no peer rewinds`, async (t) => {
    const cluster = await filled(new DamagedCluster(3));
    await cluster.put(5);
    const node = role === 'leader' ? cluster.leader : cluster.nodes[cluster.leader.id % 3]!;
    takeAway(node, () => true);
    await cluster.put(5);
    await cluster.simulation.run(1000);
    t.notOk(node.storage.hasDamagedPages());
    for (const { raft } of cluster.nodes)
      t.match(raft!.metrics().integrity, { repairedPages: 0, rewinds: 0 });
    await cluster.verify();
  });

for (const maxPages of [undefined, 16]) {
  const list = maxPages === undefined ? 'all pages are listed' : 'there are too many pages to list';

  t.test(`two nodes without most files supply the last copy; ${list}`, async (t) => {
    const cluster = await filled(new DamagedCluster(3));
    await cluster.put(5);
    crashAndRot(cluster.nodes[2]!, partOf(7));
    for (const node of cluster.nodes.slice(0, 2)) takeAway(node, allButKeysAnd7);
    await start(cluster, maxPages);
    t.strictSame(await cluster.unread(COUNT), []);
    await cluster.healed();
  });

  t.test(`without a sound snapshot the rest is repaired, and the files can come back; ${list}`, async (t) => {
    const cluster = await filled(new DamagedCluster(3));
    crashAndRot(cluster.nodes[2]!, partOf(1000));
    const [putBack] = cluster.nodes.slice(0, 2).map((node) => takeAway(node, () => true));
    await start(cluster, maxPages);
    await cluster.put(5);
    await cluster.simulation.run(15_000);
    t.strictSame(
      cluster.nodes.map(({ raft }) => raft![INTERNALS].state.pager.bad.count),
      [1, 1, 1],
    );
    t.strictSame(await cluster.unread(COUNT), []);
    putBack!();
    await cluster.healed();
    t.ok(valueOf(1000).equals((await cluster.one(cluster.client.stack('s').pop())) as Buffer));
  });

  t.test(`a single node serves what is left, and the files can come back; ${list}`, async (t) => {
    const cluster = await filled(new DamagedCluster(1));
    const { client, leader } = cluster;
    const putBack = takeAway(leader, (content) => allButKeysAnd7(content) || content.includes(partOf(1000)));
    await start(cluster, maxPages);
    t.equal(await cluster.one(codeOf(client.stack('s').pop())), 'DATA_LOST');
    const codes = new Set<string>();
    for (const n of upTo(COUNT / 10))
      codes.add(await cluster.one(codeOf(client.map('v').get(keyOf(10 * n + 7)))));
    t.strictSame([...codes].sort(), ['DATA_LOST', 'ok']);
    t.match(said(leader), 'of node 1 is missing');
    await cluster.one(client.stack('other').push(1));
    await cluster.save(leader);
    t.ok((await cluster.lostInBackup())!.length > 16);
    leader.crash(false);
    putBack();
    await start(cluster);
    t.strictSame(await cluster.unread(COUNT), []);
    t.ok(valueOf(1000).equals((await cluster.one(client.stack('s').pop())) as Buffer));
  });
}

t.test('a member without files takes part in refusals once it has all that is left', async (t) => {
  const cluster = await filled(new DamagedCluster(3));
  const { client, nodes, simulation } = cluster;
  takeAway(nodes[0]!, () => true);
  for (const node of nodes.slice(1)) crashAndRot(node, partOf(1000));
  await start(cluster);
  await simulation.run(10_000);
  t.equal(await cluster.one(codeOf(client.stack('s').pop())), 'DATA_LOST');
  await cluster.put(1);
  await cluster.save(nodes[0]!);
  t.notMatch(said(nodes[0]!), 'QUARANTINED');
});

t.test(
  'a member without its volume does not call a map lost of which its peers lack one value',
  async (t) => {
    const cluster = await filled(new DamagedCluster(3));
    const { nodes, simulation } = cluster;
    const putBack = takeAway(nodes[0]!, () => true);
    const { disk } = nodes[0]!.storage;
    for (const path of disk.files()) if (path.endsWith('.inner')) disk.unlink(path);
    for (const node of nodes.slice(1)) crashAndRot(node, partOf(7));
    await start(cluster);
    await simulation.run(10_000);
    t.match(said(nodes[0]!), 'all page files of this node are missing');
    t.strictSame(await cluster.unread(COUNT), [7]);
    putBack();
    await cluster.healed();
    t.strictSame(await cluster.unread(COUNT), []);
  },
);

for (const [outcome, isWritten] of [
  ['put back', true],
  ['given up', false],
] as const)
  t.test(
    `a cut file with the last copy of a value is ${outcome}; its page is written: ${isWritten}`,
    async (t) => {
      const cluster = await filled(new DamagedCluster(3));
      const { client, nodes, simulation } = cluster;
      const [node, ...others] = nodes as [SimNode, ...SimNode[]];
      const { disk } = node.storage;
      const [path, offset] = recordsOf(node, (place) => isLeafOf(place, 0, `v\0${keyOf(7)}`))[0]!;
      const whole = Uint8Array.from(disk.content(path));
      const put = (name: string, content: Uint8Array): void => {
        node.crash(false);
        replaceSmallFile(disk, dirname(name), basename(name), content);
      };
      node.storage.tainted = true;
      put(path, whole.slice(0, offset));
      for (const other of others) crashAndRot(other, partOf(7));
      await start(cluster);
      await simulation.run(4000);
      t.match(said(node), /truncated.*last copy.*pages-gone/);
      // The member cannot run this, and must not take the leader's snapshot in place of its own state.
      if (isWritten) await cluster.one(client.map('v').put(keyOf(8), valueOf(8)));
      if (isWritten)
        await simulation.until('the wait', () => said(node).includes('does not catch up'), 10_000);
      t.strictSame(await cluster.unread(COUNT), [7], 'the other keys of the page are served');
      if (outcome === 'put back') put(path, whole);
      else put('data/pages-gone', new Uint8Array(0));
      node.start();
      await simulation.run(4000);
      t.notMatch(said(node), 'truncated');
      t.strictSame(await cluster.unread(COUNT), outcome === 'put back' ? [] : [7]);
      if (outcome === 'given up') await cluster.one(client.map('v').delete(keyOf(7)));
      await cluster.healed();
    },
  );

t.test('a full list has all pages that commands have needed, also after a rewind', async (t) => {
  const cluster = await filled(new DamagedCluster(1));
  takeAway(cluster.leader, allButKeysAnd7);
  await start(cluster, 16);
  const { bad, files, pools } = cluster.nodes[0]!.raft![INTERNALS].state.pager;
  const pool = [...pools.all].find(({ numbers }) => numbers > COUNT)!;
  const isBad = (slab: number): boolean =>
    pool.addressOf(slab) !== 0 &&
    !pool.isInMemory(slab) &&
    files!.read(pool.addressOf(slab), pool.bytes(slab)) === null;
  const needed = upTo(pool.numbers)
    .filter(isBad)
    .slice(-2)
    .map((slab) => bad.add(files!, pool, slab, true));
  bad.startAgain(files!);
  while (!bad.isListed) bad.step(files!);
  t.ok(bad.isFull);
  t.equal(needed.filter(({ address }) => bad.at(address) !== undefined).length, 2);
});

t.test("a discard leaves what a follower's missing file may have", async (t) => {
  const cluster = new DamagedCluster(3);
  const { client, nodes, simulation } = cluster;
  const id = await cluster.one(client.queue('q').push(valueOf(2000)));
  await filled(cluster);
  // The pages of keys go to another file than the value.
  await cluster.one(client.queue('q').push(1));
  await cluster.saveAll();
  const putBack = takeAway(nodes[2]!, (content) => content.includes(partOf(2000)));
  for (const node of nodes.slice(0, 2)) crashAndRot(node, partOf(2000));
  await start(cluster);
  await simulation.run(5000);
  if (cluster.leader.id === 3) cluster.leader.transferTo(1);
  await simulation.run(1000);
  await t.rejects(cluster.one(client.queue('q').job(id)), /Node 3 may have a copy, but cannot open/);
  t.match(await cluster.one(client.admin.discardLost()), {
    discarded: { length: 0 },
    left: [/node 3 cannot open/],
  });
  putBack(true);
  await simulation.run(10_000);
  t.match(said(nodes[2]!), 'of node 3 is truncated');
  t.match(await cluster.one(client.admin.discardLost()), { discarded: { length: 1 }, left: { length: 0 } });
});

t.test('peers are asked at once for the pages of a missing file', async (t) => {
  const cluster = await filled(new DamagedCluster(3));
  const { client, leader, nodes, simulation } = cluster;
  for (const node of [leader, nodes.find((each) => each !== leader)!]) {
    const { disk } = node.storage;
    node.storage.tainted = true;
    for (const path of pageFilesOf(node))
      if (Buffer.from(disk.content(path)).includes(partOf(20)))
        withFile(disk, disk.open(path, 'write'), (fd) => disk.truncate(fd, 0));
  }
  const got = client.map('v').get(keyOf(20));
  // A fault of the disk gets twice as long to pass.
  await simulation.run(200);
  t.ok(leader.raft!.metrics().integrity!.repairedPages > 0);
  t.match(said(leader), 'truncated');
  t.ok(valueOf(20).equals((await cluster.one(got)) as Buffer));
});

t.test(
  'values below a repaired page are not reported, and hold up no repair, while another page is lost',
  async (t) => {
    const cluster = await filled(new DamagedCluster(3));
    for (const node of cluster.nodes) crashAndRot(node, Buffer.from(keyOf(COUNT - 2)));
    takeAway(cluster.nodes[0]!, () => true)(true);
    await start(cluster, 16);
    await cluster.simulation.run(15_000);
    t.notOk(cluster.nodes[0]!.raft![INTERNALS].state.pager.bad.isSearching);
    await cluster.one(cluster.client.stack('other').push(1));
    await cluster.save(cluster.nodes[0]!);
    cluster.nodes[0]!.crash(false);
    await start(cluster, 1000);
    await cluster.simulation.run(5000);
    t.match(said(cluster.nodes[0]!), 'DATA_LOST');
    t.notMatch(said(cluster.nodes[0]!), 'below another');
  },
);

for (const outcome of ['mounted', 'moved back', 'given up'])
  t.test(`all nodes start without their page files, which are then ${outcome}`, async (t) => {
    const cluster = await new DamagedCluster(3).withValues(20);
    const { client, nodes, simulation } = cluster;
    await cluster.one(client.admin.vacuum());
    await cluster.one(client.stack('new').push(valueOf(1)));
    const putBacks = nodes.map((node) => takeAway(node, () => true));
    await start(cluster);
    await simulation.run(6000);
    const calls = [client.stack('new').push(valueOf(2)), client.map('v').put('more', 1)].map(codeOf);
    await simulation.run(2000);
    for (const node of nodes) t.match(said(node), /mounted.*pages-gone/);
    for (const [i, node] of nodes.entries()) {
      if (outcome !== 'moved back') node.crash(false);
      const { disk } = node.storage;
      // A volume hides what was written to the directory below it.
      if (outcome === 'mounted') for (const path of pageFilesOf(node)) disk.unlink(path);
      if (outcome === 'given up') replaceSmallFile(disk, 'data', 'pages-gone', new Uint8Array(0));
      else putBacks[i]!();
    }
    if (outcome !== 'moved back') await start(cluster);
    await cluster.done(calls, false);
    await simulation.run(5000);
    t.equal((await cluster.unread(20)).length, outcome === 'given up' ? 20 : 0);
    for (const n of [2, 1]) t.ok(valueOf(n).equals((await cluster.one(client.stack('new').pop())) as Buffer));
  });
