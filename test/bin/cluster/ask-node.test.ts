import { subscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import t from '../../support/tap.ts';
import { askNode, HttpAsker } from '../../../bin/cluster/ask-node.ts';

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
});
