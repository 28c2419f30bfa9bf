// @shares-process
import t from '../../support/tap.ts';
import { EventEmitter } from 'node:events';
import { connect, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import type { Test } from 'tap';
import { Client } from '../../../lib/client.ts';
import { OutputBudget } from '../../../lib/server/memory/budget.ts';
import { ServerState } from '../../../lib/server/connections/server-state.ts';
import { ServerLog } from '../../../lib/server/server-log.ts';
import { HttpGateway } from '../../../lib/server/http/http-gateway.ts';
import { type Server, type ServerLimits, startServer } from '../../../lib/server.ts';
import { until } from '../../support/until.ts';
import { BinaryClient, pushFrame, topFrame } from '../support/binary.ts';
import { FakeNode } from '../support/fake-node.ts';
import { BUILT_IN } from '../../../lib/built-in/data-types.ts';
import { PROTOCOL_IMPORTS } from '../../../lib/built-in/protocol-imports.ts';
import { loadHttp } from '../../../lib/server/load-protocols.ts';

const MIB = 1 << 20;
const FOR_EVER_MS = 600_000;

/** As much of a socket as the budget looks at. */
class FakeSocket extends EventEmitter {
  writableLength = 0;
  bytesWritten = 0;
  readonly _handle = { writeQueueSize: 0 };

  get asSocket(): Socket {
    return this as unknown as Socket;
  }
}

t.test('a long write that progresses does not count as stalled, and one without progress does', async (t) => {
  const budget = new OutputBudget({ stallTimeoutMs: 100, maxTotalOutputBytes: Infinity });
  const [slow, still, empty] = [new FakeSocket(), new FakeSocket(), new FakeSocket()];
  const ended: string[] = [];
  const watch = (name: string, socket: FakeSocket): void =>
    void budget.watch(socket.asSocket, () => ended.push(name));
  slow.writableLength = MIB;
  // Looked at as often as the sweeps do.
  let unsent = MIB;
  Object.defineProperty(slow._handle, 'writeQueueSize', { get: () => unsent-- });
  still.writableLength = 1;
  watch('slow', slow);
  watch('empty', empty);
  watch('still', still);
  await until('the end of one', () => ended.length > 0);
  const late = new FakeSocket();
  late.writableLength = 1;
  watch('late', late);
  await until('the end of another, as many sweeps later', () => ended.length > 1);
  t.strictSame(ended, ['still', 'late']);
  t.equal(budget.bytes, MIB);
  for (const socket of [slow, empty]) socket.emit('close');
  t.equal(budget.bytes, 0);
});

t.test('under TLS, the progress of a write is read from the connection below', async (t) => {
  const budget = new OutputBudget({ stallTimeoutMs: FOR_EVER_MS, maxTotalOutputBytes: Infinity });
  const socket = Object.assign(new FakeSocket(), { writableLength: MIB });
  const { _parent: tcp } = Object.assign(socket._handle, { _parent: { writeQueueSize: MIB } });
  let isCut = false;
  const output = budget.watch(socket.asSocket, () => (isCut = true));
  for (let i = 0; i < 30; i++, tcp.writeQueueSize--) output.sweep();
  t.notOk(isCut);
  for (let i = 0; i < 11; i++) output.sweep();
  t.ok(isCut);
  socket.emit('close');
});

t.test('a client that reads answers of equal length does not count as stalled', async (t) => {
  const budget = new OutputBudget({ stallTimeoutMs: 100, maxTotalOutputBytes: Infinity });
  const [slow, still] = [new FakeSocket(), new FakeSocket()];
  const ended: string[] = [];
  for (const socket of [slow, still]) socket.writableLength = socket._handle.writeQueueSize = 300;
  // Whenever it is looked at, another answer has left and the next waits in its place.
  let answers = 0;
  Object.defineProperty(slow, 'bytesWritten', { get: () => 300 * ++answers });
  budget.watch(slow.asSocket, () => ended.push('slow'));
  budget.watch(still.asSocket, () => ended.push('still'));
  await until('the end of one', () => ended.length > 0);
  t.strictSame(ended, ['still']);
  slow.emit('close');
});

t.test('above the total limit, the connections with the most bytes are closed first', async (t) => {
  const budget = new OutputBudget({ stallTimeoutMs: FOR_EVER_MS, maxTotalOutputBytes: 800 });
  const ended: number[] = [];
  const sockets = [100, 400, 50, 300].map((bytes) => {
    const socket = new FakeSocket();
    const unsent = budget.watch(socket.asSocket, () => ended.push(bytes));
    socket.writableLength = bytes;
    unsent.weigh();
    return socket;
  });
  // All that was weighed has left but one: there is nothing to do.
  sockets[1]!.writableLength = 100;
  await Promise.resolve();
  t.strictSame(ended, []);
  t.equal(budget.bytes, 550);
  const last = new FakeSocket();
  last.writableLength = 260;
  budget.watch(last.asSocket, () => ended.push(260)).weigh();
  await Promise.resolve();
  t.strictSame(ended, [300]);
  t.equal(budget.bytes, 510);
  t.notOk(budget.hasCapacityFor(291));
  for (const socket of [...sockets, last]) socket.emit('close');
  t.equal(budget.bytes, 0, 'nothing is given back twice');
});

async function open(
  t: Test,
  limits: Partial<ServerLimits>,
): Promise<{ server: Server; output: OutputBudget; port: number }> {
  const node = new FakeNode();
  const server = await startServer({ node, listen: { port: 0 }, limits: { closeGraceMs: 500, ...limits } });
  t.teardown(() => server.close());
  const client = await Client.connect({ addresses: [server.address], preferLeader: false });
  await client.stack('large').push('x'.repeat(MIB));
  await client.close();
  await until('the end of that client', () => server.connections.total === 0);
  const { output } = (server as unknown as ServerState).memory;
  return { server, output, port: server.port };
}

const GET = 'GET /v1/stacks/large/top HTTP/1.1\r\nHost: localhost\r\n\r\n';

// The kernel takes answers that are not read, and how many megabytes depends on the machine. So these two clients ask for
// more until the server has to keep some.
t.test('a client that reads no answers is disconnected, however few there are', async (t) => {
  const { server, output, port } = await open(t, { stallTimeoutMs: 150, pauseOutputBytes: 64 * MIB });
  const binary = new BinaryClient(port);
  await binary.frame(1);
  binary.socket.pause();
  await until('the end of the binary connection', () => {
    if (output.bytes === 0) binary.socket.write(topFrame(1, 'large'));
    return server.connections.binary === 0;
  });
  const http = connect(port, '127.0.0.1').on('error', () => {});
  http.pause();
  http.write(GET);
  await until('the HTTP connection', () => server.connections.http === 1);
  await until('its end', () => {
    if (output.bytes === 0) http.write(GET);
    return server.connections.http === 0;
  });
  binary.destroy();
  http.destroy();
});

t.test('the total is limited even if each connection stays below its own limit', async (t) => {
  const most = 8 * MIB;
  const { server, output, port } = await open(t, { maxTotalOutputBytes: most, pauseOutputBytes: 64 * MIB });
  const clients = Array.from({ length: 4 }, () => new BinaryClient(port));
  for (const client of clients) {
    await client.frame(1);
    client.socket.pause();
  }
  await until('the end of some', () => {
    for (const client of clients) client.socket.write(topFrame(1, 'large'));
    return server.connections.binary < clients.length;
  });
  const reader = new BinaryClient(port);
  reader.socket.write(pushFrame(1, 'other', 1));
  t.equal((await reader.frame(2)).value, 1, 'others are served');
  t.ok(output.bytes <= most);
  for (const client of [...clients, reader]) client.destroy();
});

/** A client's connection on which nothing can be sent, so that the kernel's buffers do not matter. */
class StuckConnection extends Duplex {
  readonly bytesWritten = 0;
  /** The beginning of the first reply. */
  head = '';

  constructor(request: string) {
    super();
    this.push(request);
  }

  override _read(): void {}

  override _write(chunk: Buffer): void {
    this.head = chunk.toString('latin1', 0, 12);
  }
}

t.test('replies that were all requested at once are counted before they are kept', async (t) => {
  const node = new FakeNode();
  const setUp = Client.local(node, {});
  await setUp.stack('large').push('x'.repeat(MIB));
  await setUp.close();
  const limits = { stallTimeoutMs: FOR_EVER_MS, maxTotalOutputBytes: 4.5 * MIB, closeGraceMs: 100 };
  const log = new ServerLog(undefined);
  log.warn = (_kind, _fields, message) => void t.fail(message);
  const state = new ServerState(
    { node, listen: { port: 0 }, limits: { ...limits, maxConnections: 30 } },
    BUILT_IN,
    log,
    null,
    null,
  );
  const { output } = state.memory;
  const gateway = new HttpGateway(state, (await loadHttp(BUILT_IN, PROTOCOL_IMPORTS)).extensions, new Map());
  node.holding = true;
  const connections = Array.from({ length: 30 }, () => new StuckConnection(GET));
  for (const connection of connections) gateway.open(connection as unknown as Socket);
  await until('all requests', () => node.waiting === connections.length);
  node.holding = false;
  node.work();
  await until('all replies', () => connections.every(({ head }) => head !== ''));
  const statuses = connections.map(({ head }) => head.slice(-3));
  t.strictSame(statuses, [...Array<string>(4).fill('200'), ...Array<string>(26).fill('429')]);
  t.ok(output.bytes > 4 * MIB && !output.exceeded);
  for (const connection of connections) connection.destroy();
  gateway.close();
  await gateway.clients.close(0);
});
