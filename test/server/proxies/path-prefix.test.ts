// @shares-process
import { readFileSync } from 'node:fs';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import t from '../../support/tap.ts';
import { WebSocket } from 'ws';
import { createDashboard, startServer } from '../../../lib/server/index.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { testDir } from '../../support/test-dir.ts';
import { AuthFile } from '../access/support/auth-file.ts';
import { FakeNode } from '../support/fake-node.ts';
import { ask, raw } from '../support/http.ts';

const server = await startServer({ node: new FakeNode(), listen: { port: 0 } });
t.teardown(() => server.close());
const { port } = server;
const behind = (prefix: string): { headers: Record<string, string> } => ({
  headers: { 'x-forwarded-prefix': prefix },
});
for (const name of ['a', 'b', 'v1']) await ask(port, `/v1/stacks/${name}`, { method: 'PUT' });

t.test('a link can be appended to a base URL that has the prefix of the proxy', async (t) => {
  for (const header of ['/db', '/db/', '/v1', '/v1/db', '/ui', '/apps, /db/', '/,/db']) {
    const names = [];
    // The proxy removes the prefix of the base URL, and leaves that of the link.
    for (let path: string | undefined = '/v1/stacks?limit=1'; path !== undefined;) {
      const { status, text, headers } = await ask(port, path, behind(header));
      t.equal(status, 200, `${path} behind ${header}`);
      names.push(...[...text.matchAll(/"name":"(\w+)"/g)].map(([, name]) => name));
      path = /<(.*)>/.exec(String(headers['link']))?.[1];
      if (path !== undefined) t.equal(path.split('/v1/stacks?')[0], header.replace(/\/,|, |\/$/g, ''));
    }
    t.strictSame(names, ['a', 'b', 'v1'], header);
  }
});

t.test('the prefixes of several proxies are joined', async (t) => {
  const head = 'Host: localhost\r\nX-Forwarded-Prefix: /apps\r\nX-Forwarded-Prefix: /db\r\nConnection: close';
  t.match(
    await raw(port, `GET /apps/db/v1/stacks?limit=1 HTTP/1.1\r\n${head}\r\n\r\n`),
    /^HTTP\/1.1 200 [^]*<\/apps\/db\/v1\/stacks\?/,
  );
});

t.test("only the request's own prefix is removed, once, and only before /v1/", async (t) => {
  t.equal((await ask(port, '/db/v1/stacks')).status, 404);
  for (const path of ['/other/v1/stacks', '/dbx/v1/stacks', '/db/db/v1/stacks', '/db/metrics'])
    t.equal((await ask(port, path, behind('/db'))).status, 404, path);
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

t.test('a WebSocket follows the same rule', async (t) => {
  const watcher = new WebSocket(`ws://127.0.0.1:${port}/db/v1/live`, behind('/db'));
  t.type(JSON.parse(String((await once(watcher, 'message'))[0])), 'object');
  watcher.terminate();
});

t.test('permissions and the audit log use the plain path', async (t) => {
  const auth = new AuthFile(t);
  const [ops, reader] = [auth.add('ops', ['admin']), auth.add('reader', ['read'])];
  auth.write();
  const audit = `${testDir(t)}/audit`;
  const secured = await startServer({ node: new FakeNode(), listen: { port: 0 }, auth: auth.path, audit });
  t.teardown(() => secured.close());
  const reload = (token: string): ReturnType<typeof ask> =>
    ask(secured.port, '/db/v1/admin/reload', {
      method: 'POST',
      headers: {
        'x-forwarded-prefix': '/db',
        'content-type': 'application/json',
        authorization: `Bearer ${token}`,
      },
    });
  t.equal((await reload(reader)).status, 403);
  t.equal((await reload(ops)).status, 200);
  await secured.close();
  const lines = readFileSync(audit, 'utf8');
  t.match(lines, /"name":"reader".*"outcome":"refused"/);
  t.match(lines, /"name":"ops".*"action":"admin.reload"/);
  t.notMatch(lines, '/db');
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
