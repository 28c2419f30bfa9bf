import t from '../../../support/tap.ts';
import { KeyvCordwood } from '../../../../lib/extensions/adapters/keyv.ts';
import type { SimNode } from '../../../../lib/testing/cluster/sim-node.ts';
import { SimulatedCluster } from '../../../support/cluster/simulated-cluster.ts';

const MIB = 1 << 20;
const PAGE = 'x'.repeat(5000);

async function start() {
  const simulation = await SimulatedCluster.start({ callLimitMs: 20_000 });
  const client = simulation.client();
  return { simulation, client, cache: client.cache('c', { ttlMs: 600_000 }) };
}

function setFree({ storage }: SimNode, freeBytes: number): void {
  storage.disk.space = () => ({ freeBytes, totalBytes: 100_000 * MIB });
}

const SHORTAGES: Record<string, (node: SimNode, isShort: boolean) => void> = {
  DISK_FULL: (node, isShort) => setFree(node, (isShort ? 600 : 50_000) * MIB),
  MEMORY_FULL: (node, isShort) => (node.memory.imposedFill = isShort ? 0.92 : 0),
};

for (const [code, setShort] of Object.entries(SHORTAGES))
  for (const place of ['leader', 'followers'])
    t.test(`before ${code} on the ${place}, only cache writes are refused`, async (t) => {
      const { simulation, client, cache } = await start();
      await simulation.resultOrCode(Promise.all([cache.set('price', 9), cache.set('stock', 1)]));
      const nodes = simulation.nodes.filter((node) => (node === simulation.leader) === (place === 'leader'));
      for (const node of nodes) setShort(node, true);
      await simulation.run(3000);

      t.equal(await simulation.resultOrCode(cache.set('price', PAGE)), code);
      t.equal(
        await simulation.resultOrCode(client.map('cache:c').get('price')),
        undefined,
        'the old value is gone',
      );
      t.equal(await simulation.resultOrCode(client.map('keyv:k').put('new', 1)), code);
      t.equal(await simulation.resultOrCode(client.map('cache:c').put('stock', PAGE)), code);
      t.equal(
        await simulation.resultOrCode(client.map('cache:c').get('stock')),
        1,
        'a refused put of a map deletes nothing',
      );
      await simulation.resultOrCode(Promise.allSettled([cache.set('stock', PAGE), cache.set('stock', 2)]));
      t.equal(
        await simulation.resultOrCode(cache.get('stock')),
        2,
        'a refusal does not delete a later write',
      );
      t.type(await simulation.resultOrCode(client.map('session:s').put('ann', PAGE)), 'number');
      await simulation.resultOrCode(
        client
          .queue('mail')
          .push(PAGE)
          .then(() => t.pass('a job is accepted'), t.error),
      );
      const changes = ['cache:c', 'orders'].map((map) => ({ map, key: 'k', value: PAGE }));
      t.type(await simulation.resultOrCode(client.map('orders').transact({ changes })), 'number');

      for (const node of nodes) setShort(node, false);
      await simulation.run(3000);
      await simulation.resultOrCode(cache.set('price', 10));
      t.equal(await simulation.resultOrCode(cache.get('price')), 10);
    });

t.test('an outdated value is not served even if its deletion is refused', async (t) => {
  const { simulation, client, cache } = await start();
  await simulation.resultOrCode(cache.set('price', 9));
  for (const node of simulation.nodes) setFree(node, MIB);
  await simulation.run(3000);
  t.equal(await simulation.resultOrCode(cache.set('price', 10)), 'DISK_FULL');
  t.equal(await simulation.resultOrCode(client.map('cache:c').get('price')), 9);
  t.equal(await simulation.resultOrCode(cache.get('price')), undefined);
  for (const node of simulation.nodes) setFree(node, 50_000 * MIB);
  await simulation.run(3000);
  t.equal(await simulation.resultOrCode(cache.get('price')), undefined);
  t.equal(await simulation.resultOrCode(client.map('cache:c').get('price')), undefined);
});

for (const [code, setShort] of Object.entries(SHORTAGES))
  t.test(`after ${code}, Keyv deletes only a value that was declared disposable`, async (t) => {
    const { simulation, client } = await start();
    const [plain, limited, store] = [{}, { maxBytes: 1e6 }, { cache: false }].map(
      (options) => new KeyvCordwood(client, options),
    );
    const cases = [
      { name: 'no declaration', keyv: plain!, left: 'old' },
      { name: 'only the new value expires', keyv: plain!, newTtlMs: 600_000, left: 'old' },
      { name: 'both values expire', keyv: plain!, oldTtlMs: 600_000, newTtlMs: 600_000, left: undefined },
      { name: 'maxBytes', keyv: limited!, left: undefined },
    ];
    for (const { name, keyv, oldTtlMs } of cases)
      await simulation.resultOrCode(keyv.set(name, 'old', oldTtlMs));
    for (const node of simulation.nodes) setShort(node, true);
    await simulation.run(3000);
    for (const { name, keyv, newTtlMs, left } of cases) {
      t.equal(await simulation.resultOrCode(keyv.set(name, PAGE, newTtlMs)), code);
      t.equal(await simulation.resultOrCode(keyv.get(name)), left, name);
    }

    const messageOf = (call: Promise<unknown>) => simulation.resultOrCode(call.catch(String));
    t.match(await messageOf(plain!.set('k', PAGE)), /option \{ cache: false \}/);
    t.match(await messageOf(client.map('cache:orders').put('k', PAGE)), /its name begins with "cache:"/);
    t.equal(
      await simulation.resultOrCode(store!.get('no declaration')),
      'old',
      'cache: false keeps the existing entries',
    );
    t.equal(
      await simulation.resultOrCode(store!.set('no declaration', PAGE)),
      undefined,
      'and its writes are accepted',
    );
    t.equal(await simulation.resultOrCode(plain!.get('no declaration')), PAGE);
  });

t.test('on full disks, Keyv hides an outdated value only if it is disposable', async (t) => {
  const { simulation, client } = await start();
  const [keyv, store] = [new KeyvCordwood(client), new KeyvCordwood(client, { cache: false })];
  await simulation.resultOrCode(
    Promise.all([keyv.set('lasting', 1), keyv.set('expiring', 1, 600_000), store.set('kept', 1, 600_000)]),
  );
  for (const node of simulation.nodes) setFree(node, MIB);
  await simulation.run(3000);
  for (const [one, key] of [
    [keyv, 'lasting'],
    [keyv, 'expiring'],
    [store, 'kept'],
  ] as const)
    t.equal(await simulation.resultOrCode(one.set(key, 2)), 'DISK_FULL');
  const read = () =>
    simulation.resultOrCode(Promise.all([keyv.get('lasting'), keyv.get('expiring'), store.get('kept')]));
  t.strictSame(await read(), [1, undefined, 1]);
  for (const node of simulation.nodes) setFree(node, 50_000 * MIB);
  await simulation.run(3000);
  await simulation.resultOrCode(store.set('expiring', 3));
  t.strictSame(await read(), [1, 3, 1], 'the delayed deletion spares a newer value');
});
