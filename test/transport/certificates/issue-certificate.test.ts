// @shares-process
import { spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import tls from 'node:tls';
import type { AddressInfo } from 'node:net';
import t from '../../support/tap.ts';
import { createAuthority, issueCertificate } from '../../../lib/transport/certificates/issue-certificate.ts';
import { testDir } from '../../support/test-dir.ts';

const authority = createAuthority('Cordwood test', 3650);
const node = issueCertificate(authority, {
  commonName: 'node 1',
  hosts: ['db1.example', '10.0.0.1', 'fd00::1', '::ffff:10.0.0.2', '127.0.0.1'],
  uris: ['cordwood://c1/node/1'],
  usages: ['server', 'client'],
  days: 365,
});

t.test('a certificate has the requested names, dates and usages', async (t) => {
  const read = new X509Certificate(node.certificate);
  const issuer = new X509Certificate(authority.certificate);
  t.ok(read.checkIssued(issuer) && read.verify(issuer.publicKey));
  t.ok(issuer.ca);
  t.notOk(read.ca);
  t.equal(read.subject, 'CN=node 1');
  t.equal(
    read.subjectAltName,
    'DNS:db1.example, IP Address:10.0.0.1, IP Address:FD00:0:0:0:0:0:0:1, IP Address:0:0:0:0:0:FFFF:A00:2, IP Address:127.0.0.1, URI:cordwood://c1/node/1',
  );
  t.strictSame(read.keyUsage, ['1.3.6.1.5.5.7.3.1', '1.3.6.1.5.5.7.3.2']);
  t.ok(Date.parse(read.validFrom) < Date.now() - 3_500_000, 'clocks may be an hour apart');
});

t.test('dates after 2049 are written in the longer form', async (t) => {
  const { certificate } = createAuthority('far', 20_000, new Date('2026-01-01T00:00:00Z'));
  t.equal(new Date(new X509Certificate(certificate).validTo).toISOString(), '2080-10-04T00:00:00.000Z');
});

t.test('a certificate cannot outlive its authority', async (t) => {
  const brief = createAuthority('brief', 10);
  t.throws(() => issueCertificate(brief, { commonName: 'x', usages: ['client'], days: 11 }), RangeError);
});

t.test('both sides of a connection accept each other’s certificate', async (t) => {
  const own = { cert: node.certificate, key: node.key, ca: authority.certificate };
  const server = tls.createServer({ ...own, requestCert: true, minVersion: 'TLSv1.3' });
  t.teardown(() => server.close());
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const accepted = once(server, 'secureConnection') as Promise<[tls.TLSSocket]>;
  const socket = tls.connect({ ...own, host: '127.0.0.1', port: (server.address() as AddressInfo).port });
  await once(socket, 'secureConnect');
  t.ok(socket.authorized);
  const [other] = await accepted;
  t.ok(other.authorized);
  t.match(other.getPeerCertificate().subjectaltname, 'URI:cordwood://c1/node/1');
  socket.destroy();
  other.destroy();
});

const { error: missing } = spawnSync('openssl', ['version']);
t.test(
  'OpenSSL accepts the certificates',
  { skip: missing === undefined ? false : 'openssl is not installed' },
  async (t) => {
    const dir = testDir(t);
    const files = { ca: path.join(dir, 'ca.pem'), leaf: path.join(dir, 'leaf.pem') };
    writeFileSync(files.ca, authority.certificate);
    writeFileSync(files.leaf, node.certificate);
    const checked = spawnSync('openssl', ['verify', '-x509_strict', '-CAfile', files.ca, files.leaf], {
      encoding: 'utf8',
    });
    t.equal(checked.status, 0, checked.stderr);
  },
);
