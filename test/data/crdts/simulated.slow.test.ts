// @shares-process
import t from '../../support/tap.ts';
import { findBugs } from '../../sim/known-bugs/find-bugs.ts';
import { itemsUnder } from '../../sim/support/readme-items.ts';
import { mergedBugs } from './support/merged-bugs.ts';
import { mergedChaos } from './support/merged-chaos.ts';
import { sampledSeeds } from '../../support/sampled-seeds.ts';

t.setTimeout(480_000);

t.test('each acknowledged increment counts exactly once, and no other more than once', async (t) => {
  let answers = 0;
  // In 98, clients also reach a node that waits to be added, which took what nobody ever got. In 4201398, they reach one
  // that has lost its directory, and said that there are no likes. In the last two, a removed node restarts, and accepted changes.
  for (const seed of [98, 4201398, 14200040, 14200090]) answers += (await mergedChaos(seed)).answers;
  for (const seed of sampledSeeds(1, 8, () => answers > 100)) answers += (await mergedChaos(seed)).answers;
  t.ok(answers > 100, `${answers} answers`);
});

findBugs(t, { module: 'test/data/crdts/state/support/merged-world', name: 'mergedChaos' }, mergedBugs);

t.test("the simulator's README lists these bugs", async (t) => {
  const inCode = mergedBugs.map(({ name, seenIn }) => `${name}: ${seenIn}`);
  t.strictSame(itemsUnder('### In runs of merged data').sort(), inCode.sort());
});
