// Large replies: they are converted in slices, wait for memory, keep their order, and survive a stop.
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { ListCursor } from '../../../lib/operations/encoded-list.ts';
import type { ServerState } from '../../../lib/server/connections/server-state.ts';
import { Conversions, type Steps } from '../../../lib/server/conversions/conversions.ts';
import { until } from '../../support/until.ts';
import { encode, RespClient } from '../resp/support/resp-client.ts';
import { ask } from '../support/http.ts';
import { serveOneNode } from '../support/serve-one-node.ts';

const limits = { commandTimeoutMs: 60_000 };
const times = <Item>(count: number, make: (n: number) => Item): Item[] =>
  Array.from({ length: count }, (_, n) => make(n));
const event = (id: number): object => ({ id, at: new Date(1_767_000_000_123 + 1000 * id) });
/** Returns the reply to a range of these values as `RespClient.say` shows it. */
const respOf = (values: unknown[]): string =>
  [
    `*${values.length}`,
    ...values.map((value) => JSON.stringify(value)).map((json) => `$${json.length} ${json}`),
  ].join(' ');

type Test = Pick<typeof t, 'capture'>;

/** Keeps every conversion between its first two slices until `resume` is called. */
function pauseConversions(t: Test): { paused: () => number; resume: () => void } {
  let resume!: () => void;
  const resumed = new Promise<void>((resolve) => (resume = resolve));
  let paused = 0;
  const run = Reflect.get(Conversions.prototype, 'run');
  t.capture(Conversions.prototype, 'run', function (this: Conversions, steps: Steps<unknown>) {
    function* pausing(): Steps<unknown> {
      const first = steps.next();
      paused++;
      yield resumed;
      if (first.done === true) return first.value;
      yield first.value;
      return yield* steps;
    }
    return run.call(this, pausing());
  });
  return { paused: () => paused, resume };
}

const memoryOf = (server: unknown): ServerState['memory'] => (server as ServerState).memory;

t.test('small results are converted at once only up to a total', async (t) => {
  const conversions = new Conversions();
  t.equal(conversions.admitsNow(20_000), false);
  t.equal(times(100, () => conversions.admitsNow(10_000)).filter(Boolean).length, 14);
  await until('the next iteration', () => conversions.admitsNow(10_000));
});

t.test('parallel reads wait for memory, and each gets its answer', async (t) => {
  const { node, server, port } = await serveOneNode(t, {
    limits: { ...limits, maxTotalOutputBytes: 16 << 20 },
  });
  const events = times(20_000, event);
  await Client.local(node).stack('s').pushMany(events.toReversed());
  const { paused, resume } = pauseConversions(t);
  const clients = times(4, () => new RespClient(port));
  const resp = clients.map((client, n) => client.say(n % 2 === 0 ? 'LRANGE s 0 -1' : 'range s'));
  const http = times(3, () => ask(port, '/v1/stacks/s/range?whole=true'));
  await until('six reads to wait', () => memoryOf(server).waiting === 6 && paused() > 0);
  t.equal(paused(), 1);
  t.equal(
    await new RespClient(port).say('LRANGE s 0 1'),
    respOf(events.slice(0, 2)),
    'a small read does not wait',
  );
  clients[3]!.socket.destroy();
  resume();
  for (const reply of await Promise.all(resp.slice(0, 3))) t.ok(reply === respOf(events));
  for (const { text } of await Promise.all(http))
    t.ok(text === `${JSON.stringify({ size: events.length, values: events, next: null })}\n`);
  t.ok(
    (await clients[0]!.say('LRANGE s 0 -1')) === respOf(events),
    'the read that was abandoned holds no memory',
  );
});

