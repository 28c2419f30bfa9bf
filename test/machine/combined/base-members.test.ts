// @shares-process
import t from '../../support/tap.ts';
import { collection, combine, defineMachine, type StateMachine } from '../../../lib/index.ts';
import { CounterPart } from '../../../lib/data/counters/state/counter-part.ts';
import { TransactionOp } from '../../../lib/data/transactions/operations.ts';
import { TransactionPart } from '../../../lib/data/transactions/state/transaction-part.ts';
import { SlabPool } from '../../../lib/bytes/slab-pool.ts';
import { OPTIONAL_MEMBERS } from '../../../lib/machine/member-forms.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { Status } from '../../../protocol/constants.ts';
import { decodeValue, encodeValue, writeValue } from '../../../protocol/msgpack/msgpack.ts';
import { applyOne, chunked, collect, run } from '../support/run-machine.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';

const COMMAND = encodeValue(['tag']);
const REQUEST = [COMMAND, 0, COMMAND.length] as const;
const META = { index: 1, timeMs: 50, revision: 1 };

/** Disposal has a test of its own, with a node. */
type Complete = Required<Omit<StateMachine, symbol>>;

/** A machine with all members. `heard` receives the calls that have no result. */
function complete(heard: unknown[]): Complete {
  const answer = (_bytes: Uint8Array, _start: number, _end: number, out: ByteWriter): number => {
    writeValue(out, 'base');
    return Status.ok;
  };
  const note = (what: unknown): true => heard.push(what) > 0 || true;
  return {
    name: 'notes',
    version: 3,
    oldestVersion: 2,
    apply: answer,
    query: answer,
    snapshot: () => ({ chunks: () => [Buffer.from('notes')], release: () => undefined }) as never,
    restore: async (_chunks, version) => void note(version),
    dueMs: () => 42,
    tick: ({ timeMs }) => void note(timeMs),
    calendar: { isEmpty: false, nextMs: 7, commandsAt: () => [COMMAND] },
    waitMs: () => 5,
    stock: () => ({ ready: 2, taken: 1 }),
    heapBytes: 11,
    storedBytes: 12,
    unpagedBytes: 13,
    pools: [POOL],
    makesRoom: () => true,
    lookAhead: (_bytes, _starts, count) => note(count),
    dryRun: () => ({ condition: () => null, change: () => (note('change'), Status.ok) }),
    isAttempt: () => true,
    beginAt: (revision) => void note(revision),
    features: ['tags', 'tags.colours'],
    featureOf: () => 'tags',
    activate: (feature) => void note(feature),
    restoreFeatures: (features) => void note(features),
    isStable: false,
    keeps: ['notes'],
    calls: [{ name: 'tag', right: 'write' }],
    dataTypes: [{ name: 'notes', table: {} }],
    counts: () => ({ notes: 1 }),
  };
}
const POOL = new SlabPool({ lastId: 0, anyOpen: () => false });

/** What each member shows of itself, which `combine` must not change. A new member does not compile until it is listed. */
const PROBES: Record<keyof Complete, (machine: Complete) => unknown> = {
  name: ({ name }) => name,
  version: (machine) => machine.snapshot().version ?? machine.version,
  oldestVersion: ({ oldestVersion }) => oldestVersion,
  apply: (machine) => run(machine, ['tag']),
  query: (machine) => machine.query(...REQUEST, new ByteWriter()),
  snapshot: (machine) => collect(machine.snapshot()),
  restore: (machine) => machine.restore(chunked(Buffer.from('notes')), 2),
  dueMs: (machine) => machine.dueMs(),
  tick: (machine) => machine.tick({ ...META, newLeader: false }),
  calendar: ({ calendar }) => [calendar!.isEmpty, calendar!.nextMs, calendar!.commandsAt(7)],
  waitMs: (machine) => machine.waitMs(...REQUEST, 0),
  stock: (machine) => machine.stock(...REQUEST),
  heapBytes: ({ heapBytes }) => heapBytes,
  storedBytes: ({ storedBytes }) => storedBytes,
  unpagedBytes: ({ unpagedBytes }) => unpagedBytes,
  pools: ({ pools }) => pools!.includes(POOL),
  makesRoom: (machine) => machine.makesRoom(...REQUEST),
  lookAhead: (machine) => machine.lookAhead(COMMAND, Int32Array.of(0), 1),
  // Only transactions call it.
  dryRun(machine) {
    const state = new ReplicatedState(
      combine({ name: 'notes', base: machine, parts: [new TransactionPart()] }),
    );
    state.applyConfig(META, ['revisions', 'release-2', 'transaction']);
    return applyOne(state, { body: [TransactionOp.commit, [], [['tag']]] });
  },
  isAttempt: (machine) => machine.isAttempt(...REQUEST),
  beginAt: (machine) => machine.beginAt(9),
  features: ({ features }) => features.filter((feature) => feature.startsWith('tags')),
  featureOf: (machine) => machine.featureOf(...REQUEST),
  activate: (machine) => ['tags', 'tags.colours'].map((feature) => machine.activate(feature)),
  restoreFeatures: (machine) => machine.restoreFeatures(['tags', 'tags.colours']),
  isStable: ({ isStable }) => isStable,
  keeps: ({ keeps }) => keeps!.includes('notes'),
  calls: ({ calls }) => calls,
  dataTypes: ({ dataTypes }) => dataTypes,
  counts: (machine) => machine.counts()['notes'],
};

