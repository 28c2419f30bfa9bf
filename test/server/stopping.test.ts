// @shares-process
// What callers are told when the node stops before its server does.
import { once } from 'node:events';
import { createServer, get, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import t from '../support/tap.ts';
import { toCallError } from '../../lib/extensions/dapr/call-error.ts';
import { createDashboard, startServer } from '../../lib/server.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { until } from '../support/until.ts';
import { RespClient } from './resp/support/resp-client.ts';
import { FakeNode } from './support/fake-node.ts';
import { ask, errorOf } from './support/http.ts';
import { openServer } from './support/open-server.ts';
import { serveOneNode } from './support/serve-one-node.ts';

for (const [outcome, status] of [
  ['unknown', 504],
  ['not_applied', 503],
] as const)
  t.test(`HTTP and RESP say that the node is stopping, with the outcome ${outcome}`, async (t) => {
    const { node, port } = await openServer(t, { closeGraceMs: 10_000 });
    const resp = new RespClient(port);
    t.teardown(() => resp.socket.destroy());
    const push = () => Promise.all([ask(port, '/sPush', { body: 'a,1' }), resp.say('push a 1')]);
    // Without a session, a command is not sent.
    if (outcome === 'unknown') await push();
    node.holding = true;
    const answers = push();
    await until('the node has both requests', () => node.waiting === 2);
    node.end();
    const [overHttp, overResp] = await answers;
    t.match(errorOf(overHttp), { code: 'SHUTTING_DOWN', outcome });
    t.equal(overHttp.status, status);
    t.match(overResp, new RegExp(`^-SHUTTING_DOWN [^(]*\\(${outcome}\\)`));
  });

t.test('so does a stream of changes', async (t) => {
  const { node, server } = await serveOneNode(t);
  const [events] = (await once(get(`http://${server.address}/v1/maps/m?watch`), 'response')) as [
    IncomingMessage,
  ];
  await node.close();
  t.match(await text(events), /event: error\ndata: \{"error":\{"code":"SHUTTING_DOWN"/);
});

t.test('so does the component for Dapr', async (t) => {
  const closed = new CordwoodError('CLOSED', 'the client was closed', { outcome: 'unknown' });
  t.match(toCallError(closed), { status: 'UNAVAILABLE', message: /\(SHUTTING_DOWN, unknown\)$/ });
});

t.test(
  'a mounted dashboard that has been closed says so, because its node may still be serving',
  async (t) => {
    const { node } = await serveOneNode(t);
    const dashboard = await createDashboard({ node });
    const app = createServer(dashboard).listen(0, '127.0.0.1');
    await once(app, 'listening');
    t.teardown(() => app.close().closeAllConnections());
    await dashboard.close();
    const answer = await ask((app.address() as AddressInfo).port, '/v1/status');
    t.equal(answer.status, 503);
    t.match(errorOf(answer), { code: 'CLOSED' });
  },
);

for (const keepsLeader of [true, false])
  t.test(
    `beyond the default timeout, a stop waits for a command while there is a leader: ${keepsLeader}`,
    async (t) => {
      const node = new FakeNode();
      const server = await startServer({ node, listen: { port: 0 }, limits: { commandTimeoutMs: 200 } });
      const { port } = server;
      await ask(port, '/sPush', { body: 'a,1', headers: { 'x-timeout-ms': '60000' } });
      node.holding = true;
      const answer = ask(port, '/sPush', { body: 'a,1', headers: { 'x-timeout-ms': '60000' } });
      await until('the node has the request', () => node.waiting === 1);
      const listeners = t.capture(node, 'onLeader', node.onLeader.bind(node));
      const closed = server.close();
      await until('the default timeout to pass', () => listeners.calls.length > 0);
      if (keepsLeader) {
        node.holding = false;
        node.work();
      } else node.setLeader(null);
      const { status, text } = await answer;
      t.match([status, text], keepsLeader ? [200, /^2/] : [504, /SHUTTING_DOWN/]);
      await closed;
    },
  );
