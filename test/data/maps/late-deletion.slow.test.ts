// Every interface reads maps whose expired entries the timers have not deleted yet.
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import t from '../../support/tap.ts';
import { converse } from '../../../bin/nc/converse.ts';
import { Client } from '../../../lib/index.ts';
import { MAX_TRANSACTION_STEPS } from '../../../lib/data/maps/operations.ts';
import { MapPart } from '../../../lib/data/maps/state/map-part.ts';
import { MAX_PASSED } from '../../../lib/data/maps/state/map-reads.ts';
import { CommandHost } from '../../bin/support/run-command.ts';
import { RespClient } from '../../server/resp/support/resp-client.ts';
import { ask } from '../../server/support/http.ts';
import { serveOneNode } from '../../server/support/serve-one-node.ts';
import { until } from '../../support/until.ts';

let areTimersLate = true;
const dueMs = Reflect.get(MapPart.prototype, 'dueMs');
MapPart.prototype.dueMs = function () {
  return areTimersLate ? null : dueMs.call(this);
};

const { node, server, port } = await serveOneNode(t);
const client = Client.local(node);
t.teardown(() => client.close());

async function putExpired(name: string, keys: readonly string[]): Promise<void> {
  const map = client.map(name);
  for (let at = 0; at < keys.length; at += MAX_TRANSACTION_STEPS) {
    const some = keys.slice(at, at + MAX_TRANSACTION_STEPS);
    await map.transact({ changes: some.map((key) => ({ key, value: 1, ttlMs: 1 })) });
  }
  await until('the expiry', async () => (await map.get(keys.at(-1)!)) === undefined);
}

async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const found: Item[] = [];
  for await (const item of items) found.push(item);
  return found;
}

for (const key of ['b', 'd']) await client.map('m').put(key, 1, { ttlMs: 600_000 });
await putExpired('m', ['a', 'c', 'e']);
await putExpired('gone', ['a']);

t.test('HTTP', async (t) => {
  const get = async (path: string): Promise<unknown> => JSON.parse((await ask(port, `/v1/maps${path}`)).text);
  const keysAt = async (path: string): Promise<unknown> => {
    const { entries, next } = (await get(path)) as { entries: { key: string }[]; next: unknown };
    return [entries.map(({ key }) => key), next !== null];
  };
  t.equal((await ask(port, '/v1/maps/m/a')).status, 404);
  t.strictSame(await keysAt('/m?limit=1'), [['b'], true]);
  t.strictSame(await keysAt('/m?limit=1&after=b'), [['d'], false]);
  t.strictSame(await get('/m?count'), { count: 2 });
  t.strictSame(await get('/m?count&prefix=a'), { count: 0 });
  t.strictSame(await get(''), { maps: [{ name: 'm', size: 2 }], next: null });
});

t.test('the command', async (t) => {
  const host = new CommandHost();
  t.teardown(() => host.close());
  const print = async (...words: string[]): Promise<string> =>
    (await host.run(['map', ...words], { CORDWOOD_ADDR: server.address })).stdout;
  t.match(await print('list', 'm'), /^\d+\tb\n\d+\td\n$/);
  t.strictSame(
    [await print('get', 'm', 'a'), await print('count', 'm'), await print('names')],
    ['', '2\n', '2\tm\n'],
  );
});

t.test('lines of text', async (t) => {
  const [input, output] = [new PassThrough(), new PassThrough()];
  input.end('keys m\nget m a\n');
  await converse(client, input, output, { timeout: 5000, window: 16, json: false }, false);
  t.match(await text(output.end()), /^\["b","d"\]\nERR NOT_FOUND/);
});

t.test('Redis', async (t) => {
  const redis = new RespClient(port);
  t.teardown(() => void redis.socket.destroy());
  t.strictSame(
    [
      await redis.say('map get m a'),
      await redis.say('map count m'),
      await redis.say('map list gone'),
      await redis.say('map names'),
    ],
    ['$-1', '*2 $5 count :2', '*0', '*1 *4 $4 name $1 m $4 size :2'],
  );
});

t.test('more expired entries than one query passes', async (t) => {
  const many = Array.from({ length: MAX_PASSED + 1 }, (_, n) => `k${n}`);
  const cache = client.map('cache');
  for (const key of ['a', 'z']) await cache.put(key, 1);
  await putExpired('cache', many);
  t.strictSame([await cache.count(), await client.map('m').count()], [2, 2]);
  t.strictSame(await all(client.maps('m')), [{ name: 'm', size: 2 }], 'other maps stay readable');
  t.equal((await all(client.map('m').list())).length, 2);
  t.match((await cache.pages().next()).value, { more: true, entries: { length: 1 } });
  await t.rejects(all(cache.list('', { timeoutMs: 1000 })), { code: 'BUSY' });
  await t.rejects(all(client.maps('', { timeoutMs: 1000 })), { code: 'BUSY' });

  const [entries, maps] = [
    all(cache.list('', { timeoutMs: 20_000 })),
    all(client.maps('', { timeoutMs: 20_000 })),
  ];
  // The lists would time out if these calls waited for them.
  const stuck = ask(port, '/v1/maps/cache?after=a');
  for (let n = 0; n < 10; n++) {
    const calls = [cache.put('z', 1), client.map('m').put('k', n), client.map('m').get('k')];
    t.equal((await Promise.all(calls))[2], n, 'a list that is refused delays no other call of its client');
    t.equal((await ask(port, '/v1/maps/m/k')).status, 200, 'nor of another HTTP caller');
  }
  await client.map('m').delete('k');
  areTimersLate = false;
  // The node looks at its timers again after a change.
  await cache.put('a', 2);
  t.strictSame(
    (await entries).map(({ key }) => key),
    ['a', 'z'],
  );
  t.equal((await stuck).status, 200);
  t.strictSame(await maps, [
    { name: 'cache', size: 2 },
    { name: 'm', size: 2 },
  ]);
});
