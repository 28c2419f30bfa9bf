import t from 'tap';
import { QUORUMS_FROM } from '../../lib/testing/faults/story.ts';
import { stackChaos } from '../../lib/testing/cluster/stack-chaos.ts';
import { runSeeds } from './support/seeds.ts';

// Stories in which it is drawn, and changed, how many copies a write needs, and in how many zones (`hasQuorums`).
const COUNT = 60;

const cores = await runSeeds(t, 'core', QUORUMS_FROM, COUNT);
t.ok(cores.get('committed')! > COUNT * 20, `${cores.get('committed')} entries committed`);
t.ok(cores.get('quorums')! > COUNT / 3, `${cores.get('quorums')} changes of what a write needs`);

const CLUSTERS = 16;
const clusters = await runSeeds(t, 'cluster', QUORUMS_FROM, CLUSTERS);
t.ok(clusters.get('operations')! > CLUSTERS * 40, `${clusters.get('operations')} operations`);
t.ok(
  clusters.get('changes of quorums')! >= CLUSTERS,
  `${clusters.get('changes of quorums')} changes in clusters`,
);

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
