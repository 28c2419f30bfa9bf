// @shares-process
import { Keyv } from 'keyv';
import t from '../../support/tap.ts';
import { KeyvCordwood, type KeyvCordwoodOptions } from '../../../lib/extensions/adapters/keyv.ts';
import { Client } from '../../../lib/index.ts';
import { startTestNode } from '../../../lib/testing/index.ts';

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
      durable.namespace = 'same';
      await cache.set(key, 'outdated');
      await durable.set(key, 'only copy', ttlMs);
      t.equal(await cache.get(key), undefined);
      for (const change of [() => cache.set(key, 'copy'), () => cache.delete(key), () => cache.clear()]) {
        await change();
        t.equal(await durable.get(key), 'only copy');
      }
      await durable.delete(key);
    }
});

t.test('a store under Keyv 6 deletes no durable entry of Keyv 5 with the same namespace', async (t) => {
  const namespace = 'versions';
  const plain = new Keyv(new KeyvCordwood(client), { namespace });
  const declared = new Keyv(new KeyvCordwood(client, { cache: false }), { namespace, useKeyPrefix: false });
  await Promise.all([plain.set('a', 1), plain.set('expiring', 2, DAY_MS), declared.set('b', 3, DAY_MS)]);
  await Object.assign(underKeyv6(), { namespace }).clear();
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
  const users = Object.assign(underKeyv6(), { namespace: 'users' });
  await plain.set('own', 1);
  for (const key of ['ann', PAGE]) await users.set(key, 1);
  for (const key of 'abc') await limited.set(key, PAGE);
  await limited.clear();
  await plain.clear();
  t.equal((await plain.iterator().next()).done, true);
  t.strictSame(await users.deleteMany(['own', 'ann', PAGE]), [false, true, true]);
});

t.test('the budget of the default namespace of Keyv 5 evicts nothing from those of Keyv 6', async (t) => {
  const others = Object.assign(underKeyv6(), { namespace: 'users' });
  const limited = new KeyvCordwood(client, { maxBytes: 2500 });
  for (const key of ['ann', PAGE]) await others.set(key, 1);
  await new KeyvCordwood(client).set('existing', PAGE);
  await limited.set('own::a', PAGE);
  await others.set('bob', 1);
  const own = [PAGE, 'b', 'own::c', 'd'];
  for (const key of own) await limited.set(key, PAGE);
  t.strictSame(await others.deleteMany(['ann', PAGE, 'bob']), [true, true, true]);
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
      const prefixed = Object.assign(underKeyv6(), { namespace });
      const limited = Object.assign(underKeyv6({ maxBytes: 1e6 }), { namespace });
      const unrelated = Object.assign(underKeyv6(), { namespace: 'unrelated' });
      await unrelated.set('k', 1);
      for (const [reader, writer] of [
        [prefixed, limited],
        [limited, prefixed],
      ] as const)
        for (const key of ['pear', 'x::y', PAGE])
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
      t.equal(await unrelated.get('k'), 1);
    },
  );

t.test('under Keyv 6, clear and iterator cover exactly the keys of their namespace', async (t) => {
  const inNamespace = (namespace?: string, options?: KeyvCordwoodOptions): KeyvCordwood =>
    Object.assign(underKeyv6(options), { namespace });
  const [unnamed, named] = [inNamespace(), inNamespace('shop')];
  const keysOf = async (store: KeyvCordwood): Promise<string[]> => {
    const keys: string[] = [];
    for await (const [key] of store.iterator()) keys.push(key);
    return keys.sort();
  };
  const own = ['plain', 'shop::cart', `shop::${PAGE}`];
  await unnamed.clear();
  // The form in which Keyv 6 itself prefixes keys.
  await client.map('keyv:keyv').put('shop::stored', ['value']);
  for (const key of own) await unnamed.set(key, 1);
  t.strictSame([await keysOf(unnamed), await keysOf(named)], [own, ['stored']]);
  await unnamed.clear();
  t.strictSame([await unnamed.get('shop::cart'), await named.get('stored')], [undefined, 'value']);

  await unnamed.set('shop::cart', 1);
  await inNamespace('shop', { cache: false }).set('durable', 1);
  t.capture(process, 'emitWarning');
  await named.clear();
  t.strictSame([await keysOf(unnamed), await keysOf(named)], [['shop::cart'], ['durable']]);
});

t.test('under Keyv 6, a store that two namespaces use refuses to mix their keys', async (t) => {
  const giveTo = (store: KeyvCordwood, namespace: string): KeyvCordwood => {
    Reflect.get(store, 'capabilities');
    return Object.assign(store, { namespace });
  };
  const shared = giveTo(giveTo(new KeyvCordwood(client), 'authors'), 'books');
  await t.rejects(shared.set('1', 'value'), { code: 'BAD_OPTION', message: /one store for each Keyv/ });
  await t.rejects(shared.get('1'), { code: 'BAD_OPTION' });

  const reused = giveTo(giveTo(new KeyvCordwood(client), 'authors'), 'authors');
  await reused.set('1', 'Ann');
  const renamed = Object.assign(giveTo(new KeyvCordwood(client), 'books'), { namespace: 'authors' });
  t.equal(await renamed.get('1'), 'Ann');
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
