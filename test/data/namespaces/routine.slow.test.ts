// What a platform team does to a shared node, and what one app can do to the others.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { Redis } from 'ioredis';
import t from '../../support/tap.ts';
import { WebSocket } from 'ws';
import { NamespaceOp } from '../../../lib/data/namespaces/operations.ts';
import { errorOf } from '../../server/support/http.ts';
import { testDir } from '../../support/test-dir.ts';
import { StackOp } from '../../../lib/data/stacks/operations.ts';
import { IN_NAMESPACE_OP } from '../../../protocol/namespaces.ts';
import { until } from '../../support/until.ts';
import { shareOneNode } from './support/tenants.ts';

const auditFile = path.join(testDir(t), 'audit.log');
const shared = await shareOneNode(t, { audit: auditFile });
const { server, file } = shared;
const operator = await shared.user('operator', { rights: ['read', 'write', 'metrics', 'admin'] });
const shop = await shared.user('shop', { namespace: 'shop' });
const blog = await shared.user('blog', { namespace: 'blog' });

async function findings(code: RegExp): Promise<string[]> {
  const all = (await (await operator.connect()).admin.explain()).findings;
  return all
    .filter((finding) => code.test(finding.code))
    .map((finding) => `${finding.code} ${finding.message}`);
}

t.test('a drop is audited with its outcome, and can be withheld, in every API', async (t) => {
  const careful = await shared.user('careful', { mayDropNamespaces: false });
  const names = ['one', 'two', 'three'];
  for (const namespace of names) t.equal(await (await careful.connect({ namespace })).stack('s').push(1), 1);
  const refusal = { code: 'UNAUTHORIZED', message: /may not drop namespaces/ };
  await t.rejects((await careful.connect()).send([NamespaceOp.drop, 'one']), refusal);
  t.match(errorOf(await careful.http('/v1/namespaces/two?namespace=two', { method: 'DELETE' })), refusal);
  t.match(await (await careful.resp()).say('namespace drop three'), /^-NOPERM/);

  const client = await operator.connect();
  const [before, , after] = await Promise.all([
    client.stack('s').push(1),
    client.send([NamespaceOp.drop, 'one']),
    client.stack('s').push(2),
  ]);
  t.strictSame([before, after], [1, 2], 'the commands around it run');
  await t.rejects(client.send([NamespaceOp.drop, 'none']), { code: 'NOT_FOUND' });
  t.equal((await operator.http('/v1/namespaces/two', { method: 'DELETE' })).status, 200);
  await (await operator.resp()).say('namespace drop three');
  const lines = await until('all lines', () => {
    const all = readFileSync(auditFile, 'utf8')
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as Record<string, string>);
    const drops = all.filter(({ action }) => action === 'namespace.drop');
    return drops.length >= 7 && drops.map(({ name, target, outcome }) => `${name} ${target} ${outcome}`);
  });
  t.strictSame(
    lines.toSorted(),
    [
      'operator none refused',
      ...names.flatMap((name) => [`careful ${name} refused`, `operator ${name} ok`]),
    ].toSorted(),
  );
});

t.test(
  'ioredis stays in its namespace when it connects again, and a choice that it would forget is reported',
  async (t) => {
    const open = (username?: string): Redis => {
      const redis = new Redis({
        host: '127.0.0.1',
        port: server.port,
        password: operator.token,
        ...(username && { username }),
      });
      t.teardown(() => redis.disconnect());
      return redis;
    };
    const client = await operator.connect();
    await client.stack('orders').push('of production');
    for (const username of ['+staging', 'operator+staging']) {
      const redis = open(username);
      await redis.lpush('orders', 'of staging');
      redis.disconnect(true);
      await once(redis, 'ready');
      t.equal(await redis.lpop('orders'), 'of staging');
    }
    const [refusal] = (await once(
      open('staging').on('error', () => undefined),
      'error',
    )) as [Error];
    t.match(refusal.message, /^WRONGPASS .* use \+NAME as the user name to select a namespace/);
    const advice = { message: /^UNSUPPORTED .* username: '\+staging'/ };
    for (const [name, ...words] of [
      ['select', 'staging'],
      ['auth', '+staging', operator.token],
    ] as const) {
      const redis = open();
      await Promise.all([
        t.rejects(redis.call(name, ...words), advice),
        t.rejects(redis.lpush('orders', 'stray'), advice),
      ]);
      await redis.select('default');
      t.equal(await redis.llen('orders'), 1);
    }
    t.equal(await open('+staging').lpop('orders'), null);
    t.equal(await (await operator.resp()).say('select staging'), '+OK', 'as in redis-cli');
    const numbered = new Redis({
      host: '127.0.0.1',
      port: server.port,
      password: operator.token,
      db: 'staging' as never,
    });
    t.teardown(() => numbered.disconnect());
    await t.rejects(numbered.on('error', () => undefined).lpush('orders', 'stray'), { message: /db option/ });
    t.equal(await client.stack('orders').size(), 1);
    t.match(await (await shop.resp()).say(`auth +blog ${shop.token}`), /^-NOPERM/);
  },
);

