// What consumers of large values see when the memory for popped values is short.
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import type { Reservation } from '../../../lib/server/memory/memory-pool.ts';
import { RequestMemory } from '../../../lib/server/memory/request-memory.ts';
import { until } from '../../support/until.ts';
import { RespClient } from '../resp/support/resp-client.ts';
import { ask } from '../support/http.ts';
import { serveSmallNode } from './support/small-node.ts';

const MIB = 1 << 20;
const large = (n: number): string => String(n).padEnd(300_000, '.');
const isFree = ({ pops }: RequestMemory): boolean =>
  pops.pools.every((pool) => pool.workBytes + pool.waiting.size === 0);

/** Acts as if clients had popped large values from a stack, and had yet to read them. Returns a function that ends that. */
function holdPopped({ pops }: RequestMemory, stack: string): () => void {
  for (let n = 0; n < 4; n++) pops.note(stack, 4 * MIB);
  return pops.keep(64 * MIB).release;
}

t.test('pops of large values wait while clients have yet to read many', async (t) => {
  const { port, client, memory } = await serveSmallNode(t);
  await client.stack('s').pushMany(['a', 'b', 'c', 'd', 'e']);
  await client.stack('h').push('x');
  const release = holdPopped(memory, 's');
  memory.pops.note('h', MIB);
  const [left, leftHttp] = [new RespClient(port), new RespClient(port)];
  left.socket.write('LPOP s\r\n'.repeat(3));
  leftHttp.socket.write('POST /v1/stacks/s/pop HTTP/1.1\r\nHost: localhost\r\n\r\n');
  await until('two pops to wait', () => memory.waiting === 2);
  const leftMs = performance.now();
  left.socket.destroy();
  leftHttp.socket.destroy();
  const resp = new RespClient(port).say('LPOP s', 'LPUSH s later');
  await until('its place', () => memory.waiting === 3);
  const http = ask(port, '/sPop', { body: 'h' });
  await until('a long wait', () => memory.waiting === 4 && performance.now() - leftMs > 1100);
  t.equal(
    await new RespClient(port).say('LPUSH other x', 'LPOP other'),
    ':1 $1 x',
    'other stacks do not wait',
  );
  t.equal(await client.stack('s').size(), 5);
  release();
  t.equal(await resp, '$1 e :5', 'the pipeline keeps its order');
  t.equal((await http).text, 'x\n');
  t.equal(await client.stack('s').size(), 5, 'those who left have popped nothing');
});

t.test('a pop that waits for memory is refused at its timeout, and at a stop', async (t) => {
  const impatient = await serveSmallNode(t, { commandTimeoutMs: 100 });
  const release = holdPopped(impatient.memory, 's');
  await impatient.client.stack('s').push('a');
  const blocking = new RespClient(impatient.port).say('BLPOP s 0');
  await until('the blocking pop to wait', () => impatient.memory.waiting === 1);
  const refusals = Array.from({ length: 50 }, () => new RespClient(impatient.port).say('LPOP s'));
  t.ok((await Promise.all(refusals)).every((reply) => /^-BUSY .*\(not_applied\)$/.test(reply)));
  const next = impatient.memory.pops.turn('s');
  t.ok(next?.isWaiting, 'refusals do not make the values count as small');
  next?.release();
  release();
  t.equal(await blocking, '*2 $1 s $1 a', 'a blocking pop has its own timeout');

  const { node, server, port, client, memory } = await serveSmallNode(t);
  await client.stack('s').push('a');
  t.teardown(holdPopped(memory, 's'));
  const [resp, http] = [new RespClient(port).say('LPOP s'), ask(port, '/sPop', { body: 's' })];
  await until('two pops to wait', () => memory.waiting === 2);
  await server.close();
  t.match(await resp, /^-BUSY .*\(not_applied\)/);
  t.equal((await http).status, 503);
  t.equal(await Client.local(node).stack('s').size(), 1);
});

