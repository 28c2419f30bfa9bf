// @shares-process
import { once } from 'node:events';
import { type AddressInfo, Socket } from 'node:net';
import t from '../support/tap.ts';
import { readBuffer, readShared } from '../../lib/transport/read-buffer.ts';
import { dial, listen, reset } from '../../lib/transport/sockets.ts';
import { connectionBelow, isEncrypted } from '../../lib/transport/tls/tls-acceptor.ts';
import { socketPair } from '../support/socket-pair.ts';
import { tlsPair } from '../support/tls-pair.ts';

const host = '127.0.0.1';
const tcpSocketOf = (socket: Socket): Socket => (isEncrypted(socket) ? connectionBelow(socket)! : socket);

for (const kind of ['peer', 'client'] as const) {
  t.test(`the ${kind} port accepts connections, which are read into the shared buffer`, async (t) => {
    const server = await listen(kind, { host, port: 0 });
    t.teardown(() => server.close());
    const { port } = server.address() as AddressInfo;
    const read: string[] = [];
    const socket = dial(kind, { host, port }, (bytes) => {
      t.equal(bytes.buffer, readBuffer.buffer);
      read.push(bytes.toString());
    });
    t.teardown(() => socket.destroy());
    const [accepted] = (await once(server, 'connection')) as [Socket];
    accepted.end('hello');
    await once(socket, 'end');
    t.equal(read.join(''), 'hello');
  });

  t.test(`the ${kind} port reports an address that is in use or not on this machine`, async (t) => {
    const server = await listen(kind, { host, port: 0 });
    t.teardown(() => server.close());
    const { port } = server.address() as AddressInfo;
    const of = kind === 'peer' ? 'the peer address ' : '';
    await t.rejects(listen(kind, { host, port }), {
      code: 'ADDRESS_IN_USE',
      message: `${of}${host}:${port} is in use: stop the process that listens there, or choose another port`,
    });
    await t.rejects(listen(kind, { host: '192.0.2.1', port: 0 }), {
      code: 'BAD_OPTION',
      message: /this host does not have that address/,
    });
  });
}

t.test('only a client can close its half of a connection and still get answers', async (t) => {
  for (const [kind, answered] of [
    ['client', 'answer'],
    ['peer', ''],
  ] as const) {
    const server = await listen(kind, { host, port: 0 });
    t.teardown(() => server.close());
    let read = '';
    const socket = dial(kind, { host, port: (server.address() as AddressInfo).port });
    socket.on('data', (bytes) => (read += bytes.toString()));
    socket.end('query');
    const [accepted] = (await once(server, 'connection')) as [Socket];
    accepted.on('error', () => {});
    accepted.resume();
    await once(accepted, 'end');
    // A turn later Node has ended the other half, if it does that automatically.
    setImmediate(() => accepted.end('answer'));
    await once(socket, 'close');
    t.equal(read, answered, kind);
  }
});

t.test('a reset reaches the other side as a reset, also on a TLS connection', async (t) => {
  const plain = await socketPair(t);
  const encrypted = await tlsPair(t);
  t.throws(
    () => encrypted.dialled.resetAndDestroy(),
    { code: 'ERR_INVALID_HANDLE_TYPE' },
    'why reset exists',
  );
  for (const [socket, other] of [
    [plain.dialled, plain.accepted],
    [encrypted.dialled, encrypted.accepted],
  ] as const) {
    const closed = once(socket, 'close');
    const seen = once(other, 'error');
    other.resume();
    reset(socket);
    t.match(await seen, [{ code: 'ECONNRESET' }]);
    await closed;
    t.ok(socket.destroyed);
  }
});

for (const [kind, pair] of [
  ['plain', socketPair],
  ['TLS', tlsPair],
] as const) {
  t.test(`a reset closes a ${kind} connection whose shutdown is pending`, async (t) => {
    const { dialled, accepted } = await pair(t);
    if (dialled.connecting) await once(dialled, 'connect');
    accepted.on('error', () => {});
    const closed = once(tcpSocketOf(dialled), 'close');
    dialled.end();
    await new Promise((resolve) => process.nextTick(resolve));
    t.notOk(dialled.writableFinished);
    reset(dialled);
    await t.resolves(closed);
  });

  t.test(`a ${kind} connection that was ended with queued writes is still reset`, async (t) => {
    const { dialled } = await pair(t);
    if (dialled.connecting) await once(dialled, 'connect');
    const connection = tcpSocketOf(dialled);
    const resets = t.capture(connection, 'resetAndDestroy', Socket.prototype.resetAndDestroy);
    const closed = once(connection, 'close');
    while (dialled.writableLength === 0) dialled.write(Buffer.alloc(1 << 20));
    dialled.end();
    reset(dialled);
    await closed;
    t.equal(resets().length, 1);
  });
}

t.test('TLS connections use the shared buffer, too', async (t) => {
  const { dialled, accepted } = await tlsPair(t);
  const sent = Buffer.alloc(1 << 20, 'some bytes ');
  const chunks: Buffer[] = [];
  t.ok(readShared(accepted, (bytes) => chunks.push(Buffer.from(bytes))));
  accepted.resume();
  dialled.end(sent);
  await once(accepted, 'end');
  t.ok(Buffer.concat(chunks).equals(sent));
});
