// @shares-process
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';
import { createServer as createTlsServer, type TlsOptions } from 'node:tls';
import t, { type Test } from '../../support/tap.ts';
import { Client, type ClientOptions } from '../../../lib/client.ts';
import { createAuthority, issueCertificate } from '../../../lib/transport/certificates/issue-certificate.ts';
import { nodeUri, userUri } from '../../../lib/transport/certificates/certificate-names.ts';
import { OFFERED_CURVES } from '../../../lib/transport/certificates/read-certificates.ts';
import { ClientTls } from '../../../lib/client/security/client-tls.ts';
import { parseAddress } from '../../../protocol/address.ts';
import { issueWithOpenssl, lacksOpenssl } from '../../transport/certificates/support/openssl.ts';
import { Kind } from '../../../protocol/constants.ts';
import { savedText } from '../../support/saved-text.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { testDir } from '../../support/test-dir.ts';

const authority = createAuthority('the cluster', 100);
const ca = authority.certificate;

interface Names {
  readonly hosts?: string[];
  readonly uris?: string[];
  readonly usages?: ('server' | 'client')[];
  readonly days?: number;
}

function server({
  hosts = ['127.0.0.1'],
  uris,
  usages = ['server', 'client'],
  days = 10,
}: Names = {}): TlsOptions {
  const now = new Date(Date.now() - (days < 0 ? 20 * 86_400_000 : 0));
  const request = { commonName: 'a node', hosts, uris: uris ?? [], usages, days: Math.abs(days) };
  const { certificate, key } = issueCertificate(authority, request, now);
  return { cert: certificate, key };
}

async function clusterWith(t: Test, tls: TlsOptions | null, nodes = 1): Promise<FakeCluster> {
  const cluster = await FakeCluster.start(nodes, 'fake', tls);
  t.teardown(() => cluster.close());
  return cluster;
}

const secure = (cluster: FakeCluster): string[] => cluster.addresses.map((address) => `https://${address}`);

t.test('a client uses an encrypted cluster like any other', async (t) => {
  const cluster = await clusterWith(t, server());
  await using client = await Client.connect({ addresses: cluster.addresses, tls: { ca } });
  t.equal(await client.stack('s').push('x'.repeat(100_000)), 1);
  t.equal(((await client.stack('s').pop()) as string).length, 100_000);
  const sizes = await Promise.all(Array.from({ length: 2000 }, (_, i) => client.stack('s').push(i)));
  t.equal(sizes.at(-1), 2000);
  t.ok(
    cluster.node(1).links.size === 1 &&
      [...cluster.node(1).links][0]!.socket.constructor.name === 'TLSSocket',
  );
});

t.test('the file of the authorities is read in whichever encoding it was saved', async (t) => {
  const cluster = await clusterWith(t, server());
  const file = path.join(testDir(t), 'ca.crt');
  for (const [way, save] of Object.entries(savedText)) {
    writeFileSync(file, save(`the cluster\n${createAuthority('another', 100).certificate}${ca}`));
    for (const given of [file, save(ca)]) {
      await using client = await Client.connect({ addresses: cluster.addresses, tls: { ca: given } });
      t.ok((await client.stack('s').push(1)) > 0, way);
    }
  }
});

t.test(
  'a client reaches a TLS 1.2 server whose certificate has a larger curve',
  { skip: lacksOpenssl },
  async (t) => {
    const dir = testDir(t);
    for (const curve of ['P-384', 'P-521']) {
      const { certificate: cert, key } = issueWithOpenssl(
        dir,
        'proxy',
        authority,
        ['subjectAltName=IP:127.0.0.1'],
        curve,
      );
      const cluster = await clusterWith(t, { cert, key, maxVersion: 'TLSv1.2' });
      await using client = await Client.connect({ addresses: cluster.addresses, tls: { ca } });
      t.equal(await client.stack('s').push(1), 1, curve);
    }
  },
);

t.test('the cheapest curve is still preferred', async (t) => {
  // By default a server chooses by its own order, which depends on the version of OpenSSL.
  const followsClient = { honorCipherOrder: false, ecdhCurve: 'secp384r1:X25519' };
  const cluster = await clusterWith(t, { ...server(), ...followsClient, maxVersion: 'TLSv1.2' });
  const socket = await new ClientTls({ ca }).dial(parseAddress(cluster.addresses[0]!));
  await once(socket, 'secureConnect');
  t.match(socket.getEphemeralKeyInfo(), { name: 'X25519' });
  socket.destroy();
});