t.test('few pops start together while values are large, and all while they are small', async (t) => {
  const { pops } = new RequestMemory({}, 512 * MIB);
  const started = (stack: string, storedBytes = 0): number => {
    const turns = Array.from({ length: 1000 }, () => pops.turn(stack, storedBytes));
    const count = turns.filter((turn) => turn?.isWaiting !== true).length;
    for (const turn of turns.toReversed()) turn?.release();
    return count;
  };
  t.equal(started('s', 4 * MIB), 8, 'before any result');
  for (let i = 0; i < 4; i++) pops.note('s', MIB);
  t.strictSame([started('s'), started('other')], [32, 1000]);
  pops.keep(64 * MIB);
  t.strictSame([started('s'), started('other')], [0, 1000]);
  for (let i = 0; i < 32; i++) pops.note('s', 10);
  t.equal(pops.turn('s'), null);
  pops.keep(64 * MIB);
  t.strictSame([started('other', 100_000), started('other', 1000)], [0, 1000]);
});

t.test('the first pops of large values wait over HTTP and RESP, but not in the library', async (t) => {
  const { server, port, client, memory } = await serveSmallNode(t);
  const tenant = await Client.connect({ addresses: [server.address], timeoutMs: 60_000, namespace: 'a' });
  t.teardown(() => tenant.close());
  for (let n = 0; n < 3; n++) await client.stack('s').push(large(n));
  await client.queue('q').push(large(3));
  await client.queue('ranked').push(large(4), { priority: 1 });
  await tenant.stack('t').push(large(5));
  await client.stack('small').push('x');
  const { release } = memory.pops.keep(64 * MIB);
  const post = (path: string): Promise<string> =>
    ask(port, path, { method: 'POST' }).then(({ text }) => text);
  const calls = [
    () => new RespClient(port).say('LPOP s'),
    () => new RespClient(port).say('BLPOP s 0'),
    () => post('/v1/stacks/s/pop?waitMs=60000'),
    () => new RespClient(port).say('queue take q'),
    () => new RespClient(port).say('queue take ranked'),
    () => post('/v1/stacks/t/pop?namespace=a'),
  ];
  const values = [];
  for (const call of calls) {
    values.push(call());
    await until(`${values.length} pops to wait`, () => memory.waiting === values.length);
  }
  t.equal(await new RespClient(port).say('LPOP small'), '$1 x', 'small values do not wait');
  await client.stack('s').push(large(6));
  t.ok((await client.stack('s').pop()) === large(6), 'the library does not wait');
  t.strictSame([await client.stack('s').size(), await tenant.stack('t').size()], [3, 1]);
  release();
  const numbers = (await Promise.all(values)).map((value) => /(\d)\.{299999}/.exec(value)?.[1]);
  t.equal(numbers.toSorted().join(''), '012345');
  await until('the memory to be free', () => isFree(memory));
});

t.test('moves of large values wait like pops, and move each value once', async (t) => {
  const { port, client, memory } = await serveSmallNode(t);
  for (let n = 0; n < 4; n++) await client.stack('s').push(large(n));
  await client.stack('s').move('s');
  const { release } = memory.pops.keep(64 * MIB);
  const post = (query: string): Promise<string> =>
    ask(port, `/v1/stacks/s/move?to=taken${query}`, { method: 'POST' }).then(({ text }) => text);
  const moves = Promise.all([
    new RespClient(port).say('LMOVE s taken LEFT LEFT'),
    new RespClient(port).say('BLMOVE s taken LEFT LEFT 0'),
    post(''),
    post('&waitMs=60000'),
  ]);
  await until(
    'all to wait',
    async () =>
      memory.waiting === 4 ||
      (await client
        .stack('s')
        .size()
        .catch(() => 0)) < 4,
  );
  t.equal(memory.waiting, 4);
  release();
  const numbers = (await moves).map((value) => /(\d)\.{299999}/.exec(value)?.[1]);
  t.equal(numbers.toSorted().join(''), '0123');
  t.equal(await client.stack('taken').size(), 4);
});

t.test('an acknowledgement does not wait behind a take that waits for memory', async (t) => {
  const { port, client, memory } = await serveSmallNode(t);
  const queue = client.queue('q');
  for (const n of [0, 1]) await queue.push(large(n));
  const { id, token } = (await queue.take())!;
  t.teardown(memory.pops.keep(64 * MIB).release);
  const worker = new RespClient(port);
  worker.socket.write('queue take q\r\n');
  await until('the take to wait', () => memory.waiting === 1);
  t.match(await worker.say(`queue ack q ${id} ${token}`), /1\.{299999}.* (\+OK|:1)$/);
});

