// A caller may reuse an argument as soon as a call has returned, and owns every value that it receives.
import { copyingStore } from '../../lib/backup/stores/copying-store.ts';
import { builtInMachine, collection, defineMachine, type StandardSchema } from '../../lib/index.ts';
import { startTestNode } from '../../lib/testing/test-node.ts';
import { encodeValue } from '../../protocol/msgpack/msgpack.ts';
import t from '../support/tap.ts';
import { until } from '../support/until.ts';

interface Value {
  bytes: Uint8Array;
}
const fresh = (): Value => ({ bytes: new Uint8Array(100).fill(7) });

/** Overwrites the argument of `call` before its promise settles. */
function reusing<T>(call: (value: Value) => T): T {
  const value = fresh();
  const result = call(value);
  value.bytes.fill(0);
  return result;
}

const part = defineMachine({
  name: 'rows',
  collections: { rows: collection<Value>() },
  commands: {
    set({ rows }, value: Value) {
      rows.set('k', value);
      value.bytes.fill(1);
      rows.get('k')!.bytes.fill(2);
      for (const [, row] of rows.entries()) row.bytes.fill(3);
      return rows.get('k');
    },
  },
  queries: { echo: (_, value: Value) => value },
});
const { client } = await startTestNode({
  machine: builtInMachine({ parts: [part] }),
  after: (close) => t.teardown(close),
});
const map = client.map('m');
const queue = client.queue('q');
const flow = client.workflow('flow', (run) => run.waitFor('event'));
const echo = client.workflow('echo', async (_run, input) => input);
const parent = client.workflow('parent', (run) => reusing((value) => run.child('child', echo, value)));
for (const workflow of [flow, echo, parent]) void workflow.work();
const schema: StandardSchema = {
  '~standard': { version: 1, vendor: 'test', validate: async (value) => ({ value }) },
};

/** Each passes a value to the cluster, and resolves to what has arrived there. */
const ROUND_TRIPS: Record<string, (value: Value) => Promise<unknown>> = {
  send: (value) => client.send(['set', value]),
  sendMany: async (value) => (await client.sendMany([['set', value]]))[0],
  ask: (value) => client.ask(['echo', value]),
  stack: (value) =>
    client
      .stack('s')
      .push(value)
      .then(() => client.stack('s').pop()),
  map: (value) => map.put('put', value).then(() => map.get('put')),
  crdt: (value) =>
    client.merged
      .map('m')
      .put('k', value)
      .then(() => client.merged.map('m').get('k')),
  queue: async (value) => (await queue.job(await queue.push(value)))!.value,
  'asynchronous schema': (value) =>
    client
      .map('m', { schema })
      .put('schema', value)
      .then(() => map.get('schema')),
  async cache(value) {
    const cache = client.cache('c', { ttlMs: 600_000 });
    await cache.set('k', value);
    return cache.get('k');
  },
  async topic() {
    const heard: unknown[] = [];
    const topic = client.topic<Value>('t');
    await topic.subscribe(({ bytes }) => void bytes.fill(9));
    await topic.subscribe((message) => void heard.push(message));
    await reusing((value) => topic.publish(value));
    await until('the message', () => heard.length > 0);
    return heard[0];
  },
  async 'renewal of a kept entry'(value) {
    const kept = await map.keep('kept', value, { ttlMs: 1000 });
    for await (const event of map.watch('kept'))
      if (event.type === 'put') return kept.release().then(() => event.value);
    return undefined;
  },
  async transaction() {
    await client.transaction((tx) => reusing((value) => tx.map('m').put('tx', value)));
    return map.get('tx');
  },
  'workflow input': async (value) => echo.result(await echo.start(value, { id: 'named' })),
  'workflow input in a transaction': async () =>
    echo.result(
      await client.transaction((tx) => reusing((value) => tx.workflow(echo).start(value, { id: 'tx' }))),
    ),
  'input of a child workflow': async () => parent.result(await parent.start(null)),
  async 'workflow event'() {
    const id = await flow.start(null);
    await reusing((value) => flow.send(id, 'event', value));
    return flow.result(id);
  },
};

for (const [name, roundTrip] of Object.entries(ROUND_TRIPS))
  t.test(name, async (t) => {
    const received = await reusing(roundTrip);
    // Later replies reuse the buffers of the connection.
    await client.ask(['echo', new Uint8Array(100_000)]);
    t.strictSame(Buffer.from((received as Value).bytes), Buffer.from(fresh().bytes));
  });

t.test('the renewal of a kept entry without buffers stores the current content of its value', async (t) => {
  const status = { load: 0 };
  const kept = await map.keep('status', status, { ttlMs: 1000 });
  status.load = 5;
  const { revision } = (await map.entry('status')) ?? {};
  for await (const event of map.watch('status', { after: revision })) {
    if (event.type !== 'put') continue;
    t.strictSame(event.value, { load: 5 });
    break;
  }
  await kept.release();
});

t.test('raw commands and queries', async (t) => {
  const bodies = [encodeValue(['set', fresh()]), encodeValue(['echo', fresh()])] as const;
  const pending = [client.command(bodies[0]), client.query(bodies[1])];
  for (const body of bodies) body.fill(0);
  for (const { body } of await Promise.all(pending)) t.strictSame(body, encodeValue(fresh()));
});

t.test('a custom backup store shares no buffer with the node', async (t) => {
  const { bytes } = fresh();
  const { signal } = new AbortController();
  const store = copyingStore({
    put: async (_name, given) => void given.fill(0),
    get: async () => bytes,
    list: async () => ({ names: [], hasMore: false }),
    delete: async () => undefined,
  });
  await store.put('a', bytes, signal);
  const read = await store.get('a', signal);
  bytes.fill(0);
  t.strictSame(read, Buffer.alloc(100, 7));
});

t.test('the ExtData of another copy of msgpack is stored as an extension', async (t) => {
  class ExtData {
    type = 2;
    data = Uint8Array.of(7);
  }
  t.strictSame(encodeValue(new ExtData()), Uint8Array.of(0xd4, 2, 7));
});
