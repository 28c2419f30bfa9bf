// @shares-process
// Clients that keep asking for a lost page must not keep the cluster rewinding.
import t from '../../support/tap.ts';
import { collection, defineMachine } from '../../../lib/index.ts';
import { codeOf, DamagedCluster, upTo } from '../support/damaged-cluster.ts';
import { loseLeaf } from '../support/lost-leaf.ts';
import { rot } from '../support/rot.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

t.test('puts with `ifLock` need a lost page of the locks', async (t) => {
  const { afterDiscard, failures, rewinds } = (await loseLeaf('lock', 2, [3000, 5000]))!;
  t.strictSame([rewinds[1], Object.keys(failures), afterDiscard], [0, ['a fenced DATA_LOST'], {}]);
});

t.test('a command without a forecast is paused, whoever leads', async (t) => {
  const machine = () =>
    defineMachine({
      name: 'shop',
      collections: { lost: collection<number>(), whole: collection<number>() },
      commands: { set: (all, name: 'lost' | 'whole') => void all[name].set('k', 1) },
    });
  const cluster = new DamagedCluster(3, { machine });
  const set = (name: 'lost' | 'whole'): Promise<string> =>
    cluster.one(codeOf(cluster.client.for(machine).send('set', name)));
  await set('lost');
  await cluster.saveAll();
  for (const node of cluster.nodes) rot(node, ({ owner }) => owner === 0);
  const rewinds: number[] = [];
  for (const _ of upTo(5)) {
    await cluster.simulation.run(1500);
    t.strictSame([await set('lost'), await set('whole')], ['DATA_LOST', 'ok']);
    rewinds.push(cluster.count('rewinds'));
  }
  t.equal(rewinds[4], rewinds[0]);
  await cluster.one(cluster.client.admin.discardLost());
  t.equal(await set('lost'), 'ok');
});

t.test('timers are tried ever more rarely', async (t) => {
  const cluster = new DamagedCluster(1);
  const map = cluster.client.map('v');
  await cluster.one(map.put('k', 1, { ttlMs: 5000 }));
  await cluster.saveAll();
  rot(cluster.leader, ({ owner }, { part }) => part.machine.name === 'map' && owner === 0, 20, 0x55, 20);
  await cluster.simulation.run(140_000);
  t.equal(cluster.leader.raft![INTERNALS].state.refusals.recorded.commands.length, 2);
  await cluster.one(cluster.client.admin.discardLost());
  t.strictSame(cluster.leader.raft![INTERNALS].state.timerPauses.list, []);
});