for (const urgent of ['locks renew leader app', 'DEL taken', 'LTRIM taken 0 0'])
  t.test(`${urgent} does not wait behind several moves that wait for memory`, async (t) => {
    const { port, client, memory } = await serveSmallNode(t);
    for (let n = 0; n < 5; n++) await client.stack('s').push(large(n));
    await client.stack('s').move('s');
    const worker = new RespClient(port);
    await worker.say('locks acquire leader app --ttl 1h', 'LPUSH taken x');
    t.teardown(memory.pops.turn('popped by a crowd', 64 * MIB)!.release);
    const { release } = memory.pops.keep(64 * MIB);
    const moves = [0, 1, 2].map((n) => `LMOVE s own/${n} LEFT LEFT`);
    worker.socket.write([...moves, 'LLEN s', 'no such command', ''].join('\r\n'));
    await until('the first move to wait', () => memory.waiting === 1);
    t.equal(await client.stack('s').size(), 5, 'other commands behind it are no reason to hurry');
    worker.socket.write(`${urgent}\r\nLPOP s\r\nLPOP s\r\n`);
    await until(
      'the pop behind it to wait',
      async () => (await client.stack('s').size()) === 2 && memory.waiting === 1,
    );
    t.equal(await client.stack('s').size(), 2);
    release();
  });

t.test('pops that have skipped the line do not delay those in it', async (t) => {
  const { port, client, memory } = await serveSmallNode(t);
  await client.stack('s').push(large(0));
  const [running, skipping] = [0, 1].map(() => memory.pops.turn('jobs', 64 * MIB)!);
  t.teardown(skipping!.release);
  const bystander = new RespClient(port).say('LPOP s');
  await until('the bystander to wait', () => memory.waiting === 2);
  skipping!.pool.skipLine(skipping!);
  t.strictSame([skipping!.isGranted, memory.waiting], [true, 1], 'the line still has its limit');
  running!.release();
  t.equal(memory.waiting, 0);
  skipping!.release();
  t.ok((await bystander).endsWith(large(0)));
  await until('the memory to be free', () => isFree(memory));
});

t.test('of a crowd of workers, only some skip the line, and the others keep their order', async (t) => {
  const { pops } = new RequestMemory({}, 256 * MIB);
  const turn = (): Reservation => pops.turn('jobs', 4 * MIB)!;
  const running = [turn(), turn(), turn(), turn()];
  const bystander = turn();
  const workers = Array.from({ length: 100 }, turn);
  const granted = (): number => workers.filter(({ isGranted }) => isGranted).length;
  for (const worker of workers) worker.pool.skipLine(worker);
  t.equal(granted(), 2, 'half as many as the line runs');
  running[0]!.release();
  t.strictSame([bystander.isGranted, granted()], [true, 2]);
  pops.keep(64 * MIB);
  running[1]!.release();
  t.equal(granted(), 3, 'the others do not wait for slow clients');
  workers[0]!.release();
  t.ok(workers[3]!.isGranted, 'the end of its work lets the next one skip');
});

for (const protocol of ['RESP', 'HTTP'])
  t.test(`the turn of a pop ends with its conversion, ${protocol}`, async (t) => {
    const { port, client, memory } = await serveSmallNode(t);
    await client.stack('s').push({ text: large(0) });
    const { conversions, pops } = memory;
    const run = conversions.run.bind(conversions);
    const starts: (() => void)[] = [];
    t.intercept(conversions, 'run', {
      value: (steps: Parameters<typeof run>[0]) =>
        new Promise<void>((start) => starts.push(start)).then(() => run(steps)),
    });
    const reply =
      protocol === 'RESP'
        ? new RespClient(port).say('LPOP s')
        : ask(port, '/v1/stacks/s/pop', { method: 'POST' }).then(({ text }) => text);
    await until('the conversion', () => starts.length > 0);
    t.notOk(isFree(memory), 'the pop keeps its turn');
    starts[0]!();
    t.ok((await reply).includes(large(0)));
    await until('the memory to be free', () => pops.pools.every(({ isEmpty }) => isEmpty));
  });