t.test(
  'replies in a pipeline keep their order, and never show an older state than the one before',
  async (t) => {
    const { node, port } = await serveOneNode(t, { limits });
    const stack = Client.local(node).stack('s');
    const events = times(900, (id) => ({ ...event(id), text: 'x'.repeat(1000) }));
    await stack.pushMany(events.toReversed());
    const { paused, resume } = pauseConversions(t);
    const client = new RespClient(port);
    // After a small result, ranges of few values start together.
    await client.say('LRANGE s 0 0');
    const replies = client.say(
      'LRANGE s 0 999',
      'LRANGE s 0 999',
      'PING',
      'size s',
      'LRANGE s 0 0',
      'LPOP s 2',
      'LLEN s',
    );
    await until('the first conversion', () => paused() > 0);
    await stack.push(7);
    resume();
    const wanted = [
      respOf(events),
      respOf([7, ...events]),
      '+PONG :901',
      respOf([7]),
      respOf([7, events[0]]),
      ':899',
    ];
    t.ok((await replies) === wanted.join(' '));
  },
);

t.test('a pipeline of large reads proceeds only as fast as its client reads', async (t) => {
  const output = { pauseOutputBytes: 1 << 20, maxOutputBytes: 4 << 20 };
  const { node, server, port } = await serveOneNode(t, { limits: { ...limits, ...output } });
  await Client.local(node)
    .stack('s')
    .pushMany(times(1000, () => 'x'.repeat(1000)));
  const client = new RespClient(port);
  let bytes = 0;
  client.socket.removeAllListeners('data').on('data', (chunk: Buffer) => (bytes += chunk.length));
  client.socket.pause().write(Buffer.concat(times(100, () => encode('LRANGE', 's', '0', '999'))));
  await until('a full socket', () => memoryOf(server).output.bytes > 1 << 20);
  // Each of these takes an iteration of the event loop, in which another reply could be converted.
  for (let i = 0; i < 50; i++) await Client.local(node).stack('s').size();
  client.socket.resume();
  const wanted = 100 * ('*1000\r\n'.length + 1000 * ('$1000\r\n\r\n'.length + 1000));
  await until('the replies', () => bytes === wanted || client.socket.destroyed);
  t.equal(bytes, wanted);
});

t.test('a range past the limit is refused from its first answer, without any conversion', async (t) => {
  const { node, port } = await serveOneNode(t, { limits });
  const local = Client.local(node, { timeoutMs: 60_000 });
  await local.stack('many').pushMany(times(1_100_000, () => 0));
  await local.stack('escapes').pushMany(times(300, () => ['\0'.repeat(10_000)]));
  const slices = t.capture(
    ListCursor.prototype,
    'writeSlice',
    Reflect.get(ListCursor.prototype, 'writeSlice'),
  );
  const queries = t.capture(StackMachine.prototype, 'query', Reflect.get(StackMachine.prototype, 'query'));
  const client = new RespClient(port);
  t.match(await client.say('LRANGE many 0 -1'), /^-TOO_LARGE the range needs more than 16 MiB/);
  t.match(await client.say('range many'), /^-TOO_LARGE the list is larger than 16 MiB/);
  t.strictSame([queries().length, slices().length], [2, 0]);
  t.equal(await client.say('range many --limit 2'), '*2 $1 0 $1 0');
  t.match(
    await client.say('range escapes'),
    /^-TOO_LARGE the list is larger/,
    'its limit applies to the JSON',
  );
});

t.test('a list of several pages has all its records', async (t) => {
  const { node, port } = await serveOneNode(t, { limits });
  const names = times(2500, (n) => `s${1000 + n}`);
  await Client.local(node, { timeoutMs: 60_000 }).pushMany(names.map((name) => [name, 1] as const));
  const wanted = names.map((name) => `*4 $4 name $5 ${name} $4 size :1`);
  t.ok((await new RespClient(port).say('list', 'PING')) === `*2500 ${wanted.join(' ')} +PONG`);
});

