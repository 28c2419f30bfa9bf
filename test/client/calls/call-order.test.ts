// A client's reads and writes of one name keep their order, and other calls do not wait.
import t from '../../support/tap.ts';
import type { Client } from '../../../lib/client.ts';
import { call } from '../../../lib/client/part-calls.ts';
import { Maps } from '../../../lib/data/maps/operations.ts';
import { Kind } from '../../../protocol/constants.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';
import { expectWarnings } from '../../support/expect-warnings.ts';
import { ClockedClient } from '../support/fake-requests.ts';

expectWarnings(t, 'CORDWOOD_CALLS_DROPPED');

t.test('calls that are not awaited take effect in their order, on any node', async (t) => {
  const cluster = await SimulatedCluster.start();
  for (const { id } of cluster.nodes) {
    const client = cluster.clientAt(id);
    const [stack, other, map] = [client.stack(`s${id}`), client.stack(`o${id}`), client.map(`m${id}`)];
    const [counter, queue] = [client.counter(`c${id}`), client.queue(`q${id}`)];
    const results = (...calls: Promise<unknown>[]): Promise<unknown[]> => cluster.settle(Promise.all(calls));
    t.equal((await results(stack.push('a'), stack.top()))[1], 'a');
    t.equal((await results(stack.move(other.name), other.top()))[1], 'a');
    t.equal((await results(map.put('k', 1), map.get('k')))[1], 1);
    t.equal((await results(map.put('j', 1), map.count()))[1], 2);
    t.equal((await results(map.get('k'), map.delete('k')))[0], 1);
    t.equal((await results(map.count(), map.delete('j')))[0], 1);
    t.equal((await results(map.transact({ changes: [{ key: 'k', value: 2 }] }), map.get('k')))[1], 2);
    t.equal((await results(counter.add(3, { idempotencyKey: `${id}` }), counter.get()))[1], 3);
    t.match((await results(queue.push(1), queue.status()))[1], { waiting: 1 });
    t.match((await results(client.map('new').put(`${id}`, 1), client.maps('new').next()))[1], {
      value: { size: id },
    });
    const put = map.put('t', 'new');
    const reading = client.transaction(async (tx) => [
      await tx.map(map.name).get('other'),
      await tx.map(map.name).get('t'),
    ]);
    t.strictSame((await results(put, reading))[1], [undefined, 'new']);
  }
});

t.test('a read sees the earlier writes through a change of leader', async (t) => {
  const cluster = await SimulatedCluster.start();
  const counter = cluster.client({ timeoutMs: 30_000 }).counter('c');
  await cluster.settle(counter.add(0));
  const pairs = Array.from({ length: 200 }, () => Promise.all([counter.add(), counter.get()]));
  cluster.leader!.crash(false);
  const results = await cluster.settle(Promise.all(pairs));
  t.strictSame(
    results.filter(([sum, read]) => read < sum),
    [],
  );
});

t.test('a pop that waits holds back neither reads nor pushes', async (t) => {
  const cluster = await SimulatedCluster.start();
  const stack = cluster.client().stack('s');
  await cluster.settle(stack.create());
  const popped = stack.pop({ waitMs: 600_000 });
  t.equal(await cluster.settle(stack.size()), 0);
  await cluster.settle(stack.push('a'));
  t.equal(await cluster.settle(popped), 'a');
});

/** A client whose node answers only sessions. `sent` tells which of the calls, each with a text of its own, have left. */
async function unanswered(): Promise<{ client: ClockedClient; sent: (text: string) => Promise<number> }> {
  const client = new ClockedClient({ stallMs: 600_000 });
  client.requests.answers = ({ kind }) => kind !== Kind.command && kind !== Kind.query;
  t.teardown(() => client.close());
  const sent = async (text: string): Promise<number> => {
    await client.pass(50);
    return client.requests.frames.filter(({ body }) => body.includes(text)).length;
  };
  return { client, sent };
}

type Call = (client: Client) => Promise<unknown>;
const ignore = (): void => undefined;
const put: Call = (client) => client.map('name').put('key', 1);
const get: Call = (client) => client.map('name').get('key');

