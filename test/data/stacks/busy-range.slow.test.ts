// @shares-process
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { readRange } from '../../../lib/data/stacks/client/read-range.ts';
import { Stacks } from '../../../lib/data/stacks/operations.ts';
import { SlabStack } from '../../../lib/data/stacks/state/slab-stack.ts';
import { StackStream } from '../../../lib/data/stacks/state/stack-stream.ts';
import { eachPage, itemsOf, runWhole } from '../../../lib/operations/run-operation.ts';
import { run } from '../../bin/support/run-command.ts';
import { RespClient } from '../../server/resp/support/resp-client.ts';
import { ask } from '../../server/support/http.ts';
import { serveOneNode } from '../../server/support/serve-one-node.ts';
import { SimulatedCluster, stacksOnly } from '../../support/cluster/simulated-cluster.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const SIZE = 1200;
const { node, port } = await serveOneNode(t);
const address = `127.0.0.1:${port}`;
const log = Client.local(node, { timeoutMs: 90_000 }).stack<string>('log');
let pushed = 0;
const event = (): string => `event-${pushed++}-`.padEnd(2500, 'x');
await log.pushMany(Array.from({ length: SIZE }, event));

t.test('every interface reads a capped log whole while it is written', async (t) => {
  const redis = new RespClient(port);
  t.teardown(() => redis.socket.destroy());
  const stop = new AbortController();
  const writing = (async () => {
    while (!stop.signal.aborted) await log.push(event(), { maxSize: SIZE, dropOldest: true });
  })();
  const ways: Record<string, () => Promise<unknown>> = {
    'range()': () => log.range(),
    LRANGE: () => redis.say('LRANGE log 0 -1'),
    RESP: () => redis.say('range log'),
    HTTP: async () => (await ask(port, '/v1/stacks/log/range?whole=true')).text,
    command: async () => (await run(['range', 'log', '--addr', address])).stdout,
    nc: async () => (await run(['nc', address], { input: 'range log\n' })).stdout,
  };
  for (const [way, read] of Object.entries(ways)) {
    const text = String(await read().catch(String));
    const numbers = Array.from(text.matchAll(/event-(\d+)-/g), (match) => Number(match[1]));
    const consecutive = numbers.filter((number, i) => number === numbers[0]! - i);
    t.equal(consecutive.length, SIZE, way);
  }
  stop.abort();
  await writing;
});

t.test('without a writer, a range comes in pages, which have a timeout each', async (t) => {
  const client = Client.local(node);
  const asked = { operation: Stacks.range, fields: { name: 'log' } };
  const cursors = t.capture(SlabStack.prototype, 'noteCursor');
  for (const read of [
    () => log.range(),
    async () => itemsOf(Stacks.range, (await runWhole(client, asked, { timeoutMs: 60_000 }))!),
  ]) {
    t.strictSame([(await read()).length, cursors().length], [SIZE, 2]);
  }
  const { stdout } = await run(['range', 'log', '--addr', address]);
  t.strictSame([stdout.trim().split('\n').length, cursors().length], [SIZE, 2], 'the command');
});

t.test('a range too large to be read whole is streamed, and never starts again', async (t) => {
  const client = Client.local(node);
  const stack = client.stack('large');
  for (let i = 0; i < 20; i++) await stack.push('x'.repeat(1_000_000));
  const asked = { operation: Stacks.range, fields: { name: 'large' } };
  let count = 0;
  const read = async (): Promise<void> => {
    for await (const page of eachPage(client, asked, { timeoutMs: 60_000 })) {
      if (count === 0) await stack.trim(1);
      count += itemsOf(Stacks.range, page!).length;
    }
  };
  await t.rejects(read(), { code: 'CONFLICT' });
  t.equal(count, 17);
});

t.test('callers that need small pages still get them', async (t) => {
  const lengthAt = async (query: string): Promise<number> =>
    (JSON.parse((await ask(port, `/v1/stacks/log/range${query}`)).text) as { values: string[] }).values
      .length;
  t.equal(await lengthAt(''), 100);
  t.equal(await lengthAt('?limit=1000'), 418);
  t.equal(await lengthAt('?limit=1100&whole=true'), 1100);
  const frugal = await Client.connect({ addresses: [address], maxResponseBytes: 2 << 20 });
  t.teardown(() => frugal.close());
  t.equal((await frugal.stack('log').range()).length, SIZE);
  t.equal((await readRange(frugal.stackRequests, 'log', 0, -1, undefined, true).next()).value!.length, 418);
});

t.test('HTTP writes a whole range as it writes a page', async (t) => {
  const stack = Client.local(node).stack('mixed');
  await stack.pushMany(['a\n', [], { b: null }, Uint8Array.of(255), 'é'.repeat(200_000)]);
  const textAt = async (query: string): Promise<string> =>
    (await ask(port, `/v1/stacks/mixed/range?${query}`)).text;
  for (const query of ['format=json', 'format=text', 'start=9', 'start=9&format=text'])
    t.ok((await textAt(`${query}&whole=true`)) === (await textAt(query)), query);
  const numbers = [...Array(20_001).keys()];
  await stack.pushMany(numbers.toReversed());
  t.ok(
    (await textAt('stop=20000&whole=true')) === `{"size":20006,"values":[${numbers.join()}],"next":null}\n`,
  );
  t.equal((await ask(port, '/v1/stacks/none/range?whole=true')).status, 404);
});

t.test('a whole range on disk is not copied again for each slab', async (t) => {
  // From this seed on, nodes have a small cache.
  const simulation = new SimulatedCluster({ seed: 500_000_002, nodes: 1, machine: stacksOnly });
  const client = simulation.client();
  const stack = client.stack<string>('cold');
  const values = Array.from({ length: SIZE }, event);
  const copies = t.capture(StackStream.prototype, 'copy', Reflect.get(StackStream.prototype, 'copy'));
  const reading = (async () => {
    for (let i = 0; i < SIZE; i += 20) await stack.pushMany(values.slice(i, i + 20));
    // Only a slow disk interrupts a query.
    let waitedMs = 0;
    const { device } = simulation.leader!.raft![INTERNALS].state.pager.files!;
    Object.defineProperty(device, 'waitedMs', { get: () => (waitedMs += 10), set: () => undefined });
    return (await readRange(client.stackRequests, 'cold', 0, -1, undefined, true).next()).value!;
  })();
  await simulation.settle(reading, 120_000);
  t.ok((await reading).join() === values.toReversed().join());
  t.ok(simulation.leader!.raft![INTERNALS].state.pager.files!.liveBytes > 1 << 20);
  const { length } = copies();
  t.ok(length >= SIZE && length <= 3 * SIZE, `${length} copies`);
});
