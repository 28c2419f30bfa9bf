// @shares-process
// A few seeds for every run of the tests. The slow tests beside this one have thousands.
import t from '../../support/tap.ts';
import { runSeeds } from '../support/seeds.ts';

t.test('random runs of cores', async (t) => {
  const happened = await runSeeds(t, 'core', 1, 40);
  t.ok(happened.get('committed')! > 40 * 20, `${happened.get('committed')} entries committed`);
});

t.test('random runs of whole clusters', async (t) => {
  const happened = await runSeeds(t, 'cluster', 1, 8);
  t.ok(happened.get('operations')! > 8 * 40, `${happened.get('operations')} operations`);
});
