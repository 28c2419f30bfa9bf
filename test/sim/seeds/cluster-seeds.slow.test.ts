// These are in one file because a process needs five seconds until V8 has optimised the simulator.
import t from '../../support/tap.ts';
import { Batcher } from '../../../lib/node/loop/batcher.ts';
import { faultNames } from '../../../lib/testing/cluster/nemesis.ts';
import { stackChaos } from '../../../lib/testing/cluster/stack-chaos.ts';
import { IMPATIENCE_FROM, QUORUMS_FROM } from '../../../lib/testing/scenario.ts';
import { historyChaos } from '../support/history-chaos.ts';
import { runSeeds } from '../support/seeds.ts';

const COUNT = 60;

for (const first of [1, 61, 121, 181])
  t.test(`random runs of clusters, from seed ${first}`, async (t) => {
    const happened = await runSeeds(t, 'cluster', first, COUNT);
    t.ok(happened.get('operations')! > COUNT * 40, `${happened.get('operations')} operations`);
    for (const name of faultNames) t.ok(happened.get(name)! > 0, `fault: ${name}`);
    for (const name of ['terms led', 'starts', 'quarantines', 'snapshots installed', 'changes of members'])
      t.ok(happened.get(name)! > 0, `${happened.get(name)} ${name}`);
    if (first === 1)
      t.ok(happened.get('connections of another version')! > 0, 'connections of another version');
  });

t.test('logs acknowledge writes themselves, as in production', async (t) => {
  const happened = await runSeeds(t, 'cluster', 1_000_000_000, COUNT);
  t.ok(happened.get('acks of logs')! > COUNT * 20, `${happened.get('acks of logs')} acks of logs`);
});

t.test('leaders quiesce while faults continue', async (t) => {
  const happened = await runSeeds(t, 'cluster', 2_000_000_000, COUNT);
  t.ok(happened.get('rests')! > 30, `${happened.get('rests')} rests`);
});

for (const [name, first, count] of [
  ['operators change what a write needs', QUORUMS_FROM, 16],
  ['impatient operators repeat their changes', IMPATIENCE_FROM, 8],
] as const)
  t.test(name, async (t) => {
    const happened = await runSeeds(t, 'cluster', first, count);
    t.ok(happened.get('operations')! > count * 40, `${happened.get('operations')} operations`);
    t.ok(happened.get('changes of quorums')! >= count, `${happened.get('changes of quorums')} changes`);
  });

t.test('with 2 copies of 5, what clients see under kills is linearizable', async (t) => {
  let operations = 0;
  let kills = 0;
  for (let seed = 1; seed <= 8; seed++) {
    const kinds = ['kill', 'power loss', 'partition', 'healed network'] as const;
    const result = await stackChaos(seed, { nodes: 5, copies: 2, kinds });
    t.ok(result.events.get('changes of quorums')! > 0);
    operations += result.operations;
    kills += result.faults.get('kill') ?? 0;
  }
  t.ok(operations > 300 && kills > 5, `${operations} operations, ${kills} kills`);
});

t.test('with slow commands, batches are split and snapshots follow the replay time', async (t) => {
  const seal = Reflect.get(Batcher.prototype, 'seal');
  let [splits, snapshots, undecided] = [0, 0, 0];
  Batcher.prototype.seal = function (this: Batcher, costs): ReturnType<Batcher['seal']> {
    const batch = seal.call(this, costs);
    if (this.isSplitting) splits++;
    return batch;
  };
  t.teardown(() => (Batcher.prototype.seal = seal));
  for (const first of [1, 1_500_000_000, 2_000_000_000, IMPATIENCE_FROM])
    for (let seed = first; seed < first + 5; seed++) {
      const { events } = await stackChaos(seed, { hasSlowCommands: true });
      undecided += events.get('undecided histories') ?? 0;
      snapshots += events.get('snapshots by replay time') ?? 0;
    }
  t.ok(undecided < 5, `${undecided} of 20 histories were too long to check`);
  t.ok(splits > 40, `${splits} split batches`);
  t.ok(snapshots > 40, `${snapshots} snapshots by replay time`);
});

t.test('a node dials again if a busy peer loses power before it answers the handshake', async (t) => {
  await t.resolves(stackChaos(7_530_012, { hasSlowCommands: true }));
});

t.test('ranges, trims, bounded pushes and moves are linearizable', async (t) => {
  let [operations, undecided] = [0, 0];
  // The second range of seeds has a cache of a few pages.
  for (const first of [1, 500_000_000])
    for (let seed = first; seed < first + 4; seed++) {
      const result = await historyChaos(seed);
      operations += result.operations;
      undecided += result.events.get('undecided histories') ?? 0;
    }
  t.ok(operations > 150 && undecided < 3, `${operations} operations, ${undecided} undecided histories`);
});
