// @shares-process
import { Keyv } from 'keyv';
import t from '../support/tap.ts';
import { KeyvCordwood, type KeyvCordwoodOptions } from '../../lib/adapters/keyv.ts';
import { Client } from '../../lib/index.ts';
import { startTestNode } from '../../lib/testing/index.ts';

const { client, node } = await startTestNode({ after: (close) => t.teardown(close) });
const PAGE = 'x'.repeat(1000);
const DAY_MS = 86_400_000;

/** Keyv 6 does not run on Node 20, so this does what it does to a store before the first call. */
function underKeyv6(options?: KeyvCordwoodOptions, owner = client): KeyvCordwood {
  const store = new KeyvCordwood(owner, options);
  Reflect.get(store, 'capabilities');
  return store;
}

for (const maxStalenessMs of [0, 60_000])
  t.test(`reads see writes that were not awaited, with maxStalenessMs ${maxStalenessMs}`, async (t) => {
    const store = new KeyvCordwood(client, { maxStalenessMs });
    const many = Array.from({ length: 1500 }, (_, i) => `other ${i}`);
    for (const remove of [
      () => store.delete('a'),
      () => store.clear(),
      () => store.deleteMany([...many, 'a']),
    ]) {
      void store.set('a', 1);
      t.equal(await store.get('a'), 1);
      void remove();
      t.equal(await store.get('a'), undefined);
    }
  });

t.test('maxBytes applies to one namespace', async (t) => {
  const [pages, users] = ['pages', 'users'].map(
    (namespace) => new Keyv(new KeyvCordwood(client, { maxBytes: 2500 }), { namespace }),
  );
  await users!.set('a', PAGE);
  for (const key of 'abc') await pages!.set(key, PAGE);
  t.strictSame([await pages!.has(['a', 'b', 'c']), await users!.has('a')], [[false, true, true], true]);
  t.throws(() => new KeyvCordwood(client, { maxBytes: -1 }), { code: 'BAD_OPTION' });
});

t.test('under Keyv 6, a cache without a namespace deletes no durable entry of another store', async (t) => {
  const warnings = t.capture(process, 'emitWarning');
  const cache = underKeyv6({ maxBytes: 1e6 });
  // With the shared client, this store would suspend the budget of the default namespace in later tests.
  const own = Client.local(node);
  t.teardown(() => own.close());
  for (const [durable, ttlMs] of [
    [underKeyv6(), undefined],
    [underKeyv6({ cache: false }, own), DAY_MS],
    [new KeyvCordwood(client), undefined],
  ] as const) {
    await durable.set('user', 'only copy', ttlMs);
    for (const change of [() => cache.set('user', 'copy'), () => cache.delete('user'), () => cache.clear()]) {
      await change();
      t.equal(await durable.get('user'), 'only copy');
    }
  }
  t.match(warnings.args(), [[/has kept/, { code: 'CORDWOOD_KEYV_LAYOUT' }]]);
});

t.test('under Keyv 6, a cache deletes no durable entry of a store with the same namespace', async (t) => {
  const cache = Object.assign(underKeyv6({ maxBytes: 1e6 }), { namespace: 'same' });
  const own = Client.local(node);
  t.teardown(() => own.close());
  for (const [durable, ttlMs] of [
    [underKeyv6(), undefined],
    [underKeyv6({ cache: false }, own), DAY_MS],
  ] as const)
    for (const key of ['ann', PAGE]) {
      await cache.set(key, 'outdated');
      await durable.set(`same::${key}`, 'only copy', ttlMs);
      t.equal(await cache.get(key), undefined);
      for (const change of [() => cache.set(key, 'copy'), () => cache.delete(key), () => cache.clear()]) {
        await change();
        t.equal(await durable.get(`same::${key}`), 'only copy');
      }
      await durable.delete(`same::${key}`);
    }
});

