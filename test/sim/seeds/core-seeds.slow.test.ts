import t from '../../support/tap.ts';
import { RaftCore } from '../../../lib/core/raft-core.ts';
import { coreRepairChaos } from '../../../lib/testing/cores/core-chaos.ts';
import { IMPATIENCE_FROM, QUORUMS_FROM } from '../../../lib/testing/scenario.ts';
import { runSeeds } from '../support/seeds.ts';

t.test('random runs of cores', async (t) => {
  const happened = await runSeeds(t, 'core', 1, 800);
  t.ok(happened.get('committed')! > 800 * 20, `${happened.get('committed')} entries committed`);
  t.ok(happened.get('terms')! > 800 * 3, `in ${happened.get('terms')} terms`);
  t.ok(happened.get('damages')! > 800 / 50, `${happened.get('damages')} damaged logs`);
  t.ok(happened.get('leasesHeld')! > 800, `${happened.get('leasesHeld')} looks at a lease that was held`);
});

t.test('logs acknowledge writes themselves, as in production', async (t) => {
  const happened = await runSeeds(t, 'core', 1_000_000_000, 600);
  t.ok(happened.get('logAcks')! > 600 * 20, `${happened.get('logAcks')} acks of logs`);
});

t.test('leaders quiesce while faults continue', async (t) => {
  const happened = await runSeeds(t, 'core', 2_000_000_000, 600);
  t.ok(happened.get('rests')! > 600, `${happened.get('rests')} heartbeats before a rest`);
});

for (const [name, first, count] of [
  ['operators change what a write needs', QUORUMS_FROM, 60],
  ['impatient operators repeat their changes', IMPATIENCE_FROM, 100],
] as const)
  t.test(name, async (t) => {
    const happened = await runSeeds(t, 'core', first, count);
    t.ok(happened.get('committed')! > count * 20, `${happened.get('committed')} entries committed`);
    t.ok(happened.get('quorums')! > count / 3, `${happened.get('quorums')} changes of what a write needs`);
  });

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
