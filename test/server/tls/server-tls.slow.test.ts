// @shares-process
import { rmSync } from 'node:fs';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import path from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import t from '../../support/tap.ts';
import { WebSocket } from 'ws';
import { createAuthority, type KeyPair } from '../../../lib/transport/certificates/issue-certificate.ts';
import { encodePreamble } from '../../../protocol/client/client-codec.ts';
import { Kind } from '../../../protocol/constants.ts';
import {
  authority,
  nodeCertificate,
  writeCertificates,
} from '../../transport/certificates/support/certificate-files.ts';
import { issueWithOpenssl, lacksOpenssl } from '../../transport/certificates/support/openssl.ts';
import { AuthFile } from '../access/support/auth-file.ts';
import { BinaryClient, pushFrame, topFrame } from '../support/binary.ts';
import { ask, raw } from '../support/http.ts';
import { encrypted, openTlsServer, sayEncrypted } from '../support/tls-server.ts';
import { testDir } from '../../support/test-dir.ts';
import { withoutLoadTime } from '../../transport/certificates/support/load-time.ts';

const GET = (target: string): string =>
  `GET ${target} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n`;

t.test('one port serves both protocols, plain and encrypted', async (t) => {
  const { port, server } = await openTlsServer(t);
  const [plain, secure] = [new BinaryClient(port), new BinaryClient(await encrypted(port))];
  for (const [client, value] of [
    [plain, 1],
    [secure, 2],
  ] as const) {
    client.socket.write(pushFrame(7, 's', value));
    t.match(await client.frame(2), { kind: Kind.response, requestId: 7, value });
  }
  t.match(await sayEncrypted(port, GET('/healthz')), /^HTTP\/1\.1 200 [^]*ok\n$/);
  t.equal((await ask(port, '/healthz')).status, 200);
  t.equal(server.connections.binary, 2);

  const watcher = new WebSocket(`wss://localhost:${port}/v1/live`, { ca: authority.certificate });
  t.match(JSON.parse(String((await once(watcher, 'message'))[0])), {});
  watcher.terminate();
  for (const client of [plain, secure]) client.destroy();
  while (server.connections.total > 0) await new Promise(setImmediate);
});

t.test('a client that has finished sending gets every answer', async (t) => {
  const { node, port } = await openTlsServer(t);
  node.holding = true;
  const client = new BinaryClient(await encrypted(port));
  const count = 5_000;
  const pushes = Array.from({ length: count }, (_, i) => pushFrame(i, 'fin', 'x'.repeat(i % 100)));
  client.socket.end(Buffer.concat(pushes));
  while (node.waiting === 0 || !client.socket.writableFinished) await new Promise(setImmediate);
  node.holding = false;
  node.work();
  await client.closed;
  t.strictSame(
    client.frames.slice(1).map(({ requestId }) => requestId),
    Array.from({ length: count }, (_, i) => i),
  );
  const piped = await sayEncrypted(
    port,
    GET('/healthz').replace('close', 'keep-alive') + GET('/healthz'),
    true,
  );
  t.equal(piped.split('HTTP/1.1 200').length, 3, 'pipelined HTTP, half closed');
});

t.test('the first bytes may be split anywhere, before and after the encryption begins', async (t) => {
  const { port } = await openTlsServer(t);
  // Passes on what the client sends, byte by byte.
  const relay = createServer((from) => {
    const to = connect(port, '127.0.0.1').setNoDelay(true);
    to.pipe(from);
    from.on('data', (chunk: Buffer) => {
      for (const byte of chunk) to.write(Uint8Array.of(byte));
    });
    for (const [one, other] of [
      [from, to],
      [to, from],
    ] as const)
      one.on('error', () => {}).on('close', () => other.destroy());
  }).listen(0, '127.0.0.1');
  t.teardown(() => relay.close());
  await once(relay, 'listening');
  const socket = await encrypted((relay.address() as AddressInfo).port);
  const client = new BinaryClient(socket, new Uint8Array(0));
  for (const byte of Buffer.concat([encodePreamble(), pushFrame(7, 'slow', 'x')])) {
    socket.write(Uint8Array.of(byte));
    await new Promise(setImmediate);
  }
  t.match(await client.frame(2), { requestId: 7, value: 1 });
  client.destroy();
});

t.test('an unknown protocol gets a message, encrypted if the connection is', async (t) => {
  const { port } = await openTlsServer(t, {}, { limits: { handshakeTimeoutMs: 1_000 } });
  t.match(await sayEncrypted(port, '{"hello":1}'), /^cordwood: .* Try: curl https:/);
  t.match(await sayEncrypted(port, Buffer.from('16030100c8010000c40303', 'hex')), /is encrypted already/);
  t.match(await sayEncrypted(port, 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), /HTTP\/2/);
  t.match(await sayEncrypted(port, 'GE'), /in time/);
});

