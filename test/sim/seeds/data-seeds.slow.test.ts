// Each kind of data under the faults of the simulator. The runs in support/ say what must be true.
import t from '../../support/tap.ts';
import { stackChaos } from '../support/stack-chaos.ts';
import { mapChaos } from '../support/map-chaos.ts';
import { lockChaos } from '../support/lock-chaos.ts';
import { queueScenario } from '../support/queue-scenario.ts';
import { waitingScenario } from '../support/waiting-scenario.ts';
import { checkSeeds } from '../../support/sampled-seeds.ts';

t.test('histories of maps are linearizable, and watches have no gaps', (t) =>
  checkSeeds(t, [1, 12], mapChaos, { operations: 200, seenChanges: 50 }),
);

t.test('no two clients hold a lock, and no former holder changes what it protects', (t) =>
  checkSeeds(t, [1, 12], lockChaos, { acquired: 40, writes: 10 }),
);

t.test('no job is lost, has two holders or loses its place, and groups keep their turns and limits', (t) => {
  const run = (seed: number) => queueScenario(seed).then((result) => ({ ...result, ...result.seen }));
  return checkSeeds(t, [1, 12], run, {
    operations: 100,
    checked: 200,
    priorities: 20,
    turns: 20,
    limits: 20,
  });
});

t.test('callers that wait, give up and repeat elsewhere lose no value, no job and no lock', (t) =>
  checkSeeds(t, [1, 10], waitingScenario, { repeated: 30, taken: 30, held: 30 }),
);

t.test('all of this holds with a cache of a few pages, or none', async (t) => {
  for (const run of [stackChaos, mapChaos, lockChaos, queueScenario, waitingScenario])
    for (let seed = 500_000_000; seed < 500_000_003; seed++)
      await t.resolves<unknown>(run(seed), `${run.name} ${seed}`);
});