t.test('a quota is reported before it is reached, and so is one that nobody has', async (t) => {
  const client = await shop.connect();
  file.namespaces = { Shop: { maxBytes: 10_000 }, shoop: { maxBytes: 1 }, default: { maxBytes: 1e9 } };
  await shared.reload();
  t.match(await findings(/^AUTH_FILE|^QUOTA/), [
    /shop has no quota, because the quota is set for Shop, which differs in case/,
    /Shop has a quota, but no user/,
    /shoop has a quota, but no user/,
  ]);
  t.match(await server.reload(), [
    { files: 'identities', warnings: [/differs in case/, /Shop has a quota/, /shoop has a quota/] },
  ]);
  file.namespaces = { shop: { maxBytes: 10_000 } };
  await shared.reload();
  await client.stack('large').push('x'.repeat(8500));
  t.match(await findings(/^QUOTA/), [/^QUOTA_LOW the namespace shop has used 8\d %/]);
  await t.rejects(client.cache('pages', { ttlMs: 1_000 }).set('home', 1), {
    code: 'MEMORY_FULL',
    message: /close to its quota/,
  });
  await client.stack('large').push('x'.repeat(2000));
  t.match(await findings(/^QUOTA/), [/^QUOTA_FULL the namespace shop is full/]);
  await t.rejects(client.stack('large').push(1), { code: 'MEMORY_FULL' });
  const warnings: unknown[] = [];
  process.on('warning', (warning) => warnings.push((warning as { code?: string }).code));
  t.equal(await client.cache('pages', { ttlMs: 1_000 }).fetch('home', () => 1), 1);
  await until('a warning', () => warnings.includes('CORDWOOD_CACHE_FULL'));
  await client.stack('large').drop();
  t.strictSame(await findings(/^QUOTA/), []);
  await client.queue('invoices').push(1);
  t.match((await (await operator.connect()).admin.work()).queues, [{ name: 'invoices', namespace: 'shop' }]);
});

t.test('the limit on namespaces is reported before it is reached', async (t) => {
  const client = await operator.connect();
  const names = Array.from({ length: 205 }, (_, i) => `preview-${i}`);
  t.strictSame(await findings(/^MANY_NAMESPACES/), []);
  await Promise.all(names.map((name) => client.send([IN_NAMESPACE_OP, name, [StackOp.create, 's']])));
  t.match(await findings(/^MANY_NAMESPACES/), [/has 2\d\d of at most 256 namespaces: drop/]);
  await Promise.all(names.map((name) => client.send([NamespaceOp.drop, name])));
  t.strictSame(await findings(/^MANY_NAMESPACES/), []);
});

t.test("one app's WebSockets lock out neither another app nor the dashboard", async (t) => {
  const open = async ({ token }: { token: string }, query: string): Promise<void> => {
    const socket = new WebSocket(`ws://${server.address}/v1/live?${query}`, {
      headers: { authorization: `Bearer ${token}` },
    });
    t.teardown(() => socket.terminate());
    await once(socket, 'open');
  };
  const opened = await Promise.allSettled(Array.from({ length: 260 }, () => open(shop, 'map=prices')));
  t.equal(opened.filter(({ status }) => status === 'fulfilled').length, 256);
  await t.resolves(open(blog, 'map=prices'));
  await t.resolves(open(operator, 'show=overview'));

  for (let app = 0; app < 8; app++)
    await Promise.allSettled(
      Array.from({ length: 32 }, () => open(operator, `map=prices&namespace=greedy${app}`)),
    );
  await t.rejects(open(operator, 'map=prices&namespace=greedy7'), /503/, 'the reserve is used up');
  await t.resolves(open(operator, 'map=prices&namespace=late'));
  for (let tab = 0; tab < 3; tab++) await t.resolves(open(operator, 'show=overview'));
});

t.test("one app's connections do not lock out another app", async (t) => {
  const small = await shareOneNode(t, { limits: { maxConnections: 40 } });
  const [leaky, calm] = [await small.user('leaky'), await small.user('calm')];
  for (let i = 0; i < 36; i++) await (await leaky.connect()).counter('calls').add();
  t.equal((await leaky.http('/v1/counters/calls')).status, 429);
  t.equal(await (await calm.connect()).counter('calls').get(), 36);
});

t.test('a drop takes the idempotency keys of its namespace with it, and no others', async (t) => {
  const clients = await Promise.all([blog.connect(), shop.connect(), operator.connect()]);
  const add = (): Promise<number[]> =>
    Promise.all(clients.map((client) => client.counter('once').add(1, { idempotencyKey: 'same' })));
  t.strictSame(
    [await add(), await add()],
    [
      [1, 1, 1],
      [1, 1, 1],
    ],
  );
  await clients[2].send([NamespaceOp.drop, 'blog'], { idempotencyKey: 'drop' });
  await add();
  t.strictSame(await Promise.all(clients.map((client) => client.counter('once').get())), [1, 1, 1]);
});