t.test('consumers that were waiting when large values arrived wait for memory, too', async (t) => {
  const { node, port, client, memory } = await serveSmallNode(t);
  await client.stack('s').push('activates moves');
  await client.stack('s').move('taken');
  const post = (path: string): Promise<string> =>
    ask(port, path, { method: 'POST' }).then(({ text }) => text);
  const values = Promise.all([
    new RespClient(port).say('BLPOP s 0'),
    new RespClient(port).say('BLMOVE s taken LEFT LEFT 0'),
    post('/v1/stacks/s/pop?waitMs=60000'),
    new RespClient(port).say('queue take q --wait 1m'),
    post('/v1/queues/q/take?waitMs=60000'),
  ]);
  const small = Promise.all([
    new RespClient(port).say('BLPOP small 0'),
    post('/v1/stacks/small/pop?waitMs=60000'),
  ]);
  await until('all to wait for a value', () => node.metrics().takers === 7);
  t.ok(isFree(memory), 'an idle consumer holds no memory');
  // The takers of a queue are woken before the job is stored, so only earlier jobs tell its size.
  memory.pops.note('q', MIB);
  const { release } = memory.pops.keep(64 * MIB);
  for (const n of [0, 1, 2]) await client.stack('s').push(large(n));
  for (const n of [3, 4]) await client.queue('q').push(large(n));
  await until('all to wait for memory', () => memory.waiting === 5);
  await client.stack('small').pushMany(['x', 'x']);
  t.match(await small, [/\$1 x$/, /"x"/], 'small values do not wait');
  t.equal(await client.stack('s').size(), 3, 'the values are still in the cluster');
  release();
  const numbers = (await values).map((value) => /(\d)\.{299999}/.exec(value)?.[1]);
  t.equal(numbers.toSorted().join(''), '01234');
  await until('the memory to be free', () => isFree(memory));
});

t.test('a woken pop that gets no memory takes nothing', async (t) => {
  const { server, port, client, memory } = await serveSmallNode(t, { commandTimeoutMs: 2000 });
  await client.stack('s').push(large(0));
  t.teardown(holdPopped(memory, 'empty'));
  const poll = (name: string): Promise<unknown[]> =>
    Promise.all([
      new RespClient(port).say(`BLPOP ${name} 0.05`),
      ask(port, `/v1/stacks/${name}/pop?waitMs=50`, {
        method: 'POST',
        headers: { 'x-timeout-ms': '2000' },
      }).then(({ status }) => status),
    ]);
  t.strictSame(await poll('empty'), ['*-1', 204], 'without a value, it needs no memory');
  await client.stack('s').push(large(1));
  t.match(await poll('s'), [/^-BUSY .*\(not_applied\)$/, 429]);
  const [left, stopped] = [new RespClient(port), new RespClient(port)];
  left.socket.write('BLPOP s 0\r\n');
  await until('it to wait', () => memory.waiting === 1);
  left.socket.destroy();
  await until('its wait to end', () => memory.waiting === 0);
  const reply = stopped.say('BLPOP s 0');
  await until('the next one to wait', () => memory.waiting === 1);
  t.equal(await client.stack('s').size(), 2);
  await server.close();
  t.equal(await reply, '', 'as at any stop, its client sends it again');
});

t.test('blocking pops that find the stack emptied by others keep no memory', async (t) => {
  const { port, client, memory } = await serveSmallNode(t);
  for (let n = 0; n < 30; n++) await client.stack('s').push(large(0));
  const { release } = memory.pops.keep(64 * MIB);
  const replies = Promise.all(Array.from({ length: 30 }, () => new RespClient(port).say('BLPOP s 0')));
  await until('all to wait', () => memory.waiting === 30);
  for (let n = 0; n < 30; n++) await client.stack('s').pop();
  release();
  await until('the memory to be free', () => isFree(memory));
  await client.stack('s').pushMany(Array.from({ length: 30 }, () => 'y'));
  t.equal((await replies).filter((reply) => reply === '*2 $1 s $1 y').length, 30);
});
