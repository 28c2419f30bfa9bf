// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
import { LocalChannel } from '../../../../lib/client/link/local-channel.ts';
import type { RaftNode } from '../../../../lib/built-in/node.ts';
import { encodeAdminRequest } from '../../../../protocol/client/client-codec.ts';
import { Status } from '../../../../protocol/constants.ts';
import { StackOp } from '../../../../lib/data/stacks/operations.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { until } from '../../../support/until.ts';
import { Caller } from '../../support/caller.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { slowClock } from '../../support/slow-clock.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

/** So long a time that no leader is replaced because this process gets little of a core. */
const CALM = { electionTimeoutMs: 600_000 };
const WAIT = { waitMs: 600_000, timeoutMs: 600_000 };

/** A client whose clock is as slow as that of its node. */
class SlowClient extends Client {
  constructor(node: RaftNode) {
    const options = { addresses: ['local:1'], preferLeader: false, timeoutMs: WAIT.timeoutMs };
    super(options, () => new LocalChannel(node), slowClock);
    this.start();
  }
}

function clientOf(node: RaftNode): Client {
  return Client.local(node, { timeoutMs: WAIT.timeoutMs });
}

function pops(node: RaftNode): number {
  return node.metrics().machine['pop_total']!;
}

/** Waits until `count` calls wait at the leader. */
async function waiting(leader: RaftNode, count: number): Promise<void> {
  await until(`${count} to wait`, () => leader.metrics().takers === count);
}

t.test('a hundred waiting clients get one value each, in the order in which they came', async (t) => {
  // A client that needs half a second to send its command counts as gone, and the next one is called.
  const cluster = await NodeCluster.start(t, 3, { ...FAST_ELECTIONS, ...CALM, runtime: slowClock });
  const leader = await cluster.settled();
  const clients = cluster.nodes.map((node) => new SlowClient(node));
  t.teardown(() => Promise.all(clients.map((client) => client.close())));
  const order: number[] = [];
  const taken: Promise<unknown>[] = [];
  for (let i = 0; i < 100; i++) {
    const call = clients[i % 3]!.stack('jobs').pop(WAIT);
    taken.push(call.then((value) => (order.push(i), value)));
    await waiting(leader, i + 1);
  }
  for (let i = 0; i < 100; i++) {
    await clients[0]!.stack('jobs').push(i);
    await until('the next one to have it', () => order.length === i + 1);
  }
  const expected = Array.from({ length: 100 }, (_, i) => i);
  t.strictSame(order, expected);
  t.strictSame(await Promise.all(taken), expected);
  t.equal(pops(leader), 100, 'the log has one pop for each');

  const many = expected.map((i) => clients[i % 3]!.stack('jobs').pop(WAIT));
  await waiting(leader, 100);
  await clients[0]!.stack('jobs').pushMany(expected);
  t.strictSame(new Set(await Promise.all(many)), new Set(expected), 'all values at once');
  t.equal(pops(leader), 200);
});

t.test('if nothing comes, the answer is empty, and a later value stays on the stack', async (t) => {
  const cluster = await NodeCluster.start(t, 1, CALM);
  const leader = await cluster.leader();
  const client = clientOf(leader);
  t.teardown(() => client.close());
  t.equal(await client.stack('none').pop({ waitMs: 20 }), undefined);
  t.equal(await client.stack('none').pop({ waitMs: 0 }), undefined);
  t.equal(pops(leader), 0, 'nothing was written for that');
  await client.stack('none').push(1);
  t.equal(await client.stack('none').size(), 1);
  t.equal(await client.stack('none').pop({ waitMs: 0 }), 1);
  await t.rejects(client.stack('none').pop({ waitMs: -1 }), { code: 'BAD_OPTION' });
  await t.rejects(client.stack('none').popMany(1, WAIT as object), {
    code: 'UNSUPPORTED',
    outcome: 'not_applied',
  });
});

