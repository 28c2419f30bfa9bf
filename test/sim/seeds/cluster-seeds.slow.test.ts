// These are in one file because a process needs five seconds until V8 has optimised the simulator.
import t from '../../support/tap.ts';
import { Batcher } from '../../../lib/node/2-batch-writes/batcher.ts';
import { faultNames } from '../../../lib/testing/cluster/nemesis.ts';
import { stackChaos } from '../support/stack-chaos.ts';
import { IMPATIENCE_FROM, QUORUMS_FROM } from '../../../lib/testing/scenario.ts';
import { historyChaos } from '../support/history-chaos.ts';
import { runOf } from '../support/seeds.ts';
import { checkSeeds, sampledSeeds } from '../../support/sampled-seeds.ts';

const COUNT = 60;
const run = runOf('cluster');
const EVENTS = ['terms led', 'starts', 'quarantines', 'snapshots installed', 'changes of members'];

for (const first of [1, 61, 121, 181])
  t.test(`random runs of clusters have every fault, from seed ${first}`, (t) => {
    const names = [...faultNames, ...EVENTS, ...(first === 1 ? ['connections of another version'] : [])];
    const atLeastOnce = Object.fromEntries(names.map((name) => [name, 0]));
    return checkSeeds(t, [first, COUNT], run, { operations: COUNT * 40, ...atLeastOnce });
  });

t.test('logs acknowledge writes themselves, as in production', (t) =>
  checkSeeds(t, [1_000_000_000, COUNT], run, { 'acks of logs': COUNT * 20 }),
);

t.test('leaders quiesce while faults continue', (t) =>
  checkSeeds(t, [2_000_000_000, COUNT], run, { rests: 30 }),
);

for (const [name, first, count] of [
  ['operators change what a write needs', QUORUMS_FROM, 16],
  ['impatient operators repeat their changes', IMPATIENCE_FROM, 8],
] as const)
  t.test(name, (t) =>
    checkSeeds(t, [first, count], run, { operations: count * 40, 'changes of quorums': count - 1 }),
  );

t.test('with 2 copies of 5, what clients see under kills is linearizable', async (t) => {
  const kinds = ['kill', 'power loss', 'partition', 'healed network'] as const;
  const withTwoCopies = async (seed: number) => {
    const { events, faults, operations } = await stackChaos(seed, { nodes: 5, copies: 2, kinds });
    t.ok(events.get('changes of quorums')! > 0);
    return { operations, kills: faults.get('kill') ?? 0 };
  };
  await checkSeeds(t, [1, 8], withTwoCopies, { operations: 300, kills: 5 });
});

t.test('with slow commands, batches are split and snapshots follow the replay time', async (t) => {
  const seal = Reflect.get(Batcher.prototype, 'seal');
  let [runs, splits, snapshots, undecided] = [0, 0, 0, 0];
  Batcher.prototype.seal = function (this: Batcher, costs): ReturnType<Batcher['seal']> {
    const batch = seal.call(this, costs);
    if (this.isSplitting) splits++;
    return batch;
  };
  t.teardown(() => (Batcher.prototype.seal = seal));
  for (const offset of sampledSeeds(0, 5, () => undecided < runs / 4 && splits > 40 && snapshots > 40))
    for (const first of [1, 1_500_000_000, 2_000_000_000, IMPATIENCE_FROM]) {
      const { events } = await stackChaos(first + offset, { hasSlowCommands: true });
      runs++;
      undecided += events.get('undecided histories') ?? 0;
      snapshots += events.get('snapshots by replay time') ?? 0;
    }
  t.ok(undecided < runs / 4, `${undecided} of ${runs} histories were too long to check`);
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