t.test('a repeated read that has grown to several pages does not wait for its own memory', async (t) => {
  const { node, server, port } = await serveOneNode(t, { limits });
  const local = Client.local(node, { timeoutMs: 60_000 });
  const large = 'y'.repeat(2_000_000);
  await local.map('m').put('a', large);
  const memory = memoryOf(server);
  const whole = { kind: 'read', bytes: 15_000_000, isCopy: false } as const;
  const { release } = memory.reserve(whole)!;
  const list = new RespClient(port).say('map list m --values');
  await until('the list to wait', () => memory.waiting === 1);
  const next = memory.reserve(whole)!;
  await local.map('m').put('b', large);
  release();
  t.match((await list).slice(0, 3), '*2 ');
  await next.settled();
  next.release();
});

for (const range of ['0 -1', '0 999'])
  t.test(`a pipeline of large ranges ${range} begins with one read`, async (t) => {
    const { node, port } = await serveOneNode(t, { limits });
    await Client.local(node)
      .stack('s')
      .pushMany(times(500, () => 'x'.repeat(1000)));
    const { paused, resume } = pauseConversions(t);
    const queries = t.capture(StackMachine.prototype, 'query', Reflect.get(StackMachine.prototype, 'query'));
    const replies = new RespClient(port).say(...times(8, () => `LRANGE s ${range}`));
    await until('the first conversion', () => paused() > 0);
    t.equal(queries.calls.length, 1);
    resume();
    await replies;
    t.equal(queries.calls.length, 8);
  });

t.test('pipelined pops with a count wait for the reply to the previous one', async (t) => {
  const { node, port } = await serveOneNode(t, { limits });
  const stack = Client.local(node).stack('s');
  await stack.pushMany(times(900, () => 'x'.repeat(1000)));
  const { paused, resume } = pauseConversions(t);
  const replies = new RespClient(port).say(...times(8, () => 'LPOP s 100'));
  await until('the first conversion', () => paused() > 0);
  t.equal(await stack.size(), 800);
  resume();
  await replies;
  t.equal(await stack.size(), 100);
});

t.test('a closing server waits for a client that reads its popped values late', async (t) => {
  const { node, server, port } = await serveOneNode(t, { limits });
  const local = Client.local(node, { timeoutMs: 60_000 });
  for (let i = 0; i < 5; i++) await local.stack('s').pushMany(times(3000, () => 'x'.repeat(1000)));
  const client = new RespClient(port);
  let bytes = 0;
  client.socket.removeAllListeners('data').on('data', (chunk: Buffer) => (bytes += chunk.length));
  client.socket.pause().write(encode('LPOP', 's', '15000'));
  const { sockets } = server as unknown as { sockets: { hasUnsentOutput: boolean } };
  await until('a full socket', () => sockets.hasUnsentOutput);
  const prototype = Object.getPrototypeOf(sockets) as object;
  // The server asks only when its usual grace period is over.
  Object.defineProperty(sockets, 'hasUnsentOutput', {
    get: (): unknown => {
      client.socket.resume();
      return Reflect.get(prototype, 'hasUnsentOutput', sockets);
    },
  });
  await server.close();
  client.socket.resume();
  await until('the end of the connection', () => client.socket.destroyed);
  t.ok(bytes >= '*15000\r\n'.length + 15_000 * ('$1000\r\n\r\n'.length + 1000));
});

t.test('the node answers others between the slices of a reply', async (t) => {
  const { node, port } = await serveOneNode(t, { limits });
  const events = times(100_000, event);
  await Client.local(node, { timeoutMs: 60_000 }).stack('s').pushMany(events);
  const slices = t.capture(
    ListCursor.prototype,
    'writeSlice',
    Reflect.get(ListCursor.prototype, 'writeSlice'),
  );
  for (const read of [
    () => new RespClient(port).say('LRANGE s 0 -1'),
    () => ask(port, '/v1/stacks/s/range?whole=true'),
    () => ask(port, '/v1/stacks/s/range?whole=true&format=text'),
  ]) {
    const counts: number[] = [];
    const counting = setInterval(() => counts.push(slices().length), 0);
    await read();
    clearInterval(counting);
    t.ok(counts.filter((count) => count > 0).length > 1, 'timers ran during the conversion');
  }
});
