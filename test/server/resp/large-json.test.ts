// @shares-process
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { collection, defineMachine } from '../../../lib/index.ts';
import { waitingJsonBytes } from '../../../lib/server/conversions/json-thread.ts';
import { startServer } from '../../../lib/server.ts';
import { oneLine } from '../../../lib/util/text.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { until } from '../../support/until.ts';
import { ask } from '../support/http.ts';
import { serveOneNode } from '../support/serve-one-node.ts';
import { encode, RespClient } from './support/resp-client.ts';

const { node, port } = await serveOneNode(t);
const client = Client.local(node);
const resp = new RespClient(port);
t.teardown(() => {
  resp.socket.destroy();
  return client.close();
});

const large = Array.from({ length: 10_000 }, (_, i) => ({ 404: i, text: 'é\n' }));
const json = JSON.stringify(large);

t.test('large JSON is converted by another thread, and keeps its place in the pipeline', async (t) => {
  const replies = resp.say(
    'push order first',
    encode('push', '--json-value', 'order', json, '7', json),
    'push order last',
    'size order',
  );
  await until('the conversion', () => waitingJsonBytes() > 0);
  t.equal(await replies, ':1 :4 :5 :5');
  t.strictSame(await client.stack('order').popMany(5), ['last', large, 7, large, 'first']);
});

t.test('many small values, keys and mistakes work as in a small command', async (t) => {
  const words = large.map((item) => JSON.stringify(item));
  const keyed = encode('push', '--json-value', '--idempotency-key', 'once', 'many', ...words);
  t.equal(await resp.say(keyed, keyed), ':10000 :10000');
  t.strictSame(await client.stack('many').popMany(10_000), [...large].reverse());
  t.match(
    await resp.say(encode('push', '--json-value', 'many', json, '{')),
    /^-MALFORMED the value is not JSON/,
  );
  t.match(await resp.say(encode('map', 'put', '--json-value', 'many', json)), /^-MALFORMED usage/);
  t.equal(await client.stack('many').size(), 0);
});

t.test('a large value among other columns has the same text as a small one', async (t) => {
  for (const count of [1, 50_000])
    for (const [value, text] of [
      ['a\t€'.repeat(count), 'a\t€'.repeat(count)],
      [Array(count).fill('\n'), JSON.stringify(Array(count).fill('\n'))],
    ]) {
      await client.map('text').put('key', value);
      const reply = await ask(port, '/v1/maps/text?values&format=text');
      t.ok(reply.text.split('\t').at(-1) === `${oneLine(text as string)}\n`, reply.text.slice(0, 40));
    }
});

t.test('a query with large JSON can run again after it has waited for memory', async (t) => {
  const machine = defineMachine({
    name: 'shop',
    collections: { items: collection<number>() },
    commands: {},
    queries: { many: (_state, ids: string[]) => ids.map(() => 'x'.repeat(200)) },
  });
  const own = await (await NodeCluster.start(t, 1, { machineOf: () => machine })).leader();
  const limits = { maxTotalOutputBytes: 16 << 20, commandTimeoutMs: 60_000 };
  const server = await startServer({ node: own, listen: { port: 0 }, limits });
  t.teardown(() => server.close());
  const ids = Array.from({ length: 2000 }, (_, n) => String(n).padStart(36, '0'));
  const query = encode('many', JSON.stringify(ids));
  const wanted = JSON.stringify(ids.map(() => 'x'.repeat(200)));
  const replies = await Promise.all(Array.from({ length: 8 }, () => new RespClient(server.port).say(query)));
  for (const reply of replies) t.ok(reply === `$${wanted.length} ${wanted}`, reply.slice(0, 60));
});
