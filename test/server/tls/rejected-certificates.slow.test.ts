// A client certificate that has stopped being valid must not turn into another identity.
import type { Test } from 'tap';
import t from '../../support/tap.ts';
import { Client, type ClientOptions } from '../../../lib/client/index.ts';
import { createAuthority, type KeyPair } from '../../../lib/transport/certificates/issue-certificate.ts';
import { testDir } from '../../support/test-dir.ts';
import {
  authority,
  nodeCertificate,
  writeCertificates,
} from '../../transport/certificates/support/certificate-files.ts';
import { AuthFile } from '../access/support/auth-file.ts';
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
  const certs = writeCertificates(testDir(t), nodeCertificate(), ca);
  const warnings: string[] = [];
  const warn = (_fields: unknown, text?: string): void => void warnings.push(text ?? '');
  const logger = { debug() {}, info() {}, warn, error: warn };
  const { server, port } = await serveOneNode(t, { auth: file.path, tls: { certs }, logger });
  const connect = ({ certificate: cert, key }: KeyPair, more: Partial<ClientOptions> = {}): Promise<Client> =>
    Client.connect({ addresses: [server.address], tls: { ca: authority.certificate, cert, key }, ...more });
  return { certs, connect, file, port, server, token, warnings };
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
  t.equal(await withToken.push('s', 1), 1);
  await using valid = await connect(userCertificate('shop'));
  t.equal(await valid.size('s'), 1, 'the token leads to the same namespace');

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
    t.equal(await client.push('s', 1), i + 1);
  }
});
