// @shares-process
// A few seeds for every run of the tests. The slow tests beside this one have many more.
import t from '../../support/tap.ts';
import { runOf } from '../support/seeds.ts';
import { checkSeeds, type Counts } from '../../support/sampled-seeds.ts';

t.test('random runs of cores', (t) => checkSeeds(t, [1, 40], runOf('core'), { committed: 40 * 20 }));

// One seed has between 5 and 700 operations, and its count changes with the winner of the first election.
t.test('random runs of whole clusters', async (t) => {
  // The ranges overlap, and a seed always gives the same run.
  const results: Promise<Counts>[] = [];
  const runOnce = (seed: number) => (results[seed] ??= runOf('cluster')(seed));
  await checkSeeds(t, [1, 8], runOnce, { operations: 8 * 40 });
  await checkSeeds(t, [5, 4], runOnce, { operations: 4 * 40 });
});
