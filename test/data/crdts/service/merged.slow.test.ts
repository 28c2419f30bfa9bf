// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
import { encodeAdminRequest } from '../../../../protocol/client/client-codec.ts';
import { Status } from '../../../../protocol/constants.ts';
import { MergedOp } from '../../../../lib/data/crdts/operations.ts';
import type { RaftNode } from '../../../../lib/built-in/node.ts';
import { systemRuntime } from '../../../../lib/util/runtime.ts';
import { until } from '../../../support/until.ts';
import { type Answer, Caller } from '../../../node/support/caller.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { MergedCaller, untilAll } from './support/merged-caller.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

t.test('a change reaches all other nodes', async (t) => {
  const cluster = await NodeCluster.start(t, 3, FAST_ELECTIONS);
  await cluster.meet();
  const first = new MergedCaller(cluster.node(1));
  t.equal(await first.add('likes', 2), 2);
  t.equal(await first.add('likes', 3), 5);
  await untilAll(cluster, 'likes', 5);
  t.equal(await new MergedCaller(cluster.node(2)).add('likes', 1), 6);
  await untilAll(cluster, 'likes', 6);
});

t.test('a single node accepts changes, keeps them, and sends them when it meets others', async (t) => {
  const cluster = await NodeCluster.start(t, 3, FAST_ELECTIONS);
  await cluster.meet();
  await new MergedCaller(cluster.node(1)).add('likes', 1);
  await untilAll(cluster, 'likes', 1);
  await Promise.all([cluster.stop(2, { transfer: false }), cluster.stop(3, { transfer: false })]);
  const alone = new MergedCaller(cluster.node(1));
  t.equal(await alone.add('likes', 10), 11);
  t.strictSame(await alone.read(MergedOp.get, 'likes'), { status: Status.ok, value: [11, [2, 3]] });
  await cluster.stop(1, { transfer: false });
  await cluster.startNode(1);
  t.equal(await new MergedCaller(cluster.node(1)).add('likes', 100), 111);
  await Promise.all([cluster.startNode(2), cluster.startNode(3)]);
  await untilAll(cluster, 'likes', 111);
});

t.test('a request with the same idempotency key runs once, even after a restart', async (t) => {
  const cluster = await NodeCluster.start(t, 1, FAST_ELECTIONS);
  const caller = new MergedCaller(cluster.node(1));
  t.strictSame(await caller.once('a', MergedOp.add, 'likes', 1), { status: Status.ok, value: [1, []] });
  t.strictSame(await caller.once('a', MergedOp.add, 'likes', 1), { status: Status.ok, value: [1, []] });
  t.equal((await caller.once('a', MergedOp.add, 'likes', 2)).status, Status.keyReused);
  await cluster.stop(1, { transfer: false });
  await cluster.startNode(1);
  const again = new MergedCaller(cluster.node(1));
  t.strictSame(await again.once('a', MergedOp.add, 'likes', 1), { status: Status.ok, value: [1, []] });
  t.equal(await again.count('likes'), 1);
});

t.test('the data about earlier runs of nodes is removed', async (t) => {
  const cluster = await NodeCluster.start(t, 3, FAST_ELECTIONS);
  await cluster.meet();
  await cluster.settled();
  await new MergedCaller(cluster.node(1)).add('likes', 1);
  await untilAll(cluster, 'likes', 1);
  await cluster.stop(1, { transfer: false });
  await cluster.startNode(1);
  await untilAll(cluster, 'likes', 1);
  await cluster.until('a decision', () =>
    cluster.nodes.every((node) => (node[INTERNALS].core.config.decisions ?? []).length > 0),
  );
  await new MergedCaller(cluster.node(1)).add('likes', 1);
  await untilAll(cluster, 'likes', 2);
});

/** Asks a node, by default the leader, to drop a counter, until no other change is under way. */
async function drop(cluster: NodeCluster, counter: string, node?: RaftNode): Promise<Answer> {
  let answer: Answer | null = null;
  for (;;) {
    answer = await new Caller(node ?? (await cluster.settled())).send((out, id) => {
      encodeAdminRequest(out, id, { op: 'mergedDrop', kind: 'counter', name: counter });
    });
    if (answer.status !== Status.busy && answer.status !== Status.noLeader) return answer;
  }
}