t.test('where TLS is required, plain clients get an error in their own protocol', async (t) => {
  const told: string[] = [];
  const note = (_fields: object, text: string): void => void told.push(text);
  const logger = { debug: note, info: note, warn: note, error: note };
  const { port, node } = await openTlsServer(t, { clients: 'require-all' }, { logger });
  const client = new BinaryClient(port);
  t.match(await client.frame(1), {
    kind: Kind.error,
    value: { code: 'UNAUTHORIZED', message: /requires TLS/ },
  });
  await client.closed;
  t.match(told, ['rejected a client that connected without TLS, which is required']);
  for (const target of ['/', '/v1/status', '/sPush', '/nothing']) {
    const { status, text } = await ask(port, target, target === '/sPush' ? { body: 's,1' } : {});
    t.equal(status, 400, target);
    t.match(JSON.parse(text), { error: { code: 'UNAUTHORIZED', message: /requires TLS/ } });
  }
  t.match(await raw(port, 'PUSH 1 10\n'), /^-ERR this port requires TLS/);
  t.match(await raw(port, '{}'), /^cordwood: this port requires TLS/);
  const watcher = new WebSocket(`ws://localhost:${port}/v1/live`);
  t.match(String((await once(watcher, 'error'))[0]), /400/);
  t.equal(node.commandsApplied, 0);

  for (const target of ['/healthz', '/readyz']) t.equal((await ask(port, target)).status, 200, target);
  t.match(await sayEncrypted(port, GET('/v1/status')), /^HTTP\/1\.1 200/);
  const local = await openTlsServer(t, { clients: 'require' });
  t.equal((await ask(local.port, '/v1/status')).status, 200, 'programs on this machine may stay plain');
});

t.test('renegotiation is refused, because it would bypass the queue of handshakes', async (t) => {
  const { port } = await openTlsServer(t);
  const options = { servername: 'localhost', ca: authority.certificate, maxVersion: 'TLSv1.2' } as const;
  const socket = connectTls({ port, host: '127.0.0.1', ...options });
  await once(socket, 'secureConnect');
  t.equal(socket.getProtocol(), 'TLSv1.2');
  const error = await new Promise<Error | null>((resolve) => {
    socket.on('error', resolve);
    socket.renegotiate({}, resolve);
  });
  t.match(error, { code: /RENEGOTIATION/ });
  socket.destroy();
});

t.test('frames that are written in one turn arrive unchanged', async (t) => {
  const { node, port } = await openTlsServer(t);
  const client = new BinaryClient(await encrypted(port));
  await client.frame(1);
  // A TLS socket sends the first one, and keeps the others until the next turn.
  const leaders = Array.from({ length: 50 }, (_, i) => ({ id: 1 + i, address: `${'node'.repeat(i)}:1` }));
  for (const leader of leaders) node.setLeader(leader);
  await client.frame(1 + leaders.length);
  t.strictSame(
    client.frames.slice(1).map(({ value }) => value),
    leaders.map((leader) => ({ leader, levels: {}, members: [] })),
  );
  client.destroy();
});

t.test('a slow reader gets all answers', async (t) => {
  const { port } = await openTlsServer(t, {}, { limits: { pauseOutputBytes: 1 << 20 } });
  const client = new BinaryClient(await encrypted(port));
  const value = 'x'.repeat(1_200_000);
  client.socket.write(pushFrame(1, 'long', value));
  await client.frame(2);
  let readBytes = 0;
  client.socket.on('data', (chunk: Buffer) => {
    readBytes += chunk.length;
    if (readBytes < 1 << 20) return;
    readBytes = 0;
    client.socket.pause();
    setTimeout(() => client.socket.resume(), 5);
  });
  const asked = 24;
  for (let i = 0; i < asked; i++) client.socket.write(topFrame(i, 'long'));
  await client.frame(2 + asked);
  t.ok(client.frames.slice(2).every((frame) => frame.value === value));
  client.destroy();
});

t.test('a client that reads nothing is disconnected', async (t) => {
  const { port, server } = await openTlsServer(t, {}, { limits: { stallTimeoutMs: 100 } });
  const client = new BinaryClient(await encrypted(port));
  client.socket.write(pushFrame(1, 'long', 'x'.repeat(1 << 20)));
  await client.frame(2);
  client.socket.pause();
  for (let i = 0; i < 64; i++) client.socket.write(topFrame(i, 'long'));
  while (server.connections.binary > 0) await delay(5);
  t.ok(client.frames.length < 66);
  client.destroy();
});