t.test('disconnected clients take nothing', async (t) => {
  const cluster = await NodeCluster.start(t, 3, CALM);
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((node) => node !== leader)!;
  const client = clientOf(leader);
  t.teardown(() => client.close());
  for (const node of [leader, follower]) {
    const gone = clientOf(node);
    const calls = Array.from({ length: 20 }, () =>
      gone
        .stack('jobs')
        .pop(WAIT)
        .catch((error: unknown) => error),
    );
    await waiting(leader, 20);
    const ending = new AbortController();
    const aborted = client.stack('jobs').pop({ ...WAIT, signal: ending.signal });
    await waiting(leader, 21);
    const last = client.stack('jobs').pop(WAIT);
    await waiting(leader, 22);
    ending.abort();
    await t.rejects(aborted, { code: 'ABORTED', outcome: 'not_applied' });
    await gone.close();
    await Promise.all(calls);
    await client.stack('jobs').push('for the last');
    t.equal(await last, 'for the last');
  }
  t.equal(pops(leader), 2);
});

t.test('clients that have vanished delay a value only briefly', async (t) => {
  const cluster = await NodeCluster.start(t, 1, CALM);
  const leader = await cluster.leader();
  const command = encodeValue([StackOp.pop, 'jobs']);
  const silent = new Caller(leader);
  const called = Array.from({ length: 10 }, (_, i) =>
    silent.send((out, id) => {
      encodeAdminRequest(out, id, { op: 'waitToTake', command, waitMs: 60_000, ticket: `${i}` });
    }),
  );
  await waiting(leader, 10);
  const client = clientOf(leader);
  t.teardown(() => client.close());
  const last = client.stack('jobs').pop(WAIT);
  await waiting(leader, 11);
  await client.stack('jobs').push(1);
  t.equal(await last, 1);
  t.match(await Promise.all(called), Array(10).fill({ status: Status.ok, value: { ready: true } }));
});

t.test('a hundred waiting clients continue at the next leader', async (t) => {
  const cluster = await NodeCluster.start(t, 3, CALM);
  const first = await cluster.leader();
  const others = cluster.nodes.filter((node) => node !== first);
  const clients = others.map((node) => clientOf(node));
  t.teardown(() => Promise.all(clients.map((client) => client.close())));
  const taken = Array.from({ length: 100 }, (_, i) => clients[i % 2]!.stack('jobs').pop(WAIT));
  await waiting(first, 100);
  await cluster.stop(first.id);
  await waiting(await cluster.leader(), 100);
  const values = Array.from({ length: 100 }, (_, i) => i);
  for (const i of values) await clients[0]!.stack('jobs').push(i);
  t.strictSame(new Set(await Promise.all(taken)), new Set(values));
  t.equal(await clients[0]!.stack('jobs').size(), 0);
});

t.test('a client that lost the answer to its pop gets the value when it repeats the request', async (t) => {
  const cluster = await NodeCluster.start(t, 1, CALM);
  const leader = await cluster.leader();
  const client = clientOf(leader);
  t.teardown(() => client.close());
  const key = { ...WAIT, idempotencyKey: 'worker 1, job 17' };
  await client.stack('jobs').push('a');
  // Its answer reached nobody.
  await client.stack('jobs').pop({ idempotencyKey: key.idempotencyKey });
  t.equal(await client.stack('jobs').pop(key), 'a', 'at once, though the stack is empty');
  const next = client.stack('jobs').pop({ ...key, idempotencyKey: 'job 18' });
  await waiting(leader, 1);
  // Somebody had asked with this key before there was anything: the wait continues.
  t.equal(await client.stack('jobs').pop({ idempotencyKey: 'job 18' }), undefined);
  await client.stack('jobs').push('b');
  t.equal(await next, 'b');
  t.equal(await client.stack('jobs').pop({ ...key, idempotencyKey: 'job 18' }), 'b');
});

t.test('waiting clients do not keep an idle cluster awake', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { ...FAST_ELECTIONS, restMs: 200 });
  const client = clientOf(await cluster.settled());
  t.teardown(() => client.close());
  await client.stack('jobs').create();
  const taken = client.stack('jobs').pop(WAIT);
  const leader = await until('a silent leader, at which the client waits', () =>
    cluster.nodes.find((node) => node[INTERNALS].core.quiescent && node.metrics().takers === 1),
  );
  t.equal(leader.metrics().saturated, false);
  await client.stack('jobs').push(1);
  t.equal(await taken, 1);
});
