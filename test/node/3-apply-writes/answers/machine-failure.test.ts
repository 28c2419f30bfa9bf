// @shares-process
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/built-in/client.ts';
import { defineMachine } from '../../../../lib/machine/defined/define-machine.ts';
import { combine } from '../../../../lib/machine/combined/combine.ts';
import { ReplicatedState } from '../../../../lib/machine/sessions/replicated-state.ts';
import type { StateMachine } from '../../../../lib/machine/state-machine.ts';
import { RaftNode } from '../../../../lib/built-in/node.ts';
import { encodeCommand } from '../../../../protocol/client/client-codec.ts';
import type { CordwoodError } from '../../../../protocol/errors.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { Status } from '../../../../protocol/constants.ts';
import { Caller, type Answer } from '../../support/caller.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { expectWarnings } from '../../../support/expect-warnings.ts';

expectWarnings(t, 'CORDWOOD_CALLS_DROPPED');

t.test('a node does not start without a machine', async (t) => {
  for (const machine of [undefined, {}, { apply: () => 0 }]) {
    const options = { id: 1, cluster: ['127.0.0.1:1'], dataDir: t.testdirName, machine: machine as never };
    await t.rejects(RaftNode.start(options), { code: 'BAD_OPTION', message: /machine/ });
  }
});

t.test('a node whose machine has failed reports that, and does not look like a leader', async (t) => {
  const machine = defineMachine<object, object>({
    name: 'fragile',
    version: 1,
    initial: () => ({}),
    apply: (_state, command) => Object.keys(command).length,
    query: () => null,
  });
  const cluster = await NodeCluster.start(t, 1, { ...FAST_ELECTIONS, machine });
  const node = await cluster.settled();
  t.ok(node.explain().healthy);
  const failed = new Promise((resolve) => {
    node.onFailure(resolve);
  });
  void new Caller(node).send((out, id) => {
    encodeCommand(out, id, 0, 0, 0, encodeValue(null));
  });
  await failed;
  await node.closed;
  t.match(node.failure, { code: 'MACHINE_FAILED' });
  t.match(node.explain(), {
    healthy: false,
    summary: /the node has stopped: .*fragile.*threw in apply/,
    findings: [{ topic: 'node', code: 'MACHINE_FAILED', severity: 'problem' }],
  });
  t.not(node.status().role, 'leader');
  t.equal(node.leader, null);
});

t.test('a local client of a node that has stopped is told why', async (t) => {
  const machine = defineMachine({
    name: 'fragile',
    version: 1,
    initial: () => 0,
    apply: () => {
      throw new Error('a bug');
    },
    query: () => null,
  });
  const cluster = await NodeCluster.start(t, 1, { ...FAST_ELECTIONS, machine });
  const node = await cluster.settled();
  await using early = Client.local(node);
  const outcome = await early.send(1).catch((error: unknown) => (error as CordwoodError).outcome);
  t.equal(outcome, 'unknown');
  await node.closed;
  await using late = Client.local(node);
  const told = { code: 'CLOSED', message: /the node has stopped: .*a bug/, cause: node.failure };
  for (const client of [early, late]) await t.rejects(client.send(1), { ...told, outcome: 'not_applied' });
});

t.test(
  'a command at which the machine throws has an unknown outcome, and so have those behind it',
  async (t) => {
    const machine = defineMachine<{ n: number }, string>({
      name: 'fragile',
      version: 1,
      initial: () => ({ n: 0 }),
      apply: (state, command) => {
        if (command === 'bad') throw new Error('bad');
        return ++state.n;
      },
      query: () => null,
    });
    const cluster = await NodeCluster.start(t, 1, { ...FAST_ELECTIONS, machine });
    const node = await cluster.settled();
    const [one, two] = [new Caller(node), new Caller(node)];
    const send = (caller: Caller, text: string): Promise<Answer> =>
      caller.send((out, id) => {
        encodeCommand(out, id, 0, 0, 0, encodeValue(text));
      });
    // The buffers that answers are written to are those of earlier ones: nothing of them may show.
    for (const caller of [one, two, one, two]) t.equal((await send(caller, 'good')).status, Status.ok);
    const answers = await Promise.all([
      send(one, 'good'),
      send(two, 'good'),
      send(one, 'bad'),
      send(one, 'good'),
      send(two, 'good'),
    ]);
    t.strictSame(
      answers.map(({ status }) => status),
      [Status.ok, Status.ok, Status.unknown, Status.unknown, Status.unknown],
    );
    await node.closed;
    t.equal(one.waiting + two.waiting, 0);
  },
);

/** Returns a valid machine with some methods replaced, as a program without types can write it. */
function mistaken(methods: object): StateMachine {
  return {
    name: 'mistaken',
    version: 1,
    apply: () => Status.ok,
    query: () => Status.ok,
    snapshot: () => ({ chunks: () => [], release: () => undefined }) as never,
    restore: () => Promise.resolve(),
    ...methods,
  };
}

t.test('an async apply is told to be synchronous, and its rejection is handled', async (t) => {
  const machine = mistaken({ apply: () => Promise.reject(new Error('late')) });
  const cluster = await NodeCluster.start(t, 1, { ...FAST_ELECTIONS, machine });
  const node = await cluster.settled();
  await using client = Client.local(node);
  await t.rejects(client.send(1));
  await node.closed;
  t.match(node.failure, {
    code: 'MACHINE_FAILED',
    message: /a promise from apply, which must be synchronous/,
  });
});

t.test('a snapshot() that returns no view is told the expected shape', async (t) => {
  for (const result of [Buffer.from('state'), undefined]) {
    const machine = mistaken({ snapshot: () => result });
    for (const outer of [machine, combine({ name: machine.name, base: machine, parts: [] })])
      t.throws(() => new ReplicatedState(outer).snapshot(), {
        message: /^snapshot\(\) must return an object with chunks\(\) and release\(\)/,
      });
  }
});
