// @shares-process
import t from '../../support/tap.ts';
import { Client, Status } from '../../../lib/client.ts';
import { ClockedClient, FakeRequests } from '../support/fake-requests.ts';
import { expectWarnings } from '../../support/expect-warnings.ts';

expectWarnings(t, 'CORDWOOD_CALLS_DROPPED');

t.test('a client of a node in the same process works', async (t) => {
  const node = new FakeRequests();
  const client = Client.local(node);
  t.equal(await client.stack('a').push('x'), 1);
  t.equal(client.clusterId, 'local');
  t.strictSame(client.leader, { id: 1, address: '' });
  const sizes = await Promise.all(Array.from({ length: 5000 }, (_, i) => client.stack('a').push(i)));
  t.ok(sizes.every((size, i) => size === i + 2));
  t.equal(await client.stack('a').pop(), 4999);
  t.equal(node.cluster.applied.length, 5002);
  await client.close();
  await client.close();
  t.equal(node.listeners, 0);
  t.equal(node.sinks.size, 0, 'the node was told that nobody listens any more');
  t.equal(node.cluster.sessions.size, 0);
});

t.test('a saturated node gets no more requests', async (t) => {
  const node = new FakeRequests();
  await using client = Client.local(node);
  await client.stack('a').create();
  node.saturated = true;
  const calls = Array.from({ length: 100 }, (_, i) => client.stack('a').push('x'.repeat(50_000) + i));
  const timedOut = await client
    .stack('a')
    .push('late', { timeoutMs: 50 })
    .catch((error: unknown) => error);
  t.match(timedOut, { code: 'TIMEOUT' });
  t.equal(node.cluster.applied.length, 1);
  node.makeRoom();
  await Promise.all(calls);
  t.ok(node.cluster.applied.length >= 101);
  const bodies = node.cluster.applied
    .slice(1, 101)
    .map(({ body }) => body.toString('latin1').replace(/^.*x/s, ''));
  t.strictSame(
    bodies,
    Array.from({ length: 100 }, (_, i) => String(i)),
    'in order, and whole',
  );
});

t.test('a saturated node does not keep closed clients in memory', async (t) => {
  const node = new FakeRequests();
  const client = Client.local(node, { session: false });
  await client.stack('a').create();
  node.saturated = true;
  await t.rejects(client.stack('a').push(1, { timeoutMs: 20 }), { code: 'TIMEOUT' });
  t.equal(node.roomWaiters, 1);
  await client.close();
  t.equal(node.roomWaiters, 0);
});

t.test('a local client learns of new leaders, and waiting calls continue', async (t) => {
  await using client = new ClockedClient({ timeoutMs: 60 });
  const node = client.requests;
  const leaders: unknown[] = [];
  client.on('leader', (leader) => leaders.push(leader));
  await client.stack('a').create();
  node.refuseWith = Status.noLeader;
  node.setLeader(null);
  await Promise.all([
    t.rejects(client.stack('a').push(1), { code: 'NO_LEADER', outcome: 'not_applied' }),
    client.pass(100),
  ]);
  const pushing = client.stack('a').push(1, { timeoutMs: 5000 });
  node.refuseWith = 0;
  node.setLeader({ id: 2, address: 'elsewhere:1' });
  t.equal(await pushing, 1);
  t.strictSame(leaders, [{ id: 1, address: '' }, null, { id: 2, address: 'elsewhere:1' }]);
});

t.test('a node that refuses requests for a while does not make its client block the process', async (t) => {
  await using client = new ClockedClient();
  const node = client.requests;
  // The leader's address is a second one that the client can try, and it leads to the same node.
  node.setLeader({ id: 2, address: 'elsewhere:1' });
  await client.stack('a').create();
  let connections = 0;
  client.on('connect', () => {
    if (++connections === 100) node.refuseWith = 0;
  });
  node.refuseWith = Status.shuttingDown;
  await Promise.all([
    t.rejects(client.stack('a').size({ timeoutMs: 100 }), { code: 'SHUTTING_DOWN' }),
    client.pass(140),
  ]);
  t.ok(connections < 100, `${connections} connections`);
  node.refuseWith = 0;
  const [size] = await Promise.all([client.stack('a').size(), client.pass(500)]);
  t.equal(size, 0);
});

t.test('closing completes the commands in flight', async (t) => {
  const node = new FakeRequests();
  const client = Client.local(node);
  await client.stack('a').create();
  const pushing = client.stack('a').push(1);
  await Promise.resolve();
  await client.close();
  t.equal(client.outstanding, 0);
  await t.resolves(pushing);
});

t.test('a node closes its clients with it, and does not keep those closed before', async (t) => {
  const node = new FakeRequests();
  const waiting: (() => void)[] = [];
  node.closed = { then: (onClosed: () => void) => waiting.push(onClosed) } as never;
  const kept = Client.local(node);
  for (let i = 0; i < 10; i++) {
    const client = Client.local(node);
    await client.stack('a').push(i);
    await client.close();
  }
  t.equal(waiting.length, 1, 'a wait for each would keep each');
  node.answers = () => false;
  const pushing = kept.stack('a').push(1);
  await Promise.resolve();
  waiting[0]!();
  await t.rejects(pushing, { code: 'CLOSED' });
  await t.rejects(kept.stack('a').size(), { code: 'CLOSED' });
});

t.test('a node without room for a long time does not count as a dead connection', async (t) => {
  const node = new FakeRequests();
  await using client = Client.local(node, { session: false, stallMs: 20 });
  await client.stack('a').create();
  let connects = 0;
  client.on('connect', () => connects++);
  node.saturated = true;
  const calls = [1, 2, 3].map((i) => client.stack('a').push(i));
  // Many times what a silent connection is given.
  for (let i = 0; i < 3; i++)
    await t.rejects(client.stack('a').size({ timeoutMs: 100 }), { code: 'TIMEOUT' });
  node.makeRoom();
  t.strictSame(await Promise.all(calls), [1, 2, 3]);
  t.equal(connects, 0);
});
