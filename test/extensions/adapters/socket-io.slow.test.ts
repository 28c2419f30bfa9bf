// @shares-process
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Server, type Socket } from 'socket.io';
import { io } from 'socket.io-client';
import t from '../../support/tap.ts';
import { createAdapter, type SocketAdapterOptions } from '../../../lib/extensions/adapters/socket-io.ts';
import { builtInMachine, Client, CordwoodError } from '../../../lib/index.ts';
import { startTestNode } from '../../../lib/testing.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { pause, until } from '../../support/until.ts';

const { node, client } = await startTestNode({ after: (close) => t.teardown(close) });

/** Starts a server with one socket. */
async function replica(
  own = Client.local(node),
  silenceMs?: number,
  options: SocketAdapterOptions = {},
): Promise<{
  own: Client;
  server: Server;
  socket: Socket;
  heard: unknown[][];
  errors: unknown[];
}> {
  const http = createServer().listen(0, '127.0.0.1');
  await once(http, 'listening');
  const [heard, errors] = [[] as unknown[][], [] as unknown[]];
  const server = new Server(http, {
    adapter: createAdapter(own, { ...options, silenceMs, onError: (error) => errors.push(error) }),
  });
  const browser = io(`http://127.0.0.1:${(http.address() as AddressInfo).port}`, {
    transports: ['websocket'],
  });
  browser.onAny((...event: unknown[]) => heard.push(event));
  browser.on('echo', (value: unknown, answer: (value: unknown) => void) => answer(value));
  t.teardown(async () => {
    browser.close();
    await server.close();
  });
  return {
    own,
    server,
    heard,
    errors,
    socket: await new Promise((resolve) => server.on('connection', resolve)),
  };
}

const [here, there, doomed] = await Promise.all([replica(), replica(), replica()]);
const members = client.map('socket.io:#/');
await until('all servers to be listed', async () => (await members.count()) === 3);

t.test('events keep their order, and carry whatever Socket.IO can send', async (t) => {
  here.server.socketsJoin('game');
  here.server.to('game').emit('over');
  here.server.socketsLeave('game');
  here.server.to('game').emit('nobody');
  here.socket.emit('direct');
  here.server.emit(
    'odd',
    new ArrayBuffer(2),
    { in: [Buffer.of(7)], error: new Error('no') },
    '\ud83d',
    new Date(0),
  );
  await until('the last event', () => [here, there].every(({ heard }) => heard.at(-1)?.[0] === 'odd'));
  const odd = ['odd', Buffer.alloc(2), { in: [Buffer.of(7)], error: {} }, '\ud83d', new Date(0).toJSON()];
  t.strictSame(here.heard, [['over'], ['direct'], odd]);
  t.strictSame(there.heard, [['over'], odd]);
});

t.test('an event that is too large is reported, and holds up no other', async (t) => {
  here.server.to('nobody').emit('large', 'x'.repeat(5_000_000));
  here.server.emit('small');
  await until('the next event', () => there.heard.at(-1)?.[0] === 'small');
  t.match(here.errors.splice(0), [{ code: 'TOO_LARGE' }]);
});

t.test('requests are answered by all servers', async (t) => {
  t.strictSame(
    await here.server.timeout(10_000).emitWithAck('echo', Buffer.of(1)),
    Array(3).fill(Buffer.of(1)),
  );
  t.equal((await here.server.fetchSockets()).length, 3);
  for (const { server } of [there, doomed]) server.on('ask', (answer: (n: number) => void) => answer(1));
  t.strictSame(await here.server.serverSideEmitWithAck('ask'), [1, 1]);
});

t.test('a server that was removed by mistake lists itself again', async (t) => {
  for (let round = 0; round < 2; round++) {
    for await (const { key } of members.list()) await members.delete(key);
    await until('all servers to be listed', async () => (await members.count()) === 3);
  }
  t.equal((await here.server.fetchSockets()).length, 3);
});

