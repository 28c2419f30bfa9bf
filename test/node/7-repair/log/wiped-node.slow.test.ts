// @shares-process
import t from '../../../support/tap.ts';
import { Status } from '../../../../protocol/constants.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { Caller } from '../../support/caller.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';

t.test('a node that returns with an empty directory and its old number does no harm', async (t) => {
  const cluster = await NodeCluster.start(t, 3, FAST_ELECTIONS);
  const leader = await cluster.settled();
  const wiped = cluster.nodes.find((n) => n.id !== leader.id)!;
  const third = cluster.nodes.find((n) => n.id !== leader.id && n.id !== wiped.id)!;

  // Committed by the leader and the node that is about to forget it; the third has met both.
  await cluster.meet();
  await cluster.stop(third.id, { transfer: false });
  t.strictSame(await new Caller(leader).command(StackOp.push, 'jobs', 'precious'), {
    status: Status.ok,
    value: 1,
  });
  await cluster.stop(wiped.id, { transfer: false });
  cluster.wipe(wiped.id);
  await cluster.stop(leader.id, { transfer: false });

  // Two of three are up: one that never saw the entry, and one that forgot it.
  const again = await cluster.startNode(wiped.id);
  const other = await cluster.startNode(third.id);
  await cluster.until('the empty node is told', () => again.status().quarantine !== null);
  t.match(again.status().quarantine, /another data directory/);
  t.notMatch(again.status().quarantine, /remove (it|the node)/, 'only one advice');
  const errors = cluster.logs.filter((l) => l.id === again.id && l.level === 'error');
  t.equal(errors.length, 1, 'said once');
  await t.resolves(
    cluster.until('the other side says it too', () =>
      cluster.logs.some((l) => l.id === other.id && l.level === 'warn' && /INCARNATION_CHANGED/.test(l.code)),
    ),
  );
  const term = other.status().term;
  await cluster.elapse(5);
  t.equal(other.status().leader, null, 'no majority without the truth');
  t.equal(other.status().term, term, 'and nobody was disturbed');

  // With the one that knows, the cluster continues without the empty node.
  await cluster.startNode(leader.id);
  await cluster.settled();
  t.strictSame(await new Caller(other).query(StackOp.top, 'jobs'), { status: Status.ok, value: 'precious' });
  t.equal(again.status().leader, null);
});

t.test(
  'if a majority returns empty first, their new data stays separate, and they report the solution',
  async (t) => {
    const cluster = await NodeCluster.start(t, 3, FAST_ELECTIONS);
    t.strictSame(await new Caller(await cluster.settled()).command(StackOp.push, 'jobs', 'old'), {
      status: Status.ok,
      value: 1,
    });
    await cluster.meet();
    for (const id of [1, 2, 3]) await cluster.stop(id, { transfer: false });
    for (const id of [2, 3]) {
      cluster.wipe(id);
      await cluster.startNode(id);
    }
    const begun = await cluster.settled();
    t.strictSame(await new Caller(begun).command(StackOp.push, 'jobs', 'new'), {
      status: Status.ok,
      value: 1,
    });
    const first = await cluster.startNode(1);
    for (const id of [2, 3]) {
      await cluster.until('the empty ones are told', () => cluster.node(id).status().quarantine !== null);
      t.match(
        cluster.node(id).explain().summary,
        /begun a new cluster beside the old data.*cordwood recover/,
      );
    }
    t.equal(first.status().lastIndex > 0, true, 'the old data is untouched');
  },
);

t.test('a node that began the cluster alone serves nobody once its directory is refused', async (t) => {
  const cluster = await NodeCluster.start(t, 1, { ...FAST_ELECTIONS, spares: 2 });
  const first = await cluster.settled();
  for (const id of [2, 3]) await cluster.startNode(id, { join: true });
  const members = [2, 3].map((id) => ({ id, peerAddress: cluster.peerAddress(id) }));
  await first.reconfigure({ voters: [1, 2, 3], members });
  t.strictSame(await new Caller(first).command(StackOp.push, 'jobs', 'precious'), {
    status: Status.ok,
    value: 1,
  });
  await cluster.stop(1, { transfer: false });
  cluster.wipe(1);
  const again = await cluster.startNode(1);
  await cluster.until('it is told', () => again.status().quarantine !== null);
  const { status } = await new Caller(again).command(StackOp.push, 'jobs', 'lost');
  t.equal(status, Status.noLeader, 'it would be the only one to know');
  t.equal((await new Caller(again).query(StackOp.size, 'jobs')).status, Status.noLeader);
  await cluster.until('it does not lead', () => again.status().role !== 'leader');
  await cluster.elapse(3);
  t.equal(again.leader, null, 'nor does it lead itself again');
  await cluster.stop(1, { transfer: false });
  const restarted = await cluster.startNode(1);
  t.match(restarted.status(), { quarantineCode: 'INCARNATION_CHANGED', leader: null }, 'nor after a restart');
  t.equal((await new Caller(restarted).command(StackOp.push, 'jobs', 'lost')).status, Status.noLeader);
});
