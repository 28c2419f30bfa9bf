// @shares-process
// Repairs and discards, when replicas or replays have other code for a user's machine.
import t from '../../support/tap.ts';
import { collection, defineMachine, wrapMachine } from '../../../lib/index.ts';
import { DamagedCluster, keyOf, upTo } from '../support/damaged-cluster.ts';
import { isLeafOf, rot } from '../support/rot.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const LONG = { a: 'a'.repeat(200_000), b: 'b'.repeat(200_000) };

/** The value has two parts, and the nodes `reversed` encode it differently. */
async function withLongValue(reversed: readonly number[]): Promise<DamagedCluster> {
  const machine = (id = 0) =>
    defineMachine({
      name: 'long',
      collections: { values: collection<object>() },
      commands: {
        put: ({ values }) => void values.set('k', reversed.includes(id) ? { b: LONG.b, a: LONG.a } : LONG),
      },
    });
  const cluster = new DamagedCluster(3, { machine });
  await cluster.one(cluster.client.for(machine).send('put'));
  await cluster.saveAll();
  return cluster;
}

for (const other of [2, 3])
  t.test(`two parts of a value do not mix the encoding of node ${other} with the own one`, async (t) => {
    const cluster = await withLongValue([other]);
    const [own, same] = [cluster.nodes[0]!, cluster.nodes[4 - other]!];
    for (const node of [own, same]) rot(node, ({ span }) => span?.offset === 0, -16, 0x55, 64);
    // This part still verifies with the bytes of `same`.
    for (const node of [own, cluster.nodes[other - 1]!])
      rot(node, ({ span }) => (span?.offset ?? 0) > 0, 100, 0x55, 20_000);
    for (const { raft } of cluster.nodes) t.throws(() => raft![INTERNALS].state.hash());
    await cluster.simulation.run(3000);
    t.throws(() => own.raft![INTERNALS].state.hash(), 'no node has a whole encoding');
  });

t.test('all parts of a value come from one peer', async (t) => {
  const cluster = await withLongValue([1]);
  t.equal(
    rot(cluster.nodes[0]!, ({ span }) => span !== null, -16, 0x55, 20_000),
    2,
  );
  await cluster.healed();
  t.equal(cluster.count('snapshots installed'), 0);
});

for (const differs of [true, false])
  t.test(`a part of a long value is repaired, the order of properties differs: ${differs}`, async (t) => {
    const cluster = await withLongValue(differs ? [1] : []);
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
  const keys = (): unknown => leader.raft![INTERNALS].state.machine.counts!()['keys'];
  for (let i = 0; i < 20_000 && keys() === 80; i++) await simulation.run(0.1);
  t.ok(leader.raft!.status().snapshotIndex < leader.core.lastIndex);
  leader.crash(false);
  await cluster.done<unknown>([operator.close(), discarding], false);
  version = 2;
  t.strictSame(await cluster.done([bank.ask('sizes')]), [[40, 28]]);
});

t.test('a discard reaches the collections inside a wrapper', async (t) => {
  const inner = () =>
    defineMachine({
      name: 'bank',
      collections: { accounts: collection<number>() },
      commands: { open: ({ accounts }, key: string) => accounts.set(key, 0).size },
    });
  const cluster = new DamagedCluster(1, { machine: () => wrapMachine(inner(), {}) });
  const open = (key: string): Promise<number> => cluster.one(cluster.client.for(inner).send('open', key));
  await open('a');
  await cluster.saveAll();
  t.ok(rot(cluster.leader, (place) => isLeafOf(place, 0, 'a'), 20, 0x55, 20));
  await t.rejects(open('b'), { code: 'DATA_LOST' });
  t.match(await cluster.one(cluster.client.admin.discardLost()), {
    discarded: { length: 1 },
    left: { length: 0 },
  });
  t.equal(await open('b'), 1);
});
