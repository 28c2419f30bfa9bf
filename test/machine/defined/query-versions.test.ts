// @shares-process
import t from '../../support/tap.ts';
import { builtInMachine, collection, defineMachine, type StateMachine } from '../../../lib/index.ts';
import { commandsIn, queriesIn, withFeatures } from '../../../lib/machine/features.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';

/** Version 2 adds a query that waits, and one with the name of an old command. */
function book(version: number): StateMachine {
  return defineMachine({
    name: 'book',
    version,
    oldestVersion: 1,
    collections: { orders: collection() },
    commands: { place: ({ orders }, id: string) => orders.set(id, 1).size },
    queries: {
      meta: (_state, _input, meta) => [meta.version, meta.index > 0, meta.timeMs > 0],
      ...(version === 2 && { depth: () => 0, place: () => 0 }),
    },
    waits: version === 2 ? { depth: () => 600_000 } : {},
  });
}

async function rollOut(make: (version: number) => StateMachine) {
  const versions = new Map<number, number>();
  const cluster = await SimulatedCluster.start({ machine: (id) => make(versions.get(id) ?? 1) });
  const upgrade = async (id: number): Promise<void> => {
    cluster.node(id)!.crash(false);
    versions.set(id, 2);
    cluster.node(id)!.start();
    await cluster.run(2000);
  };
  return { cluster, upgrade };
}

for (const [form, make] of Object.entries({
  alone: book,
  'as a part': (version: number) => builtInMachine({ parts: [book(version)] }),
}))
  t.test(`a new query is refused until its version is active, ${form}`, async (t) => {
    const { cluster, upgrade } = await rollOut(make);
    await cluster.send('place', 'a');
    await upgrade(1);
    await upgrade(2);
    cluster.node(3)!.crash(false);
    await cluster.run(3000);
    const refusal = { code: 'BAD_COMMAND', outcome: 'not_applied', message: /is new in version 2 of "book"/ };
    await t.rejects(cluster.ask('place'), refusal);
    await t.rejects(cluster.settle(cluster.defaultClient.ask(['depth'], { level: 'local' })), refusal);
    t.strictSame(await cluster.ask('meta'), [1, true, true], 'an old query is answered');
    await upgrade(3);
    t.equal(await cluster.ask('depth'), 0);
    t.strictSame(await cluster.ask('meta'), [2, true, true]);
  });

t.test('the query of a machine with one value gets the active version', async (t) => {
  const { cluster, upgrade } = await rollOut((version) =>
    defineMachine({
      name: 'value',
      version,
      oldestVersion: 1,
      initial: () => ({}),
      apply: () => null,
      query: (_state, _query, meta) => meta.version,
    }),
  );
  await upgrade(1);
  await upgrade(2);
  cluster.node(3)!.crash(false);
  await cluster.run(3000);
  t.equal(await cluster.ask('version'), 1);
  await upgrade(3);
  t.equal(await cluster.ask('version'), 2);
});

t.test('queries pass where the configuration does not list them', async (t) => {
  const names = (count: number): string[] => Array.from({ length: count }, (_, i) => `call${i}`);
  const listed = (queries?: string[]): string[] =>
    withFeatures(
      [],
      ['engine-level:7'],
      [{ prefix: '', version: 1, commands: ['a'], queries, savesEarlier: true }],
    );
  t.strictSame(['call0', 'a', 'new'].map(queriesIn(listed(names(1)), '')), [true, false, false]);
  t.notOk(queriesIn(listed([]), '')('new'), 'a version without queries');
  t.ok(queriesIn(listed(), '')('new'), 'as 0.13.0 has written it');
  t.strictSame(listed(names(1000)), listed(), 'too many queries leave the list of commands intact');
  t.notOk(commandsIn(listed(names(1)), '')('call0'), 'a query does not admit a command of its name');
});
