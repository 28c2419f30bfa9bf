// Each kind of data under the faults of the simulator. The runs in support/ say what must be true.
import t from '../../support/tap.ts';
import { stackChaos } from '../../../lib/testing/cluster/stack-chaos.ts';
import { mapChaos } from '../support/map-chaos.ts';
import { lockChaos } from '../support/lock-chaos.ts';
import { queueScenario } from '../support/queue-scenario.ts';
import { waitingScenario } from '../support/waiting-scenario.ts';

t.test('histories of maps are linearizable, and watches have no gaps', async (t) => {
  let operations = 0;
  let seenChanges = 0;
  for (let seed = 1; seed <= 12; seed++) {
    const result = await mapChaos(seed);
    operations += result.operations;
    seenChanges += result.seenChanges;
  }
  t.ok(operations > 200, `${operations} operations`);
  t.ok(seenChanges > 50, `${seenChanges} changes seen`);
});

t.test('no two clients hold a lock, and no former holder changes what it protects', async (t) => {
  const sum = { acquired: 0, writes: 0, refused: 0 };
  for (let seed = 1; seed <= 12; seed++) {
    const { acquired, writes, refused } = await lockChaos(seed);
    sum.acquired += acquired;
    sum.writes += writes;
    sum.refused += refused;
  }
  t.ok(sum.acquired > 40 && sum.writes > 10, JSON.stringify(sum));
});

t.test(
  'no job is lost, has two holders or loses its place, and groups keep their turns and limits',
  async (t) => {
    let operations = 0;
    let checked = 0;
    const seen = { priorities: 0, turns: 0, limits: 0 };
    for (let seed = 1; seed <= 12; seed++) {
      const result = await queueScenario(seed);
      operations += result.operations;
      checked += result.checked;
      for (const rule of ['priorities', 'turns', 'limits'] as const) seen[rule] += result.seen[rule];
    }
    t.ok(operations > 100, `${operations} operations in histories`);
    t.ok(checked > 200, `${checked} commands checked`);
    t.ok(Math.min(...Object.values(seen)) > 20, JSON.stringify(seen));
  },
);

t.test('callers that wait, give up and repeat elsewhere lose no value, no job and no lock', async (t) => {
  const results = [];
  for (let seed = 1; seed <= 10; seed++) results.push(await waitingScenario(seed));
  for (const what of ['repeated', 'taken', 'held'] as const) {
    const count = results.reduce((sum, result) => sum + result[what], 0);
    t.ok(count > 30, `${count} ${what}`);
  }
});

t.test('all of this holds with a cache of a few pages, or none', async (t) => {
  for (const run of [stackChaos, mapChaos, lockChaos, queueScenario, waitingScenario])
    for (let seed = 500_000_000; seed < 500_000_003; seed++)
      await t.resolves<unknown>(run(seed), `${run.name} ${seed}`);
});
