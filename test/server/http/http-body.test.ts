// @shares-process
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import t from '../../support/tap.ts';
import type { Test } from 'tap';
import type { ArrivingRequest } from '../../../lib/server/http/http-body.ts';
import { until } from '../../support/until.ts';
import { ask } from '../support/http.ts';
import { openServer } from '../support/open-server.ts';

const CHUNKED = { 'transfer-encoding': 'chunked', 'x-timeout-ms': '2000' };

/** Begins an upload in chunks and leaves it at that. */
function begin(t: Test, port: number, bytes: number): { socket: Socket; text: () => string } {
  const socket = connect(port, '127.0.0.1');
  let text = '';
  socket.setEncoding('latin1').on('data', (chunk: string) => (text += chunk));
  socket.on('error', () => {});
  t.teardown(() => socket.destroy());
  socket.write('POST /sPush HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n');
  if (bytes > 0) socket.write(`${bytes.toString(16)}\r\n${'x'.repeat(bytes)}\r\n`);
  return { socket, text: () => text };
}

t.test('a small body that arrives in several packets is stored whole', async (t) => {
  const { port } = await openServer(t);
  let request: ArrivingRequest | undefined;
  const onRequest = (message: unknown): void => void ({ request } = message as { request: ArrivingRequest });
  subscribe('http.server.request.start', onRequest);
  t.teardown(() => void unsubscribe('http.server.request.start', onRequest));
  const socket = connect(port, '127.0.0.1');
  t.teardown(() => socket.destroy());
  let reply = '';
  socket.setEncoding('latin1').on('data', (chunk: string) => (reply += chunk));

  const body = 's,birch and oak';
  socket.write(`POST /sPush HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n\r\n`);
  for (let sent = 0; sent < body.length; sent += 5) {
    await until('the server to read the last packet', () => request?.bodyBytes === sent);
    socket.write(body.slice(sent, sent + 5));
  }
  await until('the reply', () => reply !== '');
  t.match(reply, /^HTTP\/1\.1 200 /);
  t.equal((await ask(port, '/sPop', { body: 's' })).text, 'birch and oak\n');
});

t.test('a body that Node hands over only in part is refused', async (t) => {
  const { port } = await openServer(t);
  const loseBytes = (message: unknown): void => {
    const { request } = message as { request: ArrivingRequest };
    const push = request.push.bind(request);
    if (request.url === '/sPush?format=text')
      request.push = (chunk: Buffer | null) => push(chunk && chunk.subarray(0, -1));
  };
  subscribe('http.server.request.start', loseBytes);
  t.teardown(() => void unsubscribe('http.server.request.start', loseBytes));
  for (const bytes of [10, 100_000]) {
    const answer = await ask(port, '/sPush?format=text', { body: `s,${'x'.repeat(bytes)}` });
    t.match(answer, { status: 400, text: /but Content-Length is/ }, `${bytes} bytes`);
  }
  t.equal((await ask(port, '/v1/stacks/s')).status, 404);
});

t.test('slow and silent uploads do not keep others out', async (t) => {
  const { port, server } = await openServer(t);
  for (let i = 0; i < 40; i++) begin(t, port, i % 2 === 0 ? 0 : 100_000);
  await until('all of them', () => server.connections.http === 40);
  t.equal((await ask(port, '/sPush', { body: 's,1', headers: CHUNKED })).status, 200, 'a small one');
  const large = `s,${'x'.repeat(3_000_000)}`;
  t.equal((await ask(port, '/sPush', { body: large, headers: CHUNKED })).status, 200, 'a large one');
  t.equal((await ask(port, '/sPush', { body: large, headers: { 'x-timeout-ms': '2000' } })).status, 200);
});

t.test('an upload that stops loses its room to waiting ones', async (t) => {
  // Room for one at a time.
  const { port, server } = await openServer(t, { maxTotalBodyBytes: 1, headersTimeoutMs: 300 });
  const silent = begin(t, port, 200_000);
  await until('it', () => server.connections.http === 1);
  const upload = { body: `s,${'x'.repeat(200_000)}`, headers: { 'x-timeout-ms': '20000' } };
  // The first may come before what is silent has taken its room.
  while (silent.text() === '') t.equal((await ask(port, '/sPush', upload)).status, 200);
  t.match(silent.text(), /^HTTP\/1\.1 429 /);
});

t.test('many large uploads at once are all completed', async (t) => {
  const { port } = await openServer(t, { maxTotalBodyBytes: 8 << 20 });
  const upload = { body: `s,${'x'.repeat(3_000_000)}`, headers: { 'x-timeout-ms': '20000' } };
  const answers = await Promise.all(Array.from({ length: 12 }, () => ask(port, '/sPush', upload)));
  t.strictSame(new Set(answers.map(({ status }) => status)), new Set([200]));
});