t.test('abandoned handshakes end at the deadline, and others succeed in the meantime', async (t) => {
  const { port, server } = await openTlsServer(t, {}, { limits: { handshakeTimeoutMs: 3_000 } });
  const hello = Buffer.from('16030100c8010000c40303', 'hex');
  const left = Array.from({ length: 200 }, () => raw(port, hello));
  t.match(await sayEncrypted(port, GET('/healthz')), /^HTTP\/1\.1 200/);
  t.strictSame(new Set(await Promise.all(left)), new Set(['']), 'no plain byte is sent to them');
  while (server.connections.total > 0) await new Promise(setImmediate);
});

t.test('new clients get a new certificate, and old ones stay connected', async (t) => {
  const certs = writeCertificates(path.join(testDir(t), 'node'), nodeCertificate());
  const { port, server } = await openTlsServer(t, { certs });
  const before = await encrypted(port);
  const client = new BinaryClient(before);
  await client.frame(1);
  const renewed = nodeCertificate();
  writeCertificates(certs, renewed);
  t.strictSame((await server.reload()).map(withoutLoadTime), [
    { files: 'certificates', changed: true, fault: null },
  ]);
  const after = await encrypted(port);
  const serialOf = (socket: typeof after): string => socket.getPeerCertificate().serialNumber;
  t.not(serialOf(after), serialOf(before));
  client.socket.write(pushFrame(1, 's', 1));
  t.match(await client.frame(2), { value: 1 });
  for (const socket of [before, after]) socket.destroy();
});

t.test('a node with a public certificate for clients still knows its cluster', async (t) => {
  const dir = testDir(t, { auth: '{"users":{"ci":{"rights":["read"]}},"anonymous":{"rights":[]}}' });
  const certs = writeCertificates(path.join(dir, 'certs'), nodeCertificate());
  const { certificate: cert, key } = nodeCertificate(1, { uris: [], usages: ['server'] });
  const { port, server } = await openTlsServer(t, { certs, cert, key }, { auth: path.join(dir, 'auth') });
  const statusFor = async (cluster: string): Promise<string> => {
    const uris = [`cordwood://${cluster}/user/ci`];
    const own = nodeCertificate(1, { hosts: [], uris, usages: ['client'] });
    return (await sayEncrypted(port, GET('/v1/status'), false, own)).slice(0, 'HTTP/1.1 200'.length);
  };
  t.equal(await statusFor('test'), 'HTTP/1.1 200');
  t.equal(await statusFor('other'), 'HTTP/1.1 401');
  rmSync(path.join(certs, 'tls.crt'));
  t.match((await server.reload())[0], { files: 'certificates', fault: /tls\.crt does not exist/ });
  t.equal(await statusFor('other'), 'HTTP/1.1 401', 'also while the certificate is gone');
});

t.test('a client can prove its identity with a certificate', async (t) => {
  const auth = path.join(
    testDir(t, { auth: '{"users":{"ci":{"rights":["read"]}},"anonymous":{"rights":[]}}' }),
    'auth',
  );
  const { port } = await openTlsServer(t, {}, { auth });
  const statusFor = async (...certificate: [KeyPair?]): Promise<number> => {
    const answer = await sayEncrypted(port, GET('/v1/status'), false, ...certificate);
    return Number(answer.slice('HTTP/1.1 '.length, 'HTTP/1.1 200'.length));
  };
  const userOf = (cluster: string, from?: KeyPair): KeyPair =>
    nodeCertificate(1, { hosts: [], uris: [`cordwood://${cluster}/user/ci`], usages: ['client'] }, from);
  t.equal(await statusFor(userOf('test')), 200);
  t.equal(await statusFor(), 401, 'without a certificate');
  t.equal(await statusFor(userOf('other')), 401, 'of another cluster');
  t.equal(await statusFor(userOf('test', createAuthority('stranger', 3650))), 401, 'of a strange authority');
});

t.test(
  'TLS 1.2 accepts the certificate of a client with a larger curve',
  { skip: lacksOpenssl },
  async (t) => {
    const auth = new AuthFile(t);
    auth.add('app', ['read']);
    auth.write();
    const { port } = await openTlsServer(t, { cluster: 'c' }, { auth: auth.path });
    const [dir, names] = [testDir(t), ['subjectAltName=URI:cordwood://c/user/app']];
    for (const curve of ['P-384', 'P-521']) {
      const { certificate: cert, key } = issueWithOpenssl(dir, 'app', authority, names, curve);
      const socket = connectTls({
        port,
        host: '127.0.0.1',
        ca: authority.certificate,
        cert,
        key,
        maxVersion: 'TLSv1.2',
      });
      await once(socket, 'secureConnect');
      t.match(socket.getEphemeralKeyInfo(), { name: 'X25519' }, 'the cheapest curve is still chosen');
      socket.write(GET('/v1/stacks'));
      t.match(String((await once(socket, 'data'))[0]), /^HTTP\/1\.1 200 /, curve);
      socket.destroy();
    }
  },
);
