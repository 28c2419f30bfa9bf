// Repairs and discards, when replicas or replays have other code for a user's machine.
import t from 'tap';
import { collection, defineMachine } from '../../../lib/index.ts';
import { DamagedCluster, keyOf, upTo } from '../support/damaged-cluster.ts';
import { isLeafOf, rot } from '../support/rot.ts';

for (const differs of [true, false])
  t.test(`a part of a long value is repaired, the order of properties differs: ${differs}`, async (t) => {
    const [a, b] = ['a'.repeat(200_000), 'b'.repeat(200_000)];
    const machine = (id = 0) =>
      defineMachine({
        name: 'long',
        collections: { values: collection<object>() },
        commands: { put: ({ values }) => void values.set('k', differs && id === 1 ? { b, a } : { a, b }) },
      });
    const cluster = new DamagedCluster(3, { machine });
    await cluster.one(cluster.client.for(machine).send('put'));
    await cluster.saveAll();
    // With its header, so that the record's checksum is of no help.
    t.equal(
      rot(cluster.nodes[0]!, ({ span }) => span?.offset === 0, -32, 0x55, 64),
      1,
    );
    await cluster.healed();
    t.equal(cluster.count('snapshots installed'), Number(differs));
  });

t.test('code with a further collection replays a discard', async (t) => {
  let version = 1;
  const machine = () =>
    defineMachine({
      name: 'bank',
      version,
      oldestVersion: 1,
      collections: {
        ...(version > 1 && { aaa: collection() }),
        accounts: collection(),
        notes: collection(),
      },
      commands: {
        add({ accounts, notes }, key: string) {
          accounts.set(key, 1);
          notes.set(key, 'x'.repeat(300));
        },
      },
      queries: { sizes: ({ accounts, notes }) => [accounts.size, notes.size] },
    });
  const cluster = new DamagedCluster(1, { machine });
  const bank = cluster.client.for(machine);
  await cluster.done(upTo(40).map((n) => bank.send('add', keyOf(n))));
  await cluster.saveAll();
  const { leader, simulation } = cluster;
  rot(leader, (place) => isLeafOf(place, 1, ''));
  leader.crash(false);
  await t.rejects(cluster.done([bank.send('add', keyOf(0))]), { code: 'DATA_LOST' });
  const operator = simulation.client();
  const discarding = operator.admin.discardLost().catch(() => undefined);
  const keys = (): unknown => leader.raft!.state.machine.counts!()['keys'];
  for (let i = 0; i < 20_000 && keys() === 80; i++) await simulation.run(0.1);
  t.ok(leader.raft!.status().snapshotIndex < leader.core.lastIndex);
  leader.crash(false);
  await cluster.done<unknown>([operator.close(), discarding], false);
  version = 2;
  t.strictSame(await cluster.done([bank.ask('sizes')]), [[40, 28]]);
});
