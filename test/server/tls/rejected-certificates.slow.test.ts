// A client certificate that has stopped being valid must not turn into another identity.
import path from 'node:path';
import type { Test } from 'tap';
import t from '../../support/tap.ts';
import { Client, type ClientOptions } from '../../../lib/client.ts';
import { createAuthority, type KeyPair } from '../../../lib/transport/certificates/issue-certificate.ts';
import { testDir } from '../../support/test-dir.ts';
import {
  authority,
  nodeCertificate,
  writeCertificates,
} from '../../transport/certificates/support/certificate-files.ts';
import { PATIENCE_MS, until } from '../../support/until.ts';
import { AUTHORITY, issueWithOpenssl, lacksOpenssl } from '../../transport/certificates/support/openssl.ts';
import { AuthFile } from '../access/support/auth-file.ts';
import { memoryOf } from '../support/close-server.ts';
import { serveOneNode } from '../support/serve-one-node.ts';
import { encrypted, sayEncrypted } from '../support/tls-server.ts';

const DAY_MS = 86_400_000;

function userCertificate(name: string, from = authority, ageDays = 0, cluster = 'test'): KeyPair {
  const request = {
    hosts: [],
    uris: [`cordwood://${cluster}/user/${name}`],
    usages: ['client' as const],
    days: 1,
  };
  return nodeCertificate(1, request, from, new Date(Date.now() - ageDays * DAY_MS));
}

/** Starts a node on which `shop` has its own namespace, and anonymous clients may use all others. */
async function serve(t: Test, ca = authority.certificate) {
  const file = new AuthFile(t);
  const token = file.add('shop', ['read', 'write']);
  file.users['shop']!.namespace = 'shop';
  file.anonymous = ['read', 'write'];
  file.write();
  const certs = writeCertificates(`${path.dirname(file.path)}/certs`, nodeCertificate(), ca);
  const warnings: string[] = [];
  const warn = (_fields: unknown, text?: string): void => void warnings.push(text ?? '');
  const logger = { debug() {}, info() {}, warn, error: warn };
  const { node, server, port } = await serveOneNode(t, { auth: file.path, tls: { certs }, logger });
  const connect = ({ certificate: cert, key }: KeyPair, more: Partial<ClientOptions> = {}): Promise<Client> =>
    Client.connect({ addresses: [server.address], tls: { ca: authority.certificate, cert, key }, ...more });
  return { certs, connect, file, node, port, server, token, warnings };
}

const push = (headers = ''): string =>
  `POST /sPush HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n${headers}\r\ns,1`;
const LAST = 'Connection: close\r\n';

t.test('with an expired certificate, a connection can only log in', async (t) => {
  const { connect, file, port, server, token, warnings } = await serve(t);
  const expired = userCertificate('shop', authority, 2);
  const reason = /the certificate of shop expired on \d{4}-/;
  await t.rejects(connect(expired), { code: 'UNAUTHENTICATED', message: reason });
  t.match(warnings.join('\n'), reason);
  const answer = await sayEncrypted(port, push(LAST), false, expired);
  t.match(answer, /^HTTP\/1.1 401/);
  t.match(answer, reason);
  t.match(await sayEncrypted(port, 'LPUSH s 1\r\n', true, expired), reason);
  await t.rejects(connect(userCertificate('shop', authority, -2)), { message: /is valid only from/ });

  await using withToken = await connect(expired, { token });
  t.equal(await withToken.stack('s').push(1), 1);
  await using valid = await connect(userCertificate('shop'));
  t.equal(await valid.stack('s').size(), 1, 'the token leads to the same namespace');

  const open = await encrypted(port, expired);
  const statusOf = async (request: string): Promise<string> =>
    String(await new Promise((resolve) => open.once('data', resolve).write(request))).slice(9, 12);
  t.equal(await statusOf(push(`Authorization: Bearer ${token}\r\n`)), '200');
  t.equal(await statusOf(push()), '401', 'after a request with a token');
  file.add('other', ['read']);
  file.write();
  await server.reload();
  t.equal(await statusOf(push()), '401', 'after a change of the --auth file');
  open.destroy();
});

t.test('a certificate that never named a user of this cluster remains anonymous', async (t) => {
  const { connect } = await serve(t);
  const others = [
    userCertificate('shop', createAuthority('a stranger', 100), 2),
    userCertificate('shop', authority, 2, 'another'),
    userCertificate('unknown', authority, 2),
  ];
  for (const [i, own] of others.entries()) {
    await using client = await connect(own);
    t.equal(await client.stack('s').push(1), i + 1);
  }
});

