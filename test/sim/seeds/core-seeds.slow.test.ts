import t from '../../support/tap.ts';
import { RaftCore } from '../../../lib/core/raft-core.ts';
import { coreRepairChaos } from '../cores/core-chaos.ts';
import { IMPATIENCE_FROM, QUORUMS_FROM } from '../../../lib/testing/scenario.ts';
import { runOf } from '../support/seeds.ts';
import { checkSeeds } from '../../support/sampled-seeds.ts';

const run = runOf('core');

t.test('random runs of cores', (t) =>
  checkSeeds(t, [1, 800], run, { committed: 800 * 20, terms: 800 * 3, damages: 800 / 50, leasesHeld: 800 }),
);

t.test('logs acknowledge writes themselves, as in production', (t) =>
  checkSeeds(t, [1_000_000_000, 600], run, { logAcks: 600 * 20 }),
);

t.test('leaders quiesce while faults continue', (t) =>
  checkSeeds(t, [2_000_000_000, 600], run, { rests: 600 }),
);

for (const [name, first, count] of [
  ['operators change what a write needs', QUORUMS_FROM, 60],
  ['impatient operators repeat their changes', IMPATIENCE_FROM, 100],
] as const)
  t.test(name, (t) => checkSeeds(t, [first, count], run, { committed: count * 20, quorums: count / 3 }));

t.test('logs are repaired and adopted without a leader, and every input of the core is used', async (t) => {
  const unused = new Set<string>();
  for (const [name, original] of Object.entries(Object.getOwnPropertyDescriptors(RaftCore.prototype))) {
    if (name === 'constructor' || original.value === undefined) continue;
    const restore = (): void => void Object.defineProperty(RaftCore.prototype, name, original);
    unused.add(name);
    t.teardown(restore);
    Reflect.set(RaftCore.prototype, name, function (this: RaftCore, ...args: unknown[]): unknown {
      unused.delete(name);
      restore();
      return (original.value as (...args: unknown[]) => unknown).apply(this, args);
    });
  }
  let waits = 0;
  for (let i = 0; i < 200; i++) waits += coreRepairChaos((i % 5) * 1e9 + i).waits;
  t.strictSame([...unused], []);
  t.ok(waits > 0 && waits < 200 / 3, `${waits} clusters wait for an operator`);
});
