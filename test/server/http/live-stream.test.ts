import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers';
import t from '../../support/tap.ts';
import { WebSocket } from 'ws';
import type { AuthContext } from '../../../lib/server/access/auth-context.ts';
import { LiveStream } from '../../../lib/server/http/live-stream.ts';
import { HttpTotals } from '../../../lib/server/metrics/server-counts.ts';
import { startServer } from '../../../lib/server.ts';
import { until } from '../../support/until.ts';
import { FakeNode } from '../support/fake-node.ts';
import { openServer } from '../support/open-server.ts';
import { serveOneNode } from '../support/serve-one-node.ts';
import { ask } from '../support/http.ts';
import { Scopes } from '../../../lib/server/access/scopes.ts';

const node = new FakeNode();
const server = await startServer({ node, listen: { port: 0 }, limits: { closeGraceMs: 500 } });
t.teardown(() => server.close());

interface Told {
  readonly type: string;
  readonly status: { readonly id: number; readonly leader: number | null };
}

/** A watcher, and what it is told, in order. */
function watch(
  query = '',
  headers: Record<string, string> = {},
): { socket: WebSocket; next(): Promise<Told> } {
  const socket = new WebSocket(`ws://${server.address}/v1/live${query}`, { headers });
  const told: Told[] = [];
  let waiting: (() => void) | null = null;
  socket.on('message', (data: Buffer) => {
    told.push(JSON.parse(data.toString()) as Told);
    waiting?.();
  });
  const next = async (): Promise<Told> => {
    while (told.length === 0) await new Promise<void>((resolve) => (waiting = resolve));
    return told.shift()!;
  };
  return { socket, next };
}

/** The status of the HTTP answer that comes in place of a WebSocket. */
async function refused(query: string, headers: Record<string, string> = {}): Promise<number> {
  const { socket } = watch(query, headers);
  socket.on('error', () => undefined);
  const [, response] = (await once(socket, 'unexpected-response')) as [unknown, { statusCode: number }];
  socket.terminate();
  return response.statusCode;
}

t.test('the status is sent at once, regularly, and when the leader changes', async (t) => {
  const often = watch('?interval=100');
  t.match(await often.next(), { type: 'status', status: { id: 1, leader: 1 } });
  for (let i = 0; i < 3; i++) t.equal((await often.next()).type, 'status');
  const seldom = watch('?interval=60000');
  t.equal((await seldom.next()).status.leader, 1);
  node.setLeader(null);
  t.equal((await seldom.next()).status.leader, null);
  node.setLeader({ id: 1, address: server.address });
  t.equal((await seldom.next()).status.leader, 1);
  for (const { socket } of [often, seldom]) {
    socket.close();
    await once(socket, 'close');
  }
});

/** A watcher that hears nothing on its own, and a way to have everything done that the stream does for it now and then. */
async function watchBy(
  options: WebSocket.ClientOptions,
): Promise<{ socket: WebSocket; allIsDue: () => void }> {
  const due: (() => void)[] = [];
  const { setInterval } = timers;
  timers.setInterval = ((call: () => void, ms: number) => {
    due.push(call);
    return setInterval(call, ms);
  }) as typeof setInterval;
  syncBuiltinESMExports();
  try {
    const socket = new WebSocket(`ws://${server.address}/v1/live?interval=60000`, options);
    await once(socket, 'message');
    return { socket, allIsDue: () => due.forEach((call) => call()) };
  } finally {
    timers.setInterval = setInterval;
    syncBuiltinESMExports();
  }
}

t.test('after a stall, a node disconnects no watcher that has answered in the meantime', async (t) => {
  const { socket, allIsDue } = await watchBy({});
  allIsDue();
  // Timers come before input: the answer is in the socket.
  allIsDue();
  socket.close(1000);
  t.equal((await once(socket, 'close'))[0], 1000);
});

t.test('a watcher that answers no pings is disconnected', async (t) => {
  const { socket, allIsDue } = await watchBy({ autoPong: false });
  for (let i = 0; i < 3; i++) {
    t.equal(socket.readyState, WebSocket.OPEN);
    const pinged = once(socket, i < 2 ? 'ping' : 'close');
    allIsDue();
    await pinged;
  }
});

t.test('messages of a watcher are ignored, and a long one ends the stream', async (t) => {
  const { socket, next } = watch('?interval=100');
  await next();
  socket.send('hello');
  socket.send(Buffer.from([0xff, 0xfe]));
  t.equal((await next()).type, 'status');
  socket.send('x'.repeat(10_000));
  const [code] = (await once(socket, 'close')) as [number];
  t.equal(code, 1009);
});

t.test('pages of other sites, other paths and invalid intervals are refused', async (t) => {
  t.equal(await refused('', { origin: 'http://evil.example' }), 403);
  t.equal(await refused('/more'), 404);
  for (const interval of ['1', '1e9', 'x', ''])
    t.equal(await refused(`?interval=${interval}`), 400, interval);
  const plain = await fetch(`http://${server.address}/v1/live`);
  t.equal(plain.status, 426);
  t.equal(plain.headers.get('upgrade'), 'websocket');
  const page = watch('', { origin: `http://${server.address}` });
  t.equal((await page.next()).type, 'status', "the node's own pages may");
  page.socket.terminate();
});