t.test('addresses that nodes announce are also dialled with TLS', async (t) => {
  const cluster = await clusterWith(t, server(), 3);
  cluster.setLeader(2);
  await using client = await Client.connect({ addresses: [secure(cluster)[0]!], tls: { ca } });
  await client.stack('s').push(1);
  await cluster
    .node(2)
    .until(() => cluster.node(2).seen(Kind.command).length + cluster.node(1).seen(Kind.command).length > 0);
  cluster.setLeader(3);
  while (client.node?.nodeId !== 3) await client.stack('s').push(1);
  t.equal(client.node.address, cluster.node(3).address);
});

t.test('a node certificate is also accepted for the node name in it', async (t) => {
  const named = server({ hosts: ['elsewhere.example'], uris: [nodeUri('shop', 1)] });
  const cluster = await clusterWith(t, named);
  await using client = await Client.connect({ addresses: secure(cluster), tls: { ca } });
  t.equal(await client.stack('s').push(1), 1);
});

t.test('a server with the wrong identity gets no data, and the error names the next step', async (t) => {
  const other = createAuthority('another', 100).certificate;
  const cases: readonly (readonly [string, TlsOptions, object, RegExp])[] = [
    ['another authority', server(), { ca: other }, /tls\.ca/],
    ['a private authority that is not named', server(), {}, /tls\.ca/],
    [
      'another host',
      server({ hosts: ['elsewhere.example'] }),
      { ca },
      /is for elsewhere\.example, not for 127/,
    ],
    ['expired', server({ days: -10 }), { ca }, /expired on .* renew the certificate/],
    [
      'a client',
      server({ uris: [userUri('shop', 'ann')], usages: ['client'] }),
      { ca },
      /not a server certificate/,
    ],
  ];
  for (const [name, tls, options, message] of cases) {
    const cluster = await clusterWith(t, tls);
    const connecting = Client.connect({ addresses: secure(cluster), tls: options, token: 'cw_secret' });
    await t.rejects(connecting, { code: 'BAD_CERTIFICATE', outcome: 'not_applied', message }, name);
    t.equal(cluster.node(1).frames.length, 0);
  }
});

t.test('if TLS meets a plain connection, the error says so', async (t) => {
  const plain = createServer();
  await new Promise<void>((resolve) => plain.listen(0, '127.0.0.1', resolve));
  t.teardown(() => plain.close());
  const { port } = plain.address() as AddressInfo;
  await t.rejects(Client.connect({ addresses: [`https://127.0.0.1:${port}`], tls: { ca } }), {
    code: 'PROTOCOL_ERROR',
    message: /does not speak TLS: connect without https/,
  });
});

t.test('a client certificate is sent, and its files are read again for each connection', async (t) => {
  const directory = testDir(t);
  const certs = path.join(directory, 'ann');
  mkdirSync(certs);
  const write = (user: string): void => {
    const request = {
      commonName: user,
      uris: [userUri('shop', user)],
      usages: ['client' as const],
      days: 10,
    };
    const { certificate, key } = issueCertificate(authority, request);
    writeFileSync(path.join(certs, 'ca.crt'), ca);
    writeFileSync(path.join(certs, 'tls.crt'), certificate);
    writeFileSync(path.join(certs, 'tls.key'), key);
  };
  write('ann');
  const seen: string[] = [];
  const cluster = await clusterWith(t, { ...server(), ca, requestCert: true });
  cluster.node(1).onPreamble = (link) => {
    const socket = link.socket as unknown as { getPeerX509Certificate(): { subjectAltName: string } };
    seen.push(socket.getPeerX509Certificate().subjectAltName);
    link.sendRaw(link.node.welcome());
  };
  await using client = await Client.connect({ addresses: secure(cluster), tls: { certs } });
  await client.stack('s').push(1);
  write('bob');
  cluster.node(1).dropAll();
  await client.stack('s').push(1);
  // A file that cannot be used does not replace the last one that could.
  writeFileSync(path.join(certs, 'tls.crt'), 'half of i');
  cluster.node(1).dropAll();
  await client.stack('s').push(1);
  t.strictSame(
    seen,
    ['ann', 'bob', 'bob'].map((user) => `URI:${userUri('shop', user)}`),
  );
});