t.test('a dropped name is gone on all nodes, and can be used again', async (t) => {
  const cluster = await NodeCluster.start(t, 3, FAST_ELECTIONS);
  await cluster.meet();
  await new MergedCaller(cluster.node(1)).add('likes', 5);
  await untilAll(cluster, 'likes', 5);
  await cluster.settled();
  t.strictSame(await drop(cluster, 'likes'), { status: Status.ok, value: {} });
  await untilAll(cluster, 'likes', 0);
  await new MergedCaller(cluster.node(2)).add('likes', 1);
  await untilAll(cluster, 'likes', 1);
});

t.test('a name is dropped even if the leader has never had merged data', async (t) => {
  const cluster = await NodeCluster.start(t, 3, FAST_ELECTIONS);
  await cluster.meet();
  await Promise.all([cluster.stop(1, { transfer: false }), cluster.stop(2, { transfer: false })]);
  const alone = new MergedCaller(cluster.node(3));
  await alone.add('likes', 5);
  await alone.add('kept', 1);
  await cluster.stop(3, { transfer: false });
  await Promise.all([cluster.startNode(1), cluster.startNode(2)]);
  t.strictSame(await drop(cluster, 'likes'), { status: Status.ok, value: {} });
  await cluster.startNode(3);
  await untilAll(cluster, 'kept', 1);
  await untilAll(cluster, 'likes', 0);
});

t.test('a change right after a drop is kept, if both are made at the same follower', async (t) => {
  const cluster = await NodeCluster.start(t, 3, FAST_ELECTIONS);
  await cluster.meet();
  const leader = await cluster.settled();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  const caller = new MergedCaller(follower);
  // In the first round, no journal is open yet.
  for (const by of [1, 2, 3]) {
    t.equal((await drop(cluster, 'likes', follower)).status, Status.ok);
    t.equal(await caller.add('likes', by), by);
    await untilAll(cluster, 'likes', by);
  }
});

t.test('the only node passes its merged data on to the node that replaces it', async (t) => {
  const cluster = await NodeCluster.start(t, 1, { ...FAST_ELECTIONS, spares: 1 });
  const leader = await cluster.settled();
  await new MergedCaller(leader).add('likes', 5);
  const heir = await cluster.startNode(2, { join: true });
  await leader.reconfigure({ voters: [2], members: [{ id: 2, peerAddress: cluster.peerAddress(2) }] });
  await cluster.stop(1, { transfer: false });
  t.equal(await new MergedCaller(heir).count('likes'), 5);
});

t.test('a decision about merged data does not make a change of the members fail', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { ...FAST_ELECTIONS, spares: 1 });
  await cluster.meet();
  await new MergedCaller(cluster.node(1)).add('likes', 5);
  await untilAll(cluster, 'likes', 5);
  const leader = await cluster.settled();
  await cluster.startNode(4, { join: true });
  cluster.gate(4).stall();
  const members = [{ id: 4, peerAddress: cluster.peerAddress(4) }];
  const adding = leader.reconfigure({ voters: [1, 2, 3, 4], members });
  const { core } = leader[INTERNALS];
  await cluster.until(
    'a learner',
    () => core.config.learners.length > 0 && core.commitIndex >= core.configIndex,
  );
  const before = core.configIndex;
  const dropping = drop(cluster, 'likes');
  await cluster.until('the decision', () => core.configIndex > before);
  cluster.gate(4).resume();
  t.match(await adding, { changed: true, config: { voters: [1, 2, 3, 4] } });
  t.equal((await dropping).status, Status.ok);
});

