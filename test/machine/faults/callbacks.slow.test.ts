// @shares-process
import t from '../../support/tap.ts';
import {
  builtInMachine,
  Client,
  collection,
  combine,
  CommandError,
  defineMachine,
  RaftNode,
  type StateMachine,
  wrapMachine,
} from '../../../lib/index.ts';
import type { OPTIONAL_MEMBERS } from '../../../lib/machine/member-forms.ts';
import { TransactionPart } from '../../../lib/data/transactions/state/transaction-part.ts';
import { TransactionOp } from '../../../lib/data/transactions/operations.ts';
import { spaceUseOf } from '../../../lib/machine/lookups.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { quotaShortage } from '../../../lib/node/4-serve-requests/shortage/shortages.ts';
import { freePorts } from '../../support/free-ports.ts';
import { testDir } from '../../support/test-dir.ts';
import { PATIENCE_MS } from '../../support/until.ts';
import { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { chunked, collect } from '../support/run-machine.ts';
import { SimulatedCluster } from '../../support/cluster/simulated-cluster.ts';
import { callbackFaults } from '../support/callback-faults.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const mistake = (): never => {
  throw new TypeError('a mistake');
};

const notes = (): StateMachine =>
  defineMachine({
    name: 'notes',
    collections: { notes: collection() },
    commands: {
      add: ({ notes }) => notes.set(String(notes.size), 1).size,
      broken: mistake,
      refused() {
        throw new CommandError('No.');
      },
    },
    queries: { broken: mistake, waiting: () => 1 },
    waits: { waiting: mistake },
  });

t.test('a command, query or wait that throws costs one request, and is reported for a while', async (t) => {
  const cluster = await SimulatedCluster.start({
    machine: () => builtInMachine({ parts: [notes()] }),
    nodes: 1,
  });
  await t.rejects(cluster.send('refused'), { code: 'BAD_COMMAND' });
  await t.rejects(cluster.ask('unknown'), { code: 'BAD_COMMAND' });
  t.strictSame(callbackFaults(cluster), [], 'a refusal is no mistake');
  await t.rejects(cluster.send('broken'), { code: 'BAD_COMMAND' });
  await t.rejects(cluster.ask('broken'), { code: 'BAD_COMMAND' });
  t.equal(await cluster.settle(cluster.defaultClient.ask(['waiting'], { level: 'local' })), 1);
  t.strictSame(
    callbackFaults(cluster),
    ['commands.broken', 'queries.broken', 'waits.waiting'].map((name) => `CALLBACK_FAILED ${name}`),
  );
  t.match(cluster.leader!.raft!.explain(), { healthy: true });
  await cluster.run(301_000);
  t.strictSame(callbackFaults(cluster), []);
});

t.test('a wait that returns no duration is reported', async (t) => {
  const machine = (): StateMachine =>
    defineMachine({
      name: 'waits',
      collections: { notes: collection() },
      commands: { add: () => null },
      queries: { nan: () => 1, yes: () => 1, no: () => 1 },
      waits: { nan: () => NaN, yes: () => true as never, no: () => false as never },
    });
  const cluster = await SimulatedCluster.start({ machine, nodes: 1 });
  for (const name of ['nan', 'yes', 'no'])
    t.equal(await cluster.settle(cluster.defaultClient.ask([name], { level: 'local' })), 1);
  t.strictSame(callbackFaults(cluster), ['CALLBACK_FAILED waits.nan', 'CALLBACK_FAILED waits.yes']);
});

type Member = keyof typeof OPTIONAL_MEMBERS;
type Provoke = (cluster: SimulatedCluster) => unknown;

const add: Provoke = (cluster) => cluster.send('add');
const ADD = encodeValue(['add']);

/**
 * What makes a node call each optional member, or why it has no test here. A new member does not compile until it is
 * listed.
 */
