// @shares-process
import t from '../../support/tap.ts';
import { LinkRun } from './link-run.ts';
import { kinds } from './links.soak.ts';
import { gapUnderLossMs, outages, WRONG_MTU } from './outages.ts';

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
  const run = await LinkRun.start({ seed: 1, nodes: 3 });
  const { followers, leader, simulation } = run;
  for (let second = 0; second < 15 && run.elections === 0; second++) {
    // Instead of random loss, each small value loses two packets. That pauses its lane, but does not stall it.
    if (second % 5 !== 0) run.surround([leader], WRONG_MTU);
    run.pushLarge(leader, second % 5 === 0 ? 50_000 : 2000);
    await simulation.run(300);
    simulation.network.heal();
    await simulation.run(700);
  }
  await simulation.run(1000);
  t.ok(followers.includes(simulation.leader!), 'the leader was replaced');
});

t.test('a node behind the same tunnel does not succeed the leader (links seed 225)', async (t) => {
  await t.resolves(kinds['links']!.run(225, {}));
});

for (const seed of [19400062, 19400096])
  t.test(`a client leaves a former leader that cannot receive its answer (seed ${seed})`, async (t) => {
    const options = { leaseReads: seed % 7 === 0, restMs: seed % 3 === 0 ? 1000 : 0 };
    const run = await LinkRun.start({ seed, nodes: 3, options });
    await run.simulation.run(run.simulation.random.between(0, 4000));
    run.impair(run.followers, [run.leader], WRONG_MTU);
    // The client's own node is cut off first. It moves to the leader just as that node steps down.
    await t.resolves(
      run.finish(run.clientOf(run.followers[0]!, 5500).stack('ballast').push(new Uint8Array(2000))),
    );
    await t.resolves(run.heal());
  });
