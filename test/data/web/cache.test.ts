// @shares-process
import { once } from 'node:events';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/index.ts';
import { startOneNode } from '../../support/cluster/one-node.ts';
import { until } from '../../support/until.ts';
import { expectWarnings } from '../../support/expect-warnings.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';

expectWarnings(t, 'CORDWOOD_CACHE');

const client = Client.local(await startOneNode(t));

t.test('a value is loaded once, and shared', async (t) => {
  const cache = client.cache<string | null>('once', { ttlMs: 600_000 });
  let loads = 0;
  const load = (key: string): string => `${key} ${++loads}`;
  t.strictSame(await Promise.all([1, 2, 3].map(() => cache.fetch('a', load))), ['a 1', 'a 1', 'a 1']);
  t.equal(await client.cache('once', { ttlMs: 1 }).fetch('a', load), 'a 1');
  t.equal(await cache.delete('a'), true);
  t.equal(await cache.fetch('a', load), 'a 2');
  await cache.fetch('nobody', () => null);
  t.equal(await cache.fetch('nobody', load), null, 'null is a value');
  await t.rejects(
    cache.fetch('b', () => Promise.reject(new Error('down'))),
    /down/,
  );
  t.equal(await cache.fetch('b', load), 'b 3', 'a failure is not kept');
  t.throws(() => client.cache('a', {} as never), { code: 'BAD_OPTION', message: /ttlMs/ });
});

t.test('a key may be longer than those of a map, or empty', async (t) => {
  const cache = client.cache<string>('pages', { ttlMs: 600_000 });
  for (const key of [`/search?${'q'.repeat(5000)}`, '']) {
    t.equal(await cache.fetch(key, (given) => given), key);
    t.equal(await cache.get(key), key);
    t.equal(await cache.get(`${key}x`), undefined);
    t.equal(await cache.delete(key), true);
  }
});

t.test('a slow load does not undo what happened meanwhile', async (t) => {
  const [cache, other] = [1, 2].map(() => client.cache('slow', { ttlMs: 600_000 }));
  await cache!.fetch('a', () => other!.set('a', 'new').then(() => 'old'));
  t.equal(await cache!.get('a'), 'new');
  await cache!.fetch('b', async () => {
    await cache!.get('b');
    await cache!.delete('b');
    return 'old';
  });
  t.equal(await cache!.get('b'), undefined);
});

t.test('a value has the time to live of its cache, or its own', async (t) => {
  const cache = client.cache('ends', { ttlMs: 600_000 });
  await cache.set('long', 1);
  await cache.set('short', 1, { ttlMs: 1 });
  await until('the short one to end', async () => (await cache.get('short')) === undefined);
  t.type((await client.map('cache:ends').entry('long'))!.endMs, 'number');
});

t.test("a deletion by another replica keeps a slow load's value out", async (t) => {
  const [cache, other] = [1, 2].map(() => client.cache('deleted', { ttlMs: 600_000 }));
  t.equal(await cache!.fetch('a', () => other!.delete('a').then(() => 'old')), 'old');
  t.equal(await cache!.get('a'), undefined);
  await cache!.fetch('b', () => other!.fetch('b', () => 'shared'));
  t.equal(await cache!.get('b'), 'shared');
  await cache!.fetch('none', () => undefined);
  await until('no mark to stay', async () => (await client.map('cache:deleted/loading').count()) === 0);
});

t.test('fetch leaves no command behind, so the client can be closed after it', async (t) => {
  await client.cache('closing', { ttlMs: 600_000 }).fetch('a', () => undefined);
  t.equal(client.outstanding, 0);
});

t.test('maxBytes evicts the oldest writes, including those from before the option was given', async (t) => {
  const unlimited = client.cache('budget', { ttlMs: 600_000 });
  await Promise.all(Array.from({ length: 1000 }, (_, i) => unlimited.set(`old ${i}`, i)));
  const cache = client.cache('budget', { ttlMs: 600_000, maxBytes: 3400 });
  const page = 'x'.repeat(1000);
  for (const key of 'abca') await cache.set(key, page);
  await cache.fetch('d', () => page);
  await cache.set('too large', page.repeat(4));
  const keys: string[] = [];
  for await (const { key } of client.map('cache:budget').list()) keys.push(key);
  t.strictSame(keys, ['a', 'c', 'd']);
  t.throws(() => client.cache('a', { ttlMs: 1, maxBytes: 0 }), { code: 'BAD_OPTION' });
  t.throws(() => client.cache('a/loading', { ttlMs: 1, maxBytes: 1 }), { code: 'BAD_OPTION' });
});