t.test('a store under Keyv 6 deletes no durable entry of Keyv 5 with the same namespace', async (t) => {
  const namespace = 'versions';
  const plain = new Keyv(new KeyvCordwood(client), { namespace });
  const declared = new Keyv(new KeyvCordwood(client, { cache: false }), { namespace, useKeyPrefix: false });
  await Promise.all([plain.set('a', 1), plain.set('expiring', 2, DAY_MS), declared.set('b', 3, DAY_MS)]);
  const newer = underKeyv6();
  for await (const [key] of newer.iterator(namespace))
    if (key.startsWith(`${namespace}::`)) await newer.delete(key);
  t.strictSame([await plain.get(['a', 'expiring']), await declared.get('b')], [[1, undefined], 3]);
});

t.test('only a store with cache: false clears the entries that were written with it', async (t) => {
  const open = (options: KeyvCordwoodOptions): Keyv =>
    new Keyv(new KeyvCordwood(client, options), { namespace: 'cleared' });
  const durable = open({ cache: false });
  await durable.set('user', 'only copy', DAY_MS);
  for (const cache of [open({}), open({ maxBytes: 1e6 })]) {
    await open({}).set('page', PAGE);
    await cache.clear();
    t.strictSame(await durable.get(['user', 'page']), ['only copy', undefined]);
  }
  await durable.clear();
  t.equal(await durable.get('user'), undefined);
});

t.test('a budget evicts nothing from a namespace that a store with cache: false uses', async (t) => {
  const options = { namespace: 'mixed' };
  // This entry is from an earlier run of the program, so the durable store is not used before the cache.
  await client.map('keyv:mixed').put('mixed:setting', ['{"value":"only copy"}']);
  const cache = new Keyv(new KeyvCordwood(client, { maxBytes: 2500 }), options);
  const durable = new Keyv(new KeyvCordwood(client, { cache: false }), options);
  const warnings = t.capture(process, 'emitWarning');
  for (const key of 'abc') await cache.set(key, PAGE);
  t.equal(await durable.get('setting'), 'only copy');
  t.match(warnings.args(), [[/cache: false/, { code: 'CORDWOOD_CACHE_BUDGET' }]]);
});

t.test('under Keyv 6, the default namespace neither clears, lists nor evicts the others', async (t) => {
  const [plain, limited] = [underKeyv6(), underKeyv6({ maxBytes: 1500 })];
  const others = ['users::ann', `users::${PAGE}`];
  for (const key of ['own', ...others]) await plain.set(key, 1);
  for (const key of 'abc') await limited.set(key, PAGE);
  await limited.clear();
  const warnings = t.capture(process, 'emitWarning');
  await plain.clear();
  t.match(warnings.args(), [{ 1: { code: 'CORDWOOD_KEYV_CLEAR' } }]);
  t.equal((await plain.iterator().next()).done, true);
  t.strictSame(await plain.deleteMany(['own', ...others]), [false, true, true]);
  t.strictSame(['has' in plain, 'has' in limited], [false, true]);
});

t.test('the budget of the default namespace of Keyv 5 evicts nothing from those of Keyv 6', async (t) => {
  const others = underKeyv6();
  const limited = new KeyvCordwood(client, { maxBytes: 2500 });
  for (const key of ['users::ann', `users::${PAGE}`]) await others.set(key, 1);
  await new KeyvCordwood(client).set('existing', PAGE);
  await limited.set('own::a', PAGE);
  await others.set('users::bob', 1);
  const own = [PAGE, 'b', 'own::c', 'd'];
  for (const key of own) await limited.set(key, PAGE);
  t.strictSame(await others.deleteMany(['users::ann', `users::${PAGE}`, 'users::bob']), [true, true, true]);
  const left: string[] = [];
  for await (const [key] of limited.iterator()) left.push(key);
  t.strictSame(left, ['d', 'own::c']);
});

