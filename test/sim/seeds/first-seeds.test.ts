// @shares-process
// A few seeds for every run of the tests. The slow tests beside this one have thousands.
import t from '../../support/tap.ts';
import { runSeeds } from '../support/seeds.ts';

t.test('random runs of cores', async (t) => {
  const happened = await runSeeds(t, 'core', 1, 40);
  t.ok(happened.get('committed')! > 40 * 20, `${happened.get('committed')} entries committed`);
});

t.test('random runs of whole clusters', async (t) => {
  // One seed has between 5 and 700 operations, and its count changes with the winner of the first election.
  const first = (await runSeeds(t, 'cluster', 1, 4)).get('operations')!;
  const second = (await runSeeds(t, 'cluster', 5, 4)).get('operations')!;
  t.ok(second > 4 * 40, `${second} operations in four runs`);
  t.ok(first + second > 8 * 40, `${first + second} operations in eight runs`);
});
