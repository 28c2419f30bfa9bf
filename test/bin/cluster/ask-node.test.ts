import { subscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createServer as createSecureServer, type Server } from 'node:https';
import type { AddressInfo, Socket } from 'node:net';
import { setImmediate } from 'node:timers/promises';
import t, { type Test } from '../../support/tap.ts';
import { askNode, HttpAsker } from '../../../bin/cluster/ask-node.ts';
import { createAuthority } from '../../../lib/transport/certificates/issue-certificate.ts';
import { authority, nodeCertificate } from '../../transport/certificates/support/certificate-files.ts';

/** Starts a server that answers 1, and records the token of each request. */
async function secureServer(t: Test, issuer = authority): Promise<[Server, string, unknown[]]> {
  const tokens: unknown[] = [];
  const { certificate: cert, key } = nodeCertificate(1, {}, issuer);
  const server = createSecureServer({ cert, key }, ({ headers }, response) => {
    tokens.push(headers.authorization);
    response.end('1');
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  return [server, `127.0.0.1:${(server.address() as AddressInfo).port}`, tokens];
}

await t.test('session tickets that arrive before the request is sent do not end it', async (t) => {
  const [server, address, tokens] = await secureServer(t);
  const accepted = once(server, 'secureConnection');
  const token = async (): Promise<string> => {
    // The server has now written its tickets, and the client reads them in the next turn.
    await accepted;
    await setImmediate();
    return 'cw_good';
  };
  const asker = new HttpAsker({ addresses: [address], tls: { ca: authority.certificate }, token });
  t.strictSame(await askNode(asker, address, '/', 30_000), { answer: 1, problem: '' });
  t.strictSame(tokens, ['Bearer cw_good']);
});

await t.test('a node whose certificate is refused gets no request', async (t) => {
  const [server, address, tokens] = await secureServer(t, createAuthority('another authority', 3650));
  const closed = once(server, 'connection').then(([socket]) => once(socket as Socket, 'close'));
  const asker = new HttpAsker({ addresses: [address], tls: { ca: authority.certificate }, token: 'cw_good' });
  t.match(await askNode(asker, address, '/', 30_000), { answer: null, refusal: 'BAD_CERTIFICATE' });
  await closed;
  t.strictSame(tokens, []);
});

await t.test('a refusal for lack of a token that was withheld says why it was', async (t) => {
  const tokens: unknown[] = [];
  const server = createServer(({ url, headers }, response) => {
    tokens.push(headers.authorization);
    const error = { code: 'UNAUTHENTICATED', message: 'log in' };
    response.writeHead(url === '/open' ? 200 : 401).end(JSON.stringify(url === '/open' ? 1 : { error }));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const ask = (path: string, token?: string): Promise<unknown> =>
    askNode(new HttpAsker({ addresses: [address], token }), address, path, 30_000);

  t.match(await ask('/closed', 'cw_good'), { problem: /^log in/ });
  // From here on, the server seems to be on another host.
  subscribe('net.client.socket', (message) => {
    Object.defineProperty((message as { socket: Socket }).socket, 'remoteAddress', { value: '192.0.2.1' });
  });
  t.match(await ask('/closed', 'cw_good'), { problem: /token was not sent/, refusal: 'UNAUTHENTICATED' });
  t.match(await ask('/closed'), { problem: /^log in/ });
  t.match(await ask('/open', 'cw_good'), { answer: 1 });
  t.strictSame(tokens, ['Bearer cw_good', undefined, undefined, undefined]);
  t.match(await ask('/closed', 'cw_good'), { problem: /or add --trusted-network if/ });
  const trusting = new HttpAsker({ addresses: [address], token: 'cw_good', trustedNetwork: true });
  await askNode(trusting, address, '/open', 30_000);
  t.equal(tokens.at(-1), 'Bearer cw_good');
});
