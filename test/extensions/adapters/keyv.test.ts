// @shares-process
import { Keyv as Keyv6 } from 'keyv';
import { Keyv as Keyv5 } from 'keyv-oldest';
import t from '../../support/tap.ts';
import { KeyvCordwood, type KeyvCordwoodOptions } from '../../../lib/extensions/adapters/keyv.ts';
import { Client } from '../../../lib/index.ts';
import { startTestNode } from '../../../lib/testing.ts';
import { KEYV_VERSIONS } from './keyv-versions.ts';

const { client, node, clock } = await startTestNode({ after: (close) => t.teardown(close) });
const PAGE = 'x'.repeat(1000);
const DAY_MS = 86_400_000;

/** Returns a store that an instance of Keyv 6 has received. */
function underKeyv6(namespace?: string, options?: KeyvCordwoodOptions, owner = client): KeyvCordwood {
  return giveTo(new KeyvCordwood(owner, options), namespace);
}

function giveTo(store: KeyvCordwood, namespace?: string): KeyvCordwood {
  new Keyv6(store, namespace === undefined ? {} : { namespace });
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

t.test('under Keyv 6, a cache without a namespace deletes no durable entry of another store', async (t) => {
  const warnings = t.capture(process, 'emitWarning');
  const cache = underKeyv6(undefined, { maxBytes: 1e6 });
  // With the shared client, this store would suspend the budget of the default namespace in later tests.
  const own = Client.local(node);
  t.teardown(() => own.close());
  for (const [durable, ttlMs] of [
    [underKeyv6(), undefined],
    [underKeyv6(undefined, { cache: false }, own), DAY_MS],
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
  const cache = underKeyv6('same', { maxBytes: 1e6 });
  const own = Client.local(node);
  t.teardown(() => own.close());
  for (const [durable, ttlMs] of [
    [underKeyv6('same'), undefined],
    [underKeyv6('same', { cache: false }, own), DAY_MS],
  ] as const)
    for (const key of ['ann', PAGE]) {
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
  const plain = new Keyv5(new KeyvCordwood(client), { namespace });
  const declared = new Keyv5(new KeyvCordwood(client, { cache: false }), { namespace, useKeyPrefix: false });
  await Promise.all([plain.set('a', 1), plain.set('expiring', 2, DAY_MS), declared.set('b', 3, DAY_MS)]);
  await underKeyv6(namespace).clear();
  t.strictSame([await plain.get(['a', 'expiring']), await declared.get('b')], [[1, undefined], 3]);
});

t.test('a budget evicts nothing from a namespace that a store with cache: false uses', async (t) => {
  const options = { namespace: 'mixed' };
  // This entry is from an earlier run of the program, so the durable store is not used before the cache.
  await client.map('keyv:mixed').put('mixed:setting', ['{"value":"only copy"}']);
  const cache = new Keyv5(new KeyvCordwood(client, { maxBytes: 2500 }), options);
  const durable = new Keyv5(new KeyvCordwood(client, { cache: false }), options);
  const warnings = t.capture(process, 'emitWarning');
  for (const key of 'abc') await cache.set(key, PAGE);
  t.equal(await durable.get('setting'), 'only copy');
  t.match(warnings.args(), [[/cache: false/, { code: 'CORDWOOD_CACHE_BUDGET' }]]);
});

t.test('under Keyv 6, the default namespace neither clears, lists nor evicts the others', async (t) => {
  const [plain, limited] = [underKeyv6(), underKeyv6(undefined, { maxBytes: 1500 })];
  const users = underKeyv6('users');
  await plain.set('own', 1);
  for (const key of ['ann', PAGE]) await users.set(key, 1);
  for (const key of 'abc') await limited.set(key, PAGE);
  await limited.clear();
  await plain.clear();
  t.equal((await plain.iterator().next()).done, true);
  t.strictSame(await users.deleteMany(['own', 'ann', PAGE]), [false, true, true]);
});

t.test('the budget of the default namespace of Keyv 5 evicts nothing from those of Keyv 6', async (t) => {
  const others = underKeyv6('users');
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
      const prefixed = underKeyv6(namespace);
      const limited = underKeyv6(namespace, { maxBytes: 1e6 });
      const unrelated = underKeyv6('unrelated');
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
  const [unnamed, named] = [underKeyv6(), underKeyv6('shop')];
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
  await underKeyv6('shop', { cache: false }).set('durable', 1);
  t.capture(process, 'emitWarning');
  await named.clear();
  t.strictSame([await keysOf(unnamed), await keysOf(named)], [['shop::cart'], ['durable']]);
});

t.test('under Keyv 6, a store that two namespaces use refuses to mix their keys', async (t) => {
  const shared = giveTo(giveTo(new KeyvCordwood(client), 'authors'), 'books');
  await t.rejects(shared.set('1', 'value'), { code: 'BAD_OPTION', message: /one store for each Keyv/ });
  await t.rejects(shared.get('1'), { code: 'BAD_OPTION' });

  const withDefault = giveTo(new KeyvCordwood(client));
  await withDefault.set('1', 'of the default namespace');
  await t.rejects(giveTo(withDefault, 'books').get('1'), { code: 'BAD_OPTION' });

  const inspected = new KeyvCordwood(client);
  Reflect.get(inspected, 'capabilities');
  await t.resolves(giveTo(inspected, 'authors').get('1'), 'only an instance of Keyv counts as a user');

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

for (const { version, open } of KEYV_VERSIONS) {
  t.test(`Keyv ${version}: maxBytes applies to one namespace`, async (t) => {
    const [pages, users] = ['pages', 'users'].map((namespace) =>
      open(new KeyvCordwood(client, { maxBytes: 2500 }), `${namespace} ${version}`),
    );
    await users!.set('a', PAGE);
    for (const key of 'abc') await pages!.set(key, PAGE);
    t.strictSame([await pages!.has(['a', 'b', 'c']), await users!.has('a')], [[false, true, true], true]);
    t.throws(() => new KeyvCordwood(client, { maxBytes: -1 }), { code: 'BAD_OPTION' });
  });

  t.test(
    `Keyv ${version}: only a store with cache: false clears the entries that were written with it`,
    async (t) => {
      const openWith = (options: KeyvCordwoodOptions) =>
        open(new KeyvCordwood(client, options), `cleared ${version}`);
      const durable = openWith({ cache: false });
      await durable.set('user', 'only copy', DAY_MS);
      for (const cache of [openWith({}), openWith({ maxBytes: 1e6 })]) {
        // Under Keyv 6, a store with a budget clears only the expiring entries of one without.
        await openWith({}).set('page', PAGE, version === 6 ? DAY_MS : undefined);
        await cache.clear();
        t.strictSame(await durable.get(['user', 'page']), ['only copy', undefined]);
      }
      await durable.clear();
      t.equal(await durable.get('user'), undefined);
    },
  );

  for (const maxBytes of [undefined, 1e6])
    t.test(
      `Keyv ${version}: batches, lifetimes and the stored layout, with maxBytes ${maxBytes}`,
      async (t) => {
        const namespace = `layout-${version}-${maxBytes}`;
        const keyv = open(new KeyvCordwood(client, { maxBytes }), namespace);
        await keyv.set('single', 1, DAY_MS);
        const entries = [
          { key: 'batched', value: 2, ttl: DAY_MS },
          { key: 'lasting', value: 3 },
        ];
        t.strictSame(await keyv.setMany(entries), [true, true]);
        const keys = ['single', 'missing', 'batched', 'lasting'];
        t.strictSame(await keyv.get(keys), [1, undefined, 2, 3]);
        t.strictSame(await keyv.has(keys), [true, false, true, true]);

        const isShared = version === 6 && maxBytes === undefined;
        const map = client.map(isShared ? 'keyv:keyv' : `keyv:${namespace}`);
        const prefix = version === 5 ? `${namespace}:` : isShared ? `${namespace}::` : '';
        const areStored = () =>
          Promise.all(keys.map(async (key) => (await map.get(prefix + key)) !== undefined));
        await clock.advance(DAY_MS - 60_000);
        t.strictSame(await areStored(), [true, false, true, true]);
        await clock.advance(120_000);
        t.strictSame(await areStored(), [false, false, false, true]);
        t.strictSame(await keyv.deleteMany(['missing', 'lasting']), version === 5 ? true : [false, true]);
        t.equal(await keyv.has('lasting'), false);
      },
    );

  t.test(`Keyv ${version}: the reads of a batch do not wait for each other`, async (t) => {
    const store = new KeyvCordwood(client);
    const keyv = open(store, 'concurrent');
    const get = store.get.bind(store);
    let [running, most] = [0, 0];
    store.get = <Value>(key: string) => {
      most = Math.max(most, ++running);
      return get<Value>(key).finally(() => running--);
    };
    // Keyv 5 itself checks one key at a time in `has`.
    for (const method of version === 5 ? (['get'] as const) : (['get', 'has'] as const)) {
      most = 0;
      await keyv[method](['a', 'b', 'c']);
      t.equal(most, 3, method);
    }
  });
}
