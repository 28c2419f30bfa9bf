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

t.test('an occasional value of 50 kB does not keep a lossy leader in place', async (t) => {
  let replaced = 0;
  for (const seed of [1, 2, 3, 4]) {
    const run = await LinkRun.start({ seed, nodes: 3 });
    for (let values = 0; values < 8 && run.elections === 0; values++) {
      // The value crosses at full speed, so that the link is certain to count as busy.
      run.simulation.network.heal();
      await run.finish(run.clientOf(run.leader, 60_000).push('ballast', new Uint8Array(50_000)));
      run.surround([run.leader], { lossRate: 0.15 });
      await run.serve(run.followers[0]!, 5000);
    }
    replaced += Number(run.followers.some(({ id }) => id === run.simulation.leader?.id));
  }
  t.ok(replaced >= 3, `${replaced} of 4 leaders were replaced`);
});

t.test('a node behind the same tunnel does not succeed the leader (links seed 225)', async (t) => {
  await t.resolves(kinds['links']!.run(225, {}));
});