t.test('the connections of a retired CA end, and no others', async (t) => {
  const old = createAuthority('the old one', 100);
  const { certs, connect, port, server, token } = await serve(t, authority.certificate + old.certificate);
  const outdated = userCertificate('shop', old);
  await using retired = await connect(outdated);
  await using current = await connect(userCertificate('shop'));
  await using withToken = await connect(outdated, { token });
  for (const client of [retired, current, withToken]) await client.stack('s').push(1);
  const [http, resp, unused, kept] = [
    await encrypted(port, outdated),
    await encrypted(port, outdated),
    await encrypted(port, outdated),
    await encrypted(port, userCertificate('shop')),
  ];
  const answerOf = async (socket: typeof http, request: string): Promise<string> =>
    String(await new Promise((resolve) => socket.once('data', resolve).write(request)));
  t.match(await answerOf(http, push()), /^HTTP\/1.1 200/);
  for (const socket of [resp, kept]) t.match(await answerOf(socket, 'LPUSH s 1\r\n'), /^:\d/);

  writeCertificates(certs, nodeCertificate());
  await server.reload();
  const reason = /the certificate of shop comes from a CA that has been removed/;
  t.match(await answerOf(unused, push(LAST)), reason, 'its handshake was before the reload');
  await until('the connections have ended', () => http.destroyed && resp.destroyed);
  await t.rejects(retired.stack('s').push(1, { timeoutMs: 1_000 }), {
    code: 'UNAUTHENTICATED',
    outcome: 'not_applied',
  });
  await t.rejects(connect(outdated), { code: 'UNAUTHENTICATED', message: reason }, 'it is not anonymous');
  t.equal(await current.stack('s').push(1), 7);
  t.equal(await withToken.stack('s').push(1), 8);
  t.equal(await answerOf(kept, 'LPUSH s 1\r\n'), ':9\r\n');
  kept.destroy();
});

t.test('a slow HTTP consumer of a retired CA gets the values that it has popped', async (t) => {
  const old = createAuthority('the old one', 100);
  const { certs, connect, port, server } = await serve(t, authority.certificate + old.certificate);
  await using client = await connect(userCertificate('shop'));
  const stack = client.stack('s');
  // Together, the replies are larger than the buffers of the kernel.
  const [count, value] = [8, '.'.repeat(3_000_000)];
  for (let n = 0; n < count; n++) await stack.push(value);
  const outdated = userCertificate('shop', old);
  const [slow, waiting] = [await encrypted(port, outdated), await encrypted(port, outdated)];
  t.teardown(() => [slow, waiting].forEach((socket) => socket.destroy()));
  // Its second request never ends, so it is closed when the time for the last answers is over.
  await new Promise((resolve) => waiting.once('data', resolve).write(push() + push().slice(0, -1)));
  await stack.pop();
  slow.pause().write('POST /sPop HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\ns'.repeat(count));
  // Only a reply that the kernel does not take is still in the node.
  await until('an unsent reply', () => memoryOf(server).output.bytes > 0);

  writeCertificates(certs, nodeCertificate());
  await server.reload();
  await until('the other connection to end', () => waiting.destroyed);
  const chunks: Buffer[] = [];
  slow.on('data', (chunk: Buffer) => chunks.push(Buffer.from(chunk))).resume();
  await until('the connection to end', () => slow.destroyed);
  const left = await stack.size();
  t.ok(left > 0, 'the later pops have not run');
  t.equal(Buffer.concat(chunks).toString().split(value).length - 1, count - left);
});

t.test('a client whose files were renewed in time loses no call with its old connection', async (t) => {
  const old = createAuthority('the old one', 100);
  const { certs, node, server } = await serve(t, authority.certificate + old.certificate);
  const own = writeCertificates(testDir(t), userCertificate('shop', old));
  const options = { addresses: [server.address], tls: { certs: own }, timeoutMs: PATIENCE_MS };
  await using consumer = await Client.connect(options);
  await using producer = await Client.connect(options);
  await consumer.stack('awaited').create();
  const waiting = consumer.stack('awaited').pop({ waitMs: PATIENCE_MS });
  waiting.catch(() => undefined);
  await until('the pop waits', () => node.metrics().takers === 1);
  let [pushed, isDone] = [0, false];
  const load = Array.from({ length: 8 }, async () => {
    for (; !isDone; pushed++) await producer.stack('s').push(1);
  });
  writeCertificates(own, userCertificate('shop'));
  writeCertificates(certs, nodeCertificate());
  await server.reload();
  const before = pushed;
  await Promise.race([...load, until('the load continues', () => pushed > before + 100)]);
  isDone = true;
  await Promise.all(load);
  t.equal(await producer.stack('s').size(), pushed);
  await producer.stack('awaited').push('value');
  t.equal(await waiting, 'value');
});

t.test(
  'a certificate of an intermediate CA outlasts the removal of another CA',
  { skip: lacksOpenssl },
  async (t) => {
    const dir = testDir(t);
    const root = issueWithOpenssl(dir, 'root', null, AUTHORITY);
    const upper = issueWithOpenssl(dir, 'upper', root, AUTHORITY);
    const lower = issueWithOpenssl(dir, 'lower', upper, AUTHORITY);
    const own = issueWithOpenssl(dir, 'shop', lower, ['subjectAltName=URI:cordwood://test/user/shop']);
    const chain = { ...own, certificate: own.certificate + lower.certificate + upper.certificate };
    const needed = authority.certificate + root.certificate;
    const { certs, connect, port, server } = await serve(t, needed + createAuthority('old', 100).certificate);
    const open = await encrypted(port, chain);
    const pushed = async (): Promise<string> =>
      String(await new Promise((resolve) => open.once('data', resolve).write('LPUSH s 1\r\n')));
    t.equal(await pushed(), ':1\r\n');
    writeCertificates(certs, nodeCertificate(), needed);
    await server.reload();
    t.equal(await pushed(), ':2\r\n');
    await using client = await connect(chain);
    t.equal(await client.stack('s').push(1), 3);

    writeCertificates(certs, nodeCertificate());
    await server.reload();
    open.resume();
    await until('the connection has ended with its root', () => open.destroyed);
  },
);
