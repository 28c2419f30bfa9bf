// @shares-process
// What the standard allows and few clients send.
import { once } from 'node:events';
import { Agent, get, type IncomingMessage } from 'node:http';
import { connect } from 'node:net';
import t from '../../support/tap.ts';
import type { Test } from 'tap';
import { until } from '../../support/until.ts';
import { ask, errorOf, raw } from '../support/http.ts';
import { openServer } from '../support/open-server.ts';

const JUNK = Object.fromEntries(Array.from({ length: 150 }, (_, i) => [`x-junk-${i}`, String(i)]));
const CONNECT = 'CONNECT example.org:443 HTTP/1.1\r\nHost: example.org:443\r\n\r\n';
const PUSH = 'POST /sPush HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\no,1';

async function statusOf(t: Test, text: string): Promise<string> {
  const { port } = await openServer(t);
  return (await raw(port, text, true)).slice(9, 12);
}

t.test('no header is ignored, even if there are many', async (t) => {
  const { port } = await openServer(t);
  const keyed = { body: 'junk,1', headers: { ...JUNK, 'idempotency-key': 'k' } };
  t.equal((await ask(port, '/sPush', keyed)).text, '1\n');
  t.equal((await ask(port, '/sPush', keyed)).text, '1\n', 'it ran once');
  const foreign = { body: 'junk,2', headers: { ...JUNK, origin: 'http://evil.example' } };
  t.equal((await ask(port, '/sPush', foreign)).status, 403);
  const chunked = { body: 'junk,3', headers: { ...JUNK, 'transfer-encoding': 'chunked' } };
  t.equal((await ask(port, '/sPush', chunked)).text, '2\n');
  const large = { body: 'junk,4', headers: { ...JUNK, 'x-large': 'x'.repeat(16_000) } };
  t.match(errorOf(await ask(port, '/sPush', large)), { code: 'TOO_LARGE' }, 'their bytes have a limit');
});

t.test('CONNECT is refused after the pending answers', async (t) => {
  const { node, port } = await openServer(t);
  const alone = await raw(port, CONNECT);
  t.match(alone, /^HTTP\/1\.1 405 [^]*\r\nallow: GET, HEAD, POST, PUT, DELETE, OPTIONS\r\n/);
  t.match(JSON.parse(alone.slice(alone.indexOf('\r\n\r\n'))), { error: { code: 'UNSUPPORTED' } });
  t.equal((await ask(port, '/sCreate', { body: 'o' })).status, 201);
  node.holding = true;
  const behind = raw(port, PUSH + CONNECT + PUSH);
  await until('the push', () => node.waiting > 0);
  node.holding = false;
  node.work();
  t.match(await behind, /^HTTP\/1\.1 200 [^]*\r\n\r\n1\nHTTP\/1\.1 405 /);
  t.equal((await ask(port, '/sSize', { body: 'o' })).text, '1\n', 'what is behind it is not executed');
});

t.test('OPTIONS works for the whole server', async (t) => {
  const { port } = await openServer(t);
  const answer = await raw(port, 'OPTIONS * HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n');
  t.match(answer, /^HTTP\/1\.1 204 [^]*\r\nallow: GET, HEAD, POST, PUT, DELETE, OPTIONS\r\n/);
  t.equal(await statusOf(t, 'GET * HTTP/1.1\r\nHost: localhost\r\n\r\n'), '400');
  t.equal(await statusOf(t, 'OPTIONS * HTTP/1.1\r\nHost: evil.example\r\n\r\n'), '403');
});

t.test('a header from a file with Windows line ends is refused with the cause', async (t) => {
  const { port } = await openServer(t);
  for (const header of ['Authorization: Bearer cw_ci_0123\r', 'X-Other: \r']) {
    const answer = await raw(port, `GET /v1/stacks HTTP/1.1\r\nHost: localhost\r\n${header}\r\n\r\n`);
    t.match(answer, /^HTTP\/1\.1 400 [^]*Windows line endings/);
  }
});

t.test('an idle connection outlives those of load balancers, which last for 60 s', async (t) => {
  const { port } = await openServer(t);
  const agent = new Agent({ keepAlive: true });
  t.teardown(() => agent.destroy());
  const [answer] = (await once(get({ port, path: '/healthz', agent }), 'response')) as [IncomingMessage];
  answer.resume();
  t.equal(answer.headers['keep-alive'], 'timeout=75');
});

t.test('the port of a host may be empty', async (t) => {
  for (const host of ['127.0.0.1:', '[::1]:', 'localhost:'])
    t.equal(await statusOf(t, `GET /healthz HTTP/1.1\r\nHost: ${host}\r\n\r\n`), '200', host);
  t.equal(await statusOf(t, 'GET /healthz HTTP/1.1\r\nHost: evil.example:\r\n\r\n'), '403');
});

t.test('a host may be an IPv6 address in any form', async (t) => {
  for (const host of ['[::ffff:127.0.0.1]:1', '[::FFFF:7f00:1]', '[0:0:0:0:0:0:0:1]:1', '[::1]:80'])
    t.equal(await statusOf(t, `GET /healthz HTTP/1.1\r\nHost: ${host}\r\n\r\n`), '200', host);
  for (const host of ['[::ffff:128.0.0.1]:1', '[::2]'])
    t.equal(await statusOf(t, `GET /healthz HTTP/1.1\r\nHost: ${host}\r\n\r\n`), '403', host);
  for (const host of ['[::1', '[::1]x', '[]', '[::1]@evil.example'])
    t.equal(await statusOf(t, `GET /healthz HTTP/1.1\r\nHost: ${host}\r\n\r\n`), '400', host);
});

