// @shares-process
// What the overview says of clients, and of what happens at the port.
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { startServer } from '../../../lib/server.ts';
import type { Overview } from '../../../lib/server/overview/overview.ts';
import { until } from '../../support/until.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { AuthFile } from '../access/support/auth-file.ts';
import { ask } from '../support/http.ts';

t.test('the overview shows clients by name, failed logins and reloads', async (t) => {
  const cluster = await NodeCluster.start(t, 1);
  const auth = new AuthFile(t);
  const token = auth.add('shop', ['read', 'write']);
  auth.write();
  const server = await startServer({ node: await cluster.leader(), listen: { port: 0 }, auth: auth.path });
  t.teardown(() => server.close());
  await using client = await Client.connect({ addresses: [server.address], token });
  const headers = { authorization: `Bearer ${token}` };
  const untilSo = (what: string, isSo: (overview: Overview) => boolean): Promise<Overview> =>
    until(what, async () => {
      await client.stack('orders').push(1);
      const overview = JSON.parse((await ask(server.port, '/v1/overview', { headers })).text) as Overview;
      return isSo(overview) ? overview : null;
    });
  const busy = await untilSo('requests of the client', ({ clients }) =>
    clients.busiest.some(({ protocol, perSecond }) => protocol === 'binary' && perSecond > 0),
  );
  t.match(
    busy.clients.busiest.find(({ protocol }) => protocol === 'binary'),
    { identity: 'shop', address: '127.0.0.1', via: 'token', tls: false, connections: 1, heldBack: false },
  );

  t.equal((await ask(server.port, '/v1/status', { headers: { authorization: 'Bearer wrong' } })).status, 401);
  auth.add('another', ['read']);
  auth.write();
  await server.reload();
  const { events } = await untilSo('both events', ({ events }) =>
    events.some(({ kind }) => kind === 'reload'),
  );
  t.match(
    events.find(({ kind }) => kind === 'login'),
    { text: 'node 1 refused a login from 127.0.0.1', times: 1 },
  );
  t.notMatch(JSON.stringify(events), 'wrong', 'no token is in it');
  const metrics = await ask(server.port, '/metrics', { headers });
  t.equal(metrics.status, 403);
});
