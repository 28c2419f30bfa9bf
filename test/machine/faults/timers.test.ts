// @shares-process
import { readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import t from '../../support/tap.ts';
import {
  builtInMachine,
  type Collection,
  collection,
  combine,
  defineMachine,
  definePart,
  type StateMachine,
  wrapMachine,
} from '../../../lib/index.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { applyOne } from '../support/run-machine.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';
import { callbackFaults } from '../support/callback-faults.ts';

type State = { readonly ends: Collection<unknown>; readonly done: Collection<unknown> };
type Tick = (state: State, meta: { readonly timeMs: number }) => unknown;

const expire: Tick = ({ ends, done }, { timeMs }) => {
  for (const [key, book] of ends.entries({ before: `${timeMs + 1}` })) {
    ends.delete(key);
    done.set((book as string).toUpperCase(), true);
  }
};

const definition = (tick: Tick) => ({
  name: 'loans',
  collections: { ends: collection(), done: collection() },
  commands: {
    lend({ ends }: State, { book, ms, count = 1 }: Record<string, number>, { timeMs }: { timeMs: number }) {
      for (let i = 0; i < count; i++) ends.set(`${timeMs + ms!}/${i}`, book ?? null);
    },
    dropFirst: ({ ends }: State) => ends.delete(ends.first()![0]),
  },
  queries: { sizes: ({ ends, done }: Record<keyof State, { size: number }>) => [ends.size, done.size] },
  dueMs: ({ ends }: { ends: Pick<State['ends'], 'first'> }) => {
    const first = ends.first();
    return first === undefined ? null : parseInt(first[0]);
  },
  tick,
});
const loans = (tick: Tick = expire): StateMachine => defineMachine(definition(tick));

const FORMS: Record<string, (machine: StateMachine) => StateMachine> = {
  alone: (machine) => machine,
  wrapped: (machine) => wrapMachine(machine, {}),
  'as a part': (machine) => builtInMachine({ parts: [machine] }),
};

for (const [form, place] of Object.entries(FORMS)) {
  t.test(
    `${form}: a dueMs that returns NaN suspends the timers until a command repairs the data`,
    async (t) => {
      const cluster = await SimulatedCluster.start({ machine: () => place(loans()) });
      await cluster.send('lend', { book: 'novel' });
      t.equal(await cluster.entriesIn(3000), 0);
      t.strictSame(callbackFaults(cluster), ['CALLBACK_FAILED dueMs']);
      t.match(cluster.leader!.raft!.explain(), {
        healthy: false,
        summary: /dueMs of the machine "loans" .* not NaN/,
      });
      await cluster.restartAll();
      t.strictSame(callbackFaults(cluster), ['CALLBACK_FAILED dueMs'], 'also after a replay');
      await cluster.send('dropFirst');
      await cluster.send('lend', { book: 'atlas', ms: 100 });
      await cluster.run(200);
      t.strictSame(await cluster.ask('sizes'), [0, 1]);
      t.strictSame(callbackFaults(cluster), []);
      t.ok(await cluster.agree());
    },
  );

  t.test(`${form}: a tick that throws is rolled back, and retried with a growing pause`, async (t) => {
    const cluster = await SimulatedCluster.start({ machine: () => place(loans()) });
    await cluster.send('lend', { ms: 10 });
    await cluster.send('lend', { book: 'atlas', ms: 20 });
    t.ok((await cluster.entriesIn(20_000)) < 20);
    t.equal(await cluster.entriesIn(20_000), 2);
    t.strictSame(await cluster.ask('sizes'), [2, 0], 'the deletion before the error was undone');
    t.strictSame(callbackFaults(cluster), ['CALLBACK_FAILED tick', 'TIMER_OVERDUE dueMs and tick']);
    await cluster.restartAll();
    await cluster.send('dropFirst');
    await cluster.run(100);
    t.strictSame(await cluster.ask('sizes'), [0, 1], 'the repair ends the pause');
    t.strictSame(callbackFaults(cluster), []);
    t.ok(await cluster.agree());
  });
}

t.test('a new version that corrects tick resumes the timers', async (t) => {
  let machine = (): StateMachine => loans();
  const cluster = await SimulatedCluster.start({ machine: () => machine() });
  await cluster.send('lend', { ms: 10 });
  machine = () =>
    defineMachine({
      ...definition(expire),
      version: 2,
      oldestVersion: 1,
      tick: (state, meta) =>
        meta.version < 2 ? expire(state, meta) : state.ends.delete(state.ends.first()?.[0] ?? ''),
    });
  await cluster.restartAll();
  await cluster.run(11_000);
  t.strictSame(await cluster.ask('sizes'), [0, 0]);
  t.strictSame(callbackFaults(cluster), []);
  t.ok(await cluster.agree());
});

const STUCK: Record<string, Tick> = {
  'forgets to remove its deadline': ({ done }) => done.set(String(done.size), true),
  'repeats with an interval of 0': ({ ends }, { timeMs }) => {
    const [key] = ends.first() ?? [];
    if (key !== undefined && ends.delete(key)) ends.set(`${timeMs}/0`, 'again');
  },
};

for (const [what, tick] of Object.entries(STUCK))
  t.test(`a tick that ${what} is reported, but not slowed down`, async (t) => {
    const cluster = await SimulatedCluster.start({
      machine: () => builtInMachine({ parts: [loans(tick)] }),
      nodes: 1,
    });
    await cluster.send('lend', { book: 'atlas', ms: 10 });
    const entries = await cluster.entriesIn(3000);
    t.strictSame(callbackFaults(cluster), []);
    t.ok((await cluster.entriesIn(3000)) > 0.8 * entries);
    t.strictSame(callbackFaults(cluster), ['TIMER_OVERDUE dueMs and tick']);
    t.ok(cluster.leader!.raft!.explain().healthy);
    t.match(
      cluster.leader!.raft!.explain().summary,
      /a timer of the machine .* is still overdue .* removes or postpones/,
    );
    t.ok(await cluster.settle(cluster.leader!.raft!.isCaughtUp()));
    await cluster.send('dropFirst');
    t.strictSame(callbackFaults(cluster), []);
  });

/** Each machine needs 1,000 calls for one deadline, and neither its keys nor its size change meanwhile. */
const WITH_CURSOR: Record<string, () => StateMachine> = {
  'a collection': () =>
    loans(({ ends }) => {
      const [key, cursor] = ends.first() ?? [];
      if (cursor === 1000) ends.delete(key!);
      else if (key !== undefined) ends.set(key, (cursor as number) + 1);
    }),
  'a wrapper': () => {
    let cursor = 0;
    const inner = loans(({ ends }) => cursor === 1000 && ends.delete(ends.first()![0]));
    return wrapMachine(inner, {
      tick(meta) {
        if (!meta.newLeader) cursor++;
        inner.tick!(meta);
      },
    });
  },
};

for (const [where, machine] of Object.entries(WITH_CURSOR))
  t.test(`a tick that advances a cursor in ${where} is not slowed down`, async (t) => {
    const cluster = await SimulatedCluster.start({ machine, nodes: 1 });
    await cluster.send('lend', { book: 1, ms: 1000 });
    t.equal(await cluster.entriesIn(20_000), 1000);
    t.strictSame(callbackFaults(cluster), []);
  });

t.test('an error of a pure library in tick stops no node, although it has an errno', async (t) => {
  const cluster = await SimulatedCluster.start({
    machine: () => loans(({ ends }) => ends.size > 0 && gunzipSync('not gzip')),
  });
  await cluster.send('lend', { book: 'atlas', ms: 10 });
  await cluster.run(1000);
  t.ok(callbackFaults(cluster).includes('CALLBACK_FAILED tick'));
  await cluster.send('dropFirst');
  t.strictSame(callbackFaults(cluster), []);
  t.ok(await cluster.agree());
});

t.test('a tick that writes nothing backs off, and does not delay other timers', async (t) => {
  const cluster = await SimulatedCluster.start({
    machine: () => builtInMachine({ parts: [loans(() => undefined)] }),
    nodes: 1,
  });
  await cluster.send('lend', { book: 'atlas', ms: 10 });
  await cluster.run(60_000);
  t.ok((await cluster.entriesIn(10_000)) < 20);
  t.strictSame(callbackFaults(cluster), ['TIMER_OVERDUE dueMs and tick']);
  await cluster.settle(cluster.defaultClient.map('cache').put('key', 1, { ttlMs: 100 }));
  await cluster.run(120);
  t.equal(await cluster.settle(cluster.defaultClient.map('cache').get('key')), undefined);
});

t.test('a long backlog of timers with the same deadline is not slowed down', async (t) => {
  const postponeOne: Tick = ({ ends }, { timeMs }) => {
    const [key] = ends.first({ before: `${timeMs + 1}` }) ?? [];
    if (key !== undefined && ends.delete(key)) ends.set(`9${key.slice(1)}`, 'atlas');
  };
  const cluster = await SimulatedCluster.start({ machine: () => loans(postponeOne), nodes: 1 });
  await cluster.send('lend', { book: 'atlas', ms: 1000, count: 1000 });
  t.equal(await cluster.entriesIn(20_000), 1000);
  t.strictSame(callbackFaults(cluster), []);
});

for (const [what, dueMs] of Object.entries({ NaN: () => NaN, 'an exception': () => JSON.parse('') as never }))
  t.test(`${what} from dueMs of a StateMachine does not delay the timers of other parts`, async (t) => {
    const parts = () => [definePart({ ...definition(expire), name: 'other', op: 500 })];
    const base = () => wrapMachine(loans(), { dueMs });
    const cluster = await SimulatedCluster.start({
      machine: () => combine({ name: 'loans', base: base(), parts: parts() }),
    });
    await cluster.send(500, 'lend', { book: 'atlas', ms: 500 });
    t.equal(await cluster.entriesIn(3000), 1);
    t.strictSame(await cluster.ask(500, 'sizes'), [0, 1]);
    t.strictSame(callbackFaults(cluster), ['CALLBACK_FAILED dueMs']);
  });

/** Returns a state whose timers are active. */
function stateOf(machine: StateMachine, ...features: string[]): ReplicatedState {
  const state = new ReplicatedState(machine);
  state.applyConfig({ index: 1, timeMs: 1000 }, ['revisions', 'timers', ...features]);
  return state;
}

t.test('NaN from a StateMachine still calls tick with each entry, as old logs require', async (t) => {
  let ticks = 0;
  const state = stateOf(wrapMachine(loans(), { dueMs: () => NaN, tick: () => void (ticks += 1) }));
  for (const index of [2, 3]) state.applyEmpty({ index, timeMs: 1000 });
  t.strictSame([ticks, state.revision, state.dueMs], [2, 2, null]);
});

t.test('replicas compare the writes of other parts, but not those that were rolled back', async (t) => {
  const digestAfter = (firstKey: string, undoneKey: string): unknown => {
    const base = loans(({ done }) => done.set(firstKey, 1));
    const failing: Tick = ({ done }) => done.set(undoneKey, 1).get(undefined as never);
    const parts = [definePart({ ...definition(failing), name: 'other', op: 500 })];
    const state = stateOf(combine({ name: 'loans', base, parts }), 'other');
    state.applyEmpty({ index: 2, timeMs: 1000 }, true);
    return state.effects!.history.at(-1)!.digest;
  };
  t.equal(digestAfter('a', 'x'), digestAfter('a', 'y'));
  t.not(digestAfter('a', 'x'), digestAfter('b', 'x'));
});

t.test(
  'an error that other nodes may not have stops the node, and the message names the way out',
  async (t) => {
    const overflow = (): number => overflow() + 1;
    const ioError = (): never => {
      throw Object.assign(new Error('EIO'), { errno: -5, syscall: 'read' });
    };
    const machines: [string, StateMachine][] = [
      ['tick', loans(overflow)],
      ['tick', loans(() => readFileSync(''))],
      ['dueMs', defineMachine({ ...definition(expire), dueMs: overflow })],
      ['dueMs', wrapMachine(loans(), { dueMs: ioError })],
      ['tick', wrapMachine(loans(), { tick: () => JSON.parse('') as never })],
    ];
    for (const [callback, machine] of machines)
      t.throws(() => stateOf(machine).applyEmpty({ index: 2, timeMs: 1000 }, true), {
        code: 'MACHINE_FAILED',
        message: new RegExp(`"loans" threw in ${callback}: .*Correct ${callback} `),
      });
    const state = stateOf(defineMachine({ name: 'deep', collections: {}, commands: { walk: overflow } }));
    t.throws(() => applyOne(state, { body: ['walk'] }), { message: /threw in commands\.walk: .*call stack/ });
  },
);
