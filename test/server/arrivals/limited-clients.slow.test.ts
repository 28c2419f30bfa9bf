// @shares-process
// Proxies, reserved places and rates, for clients that encrypt.
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import t from '../../support/tap.ts';
import { startServer, type Server, type ServerOptions } from '../../../lib/server.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeLogin } from '../../../protocol/client/client-codec.ts';
import { Status } from '../../../protocol/constants.ts';
import type { Ending } from '../../support/ending.ts';
import { authority, nodeCertificate } from '../../transport/certificates/support/certificate-files.ts';
import { AuthFile } from '../access/support/auth-file.ts';
import { BinaryClient, pushFrame } from '../support/binary.ts';
import { FakeNode } from '../support/fake-node.ts';
import { raw } from '../support/http.ts';
import { encrypted, sayEncrypted } from '../support/tls-server.ts';

const { certificate: cert, key } = nodeCertificate();
const HEALTH = 'GET /healthz HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n';
const HEADER = 'PROXY TCP4 203.0.113.5 10.0.0.1 4711 80\r\n';

async function open(t: Ending, options: Partial<ServerOptions>): Promise<Server> {
  const tls = { cert, key, ca: authority.certificate, clients: 'require-all' } as const;
  const server = await startServer({ node: new FakeNode(), listen: { port: 0 }, tls, ...options });
  t.teardown(() => server.close());
  return server;
}

async function proxied(t: Ending, port: number): Promise<Socket> {
  const socket = connect({ port, host: '127.0.0.1', allowHalfOpen: true });
  t.teardown(() => socket.destroy());
  await once(socket, 'connect');
  socket.write(HEADER);
  return socket;
}

t.test('a PROXY header is accepted only before TLS', async (t) => {
  const server = await open(t, { proxyFrom: ['127.0.0.1'], limits: { maxConnectionsPerAddress: 1 } });
  const client = new BinaryClient(await encrypted(await proxied(t, server.port)));
  t.teardown(() => client.destroy());
  t.match(await client.frame(1), { value: { version: 1 } });
  t.equal(await raw(server.port, HEADER), '', 'one connection is enough for this address');
  t.match(await sayEncrypted(server.port, HEADER + HEALTH), /^cordwood: .*PROXY header is accepted once/);
});

t.test('only a proxy may pass on decrypted requests', async (t) => {
  const query = 'GET /v1/status HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n';
  const listed = await open(t, { proxyFrom: ['127.0.0.1'] });
  t.match(await raw(listed.port, query), /^HTTP\/1.1 200 /);
  const other = await open(t, { proxyFrom: ['10.0.0.0/8'] });
  t.match(await raw(other.port, query), /^HTTP\/1.1 4\d\d .*TLS/s);
});

t.test('an admin with TLS keeps the place that is reserved for admins', async (t) => {
  const file = new AuthFile(t);
  const admin = file.add('boss', ['write', 'admin']);
  file.anonymous = ['read'];
  file.write();
  const server = await open(t, { auth: file.path, limits: { maxConnections: 10 } });
  for (let i = 0; i < 9; i++) {
    const client = new BinaryClient(await encrypted(server.port));
    t.teardown(() => client.destroy());
    await client.frame(1);
  }
  const client = new BinaryClient(await encrypted(server.port));
  t.teardown(() => client.destroy());
  const login = new ByteWriter(64);
  encodeLogin(login, 1, admin);
  client.socket.write(login.take());
  for (let i = 1; i <= 3; i++) {
    client.socket.write(pushFrame(i + 1, 's', i));
    t.match(await client.frame(i + 2), { status: Status.ok, value: i });
  }
});

t.test('encrypted input is slowed down in order, too', async (t) => {
  const server = await open(t, { limits: { requestsPerSecondPerAddress: 2_000 } });
  const client = new BinaryClient(await encrypted(server.port));
  t.teardown(() => client.destroy());
  const count = 3_000;
  client.socket.write(Buffer.concat(Array.from({ length: count }, (_, i) => pushFrame(i + 1, 's', i))));
  await client.frame(count + 1);
  t.strictSame(
    client.frames.slice(1).map(({ value }) => value),
    Array.from({ length: count }, (_, i) => i + 1),
  );
});