t.test('errors name the wrong TLS option', async (t) => {
  const addresses = ['127.0.0.1:1'];
  const cases: readonly (readonly [ClientOptions, RegExp])[] = [
    [{ addresses, tls: 'yes' as never }, /^tls must be/],
    [{ addresses, tls: { cafile: 'x' } as never }, /tls\.cafile/],
    [{ addresses, tls: { cert: ca } }, /both cert and key/],
    [{ addresses, tls: { ca: '/nowhere/ca.crt' } }, /nowhere.ca\.crt does not exist/],
    [{ addresses, tls: { ca: '-----BEGIN nothing' } }, /tls\.ca contains no certificate/],
    [{ addresses: ['http://a:1'], tls: true }, /write https/],
    [{ addresses: ['https://a:1'], tls: false }, /must not begin with https/],
    [{ addresses: ['https://a:1', 'http://b:1'] }, /write https/],
    [{ addresses, token: 'a', tokenFile: 'b' }, /not both/],
    [{ addresses, token: 5 as never }, /^token must be/],
  ];
  for (const [options, message] of cases)
    await t.rejects(Client.connect(options), { code: 'BAD_OPTION', message }, String(message));
});

t.test('the error says that a server requires a client certificate', async (t) => {
  const options = { ...server(), ca, requestCert: true, rejectUnauthorized: true };
  const strict = createTlsServer(options).on('tlsClientError', (_error, socket) => socket.destroy());
  await new Promise<void>((resolve) => strict.listen(0, '127.0.0.1', resolve));
  t.teardown(() => strict.close());
  const { port } = strict.address() as AddressInfo;
  await t.rejects(
    Client.connect({ addresses: [`https://127.0.0.1:${port}`], tls: { ca }, connectTimeoutMs: 2000 }),
    {
      message: /tls\.certs|CONNECTION/,
    },
  );
});

t.test('with TLS 1.2, the error also says that a server requires a client certificate', async (t) => {
  const strict = createTlsServer({ ...server(), ca, requestCert: true, maxVersion: 'TLSv1.2' });
  await once(strict.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => strict.close());
  const addresses = [`https://127.0.0.1:${(strict.address() as AddressInfo).port}`];
  await t.rejects(Client.connect({ addresses, tls: { ca } }), { message: /requires a client certificate/ });
});

t.test('clients and nodes offer the post-quantum key exchange', async (t) => {
  const hybrid = 'X25519MLKEM768';
  t.equal(OFFERED_CURVES.split(':')[0], hybrid);
  const cluster = await clusterWith(t, { ...server(), ecdhCurve: hybrid });
  await using client = await Client.connect({ addresses: cluster.addresses, tls: { ca } });
  t.equal(await client.stack('s').push(1), 1);
});

t.test('servername is requested and expected at the given addresses, and allowed at others', async (t) => {
  const requested: string[] = [];
  const SNICallback: TlsOptions['SNICallback'] = (name, done) => {
    requested.push(name);
    done(null);
  };
  const { addresses } = await clusterWith(t, { ...server({ hosts: ['db1.example'] }), SNICallback });
  await t.rejects(Client.connect({ addresses, tls: { ca } }), { message: /not for 127.*tls\.servername/ });
  await using client = await Client.connect({ addresses, tls: { ca, servername: 'DB1.example.' } });
  t.equal(await client.stack('s').push(1), 1);
  t.strictSame([...new Set(requested)], ['db1.example']);

  const byAddress = (await clusterWith(t, server())).addresses;
  const tls = { ca, servername: 'db1.example' };
  await t.rejects(Client.connect({ addresses: byAddress, tls }), { message: /not for db1\.example:/ });
  for (const announced of [...addresses, ...byAddress]) {
    const socket = await new ClientTls(tls, ['tunnel.example:1']).dial(parseAddress(announced));
    await once(socket, 'secureConnect');
    t.notOk(socket.destroyed, announced);
    socket.destroy();
  }
  for (const servername of ['', '10.0.0.1', 'db1.example:12380', '*.example'])
    await t.rejects(
      Client.connect({ addresses, tls: { ca, servername } }),
      { code: 'BAD_OPTION' },
      servername,
    );
});
