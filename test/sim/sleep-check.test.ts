// The check of the agenda must notice a component that sleeps through its work.
import t from '../support/tap.ts';
import { builtInMachine } from '../../lib/built-in/machine.ts';
import { NO_CAUSE } from '../../lib/node/0-base/loop/cause.ts';
import { Pipeline } from '../../lib/node/2-batch-writes/pipeline.ts';
import { MachineTimer } from '../../lib/node/6-maintenance/machine-timer.ts';
import { Simulation } from '../../lib/testing/cluster/simulation.ts';

/** Writes a few entries that expire, in a cluster whose `sleeper` wakes for no ordinary event. */
async function run(sleeper?: { prototype: object }): Promise<void> {
  const prototype = sleeper?.prototype ?? { wakesOn: 0 };
  const wakesOn = Object.getOwnPropertyDescriptor(prototype, 'wakesOn')!;
  Object.defineProperty(prototype, 'wakesOn', { get: () => NO_CAUSE });
  try {
    const simulation = new Simulation({
      seed: 1,
      nodes: 3,
      machine: () => builtInMachine(),
      checksSleep: true,
    });
    const map = simulation.client().map('m');
    await simulation.run(2000);
    let puts = 0;
    const write = async (): Promise<void> => {
      for (; puts < 20; puts++) await map.put(`key ${puts}`, 1, { ttlMs: 10_000 - 300 * puts });
    };
    write().catch(() => undefined);
    await simulation.until('the puts', () => puts === 20, 5000);
  } finally {
    Object.defineProperty(prototype, 'wakesOn', wakesOn);
  }
}

t.test('the components of a node sleep through no work', (t) => t.resolves(run()));

t.test('a missed deadline fails the run', (t) =>
  t.rejects(run(MachineTimer), { message: /machineTimer .* slept .* it now needs a turn/ }),
);

t.test('missed work fails the run', (t) =>
  t.rejects(run(Pipeline), { message: /pipeline .* slept .* it had work/ }),
);