const PROVOKE: Record<Exclude<Member, symbol>, Provoke | 'data' | 'stops the node' | 'tested elsewhere'> = {
  waitMs: (cluster) => cluster.settle(cluster.defaultClient.ask(['waiting'], { level: 'local' })),
  stock: (cluster) =>
    cluster.settle(cluster.defaultClient.send(['add'], { waitMs: 100 }).catch(() => undefined)),
  makesRoom: ({ leader }) => spaceUseOf(leader!.raft![INTERNALS].state.machine, ADD, 0, ADD.length),
  lookAhead: add,
  isAttempt: (cluster) => cluster.settle(cluster.defaultClient.send(['add'], { idempotencyKey: 'key' })),
  heapBytes: ({ leader }) => leader!.raft![INTERNALS].state.heapBytes,
  unpagedBytes: ({ leader }) => leader!.raft![INTERNALS].state.unpagedBytes,
  storedBytes: ({ leader }) => quotaShortage(leader!.raft![INTERNALS].state.machine, 'default', 1000),
  featureOf: 'tested elsewhere',
  dueMs: 'tested elsewhere',
  tick: 'tested elsewhere',
  calendar: 'tested elsewhere',
  dryRun: 'tested elsewhere',
  counts: 'tested elsewhere',
  join: 'tested elsewhere',
  beginAt: 'stops the node',
  activate: 'stops the node',
  restoreFeatures: 'stops the node',
  stepsOf: 'tested elsewhere',
  pools: 'data',
  oldestVersion: 'data',
  features: 'data',
  isStable: 'data',
  keeps: 'data',
  calls: 'data',
  dataTypes: 'data',
  ops: 'data',
};

for (const [member, provoke] of Object.entries(PROVOKE))
  if (typeof provoke === 'function')
    t.test(`a node continues if ${member} throws`, async (t) => {
      let isBroken = false;
      const sizes = (): object =>
        Object.defineProperty({}, member, { get: () => (isBroken ? mistake() : 0), enumerable: true });
      const own = (): object => (member.endsWith('Bytes') ? sizes() : { [member]: mistake });
      const cluster = await SimulatedCluster.start({ machine: () => wrapMachine(notes(), own()), nodes: 1 });
      await add(cluster);
      isBroken = true;
      await provoke(cluster);
      await cluster.run(2000);
      await add(cluster);
      t.ok(callbackFaults(cluster).includes(`CALLBACK_FAILED ${member}`));
    });

t.test('an error in restoreFeatures is not taken for a damaged snapshot', async (t) => {
  const snapshot = collect(new ReplicatedState(notes()).snapshot());
  const state = new ReplicatedState(wrapMachine(notes(), { restoreFeatures: mistake }));
  await t.rejects(state.restore(chunked(snapshot)), {
    code: 'MACHINE_FAILED',
    message: /threw in restoreFeatures/,
  });
});

t.test('a dry run that throws fails only its transaction', async (t) => {
  const base = (): StateMachine =>
    wrapMachine(notes(), { dryRun: () => ({ condition: mistake, change: mistake }) });
  const machine = (): StateMachine =>
    combine({ name: 'notes', base: base(), parts: [new TransactionPart()] });
  const cluster = await SimulatedCluster.start({ machine });
  await t.rejects(cluster.send(TransactionOp.commit, [], [['add']]), { code: 'BAD_COMMAND' });
  t.equal(await cluster.send('add'), 1);
  t.strictSame(callbackFaults(cluster), ['CALLBACK_FAILED dryRun']);
});

const CALENDARS: Record<string, [commandsAt: () => unknown, nextMs: number, finding: string]> = {
  throws: [mistake, 0, 'CALLBACK_FAILED calendar.commandsAt'],
  'returns no bytes': [() => [['add']], 0, 'CALLBACK_FAILED calendar.commandsAt'],
  'returns nothing': [() => undefined, 0, 'CALLBACK_FAILED calendar.commandsAt'],
  'has no next time': [() => [], NaN, 'CALLBACK_FAILED calendar.nextMs'],
};