t.test('other upgrades get an ordinary answer', async (t) => {
  const [host, port] = server.address.split(':') as [string, string];
  for (const head of [
    'GET /v1/live HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n',
    'GET /v1/live HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n',
    'GET /v1/live HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 7\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n',
    'GET /v1/live//[ HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n',
    'GET /v1/live?%%%=%&interval HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n',
  ]) {
    const socket = connect(Number(port), host);
    socket.write(head);
    const [answer] = (await once(socket, 'data')) as [Buffer];
    const [top, body = ''] = answer.toString().split('\r\n\r\n');
    t.match(top, /^HTTP\/1\.1 4\d\d [^]*\r\ncontent-type: application\/json\r\n/, head);
    t.match(JSON.parse(body), { error: { code: String, message: String, outcome: 'not_applied' } });
    socket.destroy();
  }
});

t.test('an upgrade with a body is an ordinary request, even if the body comes late', async (t) => {
  const { port, server } = await openServer(t);
  const head = 'GET /v1/live HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket';
  for (const [header, body] of [
    ['Content-Length: 5', 'hello'],
    ['Transfer-Encoding: chunked', '5\r\nhello\r\n0\r\n\r\n'],
  ] as const) {
    const socket = connect(port, '127.0.0.1');
    socket.write(`${head}\r\n${header}\r\n\r\n`);
    await until('the headers to arrive', () => server.connections.http === 1);
    socket.write(body);
    t.match(String(await once(socket, 'data')), /^HTTP\/1\.1 426 /, header);
    socket.destroy();
    await until('the connection to close', () => server.connections.http === 0);
  }
});

t.test('a refused upgrade does not keep its place, even if the client never closes', async (t) => {
  const { server, port } = await openServer(t, { closeGraceMs: 20 });
  // This node refuses the first, and the library of WebSockets the second, which has no key.
  for (const query of ['?interval=1', '']) {
    const socket = connect({ port, host: '127.0.0.1', allowHalfOpen: true });
    t.teardown(() => socket.destroy());
    socket.write(
      `GET /v1/live${query} HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n`,
    );
    t.match(String(await once(socket, 'data')), /^HTTP\/1\.1 400 /);
    await until('its end', () => server.connections.http === 0);
  }
});

t.test('a question mark in a parameter does not end the query', async (t) => {
  const { port } = await serveOneNode(t);
  const socket = new WebSocket(`ws://127.0.0.1:${port}/v1/live?map=pages&prefix=/find?q`);
  t.teardown(() => socket.terminate());
  const messages: string[] = [];
  socket.on('message', (data: Buffer) => messages.push(data.toString()));
  await until('the watch to begin', () => messages.length > 0);
  for (const key of ['/finder', '/find?q=1'])
    await ask(port, `/v1/maps/pages/${encodeURIComponent(key)}`, { method: 'PUT', body: '{"value":1}' });
  await until('the change', () => messages.join().includes('/find?q=1'));
  t.notMatch(messages.join(), '/finder');
});

t.test('an upgrade may follow other requests on its connection, and may contain a full URL', async (t) => {
  const [host, port] = server.address.split(':') as [string, string];
  const rest =
    ' HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n';
  for (const before of [
    'GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\nGET /v1/live',
    'GET http://localhost/v1/live',
  ]) {
    const socket = connect(Number(port), host);
    let text = '';
    socket.setEncoding('latin1').on('data', (chunk: string) => (text += chunk));
    socket.write(before + rest);
    await until('the stream', () => text.includes('HTTP/1.1 101 '));
    t.notMatch(text, /HTTP\/1\.1 4/, before);
    socket.destroy();
  }
});

t.test('an offer to upgrade to HTTP/2 is ignored', async (t) => {
  const [host, port] = server.address.split(':') as [string, string];
  const socket = connect(Number(port), host);
  const offer = 'Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABk';
  socket.write(`POST /sPush HTTP/1.1\r\nHost: localhost\r\n${offer}\r\nContent-Length: 3\r\n\r\na,1`);
  const [answer] = (await once(socket, 'data')) as [Buffer];
  t.match(answer.toString(), /^HTTP\/1\.1 200 /);
  socket.destroy();
});

t.test('a node that stops closes its streams properly', async (t) => {
  const own = await startServer({ node, listen: { port: 0 } });
  const socket = new WebSocket(`ws://${own.address}/v1/live`);
  await once(socket, 'message');
  const gone = once(socket, 'close');
  await own.close();
  t.equal((await gone)[0], 1001);
});

t.test('a caller that loses the right to read during the request gets no data', async (t) => {
  const live = new LiveStream(
    { node, httpTotals: new HttpTotals(), scopes: new Scopes(node, [], null) },
    undefined as never,
    { of: () => undefined as never },
    [],
  );
  const http = createServer();
  const auth = {
    caller: {},
    may: () => false,
    whileAllowed: () => () => undefined,
  } as unknown as AuthContext;
  http.on('upgrade', (incoming, socket, head) => live.upgrade(incoming, socket, head, auth));
  await once(http.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => http.close());
  const watcher = new WebSocket(`ws://127.0.0.1:${(http.address() as AddressInfo).port}/v1/live`);
  let messages = 0;
  watcher.on('message', () => messages++);
  const [code] = (await once(watcher, 'close')) as [number];
  t.strictSame([code, messages], [1008, 0]);
});
