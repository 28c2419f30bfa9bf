// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/built-in/client.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

t.test('explain describes the problems of a cluster', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { ...FAST_ELECTIONS, spares: 1 });
  const leader = await cluster.settled();
  await cluster.meet();
  t.match(leader.explain(), { healthy: true, summary: /leads; 3 of 3 voters answer/ });
  const joiner = await cluster.startNode(4, { join: true });
  t.match(joiner.explain(), { healthy: false, summary: /is waiting to be added: cordwood member add 4 127/ });
  const others = cluster.nodes.filter((n) => n.id !== leader.id && n.id !== 4);
  await cluster.stop(others[0]!.id, { transfer: false });
  await cluster.until('the loss is seen', () =>
    leader.explain().findings.some((f) => f.code === 'PEER_DOWN' && f.peer === others[0]!.id),
  );
  // A machine with much to do may be slow to sync, and that is told first.
  await cluster.until('two of three are enough', () => {
    const { healthy, summary } = leader.explain();
    return healthy && /2 of 3 voters answer; .*node \d cannot be reached/.test(summary);
  });
  await cluster.stop(others[1]!.id, { transfer: false });
  await cluster.until('it has given up', () => leader.status().leader === null);
  const client = Client.local(leader, { timeoutMs: 2_000 });
  t.teardown(() => client.close());
  const alone = await client.admin.explain();
  t.match(alone, {
    healthy: false,
    summary: /of 3 voters 2 are needed, and this node reaches 1; not reached: /,
  });
  t.match(alone.findings[0], { topic: 'leader', code: 'QUORUM_UNREACHABLE', data: { needed: 2 } });
});

t.test('explain shows which of two sets of voters has no majority during a change', async (t) => {
  const cluster = await NodeCluster.start(t, 3, FAST_ELECTIONS);
  const leader = await cluster.settled();
  const [left, gone] = [1, 2, 3].filter((id) => id !== leader.id) as [number, number];
  await cluster.until('the term to begin', () => leader[INTERNALS].core.termCommitted);
  for (const id of [left, gone]) cluster.gate(id).stall();
  leader.reconfigure({ voters: [left] }, { force: true }).catch(() => undefined);
  const node = cluster.node(left);
  await cluster.until('the change to arrive', () => node[INTERNALS].core.config.outgoing.length > 0);
  cluster.gate(left).resume();
  await Promise.all([cluster.stop(leader.id, { transfer: false }), cluster.stop(gone, { transfer: false })]);
  await cluster.until('the others to be missed', () => node.status().leader === null);
  const missing = [leader.id, gone].sort();
  t.match(node.explain(), {
    summary: `of 3 voters (1, 2, 3) 2 are needed, and this node reaches 1; not reached: ${missing.join(', ')}`,
    findings: { 0: { code: 'QUORUM_UNREACHABLE', data: { missing, needed: 2 } } },
  });
  t.ok(node.explain().findings.some(({ code }) => code === 'CHANGING'));
});

t.test('after a restart, an old change does not count as one in progress', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { ...FAST_ELECTIONS, spares: 1 });
  const leader = await cluster.settled();
  await cluster.startNode(4, { join: true });
  const members = [{ id: 4, peerAddress: cluster.peerAddress(4) }];
  await leader.reconfigure({ voters: [1, 2, 3], learners: [4], members });
  for (const { id } of cluster.nodes) await cluster.stop(id, { transfer: false });
  const node = await cluster.startNode(leader.id);
  t.ok(node[INTERNALS].core.configIndex > node[INTERNALS].core.commitIndex, 'it cannot know yet');
  t.notOk(node.explain().findings.some(({ code }) => code === 'CHANGING'));
});
