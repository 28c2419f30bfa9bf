// @shares-process
import t from '../support/tap.ts';
import { sampledSeeds } from '../support/sampled-seeds.ts';

t.test('a sample is a third of its range, and grows within that range until it is enough', async (t) => {
  t.intercept(process, 'env', { value: {} });
  const sampleOf = (needed: number): number[] => {
    const seeds: number[] = [];
    for (const seed of sampledSeeds(11, 6, () => seeds.length >= needed)) seeds.push(seed);
    return seeds;
  };
  t.strictSame(sampleOf(0), [11, 12]);
  t.strictSame(sampleOf(3), [11, 12, 13]);
  t.strictSame(sampleOf(9), [11, 12, 13, 14, 15, 16]);
  process.env['ALL_SEEDS'] = '1';
  t.strictSame(sampleOf(0), [11, 12, 13, 14, 15, 16]);
});