t.test('combine keeps every member of its base', async (t) => {
  const unprobed = Object.keys(OPTIONAL_MEMBERS).filter((member) => !(member in PROBES));
  t.strictSame(unprobed, ['ops', 'join', 'stepsOf']);
  for (const [member, probe] of Object.entries(PROBES)) {
    const [alone, within]: [unknown[], unknown[]] = [[], []];
    const combined = combine({ name: 'notes', base: complete(within), parts: [new CounterPart()] });
    const expected = [await probe(complete(alone)), alone];
    t.not(expected[0] ?? alone[0], undefined, `the probe of ${member} observes something`);
    t.strictSame([await probe(combined as Complete), within], expected, member);
  }
});

/** Answers each command with how often `tags` has been activated. */
function tagged(asks: boolean, features = ['tags']): StateMachine {
  let activations = 0;
  return {
    ...{ name: 'notes', version: 1, keeps: [], features },
    ...(asks && { featureOf: (...request) => (decodeValue(...request) === 'tag' ? 'tags' : null) }),
    activate: () => void (activations += 1),
    apply: (_bytes, _start, _end, out) => (writeValue(out, activations), Status.ok),
    query: () => Status.badCommand,
    snapshot: () => ({ chunks: () => [Uint8Array.of(activations)], release: () => undefined }) as never,
    async restore(chunks) {
      for await (const chunk of chunks) activations = chunk[0] ?? activations;
    },
  };
}

const withCounters = (base: StateMachine): StateMachine =>
  combine({ name: base.name, base, parts: [new CounterPart()] });

for (const asks of [true, false])
  t.test(`a later feature of a base ${asks ? 'with' : 'without'} featureOf is activated once`, async (t) => {
    let machine = (): StateMachine => tagged(asks, []);
    const cluster = await SimulatedCluster.start({ machine: () => machine() });
    machine = () => withCounters(tagged(asks));
    await cluster.restartAll();
    t.equal(await cluster.settle(cluster.defaultClient.send('other')), asks ? 0 : 1);
    t.equal(await cluster.settle(cluster.defaultClient.send('tag')), 1);
    await cluster.settle(cluster.defaultClient.counter('visits').add(1));
    for (const { raft } of cluster.nodes) await cluster.settle(raft!.takeSnapshot());
    await cluster.restartAll();
    t.equal(await cluster.settle(cluster.defaultClient.send('tag')), 1);
  });

t.test('timers that come with a new version of the base begin before any part is used', async (t) => {
  const definition = { name: 'notes', collections: { notes: collection() }, commands: {} };
  let machine = (): StateMachine => defineMachine(definition);
  const cluster = await SimulatedCluster.start({ machine: () => machine() });
  machine = () =>
    withCounters(
      defineMachine({
        ...{ ...definition, version: 2, oldestVersion: 1 },
        queries: { size: ({ notes }) => notes.size },
        dueMs: ({ notes }) => (notes.size === 0 ? 1 : null),
        tick: ({ notes }) => void notes.set('ticked', true),
      }),
    );
  await cluster.restartAll();
  t.equal(await cluster.ask('size'), 1);
});
