// @shares-process
import session, { type SessionData } from 'express-session';
import { RateLimitStore } from '../../../lib/extensions/adapters/express-rate-limit.ts';
import { SessionStore } from '../../../lib/extensions/adapters/express-session.ts';
import { KeyvCordwood } from '../../../lib/extensions/adapters/keyv.ts';
import { RateLimiterCordwood } from '../../../lib/extensions/adapters/rate-limiter-flexible.ts';
import { builtInMachine, Client, type QueryOptions } from '../../../lib/index.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { replacing } from '../../support/replacing.ts';
import t from '../../support/tap.ts';

const cluster = await NodeCluster.start(t, 3, { machineOf: () => builtInMachine() });
const leader = await cluster.leader();
const client = Client.local(cluster.nodes.find((node) => node !== leader)!);

const sessionOf = (user: string, maxAge = 86_400_000): SessionData =>
  ({ cookie: Object.assign(new session.Cookie(), { maxAge }), user }) as SessionData;
const userIn = async (store: SessionStore, id: string): Promise<string | undefined> =>
  ((await store.get(id)) as { user: string } | null)?.user;

for (const maxStalenessMs of [0, 60_000])
  t.test(
    `a session store on a follower sees its writes, with maxStalenessMs ${maxStalenessMs}`,
    async (t) => {
      const store = new SessionStore({ client, prefix: String(maxStalenessMs), maxStalenessMs });
      void store.set('s', sessionOf('ann'));
      t.equal(await userIn(store, 's'), 'ann');
      await store.set('s', sessionOf('bob'));
      t.equal(await userIn(store, 's'), 'bob');
      void store.destroy('s');
      t.equal(await userIn(store, 's'), undefined);
      void store.set('s', sessionOf('cy'));
      void store.compareAndSet('s', 's', sessionOf('di'));
      t.equal(await userIn(store, 's'), 'di');
      void store.clear();
      void store.set('later', sessionOf('ed'));
      t.strictSame(await Promise.all([userIn(store, 's'), store.ids()]), [undefined, ['later']]);
    },
  );

/** Returns a store that records the level of each of its reads. */
function observed(maxStalenessMs: number): { store: SessionStore; levels: string[] } {
  const levels: string[] = [];
  const map = client.map('session:sess');
  const entry = (key: string, options?: QueryOptions): ReturnType<typeof map.entry> => {
    levels.push(options?.level ?? 'linearizable');
    return map.entry(key, options);
  };
  const observer = replacing(client, { map: () => replacing(map, { entry }) });
  return { store: new SessionStore({ client: observer, maxStalenessMs }), levels };
}

t.test('a request reads its session once, unless the session must be prolonged', async (t) => {
  const { store, levels } = observed(0);
  await store.set('s', sessionOf('ann'));
  await store.get('s');
  await store.touch('s', sessionOf('ann'));
  t.strictSame(levels, ['linearizable']);
  void store.set('s', sessionOf('ann', 600_000));
  await store.touch('s', sessionOf('ann'));
  t.ok((await client.map('session:sess').entry('s'))!.endMs! > Date.now() + 80_000_000);
});

t.test('a stale miss is repeated linearizably, and a hit is not', async (t) => {
  const { store, levels } = observed(60_000);
  t.equal(await store.get('new'), null);
  t.strictSame(levels, ['bounded', 'linearizable']);
  await new SessionStore({ client: Client.local(leader) }).set('new', sessionOf('ann'));
  t.equal(await userIn(store, 'new'), 'ann');
  levels.length = 0;
  await store.get('new');
  t.strictSame(levels, ['bounded']);
});

for (const syncMs of [0, 5])
  t.test(`rate limiters see their writes, with syncMs ${syncMs}`, async (t) => {
    const store = new RateLimitStore({ client, prefix: `${syncMs}:`, syncMs });
    void store.increment('a');
    t.equal((await store.get('a'))?.totalHits, 1);
    void store.resetKey('a');
    t.equal(await store.get('a'), undefined);
    const limiter = new RateLimiterCordwood({ storeClient: client, points: 5, duration: 600, syncMs });
    void limiter.consume('a');
    t.equal((await limiter.get('a'))?.consumedPoints, 1);
    void limiter.set('a', 3, 600);
    t.equal((await limiter.consume('a')).consumedPoints, 4);
    void limiter.block('a', 600);
    void limiter.delete('a');
    t.equal(await limiter.get('a'), null);
  });

t.test('a write does not overtake one that has waited for a clear', async (t) => {
  const store = new KeyvCordwood(client);
  const cleared = store.clear();
  void store.set('a', 'old');
  await cleared;
  await store.set('a', 'new');
  t.equal(await store.get('a'), 'new');
});

t.test('a write does not overtake one that has waited for a block', async (t) => {
  const limiter = new RateLimiterCordwood({ storeClient: client, points: 5, duration: 600 });
  const blocked = limiter.block('b', 600);
  void limiter.penalty('b');
  await blocked;
  await limiter.delete('b');
  t.equal(await limiter.get('b'), null);
});