t.test('which call waits for which', async (t) => {
  const cases: Record<string, readonly [first: Call, second: Call, waits: boolean]> = {
    'a read, for a write of its key': [put, get, true],
    'a write, for a read of its key': [get, put, true],
    'a read of a name, for a write of a key': [put, (client) => client.map('name').count(), true],
    'a query of the program, for any write': [put, (client) => client.ask(['name']), true],
    'a read, for another key': [put, (client) => client.map('name').get('other'), false],
    'a write, for another key': [get, (client) => client.map('name').put('other', 1), false],
    'a read, for another data type': [put, (client) => client.counter('name').get(), false],
    'a local read': [put, (client) => client.map('name').get('key', { level: 'local' }), false],
    'a bounded read': [put, (client) => client.map('name').get('key', { level: 'bounded' }), false],
    'a command, for a query that may wait for it': [(c) => c.ask([30, 'name', 'key']), put, false],
    'a write, for a query that waits for a change': [
      (client) =>
        call(client.partCalls, Maps.changes, { name: 'name', position: 1, waitMs: 1000 }, undefined),
      put,
      false,
    ],
  };
  for (const [name, [first, second, waits]] of Object.entries(cases)) {
    const { client, sent } = await unanswered();
    for (const make of [first, second]) make(client).catch(ignore);
    t.equal(await sent('name'), waits ? 1 : 2, name);
  }
});

t.test('the clients of a server do not wait', async (t) => {
  const { client, sent } = await unanswered();
  client.serveConnections();
  for (const make of [get, put, get]) make(client).catch(ignore);
  t.equal(await sent('name'), 3);
});

t.test('a write does not wait for a slow read of another name', async (t) => {
  const { client, sent } = await unanswered();
  client.requests.answers = ({ body }) => !body.includes('slow');
  // The reads share a batch.
  for (const name of ['first', 'slow', 'name']) client.map(name).get('key').catch(ignore);
  put(client).catch(ignore);
  t.equal(await sent('name'), 2);
});

t.test('a read that had to wait holds no write back', async (t) => {
  const { client, sent } = await unanswered();
  for (const make of [put, get, put]) make(client).catch(ignore);
  await sent('');
  t.equal(client.requests.frames.filter(({ kind }) => kind === Kind.command).length, 2);
});

t.test('a renewal overtakes a write that waits', async (t) => {
  const { client, sent } = await unanswered();
  for (const make of [get, put]) make(client).catch(ignore);
  client.send([41, 'lease', 'owner', 1000], { isUnordered: true }).catch(ignore);
  t.strictSame([await sent('name'), await sent('lease')], [1, 1]);
});

for (const [kind, first, second] of [
  ['read', 'put', 'get'],
  ['write', 'get', 'put'],
] as const) {
  const make = (client: Client, method: 'get' | 'put', options?: object): Promise<unknown> =>
    method === 'get' ? client.map('name').get('key', options) : client.map('name').put('key', 1, options);

  t.test(`a ${kind} that waits can time out, be aborted, and outlive the earlier call`, async (t) => {
    const { client, sent } = await unanswered();
    const [earlier, own] = [new AbortController(), new AbortController()];
    make(client, first, { signal: earlier.signal }).catch(ignore);
    const ended = [
      t.rejects(make(client, second, { timeoutMs: 100 }), {
        code: 'TIMEOUT',
        outcome: 'not_applied',
        message: /waited for an earlier/,
      }),
      t.rejects(make(client, second, { signal: own.signal }), { code: 'ABORTED', outcome: 'not_applied' }),
    ];
    make(client, second).catch(ignore);
    own.abort();
    await client.pass(300);
    await Promise.all(ended);
    t.strictSame([await sent('name'), client.outstanding], [1, 2]);
    earlier.abort();
    t.equal(await sent('name'), 2);
  });
}

t.test('a close ends the reads and transactions that wait', async (t) => {
  const { client, sent } = await unanswered();
  put(client).catch(ignore);
  const waiting = [get(client), client.transaction((tx) => tx.map('name').get('key'))];
  const ended = waiting.map((one) => t.rejects(one, { code: 'CLOSED', outcome: 'not_applied' }));
  await sent('');
  await client.close();
  await client.pass(50);
  await Promise.all(ended);
  t.equal(client.outstanding, 0);
});

t.test('a write stays known while those of many other keys come and go', async (t) => {
  const { client, sent } = await unanswered();
  client.requests.answers = ({ body }) => !body.includes('name');
  client.map('name').put('key', 1, { timeoutMs: 600_000 }).catch(ignore);
  for (let round = 0; round < 10; round++) {
    for (let i = 0; i < 2000; i++) client.map('many').put(`${round}-${i}`, 1).catch(ignore);
    client.map('few').get('key').catch(ignore);
    await client.pass(50);
  }
  get(client).catch(ignore);
  t.equal(await sent('name'), 1);
});
