// @shares-process
import t from '../../../support/tap.ts';
import { Client, collection, defineMachine } from '../../../../lib/index.ts';
import type { RaftNode } from '../../../../lib/built-in/node.ts';
import { Status } from '../../../../protocol/constants.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { Caller } from '../../support/caller.ts';
import { until } from '../../../support/until.ts';
import { FULL_DISK_BYTES, setFree } from '../../support/disk-faults.ts';
import { MIN_FREE_BYTES, NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { hearReports } from '../../support/hear-reports.ts';
import { pushValues } from '../../support/stack-values.ts';

function roomy(cluster: NodeCluster, id: number): void {
  setFree(cluster, id, 1 << 30);
}

async function refusedAsFull(node: RaftNode, stack = 's'): Promise<boolean> {
  const { status } = await new Caller(node).command(StackOp.push, stack, 'x');
  if (status === Status.ok) throw new Error('taken');
  return status === Status.diskFull;
}

t.test('a leader with a full disk transfers leadership, and the cluster continues', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  await pushValues(cluster, 0, 10);
  const leader = await cluster.leader();
  setFree(cluster, leader.id, MIN_FREE_BYTES - 1);
  const next = await until('another leader', () =>
    cluster.nodes.find((n) => n !== leader && n.status().role === 'leader'),
  );
  t.ok(leader.status().diskLow);
  await pushValues(cluster, 10, 20);
  t.strictSame(await new Caller(next).query(StackOp.size, 's'), { status: Status.ok, value: 20 });
});

t.test(
  'with nearly full disks, writes are refused until there is space, while reads and elections continue',
  async (t) => {
    const cluster = await NodeCluster.start(t, 3);
    await pushValues(cluster, 0, 10);
    const leader = await cluster.leader();
    // Its own last: otherwise it would hand over to one of which it has not heard yet.
    for (const id of [1, 2, 3]) if (id !== leader.id) setFree(cluster, id, MIN_FREE_BYTES - 1);
    await until('a leader without a majority that has room', () =>
      refusedAsFull(leader, 'other').catch(() => false),
    );
    setFree(cluster, leader.id, MIN_FREE_BYTES - 1);
    await until('the leader to notice its disk', () => leader.status().diskLow);
    t.ok(await refusedAsFull(leader));
    t.strictSame(await new Caller(leader).query(StackOp.size, 's'), { status: Status.ok, value: 10 });

    await cluster.stop(leader.id);
    const next = await cluster.leader();
    t.ok(await refusedAsFull(next), 'a vote and the entry of a new leader still had room');
    t.strictSame(await new Caller(next).query(StackOp.size, 's'), { status: Status.ok, value: 10 });

    // A little more than the mark is not enough: it would flap.
    setFree(cluster, next.id, MIN_FREE_BYTES + 1);
    await until('the next leader to see more room', () => next.status().diskFreeBytes === MIN_FREE_BYTES + 1);
    t.ok(next.status().diskLow);
    await cluster.startNode(leader.id);
    for (const id of [1, 2, 3]) roomy(cluster, id);
    await until('room on all disks', () => cluster.nodes.every((n) => !n.status().diskLow));
    const last = await cluster.leader();
    await until('writes to be taken', () =>
      refusedAsFull(last)
        .then(() => false)
        .catch(() => true),
    );
    await pushValues(cluster, 11, 20);
  },
);

t.test('on nearly full disks, clients can remove data, and the next snapshot frees the space', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { electionTimeoutMs: 300 });
  await pushValues(cluster, 0, 10);
  const leader = await cluster.leader();
  for (const id of [1, 2, 3]) if (id !== leader.id) setFree(cluster, id, MIN_FREE_BYTES - 1);
  await until('a leader without a majority that has room', () =>
    refusedAsFull(leader, 'other').catch(() => false),
  );
  setFree(cluster, leader.id, MIN_FREE_BYTES - 1);
  await until('the leader to notice its disk', () => leader.status().diskLow);
  const { snapshotIndex } = leader.status();
  const caller = new Caller(leader);
  const [pushed, popped, dropped] = await Promise.all([
    caller.command(StackOp.push, 's', 'x'),
    caller.command(StackOp.pop, 's'),
    caller.command(StackOp.drop, 's'),
  ]);
  t.equal(pushed.status, Status.diskFull);
  t.strictSame([popped, dropped.status], [{ status: Status.ok, value: 'value 9' }, Status.ok]);
  await until('a snapshot without the stack', () => leader.status().snapshotIndex > snapshotIndex);

  // Below the second mark there is no room for anything.
  for (const id of [1, 2, 3]) setFree(cluster, id, FULL_DISK_BYTES);
  await until('the leader to see its full disk', () => leader.status().diskFull);
  t.equal((await caller.command(StackOp.drop, 's')).status, Status.diskFull);
});

