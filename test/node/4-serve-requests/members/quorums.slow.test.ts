// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/built-in/client.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

const voters = [1, 2, 3, 4, 5];

t.test('with 2 copies of 5, writes continue while three followers are down', async (t) => {
  const cluster = await NodeCluster.start(t, 5, FAST_ELECTIONS);
  const leader = await cluster.settled();
  await cluster.meet();
  const client = Client.local(leader, { timeoutMs: 10_000 });
  t.teardown(() => client.close());
  const { config, plan } = await client.admin.set({ copies: 2 });
  t.match(config, {
    voters,
    outgoing: [],
    copies: 2,
    features: ['revisions', 'release-2', 'level:4', 'quorums', 'merged-data', 'engine-level:9', /^identity:/],
  });
  t.match(plan.steps.join(), /a write needs 2 copies, an election 4 of 5 votes/);
  t.match((await client.admin.members()).quorum, { copies: 2, votes: 4, answers: 2, mayFail: 1 });
  t.ok((await client.admin.explain()).findings.some(({ code }) => code === 'QUORUM'));

  const followers = voters.filter((id) => id !== leader.id);
  for (const id of followers.slice(0, 3)) await cluster.stop(id, { transfer: false });
  await client.stack('s').push('a');
  t.equal(await client.stack('s').top(), 'a');
  const { healthy, findings } = leader.explain();
  t.ok(healthy);
  // A busy computer adds a finding between these.
  t.match(findings.filter(({ code }) => code !== 'PROCESS_STALLS').slice(0, 2), [
    { code: 'LEADS' },
    { code: 'NO_SUCCESSOR', message: /an election needs 4 votes, and only nodes / },
  ]);

  // Three of five elect nobody, because the two that are down may hold the write.
  for (const id of followers.slice(0, 2)) await cluster.startNode(id);
  await cluster.stop(leader.id, { transfer: false });
  const rest = cluster.nodes;
  await cluster.until('the leader to be missed', () => rest.every((node) => node.status().leader === null));
  await cluster.elapse(3);
  t.ok(rest.every((node) => node.status().leader === null));
  t.match(rest[0]!.explain().summary, /of 5 voters 4 are needed, and this node reaches 3/);

  await cluster.startNode(followers[2]!);
  const next = Client.local(await cluster.settled(), { timeoutMs: 10_000 });
  t.teardown(() => next.close());
  t.equal(await next.stack('s').top(), 'a', 'nothing is lost');
});

t.test('with 4 copies of 5 and two nodes down, writes wait until the number is reduced', async (t) => {
  // A change needs to know who is alive, also on a machine that is busy.
  const cluster = await NodeCluster.start(t, 5, { ...FAST_ELECTIONS, electionTimeoutMs: 2000 });
  const leader = await cluster.settled();
  await cluster.meet();
  const client = Client.local(leader, { timeoutMs: 10_000 });
  t.teardown(() => client.close());
  await client.stack('s').push('a');
  await client.admin.set({ copies: 4 });
  for (const id of voters.filter((id) => id !== leader.id).slice(0, 2))
    await cluster.stop(id, { transfer: false });
  const write = client.stack('s').push('b');
  await cluster.until('the write to wait', () =>
    leader.explain().findings.some(({ message }) => /not yet durable on 4 nodes/.test(message)),
  );
  // The writer's own read would wait for its write.
  await using reader = Client.local(leader);
  t.equal(await reader.stack('s').top(), 'a', 'reads continue');
  t.match(leader.explain(), {
    healthy: false,
    summary:
      /they need 4 copies, and only nodes \d, \d and \d can .*: cordwood member set --copies majority$/,
  });
  await client.admin.set({ copies: 'majority' });
  await write;
  t.equal(await client.stack('s').top(), 'b');
  t.equal(leader.status().leader, leader.id);
});

t.test('a leader that was elected with too few voters for a write can reduce their number', async (t) => {
  const cluster = await NodeCluster.start(t, 5, { ...FAST_ELECTIONS, electionTimeoutMs: 2000 });
  const leader = await cluster.settled();
  await cluster.meet();
  const first = Client.local(leader, { timeoutMs: 10_000 });
  t.teardown(() => first.close());
  await first.stack('s').push('a');
  await first.admin.set({ copies: 4 });
  const follower = voters.find((id) => id !== leader.id)!;
  await cluster.stop(follower, { transfer: false });
  await cluster.stop(leader.id, { transfer: false });
  const next = await cluster.settled();
  await cluster.until('what it cannot do', () =>
    next.explain().findings.some((f) => f.code === 'READS_WAIT'),
  );
  t.notOk(next[INTERNALS].core.termCommitted);
  const client = Client.local(next, { timeoutMs: 10_000 });
  t.teardown(() => client.close());
  await t.rejects(next.reconfigure({ voters: voters.filter((id) => id !== follower) }, { timeoutMs: 100 }), {
    code: 'TIMEOUT',
    message: /first entry of its term: writes are blocked: .*: cordwood member set --copies majority$/,
  });
  await client.admin.set({ copies: 'majority' });
  t.equal(await client.stack('s').top(), 'a');
  await client.stack('s').push('b');
  t.ok(next.explain().healthy);
});

t.test('a write is stored in two zones', async (t) => {
  const cluster = await NodeCluster.start(t, 4, FAST_ELECTIONS);
  const leader = await cluster.settled();
  await cluster.meet();
  const client = Client.local(leader, { timeoutMs: 10_000 });
  t.teardown(() => client.close());
  const [near, ...far] = voters.slice(0, 4).filter((id) => id !== leader.id);
  const members = [leader.id, near!, ...far].map((id, i) => ({ id, zone: i < 2 ? 'a' : 'b' }));
  await t.rejects(client.admin.set({ zones: 2 }), { code: 'BAD_OPTION', message: /no voter has a zone/ });
  await client.admin.set({ members, copies: 2, zones: 2 });
  t.match(
    (await client.admin.members()).members.find(({ id }) => id === near),
    { zone: 'a' },
  );
  for (const id of far) cluster.gate(id).stall();
  const write = client.stack('s').push('a');
  await cluster.until('the write to wait for a zone', () =>
    leader
      .explain()
      .findings.some(({ message }) => /durable on 2 nodes in 2 zones.*every voter in zone b/.test(message)),
  );
  for (const id of far) cluster.gate(id).resume();
  await write;
});
