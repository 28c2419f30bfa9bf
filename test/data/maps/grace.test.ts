// @shares-process
import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { Simulation } from '../../../lib/testing/cluster/simulation.ts';

t.test('after an election, only a map with grace serves what has expired', async (t) => {
  const simulation = new Simulation({ seed: 1, nodes: 3, machine: () => builtInMachine() });
  const client = simulation.client();
  const [strict, cache] = [client.map('m', { grace: false }), client.cache('c', { ttlMs: 11_000 })];
  await simulation.run(3000);
  for (const [key, ttlMs] of Object.entries({ brief: 11_000, long: 600_000, stays: undefined }))
    void strict.put(key, 1, { ttlMs });
  void cache.set('code', 1);
  await simulation.run(10_000);
  simulation.leader!.crash(false);
  await simulation.run(3500);
  const keys = async (): Promise<unknown> =>
    (await strict.pages('', { pageSize: 5 }).next()).value?.entries.map(({ key }) => key);
  const reads = Promise.all([
    client.map('m').get('brief'),
    strict.get('brief'),
    strict.entry('brief'),
    strict.get('long'),
    keys(),
    cache.get('code'),
    cache.fetch('code', () => 2),
  ]);
  await simulation.run(1000);
  t.strictSame(await reads, [1, undefined, undefined, 1, ['long', 'stays'], undefined, 2]);
  t.throws(() => client.map('m', { grace: 'no' as never }), { code: 'BAD_OPTION' });
});
