// @shares-process
import t, { type Test } from '../../../support/tap.ts';
import { Client, type Merged } from '../../../../lib/client.ts';
import { FULL_DISK_BYTES, setFree } from '../../../node/support/disk-faults.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { until } from '../../../support/until.ts';

t.jobs = 2;

async function startCluster(t: Test) {
  const cluster = await NodeCluster.start(t, 3, { electionTimeoutMs: 400 });
  const leader = (await cluster.leader()).id;
  const full = (leader % 3) + 1;
  const at = (id: number): Merged => {
    const client = Client.local(cluster.node(id), { timeoutMs: 60_000 });
    t.teardown(() => client.close());
    return client.merged;
  };
  const untilFull = (): Promise<unknown> =>
    until('a full disk', () => {
      cluster.store(full).checkSpace();
      return cluster.node(full).merged()!.refusal !== null;
    });
  return { cluster, leader, full, at, untilFull };
}

t.test("a node whose disk is full survives the cluster's first CRDT, and a restart", async (t) => {
  const { cluster, leader, full, at } = await startCluster(t);
  const disk = cluster.disk(full);
  let hasRoom = false;
  const open = disk.open.bind(disk);
  // Only the journal finds no room: without a reserve, the node's log would stop at its next vote.
  disk.open = (path, ...rest) => {
    if (!hasRoom && path.includes('/merged/')) throw Object.assign(new Error('no space'), { code: 'ENOSPC' });
    return open(path, ...rest);
  };
  await at(leader).counter('likes').add(5);
  for (const round of ['running', 'restarted']) {
    const node = cluster.node(full);
    await until('a refusal', () => node.merged()!.refusal?.includes('until its disk has free space'));
    await t.rejects(at(full).counter('likes').get(), { code: 'DISK_FULL' }, round);
    await t.rejects(at(full).counter('likes').add(), { code: 'DISK_FULL', outcome: 'not_applied' });
    await t.rejects(node.backup(), { code: 'DISK_FULL' });
    await cluster.stop(full);
    await cluster.startNode(full);
  }
  hasRoom = true;
  const likes = at(full).counter('likes');
  await until('the change to arrive', async () => (await likes.get().catch(() => 0)) === 5);
  t.equal(await likes.add(), 6);
});

t.test('a journal that waits for room holds up no answers, and fills no memory', async (t) => {
  const { cluster, leader, full, at, untilFull } = await startCluster(t);
  const [there, here] = [at(leader), at(full)];
  await here.counter('likes').add(5, { idempotencyKey: 'first' });
  await here.counter('likes').get();
  cluster.gate(full).stall();
  setFree(cluster, full, FULL_DISK_BYTES);
  cluster.store(full).checkSpace();
  cluster.gate(full).letThrough();
  await untilFull();

  let frames = 0;
  cluster.onFrame = (to, _bytes, start, end) => void (frames += Number(to === full && end - start > 900_000));
  for (let i = 1; i <= 22; i++) {
    await there.map('large').put('key', [i, new Uint8Array(1_000_000)]);
    await until('the change to be sent', () => frames >= i);
  }
  const lastAt = async (merged: Merged): Promise<number> =>
    ((await merged.map('large').get('key')) as [number])[0];
  t.ok((await lastAt(here)) <= 18, 'it has stopped taking changes that it cannot write');
  await t.rejects(here.counter('likes').add(), { code: 'DISK_FULL' });
  t.equal(await here.counter('likes').add(5, { idempotencyKey: 'first' }), 5);

  setFree(cluster, full, 2 ** 30);
  cluster.gate(full).resume();
  await until('the node to catch up', async () => (await lastAt(here)) === 22);
});