t.test('a slow load does not replace a newer value that has been evicted', async (t) => {
  const [cache, other] = [1, 2].map(() => client.cache('evicted', { ttlMs: 600_000, maxBytes: 200 }));
  await cache!.fetch('a', async () => {
    for (const key of 'ab') await other!.set(key, 'new');
    return 'old';
  });
  t.equal(await cache!.get('a'), undefined);
});

t.test('a value that cannot be stored is returned all the same', async (t) => {
  const cache = client.cache('odd', { ttlMs: 600_000 });
  // oxlint-disable-next-line typescript/no-unsafe-class-instance-assignment -- only the type of process is no EventEmitter
  const warned = once(process, 'warning');
  for (const value of [new Map([[1, 2]]), Buffer.alloc(20 << 20)])
    t.ok((await cache.fetch('a', () => value)) === value);
  t.match(await warned, [{ code: 'CORDWOOD_CACHE', message: /"odd" cannot store/ }]);
});

t.test('a field that toJSON hides does not come out of the cache', async (t) => {
  class User {
    readonly name = 'ann';
    readonly passwordHash = 'hidden';
    toJSON(): object {
      return { name: this.name };
    }
  }
  const cache = client.cache('users', { ttlMs: 600_000 });
  const since = new Date(5);
  const literal = { secret: 1, toJSON: () => 'shown' };
  await cache.fetch('a', () => ({ users: [new User()], literal, since, bytes: Buffer.of(1) }));
  t.strictSame(await cache.get('a'), {
    users: [{ name: 'ann' }],
    literal: 'shown',
    since,
    bytes: Buffer.of(1),
  });
});

t.test("without a majority, fetch loads, because the node's copy may be outdated", async (t) => {
  const simulation = new SimulatedCluster();
  const cache = simulation.client().cache('c', { ttlMs: 600_000 });
  void cache.set('kept', 1);
  void cache.set('expired', 1, { ttlMs: 4000 });
  await simulation.run(3000);
  const cut = simulation.followers[0]!.id;
  const lenient = simulation.clientAt(cut).cache('c', { ttlMs: 600_000, maxStalenessMs: 60_000 });
  const strict = simulation.clientAt(cut).cache('c', { ttlMs: 600_000, maxStalenessMs: 100 });
  await simulation.settle(Promise.all([lenient.get('kept'), strict.get('kept')]));
  for (const node of simulation.nodes) if (node.id !== cut) node.crash(false);
  await simulation.run(3000);
  const values: unknown[] = [];
  for (const key of ['kept', 'new', 'expired'])
    void cache.fetch(key, () => 'loaded').then((value) => values.push(value));
  await simulation.run(2500);
  t.strictSame(values, ['loaded', 'loaded', 'loaded']);
  t.equal(await simulation.settle(lenient.fetch('kept', () => 'loaded')), 1);
  t.equal(await simulation.settle(lenient.fetch('expired', () => 'loaded')), 'loaded');
  t.equal(await simulation.settle(strict.fetch('kept', () => 'loaded')), 'loaded');
});

t.test(
  'a follower that is cut off answers for as long as the cache allows a staleness, and no longer',
  async (t) => {
    const simulation = await SimulatedCluster.start();
    const { id } = simulation.followers[0]!;
    const own = simulation.clientAt(id);
    const cache = own.cache('c', { ttlMs: 600_000, maxStalenessMs: 150 });
    const get = async (level?: 'linearizable'): Promise<unknown> => {
      let answer: unknown = 'no answer';
      cache.get('a', { level }).then(
        (value) => (answer = value),
        () => undefined,
      );
      // The call leaves in a microtask, and no virtual time may pass before that.
      await Promise.resolve();
      await simulation.run(30);
      return answer;
    };
    void cache.set('a', 1);
    await simulation.run(200);
    t.equal(await get(), 1);
    // The client is at the place 1001.
    for (const other of simulation.nodes)
      if (other.id !== id) for (const place of [id, 1001]) simulation.network.cut(place, other.id);
    t.strictSame([await get(), await get('linearizable'), await get()], [1, 'no answer', 1]);
    await simulation.run(50);
    t.equal(await get(), 'no answer');
    t.throws(() => client.cache('c', { ttlMs: 1, maxStalenessMs: 70_000 }), { code: 'BAD_OPTION' });
  },
);
