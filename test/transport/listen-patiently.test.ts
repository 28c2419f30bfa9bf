// @shares-process
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import t, { type Test } from '../support/tap.ts';
import { listenPatiently, type ListenWait } from '../../lib/transport/listen-patiently.ts';
import { systemRuntime } from '../../lib/util/runtime.ts';
import { until } from '../support/until.ts';

const host = '127.0.0.1';
const onLinux = { skip: process.platform !== 'linux' };

/** A wait in which each pause takes `stepMs` on the node's clock, and almost no real time. */
function quickly(stepMs: number): ListenWait & { readonly said: string[] } {
  const said: string[] = [];
  let nowMs = 0;
  const timer = (_ms: number, callback: () => void): (() => void) => {
    nowMs += stepMs;
    return systemRuntime.timer(1, callback);
  };
  return {
    said,
    logger: { warn: (_fields, message) => said.push(message) },
    runtime: { ...systemRuntime, now: () => nowMs, timer },
  };
}

async function outgoingConnection(t: Test): Promise<Socket> {
  const server = createServer((socket) => socket.on('error', () => undefined)).listen(0, host);
  await once(server, 'listening');
  const socket = connect((server.address() as AddressInfo).port, host);
  t.teardown(() => {
    socket.destroy();
    server.close();
  });
  await once(socket, 'connect');
  return socket;
}

t.test('a port that an outgoing connection has is waited for', onLinux, async (t) => {
  const socket = await outgoingConnection(t);
  const port = socket.localPort!;
  const wait = quickly(0);
  const opening = listenPatiently('client', { host, port }, wait);
  await until('the node says why it waits', () => wait.said.length > 0);
  t.match(wait.said, [/^waiting for the client address: nothing listens on .* outgoing connection/]);
  socket.resetAndDestroy();
  const server = await opening;
  t.equal((server.address() as AddressInfo).port, port);
  server.close();
});

t.test('a connection that stays open is named in the error', onLinux, async (t) => {
  const port = (await outgoingConnection(t)).localPort!;
  await t.rejects(listenPatiently('peer', { host, port }, quickly(5000)), {
    code: 'ADDRESS_IN_USE',
    message: new RegExp(`outgoing connection.*ip_local_reserved_ports=${port}$`),
  });
});

t.test('a port on which another process listens is refused, unless the node is to wait', async (t) => {
  const other = createServer().listen(0, host);
  await once(other, 'listening');
  const address = { host, port: (other.address() as AddressInfo).port };
  await t.rejects(listenPatiently('peer', address, quickly(250)), {
    message: /stop the process that listens there/,
  });
  const wait = quickly(0);
  const opening = listenPatiently('peer', address, { ...wait, inUseMs: 1 });
  await until('the node waits', () => wait.said.length > 0);
  other.close();
  (await opening).close();
});

t.test('an address that this machine lacks is waited for until the start is given up', async (t) => {
  // Nothing is sent there: the kernel refuses to bind.
  const address = { host: '192.0.2.1', port: 0 };
  await t.rejects(listenPatiently('peer', address), { code: 'BAD_OPTION' });
  const wait = quickly(30_000);
  const stop = new AbortController();
  const opening = listenPatiently('peer', address, { ...wait, forAddress: true, signal: stop.signal });
  await until('the node has repeated it', () => wait.said.length > 2);
  t.match(wait.said[2], /^waiting for the peer address: .*this host does not have that address/);
  stop.abort();
  await t.rejects(opening, { code: 'ABORTED' });
});
