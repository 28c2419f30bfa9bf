// The option `syncMs` of the three rate limiters, on a cluster.
import { RateLimitStore } from '../../../lib/extensions/adapters/express-rate-limit.ts';
import { RateLimiterCordwood } from '../../../lib/extensions/adapters/rate-limiter-flexible.ts';
import { builtInMachine, Client } from '../../../lib/index.ts';
import { divertWarnings } from '../../../lib/util/warn-once.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import t from '../../support/tap.ts';
import { until } from '../../support/until.ts';

const warnings = new Set<string>();
divertWarnings((code) => warnings.add(code));
const cluster = await NodeCluster.start(t, 3, { machineOf: () => builtInMachine() });
const observer = Client.local(await cluster.leader());
const clientAt = (id: number): Client => Client.local(cluster.node(id));
const reaches = (name: string, value: number): Promise<unknown> =>
  until(`${name} to be ${value}`, async () => (await observer.counter(name).get()) === value);

/** By the prefix of their counters. Each returns a function that counts a hit and resolves to the key's count. */
const LIMITERS: Record<string, (client: Client, syncMs: number) => (key: string) => Promise<number>> = {
  'limit:api/': (client, syncMs) => async (key) =>
    100 - (await client.rateLimiter('api', { limit: 100, perMs: 600_000, syncMs }).take(key)).remaining,
  'rate:rl:': (client, syncMs) => {
    const store = new RateLimitStore({ client, syncMs });
    store.init({ windowMs: 600_000 });
    return async (key) => (await store.increment(key)).totalHits;
  },
  'rate:rlflx:': (storeClient, syncMs) => {
    const limiter = new RateLimiterCordwood({ storeClient, points: 100, duration: 600, syncMs });
    return async (key) => (await limiter.consume(key)).consumedPoints;
  },
};

for (const [prefix, open] of Object.entries(LIMITERS))
  t.test(
    `${prefix} shares its counters with exact limiters, and merges when its client closes`,
    async (t) => {
      const client = clientAt(1);
      const [hit, exact] = [open(client, 5), open(clientAt(2), 0)];
      await exact('a');
      t.strictSame([await hit('a'), await hit('a'), client.outstanding], [1, 2, 0]);
      await reaches(`${prefix}a`, 3);
      await client.drain();
      t.equal(await hit('a'), 4);
      await client.close();
      t.equal(await exact('a'), 5);
      await t.rejects(hit('a'), { code: 'CLOSED' });
      await t.rejects(async () => open(observer, -1)('a'), { code: 'BAD_OPTION' });
    },
  );

t.test('a reset discards unsent hits, and options are not ignored', async (t) => {
  const limiter = clientAt(1).rateLimiter('reset', { limit: 1, perMs: 600_000, syncMs: 5 });
  await limiter.take('a');
  await limiter.reset('a');
  t.equal((await limiter.take('a')).allowed, true);
  await reaches('limit:reset/a', 1);
  await t.rejects(limiter.take('a', { idempotencyKey: 'k' }), { code: 'BAD_OPTION' });
  await t.rejects(limiter.take('a', { signal: AbortSignal.abort() }), { code: 'ABORTED' });
});

t.test('refunds are merged, and never go below 0', async (t) => {
  const store = new RateLimitStore({ client: clientAt(1), syncMs: 5 });
  await store.increment('refund');
  await reaches('rate:rl:refund', 1);
  for (let i = 0; i < 3; i++) await store.decrement('refund');
  await reaches('rate:rl:refund', 0);
  await store.increment('refund');
  t.equal((await store.increment('refund')).totalHits, 2);
});

t.test('blockDuration starts even if only the sum of the replicas crosses the limit', async (t) => {
  const rule = { points: 3, duration: 600, blockDuration: 3600 };
  for (const id of [1, 2])
    await new RateLimiterCordwood({ ...rule, storeClient: clientAt(id), syncMs: 5 }).consume('sum', 2);
  const exact = new RateLimiterCordwood({ ...rule, storeClient: observer });
  await until('the block', async () => ((await exact.get('sum'))?.msBeforeNext ?? 0) > 600_000);
  t.equal((await exact.get('sum'))?.consumedPoints, 4);
});

t.test('without a majority, a replica limits on its own, and still closes', async (t) => {
  for (const id of [2, 3]) await cluster.stop(id);
  const client = clientAt(1);
  for (const open of Object.values(LIMITERS)) {
    const hit = open(client, 5);
    t.strictSame([await hit('alone'), await hit('alone')], [1, 2]);
  }
  await client.close();
  t.notOk(warnings.has('CORDWOOD_CALLS_DROPPED'));
});
