// What consumers of large values see when the memory for popped values is short.
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client/index.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { RequestMemory } from '../../../lib/server/memory/request-memory.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeCommand } from '../../../protocol/client/client-codec.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { until } from '../../support/until.ts';
import { RespClient } from '../resp/support/resp-client.ts';
import { BinaryClient } from '../support/binary.ts';
import { ask } from '../support/http.ts';
import { serveSmallNode } from './support/small-node.ts';

const MIB = 1 << 20;
const large = (n: number): string => String(n).padEnd(300_000, '.');
const fillLibraryShare = ({ pops }: RequestMemory): (() => void) => pops.ofLibrary.keep(64 * MIB).release;
const isFree = ({ pops }: RequestMemory): boolean =>
  pops.pools.every((pool) => pool.workBytes + pool.waiting.size === 0);

/** Acts as if clients had popped large values from a stack, and had yet to read them. Returns a function that ends that. */
function holdPopped({ pops }: RequestMemory, stack: string): () => void {
  for (let n = 0; n < 4; n++) pops.note(stack, 4 * MIB);
  return pops.keep(64 * MIB).release;
}

t.test('pops of large values wait while clients have yet to read many', async (t) => {
  const { port, client, memory } = await serveSmallNode(t);
  await client.pushMany('s', ['a', 'b', 'c', 'd', 'e']);
  await client.push('h', 'x');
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
  t.equal(await client.size('s'), 5);
  release();
  t.equal(await resp, '$1 e :5', 'the pipeline keeps its order');
  t.equal((await http).text, 'x\n');
  t.equal(await client.size('s'), 5, 'those who left have popped nothing');
});

t.test('a pop that waits for memory is refused at its timeout, and at a stop', async (t) => {
  const impatient = await serveSmallNode(t, { commandTimeoutMs: 100 });
  const release = holdPopped(impatient.memory, 's');
  const blocking = new RespClient(impatient.port).say('BLPOP s 0');
  await until('the blocking pop to wait', () => impatient.memory.waiting === 1);
  const refusals = Array.from({ length: 50 }, () => new RespClient(impatient.port).say('LPOP s'));
  t.ok((await Promise.all(refusals)).every((reply) => /^-BUSY .*\(not_applied\)$/.test(reply)));
  t.ok(impatient.memory.pops.turn('s', false)?.isWaiting, 'refusals do not make the values count as small');
  release();
  await impatient.client.push('s', 'a');
  t.equal(await blocking, '*2 $1 s $1 a', 'a blocking pop has its own timeout');

  const { node, server, port, client, memory } = await serveSmallNode(t);
  await client.push('s', 'a');
  holdPopped(memory, 's');
  const [resp, http] = [new RespClient(port).say('LPOP s'), ask(port, '/sPop', { body: 's' })];
  await until('two pops to wait', () => memory.waiting === 2);
  await server.close();
  t.match(await resp, /^-BUSY .*\(not_applied\)/);
  t.equal((await http).status, 503);
  t.equal(await Client.local(node).size('s'), 1);
});

t.test('few pops start together while values are large, and all while they are small', async (t) => {
  const { pops } = new RequestMemory({}, 512 * MIB);
  const started = (stack: string, waits = false, storedBytes = 0): number => {
    const turns = Array.from({ length: 1000 }, () => pops.turn(stack, waits, () => storedBytes));
    const count = turns.filter((turn) => turn?.isWaiting !== true).length;
    for (const turn of turns.toReversed()) turn?.release();
    return count;
  };
  t.strictSame([started('s', false, 4 * MIB), started('s', true, 4 * MIB)], [8, 8], 'before any result');
  for (let i = 0; i < 4; i++) pops.note('s', MIB);
  t.strictSame([started('s'), started('other'), started('s', true)], [32, 1000, 1000]);
  pops.keep(64 * MIB);
  t.strictSame([started('s'), started('other'), started('s', true)], [0, 1000, 0]);
  for (let i = 0; i < 32; i++) pops.note('s', 10);
  t.equal(pops.turn('s', false), null);
  pops.keep(64 * MIB);
  t.equal(started('other'), 0);
});

