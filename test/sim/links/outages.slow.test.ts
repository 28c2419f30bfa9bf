// @shares-process
import t from '../../support/tap.ts';
import { LinkRun } from './link-run.ts';
import { kinds } from './links.soak.ts';
import { gapUnderLossMs, outages } from './outages.ts';

for (const nodes of [3, 5]) {
  for (const [name, check] of Object.entries(outages))
    t.test(`${nodes} nodes: ${name}`, async (t) => {
      const run = await LinkRun.start({ seed: 1, nodes });
      await t.resolves(check(run));
      await t.resolves(run.heal());
    });

  t.test(`${nodes} nodes: the leader loses 15 % of its packets`, async (t) => {
    const gapsMs: number[] = [];
    for (const seed of [1, 2, 3]) {
      const run = await LinkRun.start({ seed, nodes });
      gapsMs.push(await gapUnderLossMs(run));
      t.not(run.simulation.leader?.id, run.leader.id, 'the leader has stepped down');
    }
    // On a real network, etcd's gaps are between 3.5 and 5.5 s.
    t.ok(gapsMs.sort((a, b) => a - b)[1]! <= 3500, `the median of ${gapsMs.join(', ')}`);
  });
}

t.test('a node behind the same tunnel does not succeed the leader (links seed 225)', async (t) => {
  await t.resolves(kinds['links']!.run(225, {}));
});
