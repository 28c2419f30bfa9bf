// @shares-process
import { once } from 'node:events';
import t from '../../support/tap.ts';
import { WebSocket } from 'ws';
import { Client } from '../../../lib/client.ts';
import { combine, MapPart } from '../../../lib/primitives.ts';
import { startServer, type Server } from '../../../lib/server.ts';
import { until } from '../../support/until.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { ask, errorOf } from '../../server/support/http.ts';

interface Message {
  readonly type: string;
  readonly revision: number;
  readonly changes: readonly { readonly type: string; readonly key: string; readonly value?: unknown }[];
}

/** A machine of one's own: it has maps, and is not that of `cordwood start`. */
const shop = () => combine({ name: 'shop', parts: [new MapPart({ recentBytes: 4096 })] });

const cluster = await NodeCluster.start(t, 2, { machineOf: shop });
const nodes = [cluster.node(1), cluster.node(2)];
const servers = await Promise.all(nodes.map((node) => startServer({ node, listen: { port: 0 } })));
const client = Client.local(nodes[0]!);
t.teardown(() => Promise.all([client.close(), ...servers.map((server) => server.close())]));
const map = client.map<number>('config');

function watch(server: Server, query: string): { socket: WebSocket; messages: Message[] } {
  const socket = new WebSocket(`ws://${server.address}/v1/live?${query}`);
  const messages: Message[] = [];
  socket.on('message', (data: Buffer) => messages.push(JSON.parse(data.toString()) as Message));
  return { socket, messages };
}

t.test('every machine with maps has the routes of maps', async (t) => {
  const { port } = servers[1]!;
  const made = await ask(port, '/v1/maps/config/color', { method: 'PUT', body: 'red' });
  t.equal(made.status, 200, made.text);
  t.equal((await ask(port, '/v1/maps/config/color')).text, '{"value":"red"}\n');
  const refused = await ask(port, '/v1/stacks/a');
  t.match([refused.status, errorOf(refused).code], [400, 'UNSUPPORTED'], 'it has no stacks');
});

t.test('a map can be watched over a WebSocket, and the watch continues at another node', async (t) => {
  const first = watch(servers[0]!, 'map=config&prefix=a');
  await until('the beginning', () => first.messages[0]?.type === 'progress');
  await map.put('b', 0);
  await map.put('a1', 1);
  const revision = await map.transact({
    changes: [
      { key: 'a2', value: 2 },
      { key: 'b', value: 2 },
      { key: 'a1', delete: true },
    ],
  });
  await until('both changes', () => first.messages.some((message) => message.revision === revision));
  const changes = first.messages.filter(({ type }) => type === 'changes');
  t.match(changes, [
    { changes: [{ type: 'put', key: 'a1', value: 1 }] },
    {
      revision,
      changes: [
        { type: 'put', key: 'a2', value: 2 },
        { type: 'delete', key: 'a1' },
      ],
    },
  ]);
  first.socket.terminate();

  await map.put('a3', 3);
  const next = watch(servers[1]!, `map=config&prefix=a&after=${changes[0]!.revision}`);
  await until('the rest', () => next.messages.filter(({ type }) => type === 'changes').length === 2);
  t.match(
    next.messages.filter(({ type }) => type === 'changes').map((message) => message.changes.length),
    [2, 1],
  );
  next.socket.terminate();
});

t.test('a watch from before the restored backup is refused, on any way', async (t) => {
  const after = (await map.put('a', 0)) + 1000;
  const ahead = { code: 'COMPACTED', outcome: 'not_applied', message: /not reached revision .*backup.*List/ };
  await t.rejects(map.watch('', { after }).next(), ahead);
  for (const server of servers) {
    const live = watch(server, `map=config&after=${after}`);
    const [, reason] = (await once(live.socket, 'close')) as [number, Buffer];
    t.equal(reason.toString(), 'COMPACTED');
    const events = await ask(server.port, `/v1/maps/config?watch&after=${after}`);
    t.equal(events.status, 410);
    t.match(errorOf(events), ahead);
  }
});

t.test('a wrong method is told the path as the documents write it', async (t) => {
  const { status, text } = await ask(servers[0]!.port, '/v1/maps/config/color', { method: 'POST', body: '' });
  t.equal(status, 405);
  t.match(text, '/v1/maps/NAME/KEY takes GET, HEAD, PUT, DELETE');
});

t.test('a refused watch gets the reason', async (t) => {
  await Promise.all(Array.from({ length: 50 }, () => client.map('config').put('a', 'long'.repeat(100))));
  const late = watch(servers[0]!, 'map=config&after=1');
  const [code, reason] = (await once(late.socket, 'close')) as [number, Buffer];
  t.strictSame([code, reason.toString()], [1011, 'COMPACTED']);
  t.match(late.messages.at(-1), { type: 'error', error: { code: 'COMPACTED', outcome: 'not_applied' } });
  const wrong = watch(servers[0]!, 'map=config&after=soon');
  wrong.socket.on('error', () => undefined);
  const [, response] = (await once(wrong.socket, 'unexpected-response')) as [unknown, { statusCode: number }];
  t.equal(response.statusCode, 400);
  wrong.socket.terminate();
});
