// docs/http.md names every request that a node answers.
import t from '../support/tap.ts';
import { Client } from '../../lib/client.ts';
import { adminRoutes, backupRoute } from '../../lib/server/http/admin-routes.ts';
import { nodeRoutes } from '../../lib/server/http/node-routes.ts';
import { startServer } from '../../lib/server.ts';
import { dataRoutes } from '../../lib/server/routes/data-routes.ts';
import { shownPath } from '../../lib/server/routes/http-routes.ts';
import { FakeNode } from '../server/support/fake-node.ts';
import { readDocument } from './support/fences.ts';
import { BUILT_IN } from '../../lib/built-in/data-types.ts';
import { PROTOCOL_IMPORTS } from '../../lib/built-in/protocol-imports.ts';
import { loadHttp } from '../../lib/server/load-protocols.ts';

t.test('every route is documented, and nothing else', async (t) => {
  const node = new FakeNode();
  const client = Client.local(node);
  t.teardown(() => client.close());
  const routes = [
    ...nodeRoutes(node),
    ...dataRoutes({ name: 'stack' }, (await loadHttp(BUILT_IN, PROTOCOL_IMPORTS)).extensions),
    ...adminRoutes(client.admin),
    backupRoute(node),
  ].map(({ method, path }) => `${method} ${shownPath(path)}`);
  const text = readDocument('docs/http.md');
  const documented = [...text.matchAll(/^\| `((?:GET|PUT|POST|DELETE) \/[^`?]*)[?`]/gm)].map(
    ([, route]) => route!,
  );
  for (const route of routes)
    if (route !== 'GET /' && !route.endsWith('/ACTION')) t.ok(documented.includes(route), route);

  const server = await startServer({ node, listen: { port: 0 } });
  t.teardown(() => server.close());
  for (const route of documented) {
    const [method, path] = route.split(' ') as [string, string];
    // A WebSocket is no route of its own kind: the request is, as it stands, refused for want of an upgrade.
    if (path === '/v1/live') continue;
    const answer = await fetch(`http://${server.address}${path}`, { method: 'OPTIONS' });
    t.ok(answer.headers.get('allow')?.split(', ').includes(method), `${route} is there`);
  }
});
