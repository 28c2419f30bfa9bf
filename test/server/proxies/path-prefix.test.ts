// @shares-process
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import t from '../../support/tap.ts';
import { WebSocket } from 'ws';
import { createDashboard, startServer } from '../../../lib/server.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { FakeNode } from '../support/fake-node.ts';
import { ask, raw } from '../support/http.ts';

const server = await startServer({ node: new FakeNode(), listen: { port: 0 } });
t.teardown(() => server.close());
const { port } = server;
const behind = (prefix: string): { headers: Record<string, string> } => ({
  headers: { 'x-forwarded-prefix': prefix },
});
for (const name of ['a', 'b', 'v1']) await ask(port, `/v1/stacks/${name}`, { method: 'PUT' });

t.test('a link has the prefix of the proxy', async (t) => {
  for (const header of ['/db', '/db/', '/v1', '/v1/db', '/ui', '/apps, /db/', '/,/db']) {
    const names = [];
    const prefix = header.replace(/\/,|, |\/$/g, '');
    for (let path: string | undefined = '/v1/stacks?limit=1'; path !== undefined;) {
      const { status, text, headers } = await ask(port, path, behind(header));
      t.equal(status, 200, `${path} behind ${header}`);
      names.push(...[...text.matchAll(/"name":"(\w+)"/g)].map(([, name]) => name));
      path = /<(.*)>/.exec(String(headers['link']))?.[1];
      if (path !== undefined) t.equal(path.split('/v1/stacks?')[0], prefix);
      // The proxy removes it again.
      path = path?.slice(prefix.length);
    }
    t.strictSame(names, ['a', 'b', 'v1'], header);
  }
});

t.test('the prefixes of several proxies are joined', async (t) => {
  const head = 'Host: localhost\r\nX-Forwarded-Prefix: /apps\r\nX-Forwarded-Prefix: /db\r\nConnection: close';
  t.match(
    await raw(port, `GET /v1/stacks?limit=1 HTTP/1.1\r\n${head}\r\n\r\n`),
    /^HTTP\/1.1 200 [^]*<\/apps\/db\/v1\/stacks\?/,
  );
});

t.test('the header never changes the route', async (t) => {
  for (const prefix of ['/db', '/ui'])
    t.equal((await ask(port, `${prefix}/v1/stacks`, behind(prefix))).status, 404);
  const watcher = new WebSocket(`ws://127.0.0.1:${port}/db/v1/live`, behind('/db'));
  await t.rejects(once(watcher, 'open'), /404/);
});

t.test('a path of the API keeps its meaning, although it begins like the prefix', async (t) => {
  const pushed = await ask(port, '/v1/stacks/v1/push', {
    method: 'POST',
    body: '{"value":"oak"}',
    ...behind('/v1/stacks'),
  });
  t.equal(pushed.status, 200);
  t.match((await ask(port, '/v1/stacks/v1/top', behind('/v1/stacks'))).text, /oak/);
});

t.test('a mounted dashboard serves the path that it has checked', async (t) => {
  const cluster = await NodeCluster.start(t, 1);
  await cluster.settled();
  const dashboard = await createDashboard({ node: cluster.node(1), path: '/db' });
  const app = createServer(dashboard).listen(0, '127.0.0.1');
  t.teardown(() => Promise.all([dashboard.close(), once(app.close(), 'close')]));
  await once(app, 'listening');
  const statusOf = async (path: string, prefix: string): Promise<number> =>
    (await ask((app.address() as AddressInfo).port, path, behind(prefix))).status;
  for (const prefix of ['/db', '/v1']) t.equal(await statusOf('/db/v1/stacks', prefix), 200, prefix);
  t.equal(await statusOf('/db/ui/v1/stacks', '/ui'), 404);
});
