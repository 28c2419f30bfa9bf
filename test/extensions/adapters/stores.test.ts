// The stores under the real libraries. `npm run test:apps` adds Keyv's own suite, Fastify and NestJS.
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { deserialize, serialize } from 'node:v8';
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import session, { type SessionData } from 'express-session';
import { Keyv } from 'keyv';
import flexible from 'rate-limiter-flexible';
import t, { type Test } from '../../support/tap.ts';
import { RateLimitStore } from '../../../lib/extensions/adapters/express-rate-limit.ts';
import { SessionStore } from '../../../lib/extensions/adapters/express-session.ts';
import { KeyvCordwood } from '../../../lib/extensions/adapters/keyv.ts';
import { RateLimiterCordwood } from '../../../lib/extensions/adapters/rate-limiter-flexible.ts';
import { storedKey } from '../../../lib/extensions/adapters/shared.ts';
import { Client } from '../../../lib/index.ts';
import { startTestNode } from '../../../lib/testing.ts';
import { KEYV_VERSIONS } from './keyv-versions.ts';

const { client, node, clock } = await startTestNode({ after: (close) => t.teardown(close) });
const KEYS = ['', 'a', 'a\0b', 'ü'.repeat(2000), '\ud83d', '\ud83e', '😀', storedKey('')];
const lasting = (ms: number): SessionData => ({
  cookie: Object.assign(new session.Cookie(), { maxAge: ms }),
});

