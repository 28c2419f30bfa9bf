// @shares-process
import t from './tap.ts';
import { Deployment } from '../sim/pairs/deployment.ts';
import { steadyClock } from './steady-clock.ts';

t.test('a simulation in the same process does not set the steady clock back', async (t) => {
  const readings = [steadyClock.now()];
  const deployment = new Deployment({ seed: 1 });
  await deployment.run(async () => {
    readings.push(steadyClock.now());
    await deployment.sleep(1000);
    readings.push(steadyClock.now());
  });
  readings.push(steadyClock.now());
  t.strictSame(
    readings,
    readings.toSorted((a, b) => a - b),
  );
});