t.test('the first pops of large values wait in all protocols', async (t) => {
  const { server, port, client, memory } = await serveSmallNode(t);
  const connect = async (namespace?: string): Promise<Client> => {
    const other = await Client.connect({ addresses: [server.address], timeoutMs: 60_000, namespace });
    t.teardown(() => other.close());
    return other;
  };
  const [popper, worker, ranked, tenant] = [
    await connect(),
    await connect(),
    await connect(),
    await connect('a'),
  ];
  for (let n = 0; n < 4; n++) await client.push('s', large(n));
  await client.queue('q').push(large(4));
  await client.queue('ranked').push(large(5), { priority: 1 });
  for (const n of [6, 7]) await tenant.push('t', large(n));
  await client.push('small', 'x');
  const releases = [memory.pops.keep(64 * MIB).release, fillLibraryShare(memory)];
  const calls = [
    () => popper.pop('s'),
    () => new RespClient(port).say('LPOP s'),
    () => new RespClient(port).say('BLPOP s 0'),
    () => ask(port, '/v1/stacks/s/pop?waitMs=60000', { method: 'POST' }).then(({ text }) => text),
    () =>
      worker
        .queue('q')
        .take()
        .then((job) => job!.value),
    () =>
      ranked
        .queue('ranked')
        .take()
        .then((job) => job!.value),
    () => tenant.pop('t'),
    () => ask(port, '/v1/stacks/t/pop?namespace=a', { method: 'POST' }).then(({ text }) => text),
  ];
  const values = [];
  for (const call of calls) {
    values.push(call());
    await until(`${values.length} pops to wait`, () => memory.waiting === values.length);
  }
  t.equal(await client.pop('small'), 'x', 'small values do not wait');
  t.strictSame([await client.size('s'), await tenant.size('t')], [4, 2]);
  for (const release of releases) release();
  const numbers = (await Promise.all(values)).map((value) => /(\d)\.{299999}/.exec(String(value))?.[1]);
  t.equal(numbers.toSorted().join(''), '01234567');
  await until('the memory to be free', () => isFree(memory));
});

t.test('a pop of the library that finds no memory does not run, and keeps the order of writes', async (t) => {
  const { node, client, memory } = await serveSmallNode(t);
  for (let n = 0; n < 3; n++) await client.push('s', large(n));
  t.ok((await client.pop('s', { idempotencyKey: 'k' })) === large(2));
  const release = fillLibraryShare(memory);
  t.ok((await client.pop('s', { idempotencyKey: 'k' })) === large(2), 'a repeat gets its value');
  await t.rejects(client.pop('s', { timeoutMs: 2000 }), { code: 'BUSY', outcome: 'not_applied' });
  const pipeline = Promise.all([
    client.push('s', large(3)),
    client.pop('s'),
    client.pop('s'),
    client.push('s', large(4)),
  ]);
  await until('the push', async () => (await Client.local(node).size('s')) === 3);
  release();
  const [size, first, second, lastSize] = await pipeline;
  t.strictSame([size, first === large(3), second === large(1), lastSize], [3, true, true, 2]);
});

t.test('a client renews its leases while its pop is refused', async (t) => {
  const { client, memory } = await serveSmallNode(t);
  await client.push('s', large(0));
  await client.queue('q').push('job');
  const job = (await client.queue('q').take())!;
  const release = fillLibraryShare(memory);
  const popped = client.pop('s');
  await until('the refusal', () => memory.waiting === 1);
  await client.size('s');
  await job.extend();
  t.equal(await client.size('s'), 1, 'the pop is still waiting');
  release();
  t.ok((await popped) === large(0));
});

t.test('popped values count until they have been sent, and only ordered pops are refused', async (t) => {
  const { port, client, memory } = await serveSmallNode(t);
  const { ofLibrary } = memory.pops;
  for (let n = 0; n < 2; n++) await client.push('s', 'x'.repeat(3_000_000));
  const nearlyAll = ofLibrary.keep(63 * MIB);
  const wasFull: boolean[] = [];
  const keep = ofLibrary.keep.bind(ofLibrary);
  ofLibrary.keep = (bytes) => {
    const reservation = keep(bytes);
    wasFull.push(ofLibrary.isFull);
    return reservation;
  };
  await client.pop('s');
  t.strictSame(wasFull, [true, true], 'first its estimate, and then the value');
  await until('them to count no longer', () => !ofLibrary.isFull);
  nearlyAll.keep(64 * MIB);
  const pop = new ByteWriter();
  encodeCommand(pop, 1, 0, 0, 0, encodeValue([StackOp.pop, 's']));
  const consumer = new BinaryClient(port);
  t.teardown(() => consumer.destroy());
  consumer.socket.write(pop.take());
  t.equal(String((await consumer.frame(2)).value).length, 3_000_000);
});

t.test('blocking pops that find the stack emptied by others keep no memory', async (t) => {
  const { port, client, memory } = await serveSmallNode(t);
  await client.push('s', 'x'.repeat(3_000_000));
  const { release } = memory.pops.keep(64 * MIB);
  const consumers = Array.from({ length: 30 }, () => new RespClient(port));
  const replies = Promise.all(consumers.map((consumer) => consumer.say('BLPOP s 0')));
  await until('all to wait', () => memory.waiting === 30);
  release();
  await until('the memory to be free', () => isFree(memory));
  await client.pushMany(
    's',
    Array.from({ length: 29 }, () => 'y'),
  );
  t.equal((await replies).filter((reply) => reply === '*2 $1 s $1 y').length, 29);
});