t.test('a server that is cut off serves its own sockets, and the others continue without it', async (t) => {
  // Unlike `close`, this leaves the server listed.
  doomed.own.end(new CordwoodError('CLOSED', 'cut off'));
  doomed.server.emit('alone');
  await until('the event', () => doomed.heard.at(-1)?.[0] === 'alone');
  t.strictSame([...new Set(doomed.errors.map((error) => (error as { code?: string }).code))], ['CLOSED']);
  t.equal((await doomed.server.local.fetchSockets()).length, 1);
  await t.rejects(doomed.server.timeout(10).fetchSockets(), /timeout reached/);
  t.equal((await here.server.fetchSockets()).length, 2);
  t.equal(await members.count(), 2);
  t.strictSame([...here.errors, ...there.errors], []);
});

t.test('a new server accepts sockets when the others count it, or when it has waited in vain', async (t) => {
  /** Returns a client whose puts wait for `gate`. */
  const slow = (gate: Promise<unknown>): Client => {
    const own = Client.local(node);
    const map = own.map('socket.io:#/');
    const put = map.put.bind(map);
    map.put = (...given) => gate.then(() => put(...given));
    return Object.assign(own, { map: () => map });
  };
  const { socket } = await replica(slow(pause(1000)), 600_000);
  t.ok((await here.server.fetchSockets()).some(({ id }) => id === socket.id));
  t.ok((await replica(slow(new Promise(() => undefined)), 10)).socket.connected);
});

t.test('the results of fetchSockets never use the log, and events only with durable: true', async (t) => {
  const start = (durable: boolean): ReturnType<typeof replica> =>
    replica(undefined, 60_000, { key: 'direct', durable });
  const [one, two] = await Promise.all([start(false), start(false)]);
  const revision = async (): Promise<number> => (await client.map('any').pages().next()).value!.revision;
  const before = await revision();
  t.equal((await one.server.fetchSockets()).length, 2);
  one.server.emit('direct');
  await until('the event', () => two.heard.length > 0);
  t.equal(await revision(), before);

  const durable = await start(true);
  const logged = client.map<{ json?: string }>('topic:socket.io:direct#/').watch();
  t.equal((await one.server.fetchSockets()).length, 3);
  durable.server.emit('logged');
  for await (const { value } of logged) {
    t.notMatch(value?.json ?? '', /handshake/);
    if (value?.json?.includes('logged') === true) break;
  }
  for (const { server } of [one, durable])
    t.strictSame(await server.timeout(10_000).emitWithAck('echo', 1), [1, 1, 1], 'the modes work together');
  t.strictSame([...one.errors, ...two.errors, ...durable.errors], []);
});

for (const durable of [true, false])
  t.test(
    `with durable: ${durable}, a short script delivers its events, and is unlisted by its close`,
    async (t) => {
      const options = { key: `script ${durable}`, durable };
      const staying = await replica(undefined, 60_000, options);
      const asked: unknown[] = [];
      staying.server.on('ask', (value: unknown, answer: () => void) => (asked.push(value), answer()));
      for (const number of [1, 2]) {
        const own = Client.local(node);
        const script = new Server({ adapter: createAdapter(own, options) });
        if (number === 1) script.emit('news', 1);
        else script.serverSideEmit('ask', 2, () => undefined);
        await own.drain();
        await own.close();
        await until('the event', () => (number === 1 ? staying.heard : asked).length === 1);
        t.equal(await client.map(`socket.io:${options.key}#/`).count(), 1);
      }
      t.strictSame([staying.heard, asked], [[['news', 1]], [2]]);
    },
  );

t.test('a close without a drain publishes a burst of last events', async (t) => {
  const options = { key: 'last events', durable: false };
  const staying = await replica(undefined, 60_000, options);
  const own = Client.local(node);
  const script = new Server({ adapter: createAdapter(own, options) });
  for (let n = 0; n < 20; n++) script.emit('news', 'x'.repeat(130_000));
  await own.close();
  await t.resolves(until('all events', () => staying.heard.length === 20));
});

t.test('closing a node unlists the servers of its clients', async (t) => {
  const cluster = await NodeCluster.start(t, 3, { machineOf: () => builtInMachine() });
  const leader = await cluster.leader();
  const follower = cluster.nodes.find((one) => one !== leader)!;
  const listed = Client.local(leader).map('socket.io:#/');
  t.ok(new Server({ adapter: createAdapter(Client.local(follower)) }));
  await until('the server to be listed', async () => (await listed.count()) === 1);
  await follower.close();
  t.equal(await listed.count(), 0);
});
