// @shares-process
import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo, createServer as createTcpServer, type Socket } from 'node:net';
import t from '../../support/tap.ts';
import { findCluster } from '../../../bin/cluster/find-nodes.ts';
import { createTcpTransport } from '../../../lib/transport/tcp-transport.ts';
import { Listener } from '../../transport/support/transport-pair.ts';
import { testDir } from '../../support/test-dir.ts';

/** A server that says it is node `id`, and knows the client addresses in `peers`. */
async function serveStatus(
  id: number,
  peers: Readonly<Record<number, string | null>>,
): Promise<{ address: string; close: () => void }> {
  const server = createServer((_request, response) => {
    const named = Object.entries(peers).map(([one, clientAddress]) => ({ id: Number(one), clientAddress }));
    response.end(JSON.stringify({ id, peers: named }));
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, close: () => server.close() };
}

t.test('the port for other nodes names that for clients', async (t) => {
  const transport = await createTcpTransport({
    identity: { clusterId: 'wood', nodeId: 1, incarnation: 'x', clientAddress: '127.0.0.1:7' },
    listen: { host: '127.0.0.1', port: 0 },
    events: new Listener(),
  });
  t.teardown(() => transport.close());
  const { found } = await findCluster({ addr: `127.0.0.1:${transport.port}` }, 5000);
  t.match(found[0]!.problem, 'this is the port of cluster peers; clients connect to 127.0.0.1:7');
});

t.test('a member whose address another node has taken over is not called unknown', async (t) => {
  const first = await serveStatus(1, {});
  const second = await serveStatus(2, { 1: first.address, 3: first.address });
  const { found } = await findCluster({ addr: second.address }, 5000);
  t.match(found[2], { id: 3, address: '', status: null, problem: 'another node has its address' });
  for (const server of [first, second]) server.close();
});

t.test('nodes are found that only the second node knows', async (t) => {
  const third = await serveStatus(3, {});
  const second = await serveStatus(2, { 3: third.address });
  // For example, a node that lost its directory: it has met one node since it started.
  const first = await serveStatus(1, { 2: second.address, 3: null, 4: null });
  const { found, asker } = await findCluster({ addr: first.address }, 5000);
  t.match(found, [
    { id: 1, address: first.address, status: { id: 1 } },
    { id: 2, address: second.address, status: { id: 2 } },
    { id: 3, address: third.address, status: { id: 3 } },
    { id: 4, address: '', status: null, problem: 'its address is not known' },
  ]);
  t.equal(found.length, 4);
  t.ok(asker);
  for (const server of [first, second, third]) server.close();
});

t.test('a token that cannot be read leaves no connection that keeps the command running', async (t) => {
  const server = createTcpServer().listen(0, '127.0.0.1');
  t.teardown(() => server.close());
  await once(server, 'listening');
  const closed = once(server, 'connection').then(([socket]) => once((socket as Socket).resume(), 'close'));
  const addr = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { found } = await findCluster({ addr, tokenFile: `${testDir(t)}/missing` }, 5000);
  t.match(found, [{ refusal: 'BAD_OPTION', problem: /missing does not exist/ }]);
  await closed;
});

t.test('a server that answers with other JSON is not taken for a node', async (t) => {
  const server = createServer((_request, response) => response.end('{"status":"ok"}')).listen(0, '127.0.0.1');
  t.teardown(() => server.close());
  await once(server, 'listening');
  const { found } = await findCluster({ addr: `127.0.0.1:${(server.address() as AddressInfo).port}` }, 5000);
  t.match(found, [{ status: null, problem: /not a Cordwood node/ }]);
});

t.test('embedded nodes that announce no client address are listed once', async (t) => {
  const first = await serveStatus(1, { 2: '', 3: '' });
  const third = await serveStatus(3, { 1: '', 2: '' });
  const { found } = await findCluster({ addr: `${first.address},${third.address}` }, 5000);
  t.strictSame(
    found.map(({ id, problem }) => [id, problem]),
    [
      [1, ''],
      [2, 'its address is not known'],
      [3, ''],
    ],
  );
  for (const server of [first, third]) server.close();
});