t.test('an empty line before a request is ignored', async (t) => {
  t.equal(await statusOf(t, '\r\nGET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n'), '200');
  t.match(await statusOf(t, '\r\nhello'), ' th', 'it makes no HTTP of what is none');
  const { port } = await openServer(t);
  const socket = connect(port, '127.0.0.1');
  // In two pieces, and before what is told apart by its first bytes.
  await new Promise((resolve) => socket.write('\r', resolve));
  socket.write(
    '\nGET /v1/live HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n' +
      'Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n',
  );
  const [answer] = (await once(socket, 'data')) as [Buffer];
  t.match(answer.toString(), /^HTTP\/1\.1 101 /);
  socket.destroy();
});

t.test('a request with two hosts is refused', async (t) => {
  const { port } = await openServer(t);
  const answer = await raw(port, 'GET /healthz HTTP/1.1\r\nHost: localhost\r\nhost: localhost\r\n\r\n', true);
  t.match(answer, /^HTTP\/1\.1 400 [^]*more than one Host header/);
});

t.test('a target may be in absolute form, and its host is used', async (t) => {
  for (const target of ['http://localhost/healthz', 'HTTP://LOCALHOST:80/healthz', 'http://127.0.0.1'])
    t.equal(await statusOf(t, `GET ${target} HTTP/1.1\r\nHost: evil.example\r\n\r\n`), '200', target);
  t.equal(await statusOf(t, 'GET http://evil.example/healthz HTTP/1.1\r\nHost: localhost\r\n\r\n'), '403');
  t.equal(await statusOf(t, 'GET http://localhost/healthz HTTP/1.1\r\n\r\n'), '400');
});

t.test('unknown methods and versions are refused', async (t) => {
  const { port } = await openServer(t);
  const host = 'HTTP/1.1\r\nHost: localhost\r\n';
  const ok = `GET /healthz ${host}\r\n`;
  t.match(await raw(port, `BREW /sPush ${host}\r\n`, true), /^HTTP\/1\.1 501 [^]*\r\nallow: GET, HEAD, POST/);
  t.match(await raw(port, `${ok}BREW /sPush ${host}\r\n`, true), /^HTTP\/1\.1 200 [^]*HTTP\/1\.1 501 /);
  t.match(
    await raw(port, `PROPFIND /sPush ${host}\r\n`, true),
    /^HTTP\/1\.1 405 [^]*\r\nallow: POST, OPTIONS\r\n/,
  );
  t.match(await raw(port, `${ok}nonsense\r\n\r\n`, true), /HTTP\/1\.1 400 /);
  t.match(await raw(port, 'GET / HTTP/3.0\r\nHost: localhost\r\n\r\n', true), /^HTTP\/1\.1 505 /);
});

t.test('somebody who types a request into nc learns how to end its lines', async (t) => {
  const { port } = await openServer(t);
  for (const text of ['GET /healthz HTTP/1.0\n\n', 'GET /healthz HTTP/1.1\r\nHost: localhost\n\n'])
    t.match(await raw(port, text, true), /^HTTP\/1\.1 400 [^]*with netcat, use nc -C/, text);
});

t.test('the help page names the node itself if the request names no host', async (t) => {
  const { node, port } = await openServer(t);
  const { clientAddress } = node.status();
  t.match(await raw(port, 'GET / HTTP/1.0\r\n\r\n', true), `curl http://${clientAddress}/sCreate `);
});

t.test('every answer has a date, even those that Node does not create itself', async (t) => {
  const { port } = await openServer(t);
  for (const text of ['GET / HTTP/9\r\n\r\n', CONNECT, 'GET / HTTP/1.1\r\n\r\n', 'BREW / HTTP/1.1\r\n\r\n'])
    t.match(await raw(port, text, true), /\r\ndate: \w{3}, \d\d \w{3} \d{4} [\d:]{8} GMT\r\n/i, text);
});

const UPGRADE =
  'GET /v1/live HTTP/1.1\r\nHost: localhost\r\nConnection: keep-alive, Upgrade\r\nUpgrade: websocket\r\n' +
  'Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n';

t.test('a WebSocket may follow other requests on its connection', async (t) => {
  const { node, port } = await openServer(t);
  const socket = connect(port, '127.0.0.1');
  t.teardown(() => socket.destroy());
  let text = '';
  socket.setEncoding('latin1').on('data', (chunk: string) => (text += chunk));
  socket.write('GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n');
  await until('the first answer', () => text.endsWith('ok\n'));
  node.holding = true;
  socket.write(PUSH + UPGRADE);
  await until('the push', () => node.waiting > 0);
  node.holding = false;
  node.work();
  await until('the status', () => text.includes('"type":"status"'));
  t.match(text, /^HTTP\/1\.1 200 [^]*ok\nHTTP\/1\.1 200 [^]*\r\n\r\n1\nHTTP\/1\.1 101 /);
});

t.test('the path of the stream answers other requests with 426', async (t) => {
  const { port } = await openServer(t);
  const plain = 'GET /v1/live HTTP/1.1\r\nHost: localhost\r\n\r\n';
  t.match(
    await raw(port, plain, true),
    /^HTTP\/1\.1 426 [^]*\r\nupgrade: websocket\r\nconnection: upgrade\r\n/i,
  );
  const other = plain.replace('\r\n\r\n', '\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n');
  t.match(await raw(port, other), /^HTTP\/1\.1 426 [^]*\r\nconnection: close, upgrade\r\n/i);
  t.match(await raw(port, other.replace('/v1/live', '/healthz')), /^HTTP\/1\.1 200 /, 'others pass over it');
});