t.test('a value that is too large does not delete one that has no time to live', async (t) => {
  const store = new KeyvCordwood(client);
  await store.set('setting', 'old');
  await t.rejects(store.set('setting', 'x'.repeat(5_000_000)), { code: 'TOO_LARGE' });
  t.equal(await store.get('setting'), 'old');
  t.throws(() => new KeyvCordwood(client, { cache: false, maxBytes: 1 }), { code: 'BAD_OPTION' });
});

for (const namespace of [undefined, 'prices', 'keyv', 'a::b'])
  t.test(
    `under Keyv 6, replicas with and without maxBytes invalidate each other in ${namespace}`,
    async (t) => {
      const [plain, limited] = [underKeyv6(), Object.assign(underKeyv6({ maxBytes: 1e6 }), { namespace })];
      const prefix = namespace === undefined ? '' : `${namespace}::`;
      // Keyv 6 adds the prefix for a store that does not handle namespaces, and clears a namespace key by key.
      const prefixed = {
        get: (key: string) => plain.get(prefix + key),
        set: (key: string, value: unknown, ttlMs?: number) => plain.set(prefix + key, value, ttlMs),
        delete: (key: string) => plain.delete(prefix + key),
        deleteMany: (keys: string[]) => plain.deleteMany(keys.map((key) => prefix + key)),
        async clear() {
          if (namespace === undefined) return plain.clear();
          for await (const [key] of plain.iterator(namespace))
            if (key.startsWith(prefix)) await plain.delete(key);
        },
      };
      await plain.set('unrelated::k', 1);
      for (const [reader, writer] of [
        [prefixed, limited],
        [limited, prefixed],
      ] as const)
        for (const key of ['pear', PAGE])
          for (const change of [
            () => writer.set(key, 50),
            () => writer.delete(key),
            () => writer.deleteMany([key]),
            () => writer.clear(),
          ]) {
            await reader.set(key, 40, reader === limited ? undefined : DAY_MS);
            t.equal(await reader.get(key), 40);
            await change();
            t.equal(await reader.get(key), undefined);
          }
      t.equal(await plain.get('unrelated::k'), 1);
    },
  );

t.test('programs of version 0.4.0 can pass other options, and assign capabilities', async (t) => {
  const warnings = t.capture(process, 'emitWarning');
  class Subclass extends KeyvCordwood {
    constructor() {
      super(client, { namespace: 'ignored' } as KeyvCordwoodOptions);
      Object.assign(this, { capabilities: { ttl: true } });
    }
  }
  const store = new Subclass();
  t.match(warnings.args(), [[/ignores the option namespace/, { code: 'CORDWOOD_IGNORED_OPTION' }]]);
  t.strictSame(Reflect.get(store, 'capabilities'), { ttl: true });
  const keyv = new Keyv(store, { namespace: 'subclass' });
  await keyv.set('a::b', 1);
  t.equal(await client.map('keyv:subclass').count(), 1);
  await keyv.clear();
  t.equal(await client.map('keyv:subclass').count(), 0);
});

t.test("a write does not overtake the burst of the same client's other store", async (t) => {
  const open = () => Object.assign(new KeyvCordwood(client), { namespace: 'two' });
  const [first, second] = [open(), open()];
  await Promise.all([...Array.from({ length: 501 }, (_, n) => first.set(`${n}`, n)), second.delete('500')]);
  t.equal(await first.get('500'), undefined);
});

t.test('a burst of writes is spread over turns, keeps its order, and is drained', async (t) => {
  const store = Object.assign(new KeyvCordwood(client), { namespace: 'burst' });
  const before = client.outstanding;
  for (let i = 0; i < 3000; i++) void store.set(String(i), i);
  void store.delete('2999');
  t.equal(client.outstanding - before, 500);
  const read = store.get('2998');
  await client.drain();
  t.equal(await client.map('keyv:burst').count(), 2999);
  t.equal(await read, 2998);
});
