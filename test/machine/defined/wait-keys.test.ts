// @shares-process
import t from '../../support/tap.ts';
import {
  builtInMachine,
  collection,
  defineMachine,
  type StateMachine,
  type WaitKey,
  wrapMachine,
} from '../../../lib/index.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';
import { callbackFaults } from '../support/callback-faults.ts';

interface Watch {
  readonly for: WaitKey<'docs' | 'others'>;
  readonly writes: number;
}

/** A query waits until there has been another write, so it shows which writes have it checked. */
function documents(onCheck: () => void = () => undefined): StateMachine {
  return defineMachine({
    name: 'documents',
    collections: { docs: collection(), others: collection(), counts: collection<number>() },
    commands: {
      write(state, [name, method, key]: ['docs' | 'others', 'set' | 'update' | 'delete', string]) {
        state[name][method](key, {});
        return state.counts.set(String(state.counts.size), 1).size;
      },
    },
    queries: { writes: ({ counts }, _watch: Watch) => counts.size },
    waits: { writes: ({ counts }, { writes }) => (onCheck(), counts.size > writes ? 0 : 600_000) },
    waitKeys: { writes: (watch) => watch.for },
  });
}

/** Returns whether the write ends the wait. */
async function wakes(cluster: SimulatedCluster, key: object, ...write: string[]): Promise<boolean> {
  const writes = await cluster.ask('writes', {});
  let isAnswered = false;
  const options = { level: 'local', timeoutMs: 700_000 } as const;
  void cluster.defaultClient.ask(['writes', { for: key, writes }], options).then(() => (isAnswered = true));
  await cluster.run(100);
  await cluster.send('write', write);
  await cluster.run(100);
  return isAnswered;
}

const FORMS: Record<string, (machine: StateMachine) => StateMachine> = {
  alone: (machine) => machine,
  wrapped: (machine) => wrapMachine(machine, {}),
  'as a part': (machine) => builtInMachine({ parts: [machine] }),
};

for (const [form, place] of Object.entries(FORMS))
  t.test(`${form}: a query is checked after writes to what it names, and after no others`, async (t) => {
    const cluster = await SimulatedCluster.start({ machine: () => place(documents()) });
    await cluster.send('write', ['docs', 'set', 'first']);
    const [key, prefix] = [
      { collection: 'docs', key: 'ä/1' },
      { collection: 'docs', prefix: 'ä/' },
    ];
    for (const waited of [key, prefix, { collection: 'docs' }, { collection: 'docs', prefix: 'ä/1' }]) {
      for (const method of ['set', 'update', 'delete'])
        t.ok(await wakes(cluster, waited, 'docs', method, 'ä/1'));
      t.notOk(await wakes(cluster, waited, 'others', 'set', 'ä/1'));
    }
    t.notOk(await wakes(cluster, key, 'docs', 'set', 'ä/2'));
    t.notOk(await wakes(cluster, prefix, 'docs', 'set', 'ö/1'));
    t.strictSame(callbackFaults(cluster), []);
  });

t.test('idle queries cost a write no calls', async (t) => {
  let checks = 0;
  const cluster = await SimulatedCluster.start({ machine: () => documents(() => checks++), nodes: 1 });
  for (let i = 0; i < 100; i++)
    void cluster.defaultClient.ask(
      ['writes', { for: { collection: 'docs', key: `idle ${i}` }, writes: 1000 }],
      {
        level: 'local',
      },
    );
  await cluster.run(100);
  t.equal(checks, 100);
  for (let i = 0; i < 10; i++) await cluster.send('write', ['docs', 'set', 'busy']);
  t.equal(checks, 100);
});

t.test('a query whose key is wrong is checked after every write, and is reported', async (t) => {
  const cluster = await SimulatedCluster.start({ machine: () => documents(), nodes: 1 });
  const docs = { collection: 'docs' };
  for (const key of [
    { collection: 'dogs' },
    { ...docs, key: 1 },
    { ...docs, id: 'a' },
    { ...docs, key: 'a', prefix: 'a' },
  ])
    t.ok(await wakes(cluster, key, 'others', 'set', 'b'));
  t.strictSame(callbackFaults(cluster), ['CALLBACK_FAILED waitKeys.writes']);
});

t.test('a key for a query that does not wait is refused', async (t) => {
  const definition = { name: 'a', collections: {}, commands: {}, queries: { size: () => 0 } };
  t.throws(() => defineMachine({ ...definition, waitKeys: { size: () => ({}) as never } }), {
    code: 'BAD_OPTION',
    message: /"size" has no function in waits/,
  });
});