async function serve(t: Test, app: express.Express): Promise<string> {
  const server = app.listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

t.test('a touch writes only if it gains time, and restores nothing', async (t) => {
  const store = new SessionStore({ client, prefix: 'touch' });
  const map = client.map('session:touch');
  await store.set('s', lasting(86_400_000));
  const first = (await map.entry('s'))!;
  await store.touch('s', lasting(86_400_000));
  t.strictSame(await map.entry('s'), first);
  await store.touch('s', lasting(2 * 86_400_000));
  t.ok((await map.entry('s'))!.endMs! > first.endMs! + 86_000_000);
  t.strictSame(await map.get('s'), first.value);
  await Promise.all([store.touch('s', lasting(3 * 86_400_000)), store.destroy('s')]);
  t.equal(await store.get('s'), null);
});

t.test('compareAndSet replaces only the session that it expects', async (t) => {
  const store = new SessionStore({ client, prefix: 'fastify' });
  const second = { ...lasting(600_000), __fastifySessionMetadata: { generation: 'second' } };
  await t.rejects(store.compareAndSet('s', 's', second), { code: 'ENOENT' });
  await store.set('s', lasting(600_000));
  await store.compareAndSet('s', 's', second);
  await t.rejects(store.compareAndSet('s', 's', second), { code: 'ENOENT' });
  await t.resolves(Promise.all([1, 2, 3].map(() => store.compareAndSet('s', 'second', second))));
});

t.test('sessions take any id, and end with their cookies', async (t) => {
  const store = new SessionStore({ client, prefix: '' });
  for (const id of KEYS) await store.set(id, lasting(600_000));
  await store.set('past', lasting(-1));
  t.strictSame((await store.ids())!.sort(), KEYS.toSorted());
  await clock.advance(600_001);
  t.equal(await store.length(), 0);
});

t.test('a serializer stores what JSON cannot', async (t) => {
  const serializer = {
    stringify: (data: SessionData) => serialize(data).toString('base64'),
    parse: (text: string) => Promise.resolve(deserialize(Buffer.from(text, 'base64')) as SessionData),
  };
  const store = new SessionStore({ client, prefix: 'serializer', serializer });
  const data = { ...lasting(600_000), account: 7n };
  await store.set('s', data);
  await store.compareAndSet('s', 's', data);
  t.equal(((await store.get('s')) as typeof data).account, 7n);
  t.has(await store.all(), [{ id: 's', account: 7n }]);
  t.throws(() => new SessionStore({ client, serializer: {} as never }), { code: 'BAD_OPTION' });
});

t.test('two servers share logins and a rate limit', async (t) => {
  const urls = await Promise.all(
    [1, 2].map(() =>
      serve(
        t,
        express()
          .get(
            '/limited',
            rateLimit({ windowMs: 3_600_000, limit: 10, store: new RateLimitStore({ client }) }),
            (_, reply) => reply.end(),
          )
          .use(
            session({
              store: new SessionStore({ client }),
              secret: 's',
              resave: false,
              saveUninitialized: false,
            }),
          )
          .get('/in', (request, reply) => reply.json(Object.assign(request.session, { user: 'ann \ud83d' })))
          .get('/out', (request, reply) => request.session.destroy(() => reply.json({})))
          .get('/me', (request, reply) => reply.json(request.session)),
      ),
    ),
  );
  const login = await fetch(`${urls[0]}/in`);
  await login.text();
  const headers = { cookie: login.headers.get('set-cookie')!.split(';')[0]! };
  const userAt = async (url: string): Promise<unknown> =>
    ((await (await fetch(url, { headers })).json()) as { user?: string }).user;
  t.equal(await userAt(`${urls[1]}/me`), 'ann \ud83d');
  await userAt(`${urls[1]}/out`);
  t.equal(await userAt(`${urls[0]}/me`), undefined);
  const answers = await Promise.all(Array.from({ length: 30 }, (_, i) => fetch(`${urls[i % 2]}/limited`)));
  t.equal(answers.filter(({ ok }) => ok).length, 10);
});

t.test('a slow request saves its session, unless that has ended meanwhile', async (t) => {
  let meanwhile = (): Promise<unknown> => Promise.resolve();
  const [slow, other] = (await Promise.all(
    [1, 2].map(() => {
      const store = new SessionStore({ client, prefix: 'slow' });
      const app = express()
        .use(session({ store, secret: 's', resave: false, saveUninitialized: false }))
        .get('/in', (request, reply) => reply.json(Object.assign(request.session, { user: 'ann' })))
        .get('/change', (request, reply) => reply.json(Object.assign(request.session, { page: 'other' })))
        .get('/out', (request, reply) => request.session.destroy(() => reply.json({})))
        .get('/me', (request, reply) => reply.json(request.session))
        .get('/slow/:page', async (request, reply) => {
          await meanwhile();
          reply.json(Object.assign(request.session, request.params));
        });
      return serve(t, app);
    }),
  )) as [string, string];
  const login = await fetch(`${slow}/in`);
  await login.text();
  const headers = { cookie: login.headers.get('set-cookie')!.split(';')[0]! };
  const get = async (url: string): Promise<unknown> => (await fetch(url, { headers })).json();
  meanwhile = () => get(`${other}/change`);
  await get(`${slow}/slow/first`);
  t.has(await get(`${other}/me`), { user: 'ann', page: 'first' });
  meanwhile = () => get(`${other}/out`);
  await get(`${slow}/slow/second`);
  t.equal(await client.map('session:slow').count(), 0);
});

t.test('refunds never leave less than nothing', async (t) => {
  const store = new RateLimitStore({ client, prefix: 'refund' });
  store.init({ windowMs: 600_000.5 });
  for (const key of KEYS) t.match(await store.increment(key), { totalHits: 1 });
  await Promise.all(Array.from({ length: 30 }, () => store.increment('a').then(() => store.decrement('a'))));
  t.match(await store.get('a'), { totalHits: 1, resetTime: Date });
  await clock.advance(600_002);
  await store.decrement('a');
  t.equal(await store.get('a'), undefined);
  t.match(await store.increment('a'), { totalHits: 1 });
});

t.test('a refund counts before the next request', async (t) => {
  const store = new RateLimitStore({ client, prefix: 'busy' });
  const refunds = [];
  for (let i = 0; i < 10; i++) {
    t.match(await store.increment('a'), { totalHits: 1 });
    refunds.push(store.decrement('a'));
  }
  await Promise.all(refunds);
});

for (const { version, open } of KEYV_VERSIONS)
  t.test(
    `Keyv ${version}: a number is a key, and a value that is too large leaves no stale one`,
    async (t) => {
      const keyv = open(new KeyvCordwood(client), `large ${version}`, false);
      const errors: unknown[] = [];
      keyv.on('error', (error) => errors.push(error));
      await keyv.set(42 as never, 'old', 600_000);
      t.equal(await keyv.get('42'), 'old');
      t.equal(await keyv.set('42', 'x'.repeat(5_000_000)), false);
      t.equal(await keyv.get('42'), undefined);
      t.match(errors, [{ code: 'TOO_LARGE' }]);
    },
  );

t.test('a session that is too large is refused, and leaves no stale one', async (t) => {
  const store = new SessionStore({ client, prefix: 'large' });
  const large = { ...lasting(600_000), text: 'x'.repeat(5_000_000) };
  for (const save of [() => store.set('s', large), () => store.compareAndSet('s', 's', large)]) {
    await store.set('s', lasting(600_000));
    await t.rejects(save(), { code: 'TOO_LARGE', message: /session:large.*deleted.*at most 4194304/ });
    t.equal(await store.get('s'), null);
  }
});

t.test('a value that is too large does not delete the value of a later write', async (t) => {
  const sessions = new SessionStore({ client, prefix: 'overlap' });
  const cache = new KeyvCordwood(client);
  cache.namespace = 'overlap';
  const large = 'x'.repeat(5_000_000);
  const save = (text: string): Promise<void>[] => [
    cache.set('k', text, 600_000),
    sessions.set('k', Object.assign(lasting(600_000), { text })),
  ];
  for (const texts of [
    [large, 'new'],
    [large, large, 'new'],
    [large, 'new', large],
    [large, large],
  ]) {
    await Promise.all(save('old'));
    const results = await Promise.allSettled(texts.flatMap(save));
    t.strictSame(
      results.map(({ status }) => status === 'rejected'),
      texts.flatMap((text) => [text === large, text === large]),
    );
    const expected = texts.at(-1) === large ? undefined : 'new';
    t.equal(await cache.get('k'), expected);
    t.equal(((await sessions.get('k')) as { text?: string } | null)?.text, expected);
  }
});

for (const { version, open } of KEYV_VERSIONS)
  t.test(`Keyv ${version} takes any key, value and lifetime`, async (t) => {
    const keyv = open(new KeyvCordwood(client), String(version).repeat(300), false);
    const other = open(new KeyvCordwood(client));
    await other.set('a', 1);
    // Keyv 6 itself refuses the empty key.
    const keys = KEYS.filter((key) => version === 5 || key !== '');
    const values = new Map(keys.map((key) => [key, { key, bytes: Buffer.from(key) }]));
    for (const [key, value] of values)
      t.equal(await keyv.set(key, value, key === 'a' ? 1e18 : 600_000.5), true);
    const listed = new Map<unknown, unknown>();
    for await (const [key, value] of keyv.iterator!(undefined)) listed.set(key, value);
    t.strictSame(listed, values);
    await clock.advance(600_002);
    t.strictSame(await keyv.get(['a', '', '😀']), [values.get('a'), undefined, undefined]);
    await keyv.clear();
    t.strictSame([await keyv.has('a'), await other.get('a')], [false, 1]);
  });

t.test('rate-limiter-flexible consumes, rewards and blocks', async (t) => {
  const limiter = new RateLimiterCordwood({
    storeClient: client,
    points: 5,
    duration: 600,
    blockDuration: 3600,
  });
  for (const key of KEYS)
    t.match(await limiter.consume(key, 2), { remainingPoints: 3, isFirstInDuration: true });
  t.match(await limiter.reward('a'), { consumedPoints: 1 });
  const tries = await Promise.allSettled(Array.from({ length: 20 }, () => limiter.consume('b')));
  t.equal(tries.filter(({ status }) => status === 'fulfilled').length, 5);
  await limiter.block('c', 0);
  await clock.advance(601_000);
  t.equal(await limiter.get('a'), null);
  t.ok(
    (await limiter.consume('b').then(
      () => null,
      (refusal: unknown) => refusal,
    )) instanceof flexible.RateLimiterRes,
  );
  t.match(await limiter.get('c'), { consumedPoints: 6, msBeforeNext: -1 });
  t.strictSame([await limiter.delete('c'), await limiter.delete('c')], [true, false]);
});

t.test('each library learns of a failure in its own way', async (t) => {
  const closed = Client.local(node);
  await closed.close();
  for (const { open } of KEYV_VERSIONS) {
    const keyv = open(new KeyvCordwood(closed));
    const errors: unknown[] = [];
    keyv.on('error', (error) => errors.push(error));
    t.strictSame([await keyv.get('a'), await keyv.set('a', 1), errors.length], [undefined, false, 2]);
  }
  const unheard = new Keyv(new KeyvCordwood(closed));
  for (const call of [() => unheard.get('a'), () => unheard.get(['a', 'b']), () => unheard.set('a', 1)])
    await t.rejects(call(), { code: 'CLOSED' }, 'Keyv 6 rejects without a listener');
  t.match(await new Promise((done) => void new SessionStore({ client: closed }).get('s', done)), {
    code: 'CLOSED',
  });
  await t.rejects(new RateLimitStore({ client: closed }).increment('a'), { code: 'CLOSED' });
  const rule = { points: 2, duration: 600 };
  const insuranceLimiter = new flexible.RateLimiterMemory(rule);
  t.match(await new RateLimiterCordwood({ ...rule, storeClient: closed, insuranceLimiter }).consume('a'), {
    remainingPoints: 1,
  });
  t.throws(() => new KeyvCordwood('redis://' as never), { code: 'BAD_OPTION' });
});
