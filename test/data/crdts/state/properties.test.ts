// @shares-process
import t from '../../../support/tap.ts';
import fc from '../../../support/fast-check.ts';
import { stories, tell } from './support/merged-world.ts';

t.test('all nodes reach the state that follows from the changes, whatever happens on the way', async (t) => {
  await fc.assert(fc.property(stories, tell), { numRuns: 300 });
  t.pass();
});
