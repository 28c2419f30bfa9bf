// @shares-process
import { once } from 'node:events';
import tls, { type TLSSocket } from 'node:tls';
import t from '../../support/tap.ts';
import { secureOptions } from '../../../lib/transport/certificates/read-certificates.ts';
import { TlsAcceptor } from '../../../lib/transport/tls/tls-acceptor.ts';
import { socketPair } from '../../support/socket-pair.ts';
import { TestAuthority } from '../support/peer-certificates.ts';

const authority = new TestAuthority();
const { current } = authority.options(authority.node(1)).certificates;

/** Resolves to the cipher that a node chooses for a client with these options. */
async function chosenCipher(port: 'peer' | 'client', client: tls.ConnectionOptions): Promise<string> {
  const { dialled, accepted } = await socketPair(t);
  const ignoreErrors = (socket: TLSSocket): void => void socket.on('error', () => {});
  new TlsAcceptor(secureOptions(port, current), false).accept(accepted, {
    secured: ignoreErrors,
    failed() {},
  });
  const socket = tls.connect({ socket: dialled, rejectUnauthorized: false, ...client });
  ignoreErrors(socket);
  await once(socket, 'secureConnect');
  return socket.getCipher().name;
}

t.test('a node prefers AES-128, and accepts the other ciphers of Node', async (t) => {
  for (const port of ['peer', 'client'] as const) {
    t.equal(await chosenCipher(port, {}), 'TLS_AES_128_GCM_SHA256');
    for (const ciphers of ['TLS_AES_256_GCM_SHA384', 'TLS_CHACHA20_POLY1305_SHA256'])
      t.equal(await chosenCipher(port, { ciphers }), ciphers);
  }
  const ciphers = 'ECDHE-ECDSA-AES256-GCM-SHA384';
  t.equal(await chosenCipher('client', { ciphers, maxVersion: 'TLSv1.2' }), ciphers);
  const sorted = (list: string): string[] => list.split(':').sort();
  t.strictSame(sorted(secureOptions('client', current).ciphers!), sorted(tls.DEFAULT_CIPHERS));
});

t.test("the operator's own list of ciphers is used as it is", async (t) => {
  const before = tls.DEFAULT_CIPHERS;
  t.teardown(() => void (tls.DEFAULT_CIPHERS = before));
  tls.DEFAULT_CIPHERS = 'TLS_AES_256_GCM_SHA384:TLS_AES_128_GCM_SHA256';
  t.equal(await chosenCipher('peer', { ciphers: before }), 'TLS_AES_256_GCM_SHA384');
  tls.DEFAULT_CIPHERS = 'TLS_AES_256_GCM_SHA384';
  await t.rejects(chosenCipher('peer', { ciphers: 'TLS_AES_128_GCM_SHA256' }));
});