t.test('a machine of defineMachine says which commands a nearly full disk still takes', async (t) => {
  const notes = () =>
    defineMachine({
      name: 'notes',
      collections: { notes: collection<string>() },
      commands: {
        write: ({ notes }, [key, text]: [string, string]) => void notes.set(key, text),
        erase: ({ notes }, key: string) => notes.delete(key),
      },
      makesRoom: ['erase'],
    });
  const cluster = await NodeCluster.start(t, 1, { machineOf: notes });
  const leader = await cluster.leader();
  const client = Client.local(leader, { timeoutMs: 500 });
  t.teardown(() => client.close());
  await client.for(notes).send('write', ['a', 'text']);
  setFree(cluster, 1, MIN_FREE_BYTES - 1);
  await until('the leader to notice its disk', () => leader.status().diskLow);
  await t.rejects(client.for(notes).send('write', ['b', 'text']), { code: 'DISK_FULL' });
  t.equal(await client.for(notes).send('erase', 'a'), true);
});

t.test('collections can be emptied although their machine names no commands that make room', async (t) => {
  const notes = () =>
    defineMachine({
      name: 'notes',
      collections: { notes: collection<string>() },
      commands: {
        write: ({ notes }, key: string) => void notes.set(key, 'text'),
        erase: ({ notes }, key: string) => notes.delete(key),
      },
    });
  const cluster = await NodeCluster.start(t, 1, { machineOf: notes });
  const leader = await cluster.leader();
  setFree(cluster, 1, MIN_FREE_BYTES - 1);
  await until('the leader to notice its disk', () => leader.status().diskLow);
  await using client = Client.local(leader);
  await client.for(notes).send('write', 'a');
  await t.rejects(client.for(notes).send('write', 'b'), { code: 'DISK_FULL' });
  t.equal(await client.for(notes).send('erase', 'a'), true);
});

t.test('a follower with a full disk accepts no entries, and catches up later', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  await pushValues(cluster, 0, 10);
  const leader = await cluster.leader();
  const victim = leader.id === 1 ? 2 : 1;
  setFree(cluster, victim, FULL_DISK_BYTES);
  const node = cluster.node(victim);
  await until('the follower to see its full disk', () => node.status().diskFull);
  const { lastIndex, diskFreeBytes } = node.status();
  t.equal(diskFreeBytes, FULL_DISK_BYTES);
  await pushValues(cluster, 10, 60);
  t.equal(node.status().lastIndex, lastIndex);
  t.equal(node.failure, null);
  t.match(node.status(), { diskLow: true, diskFull: true });
  t.match(node.explain(), {
    healthy: false,
    summary: `nearly full, ${node.status().diskFreeBytes} bytes are left`,
  });
  roomy(cluster, victim);
  await until('the follower to catch up', () => node.status().appliedIndex >= lastIndex + 50);
  t.strictSame(await new Caller(node).query(StackOp.size, 's'), { status: Status.ok, value: 60 });
});

t.test('if most nodes have no space, a leader with space accepts no writes, either', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  await pushValues(cluster, 0, 10);
  const leader = await cluster.leader();
  const low = new Set<number>();
  hearReports(cluster, leader.id, (from, report) => {
    if (report.low) low.add(from);
  });
  for (const id of [1, 2, 3].filter((other) => other !== leader.id)) setFree(cluster, id, FULL_DISK_BYTES);
  await until('the leader to hear of two full disks', () => low.size === 2);
  const { status } = await new Caller(leader).command(StackOp.push, 's', 'x');
  t.equal(status, Status.diskFull);
  t.match(leader.explain(), {
    healthy: false,
    summary: /is the leader, but accepts no writes: the disks of too many nodes are nearly full/,
  });
  // A busy computer adds a finding between these.
  const findings = leader.explain().findings.filter(({ code }) => code !== 'PROCESS_STALLS');
  t.match(findings.slice(0, 2), [{ code: 'LEADS' }, { topic: 'writes', code: 'DISK_LOW' }]);
});

t.test('a voter cannot be removed if writes depend on its disk space', async (t) => {
  const cluster = await NodeCluster.start(t, 3);
  await pushValues(cluster, 0, 10);
  const leader = await cluster.leader();
  const [low, other] = [1, 2, 3].filter((id) => id !== leader.id) as [number, number];
  let heard = false;
  hearReports(cluster, leader.id, (from, report) => {
    if (from === low && report.low) heard = true;
  });
  setFree(cluster, low, MIN_FREE_BYTES - 1);
  await until('the leader to hear of it', () => heard);
  await t.rejects(leader.reconfigure({ voters: [leader.id, low].sort() }), {
    code: 'WOULD_LOSE_QUORUM',
    outcome: 'not_applied',
    message: `2 of the 2 voters must have free disk space, but the disk of node ${low} is nearly full: all writes would be refused`,
  });
  t.match(await leader.reconfigure({ voters: [leader.id, other].sort() }), { done: true });
});
