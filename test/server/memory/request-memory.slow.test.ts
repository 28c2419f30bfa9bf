// What callers see when the memory of requests is short.
import { setImmediate } from 'node:timers/promises';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client/index.ts';
import type { ServerState } from '../../../lib/server/connections/server-state.ts';
import { RequestMemory } from '../../../lib/server/memory/request-memory.ts';
import { until } from '../../support/until.ts';
import { encode, RespClient } from '../resp/support/resp-client.ts';
import { BinaryClient, pushFrame } from '../support/binary.ts';
import { ask } from '../support/http.ts';
import { serveOneNode } from '../support/serve-one-node.ts';

const MIB = 1 << 20;
const limits = { commandTimeoutMs: 60_000 };
const memoryOf = (server: unknown): RequestMemory => (server as ServerState).memory;

/** Reserves all that reads of this size can get, as slow clients do. Returns a function that gives it back. */
function useUp(memory: RequestMemory, bytes: number): () => void {
  const reservation = memory.reserveForRead({ bytes, isCopy: true });
  reservation.keep(1024 * MIB);
  return reservation.release;
}

t.test('the memory is a share of the limit, unless an option sets it', async (t) => {
  const slowReaders = (memory: RequestMemory): number => {
    for (let count = 0; ; count++) {
      const reservation = memory.reserveForRead({ bytes: 2 * MIB, isCopy: false });
      if (reservation.isWaiting) return count;
      reservation.keep(2 * MIB);
    }
  };
  const sizes = [512 * MIB, 4096 * MIB, Infinity].map((limit) => slowReaders(new RequestMemory({}, limit)));
  t.strictSame(sizes, [12, 96, 96]);
  t.equal(slowReaders(new RequestMemory({ maxTotalOutputBytes: 512 * MIB }, 512 * MIB)), 96);
});

t.test(
  'memory is granted in order, to one oversized result at a time, and separately to pages',
  async (t) => {
    const memory = new RequestMemory({ maxTotalOutputBytes: 256 * MIB });
    const all = [5, 16, 2, 1].map((mib) => memory.reserveForRead({ bytes: mib * MIB, isCopy: false }));
    const granted = (): boolean[] => all.map(({ isGranted }) => isGranted);
    t.strictSame(granted(), [true, false, false, true]);
    all[0]!.release();
    all[0]!.release();
    t.strictSame(granted(), [false, true, false, true]);
    all[1]!.keep(16 * MIB);
    t.strictSame(granted(), [false, true, true, true], 'a slow reader does not delay the next conversion');
    t.ok(memory.reserveForRead({ bytes: 7 * MIB, isCopy: false }).isWaiting, 'nothing was given back twice');
  },
);

t.test('large reads of all protocols wait, and nothing waits behind them', async (t) => {
  const { node, server, port } = await serveOneNode(t, { limits });
  const client = await Client.connect({ addresses: [server.address], timeoutMs: 60_000 });
  t.teardown(() => client.close());
  const value = 'x'.repeat(200_000);
  await client.push('s', value);
  await client.pushMany('popped', [value, value, value]);
  const watch = client.map('m').watch('', { after: await client.map('m').put('first', 0) });
  const change = watch[Symbol.asyncIterator]().next();
  const memory = memoryOf(server);
  const release = useUp(memory, value.length);

  const reads = Promise.all([
    client.top('s'),
    ask(port, '/sTop', { body: 's' }),
    new RespClient(port).say('top s'),
  ]);
  await client.map('m').put('key', value);
  await until('four reads to wait', () => memory.waiting === 4);
  t.equal(await client.size('s'), 1, 'a small read on the same connection');
  t.ok((await client.pop('popped')) === value);
  t.ok((await ask(port, '/sPop', { body: 'popped' })).text === `${value}\n`);
  t.ok((await new RespClient(port).say('LPOP popped')) === `$200000 ${value}`);
  for (const path of ['/healthz', '/readyz']) t.equal((await ask(port, path)).status, 200);
  t.match((await ask(port, '/metrics')).text, /^cordwood_requests_waiting_for_memory\S* 4$/m);
  await until('the finding', () => node.explain().findings.some(({ code }) => code === 'REQUESTS_WAIT'));
  const impatient = await ask(port, '/sTop', { body: 's', headers: { 'x-timeout-ms': '1000' } });
  t.equal(impatient.status, 429, 'an explicit timeout ends the wait');

  release();
  const [binary, http, resp] = await reads;
  t.ok(binary === value && http.text === `${value}\n` && resp === `$200000 ${value}`);
  t.match((await change).value, { key: 'key' });
  t.strictSame(memory.findings, []);
  t.ok(memory.reserveForRead({ bytes: MIB, isCopy: false }).isGranted);
});

t.test('large uploads are paused, and a stalled one gives way to them', async (t) => {
  const { server, port } = await serveOneNode(t, { limits: { ...limits, headersTimeoutMs: 1000 } });
  const { frames } = memoryOf(server);
  frames.count(128 * MIB);
  const taken = frames.wholes.reserve(127 * MIB);
  const stalled = new BinaryClient(port);
  stalled.socket.write(pushFrame(1, 's', 'x'.repeat(500_000)).subarray(0, 100_000));
  await until('its memory', () => frames.wholes.bytes > 127 * MIB);
  const binary = new BinaryClient(port);
  t.teardown(() => binary.destroy());
  binary.socket.write(pushFrame(1, 's', 'x'.repeat(2_000_000)));
  const resp = new RespClient(port).say(encode('push', '--json-value', 's', `"${'x'.repeat(2_000_000)}"`));
  await until('both to wait', () => frames.wholes.waiting.size === 2);
  t.equal(await new RespClient(port).say('push s small'), ':1');
  await stalled.closed;
  taken.release();
  t.strictSame([`:${String((await binary.frame(2)).value)}`, await resp].sort(), [':2', ':3']);
  t.equal(frames.wholes.bytes, 0);
});

t.test('a connection with popped values is not closed for their size', async (t) => {
  const output = { pauseOutputBytes: MIB, maxOutputBytes: 2 * MIB, maxTotalOutputBytes: 2 * MIB };
  const { node, server, port } = await serveOneNode(t, { limits: { ...limits, ...output } });
  const local = Client.local(node, { timeoutMs: 60_000 });
  for (let n = 0; n < 20; n++) await local.push('s', 'x'.repeat(3_000_000));
  const client = new RespClient(port);
  let bytes = 0;
  client.socket.removeAllListeners('data').on('data', (chunk: Buffer) => (bytes += chunk.length));
  client.socket.pause().write('LPOP s\r\n'.repeat(20));
  await until('a full socket', () => memoryOf(server).output.bytes > 2 * MIB || client.socket.destroyed);
  for (let i = 0; i < 20; i++) await local.size('s').then(() => setImmediate());
  t.ok((await local.size('s')) > 0, 'further pops have not started');
  client.socket.resume();
  const wanted = 20 * ('$3000000\r\n\r\n'.length + 3_000_000);
  await until('the replies', () => bytes === wanted || client.socket.destroyed);
  t.equal(bytes, wanted);
});

t.test('a node reports that it is at its limit of connections', async (t) => {
  const { node, port } = await serveOneNode(t, { limits: { maxConnections: 2 } });
  const isFull = (): boolean => node.explain().findings.some(({ code }) => code === 'CONNECTIONS_FULL');
  await new RespClient(port).say('PING');
  t.equal(isFull(), false);
  t.match((await ask(port, '/metrics')).text, /^cordwood_connections_fill_ratio\S* 1$/m);
  await new RespClient(port).say('PING');
  t.equal(isFull(), true);
});
