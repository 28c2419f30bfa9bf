// Merged data under the faults of networks, processes and power: what was answered is counted once, on all nodes.
import t from 'tap';
import { mergedChaos } from './support/merged-chaos.ts';

t.test('each acknowledged increment counts exactly once, and no other more than once', async (t) => {
  let answers = 0;
  // In 98, clients also reach a node that waits to be added, which took what nobody ever got. In 4201398, they reach one
  // that has lost its directory, and said that there are no likes.
  for (const seed of [1, 2, 3, 4, 5, 6, 7, 8, 98, 4201398]) answers += (await mergedChaos(seed)).answers;
  t.ok(answers > 100, `${answers} answers`);
});