t.test('nothing is lost when a member is removed', async (t) => {
  const cluster = await NodeCluster.start(t, 3, FAST_ELECTIONS);
  await cluster.meet();
  await new MergedCaller(cluster.node(1)).add('likes', 1);
  await untilAll(cluster, 'likes', 1);
  const leader = await cluster.settled();
  const [gone, other] = [1, 2, 3].filter((id) => id !== leader.id) as [number, number];
  const target = { voters: [leader.id, other] };
  await cluster.stop(gone, { transfer: false });
  await cluster.until('it is missed', () => leader.status().peers.some((peer) => !peer.connected));
  await t.rejects(leader.reconfigure(target), { code: 'UNREACHABLE', message: /--force/ });
  await cluster.startNode(gone);
  await cluster.meet();
  const writer = new MergedCaller(cluster.node(gone));
  let added = 1;
  let isOver = false;
  const writing = (async (): Promise<void> => {
    while (!isOver) {
      if ((await writer.write(MergedOp.add, 'likes', 1)).status !== Status.ok) return;
      added++;
    }
  })();
  await (await cluster.settled()).reconfigure({ voters: [leader.id, other] });
  isOver = true;
  await writing;
  await cluster.stop(gone, { transfer: false });
  await untilAll(cluster, 'likes', added);
});

t.test('a node that has lost its directory answers no requests', async (t) => {
  const cluster = await NodeCluster.start(t, 3, FAST_ELECTIONS);
  await cluster.meet();
  await new MergedCaller(cluster.node(1)).add('likes', 5);
  await untilAll(cluster, 'likes', 5);
  await cluster.stop(2, { transfer: false });
  cluster.wipe(2);
  const empty = await cluster.startNode(2);
  await cluster.until('the empty node is told', () => empty.status().quarantine !== null);
  const caller = new MergedCaller(empty);
  // It would say 0.
  t.equal((await caller.read(MergedOp.get, 'likes')).status, Status.noLeader);
  t.equal((await caller.once('a', MergedOp.add, 'likes', 1)).status, Status.noLeader);
});

t.test('nor does it before it has met the others, even if it meets another empty node', async (t) => {
  const cluster = await NodeCluster.start(t, 5, FAST_ELECTIONS);
  await cluster.node(3).ready({ timeoutMs: 60_000 });
  for (const id of [1, 2, 3, 4, 5]) await cluster.stop(id, { transfer: false });
  for (const id of [1, 2]) {
    cluster.wipe(id);
    const client = Client.local(await cluster.startNode(id), { timeoutMs: 100 });
    await cluster.meet();
    await t.rejects(client.merged.counter('likes').drop(), { code: 'NO_LEADER', outcome: 'not_applied' });
    const caller = new MergedCaller(cluster.node(id));
    t.equal((await caller.write(MergedOp.add, 'likes', 1)).status, Status.noLeader);
    t.match(cluster.node(id).merged()!.refusal, /has not accepted it yet/);
  }
  await cluster.close();
  t.equal(await new MergedCaller(await cluster.startNode(3)).add('likes', 1), 1, 'a member does, alone');
});

t.test('a write wins over another one that it has seen, whatever the clocks say', async (t) => {
  const cluster = await NodeCluster.start(t, 2, FAST_ELECTIONS);
  await cluster.stop(1, { transfer: false });
  const ahead = { ...systemRuntime, wallNow: () => Date.now() + 3_600_000 };
  await cluster.startNode(1, { runtime: ahead });
  await cluster.meet();
  const [first, second] = cluster.nodes.map((node) => new MergedCaller(node)) as [MergedCaller, MergedCaller];
  const valueOf = async (caller: MergedCaller): Promise<unknown> =>
    ((await caller.read(MergedOp.mapGet, 'm', 'k')).value as unknown[] | null)?.[0];
  const untilBoth = async (value: number): Promise<void> => {
    await until(`both have ${value}`, async () => {
      const values = await Promise.all([first, second].map(valueOf));
      return values.every((one) => one === value);
    });
  };
  const isFirstAhead = cluster.nodes[0]!.id === 1;
  await (isFirstAhead ? first : second).write(MergedOp.mapPut, 'm', 'k', 1);
  await untilBoth(1);
  await (isFirstAhead ? second : first).write(MergedOp.mapPut, 'm', 'k', 2);
  await untilBoth(2);
});
