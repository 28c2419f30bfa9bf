// Clients behind a proxy, which this test plays itself.
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { startServer, type Server, type ServerLimits } from '../../../lib/server.ts';
import { encodePreamble } from '../../../protocol/client/client-codec.ts';
import type { Ending } from '../../support/ending.ts';
import { testDir } from '../../support/test-dir.ts';
import { AuthFile } from '../access/support/auth-file.ts';
import { BinaryClient } from '../support/binary.ts';
import { FakeNode } from '../support/fake-node.ts';
import { ask, raw } from '../support/http.ts';
import { headerV2 } from '../support/proxy-header.ts';

async function open(t: Ending, proxyFrom: string[], limits: Partial<ServerLimits> = {}): Promise<Server> {
  const server = await startServer({ node: new FakeNode(), listen: { port: 0 }, proxyFrom, limits });
  t.teardown(() => server.close());
  return server;
}

const HEALTH = 'GET /healthz HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n';
const V1 = 'PROXY TCP4 203.0.113.5 10.0.0.1 4711 80\r\n';
const TOO_LONG = `PROXY TCP4 ${'1'.repeat(200)}`;

t.test('a PROXY header names the client, before either protocol and in any pieces', async (t) => {
  const remotes: unknown[] = [];
  const listener = (message: unknown): void => void remotes.push((message as { remote: string }).remote);
  subscribe('cordwood:server:connect', listener);
  t.teardown(() => unsubscribe('cordwood:server:connect', listener));
  const server = await open(t, ['127.0.0.0/8']);

  t.match(await raw(server.port, V1 + HEALTH), /^HTTP\/1.1 200 /);
  const bytes = Buffer.concat([headerV2('2001:db8::7', 4711), encodePreamble()]);
  for (const [from, to] of [
    [0, 1],
    [1, 12],
    [12, 17],
    [17, bytes.length - 1],
  ] as const) {
    const client = new BinaryClient(server.port, new Uint8Array(0));
    t.teardown(() => client.destroy());
    client.socket.setNoDelay();
    for (const piece of [bytes.subarray(0, from), bytes.subarray(from, to), bytes.subarray(to)]) {
      client.socket.write(piece);
      await ask(server.port, '/healthz');
    }
    t.match(await client.frame(1), { value: { version: 1 } });
  }
  const named = remotes.filter((remote) => !String(remote).startsWith('127.0.0.1:'));
  t.strictSame(named, ['203.0.113.5:4711', ...Array<string>(4).fill('2001:db8::7:4711')]);
});

t.test('unexpected headers are refused with a message', async (t) => {
  const listed = await open(t, ['127.0.0.1']);
  const other = await open(t, ['10.0.0.0/8']);
  t.match(await raw(listed.port, V1 + V1 + HEALTH), /^cordwood: .*accepted once.*--proxy-from/);
  t.match(await raw(listed.port, TOO_LONG), /^cordwood: .*malformed or too long/);
  for (const header of [V1, 'PROXY UNKNOWN\r\n', headerV2('203.0.113.5', 1)])
    t.match(await raw(other.port, header), /^cordwood: .*only from the networks in --proxy-from/);
  t.match(await raw(other.port, HEALTH), /^HTTP\/1.1 200 /);
});

t.test('limits by address apply to clients and not to the proxy', async (t) => {
  const server = await open(t, ['127.0.0.1'], {
    maxConnectionsPerAddress: 1,
    requestsPerSecondPerAddress: 1,
  });
  // The last of each comes from where the first does.
  const origins = [
    ['203.0.113.1', '203.0.113.2', '203.0.113.1'],
    ['2001:db8::1', '2001:db8:0:1::1', '2001:db8::2'],
  ];
  for (const addresses of origins) {
    const clients = addresses.map((address) => {
      const client = new BinaryClient(server.port, headerV2(address, 1));
      t.teardown(() => client.destroy());
      return client;
    });
    const [first, second, third] = clients as [BinaryClient, BinaryClient, BinaryClient];
    await third.closed;
    for (const client of [first, second]) client.socket.write(encodePreamble());
    t.match(await first.frame(1), { value: { version: 1 } });
    t.match(await second.frame(1), { value: { version: 1 } });
  }

  const push = async (address: string): Promise<number> => {
    const headers = { 'x-forwarded-for': `6.6.6.6, ${address}` };
    return (await ask(server.port, '/sPush', { body: 's,1', headers })).status;
  };
  while (!(await Promise.all([push('203.0.113.8'), push('203.0.113.8')])).includes(429));
  t.equal(await push('203.0.113.9'), 200, 'another client of the same proxy');
});

t.test('a WebSocket is recorded with its own client, not with the one before it', async (t) => {
  const auth = new AuthFile(t);
  auth.write();
  const audit = path.join(testDir(t), 'audit');
  const options = { listen: { port: 0 }, proxyFrom: ['127.0.0.1'], auth: auth.path, audit };
  await using server = await startServer({ node: new FakeNode(), ...options });
  const get = (target: string, from: string, more = ''): string =>
    `GET ${target} HTTP/1.1\r\nhost: localhost\r\nx-forwarded-for: ${from}\r\n${more}\r\n`;
  const upgrade = get('/v1/live', '203.0.113.2', 'connection: upgrade\r\nupgrade: websocket\r\n');
  t.match(await raw(server.port, get('/healthz', '203.0.113.1') + upgrade), /HTTP\/1.1 401 /);
  await server.close();
  t.match(readFileSync(audit, 'utf8'), /"address":"203\.0\.113\.2".*"action":"GET \/v1\/live"/);
});