for (const [what, [commandsAt, nextMs, finding]] of Object.entries(CALENDARS))
  for (const isPart of [false, true])
    t.test(`a calendar that ${what} is reported${isPart ? ', and other schedules run' : ''}`, async (t) => {
      const own = (): StateMachine =>
        wrapMachine(notes(), { calendar: { isEmpty: false, nextMs, commandsAt } as never });
      const machine = (): StateMachine => (isPart ? builtInMachine({ parts: [own()] }) : own());
      const cluster = await SimulatedCluster.start({ machine, nodes: 1 });
      t.ok((await cluster.entriesIn(30_000)) < 30);
      t.ok(callbackFaults(cluster).includes(finding));
      if (!isPart) return;
      const queue = cluster.defaultClient.queue('reports');
      await cluster.settle(queue.schedule('minutely', { cron: '* * * * *' }, 'job'));
      await cluster.run(61_000);
      t.match(await cluster.settle(queue.take()), { value: 'job' });
    });

t.test('a calendar that repeats one command is reported, but not slowed down', async (t) => {
  const calendar = { isEmpty: false, nextMs: 0, commandsAt: () => [ADD] };
  const machine = (): StateMachine => builtInMachine({ parts: [wrapMachine(notes(), { calendar })] });
  const cluster = await SimulatedCluster.start({ machine, nodes: 1 });
  const entries = await cluster.entriesIn(3000);
  t.ok((await cluster.entriesIn(3000)) > 0.8 * entries);
  t.strictSame(callbackFaults(cluster), ['TIMER_OVERDUE calendar']);
  t.ok(cluster.leader!.raft!.explain().healthy);
  const queue = cluster.defaultClient.queue('reports');
  await cluster.settle(queue.schedule('secondly', { cron: '* * * * * *' }, 'job'));
  await cluster.run(1100);
  t.match(await cluster.settle(queue.take()), { value: 'job' }, 'other schedules run');
});

t.test('after a stack overflow, the advice of both errors leads to a node that serves', async (t) => {
  const depthOf = (levels: number): number => (levels === 0 ? 0 : 1 + depthOf(levels - 1));
  const tree = (checks: 'nothing' | 'the cause' | 'the callback'): StateMachine =>
    defineMachine({
      name: 'tree',
      collections: { sizes: collection<number>() },
      commands: {
        resize({ sizes }, levels: number) {
          if (checks === 'the cause' && levels < 0) throw new CommandError('Too small.');
          sizes.set('levels', levels);
        },
        walk({ sizes }) {
          if (checks === 'the callback' && sizes.get('levels')! < 0) throw new CommandError('Too small.');
          return depthOf(sizes.get('levels')!);
        },
      },
    });
  const quiet = (): void => undefined;
  const options = {
    id: 1,
    cluster: (await freePorts(1)).map((port) => `127.0.0.1:${port}`),
    dataDir: testDir(t),
    logger: { debug: quiet, info: quiet, warn: quiet, error: quiet },
  };
  const node = await RaftNode.start({ ...options, machine: tree('nothing') });
  await Client.local(node).send(['resize', -1], { timeoutMs: PATIENCE_MS });
  await t.rejects(Client.local(node, { session: false }).send(['walk']), { code: 'OUTCOME_UNKNOWN' });
  await node.closed;
  t.match(node.failure, { code: 'MACHINE_FAILED', message: /Correct commands\.walk / });
  await t.rejects(RaftNode.start({ ...options, machine: tree('the cause') }), {
    code: 'INCOMPATIBLE_VERSION',
    message: /If that code stops with MACHINE_FAILED, correct only the callback/,
  });
  await using corrected = await RaftNode.start({ ...options, machine: tree('the callback') });
  await using client = Client.local(corrected, { timeoutMs: PATIENCE_MS });
  await client.send(['resize', 3]);
  t.equal(await client.send(['walk']), 3);
});
