// @shares-process
import t from '../support/tap.ts';
import { Client, CordwoodError } from '../../lib/client.ts';
import { combine, type MachinePart } from '../../lib/machine/combined/combine.ts';
import { defineMachine } from '../../lib/machine/defined/define-machine.ts';
import type { ChangeMeta, StateMachine } from '../../lib/machine/state-machine.ts';
import { CounterPart, QueuePart } from '../../lib/primitives.ts';
import { startServer } from '../../lib/server.ts';
import { runOperation } from '../../lib/operations/run-operation.ts';
import { Queues } from '../../lib/data/queues/operations.ts';
import { Stacks } from '../../lib/data/stacks/operations.ts';
import { FAST_ELECTIONS, NodeCluster } from '../support/cluster/node-cluster.ts';
import { FakeCluster } from './support/fake-cluster.ts';
import { expectWarnings } from '../support/expect-warnings.ts';

expectWarnings(t, 'CORDWOOD_CALLS_DROPPED');

/** Every way to a stack. */
function stackRequests(client: Client): Promise<unknown>[] {
  const stack = client.stack('jobs');
  const call = { timeoutMs: 1000 };
  return [
    client.stack('jobs').push(1),
    client.stack('jobs').pushEncoded(Uint8Array.of(1)),
    client.stack('jobs').pushMany([1, 2]),
    client.stack('jobs').pop(),
    client.stack('jobs').popEncoded(),
    client.stack('jobs').popMany(2),
    client.stack('jobs').top(),
    client.stack('jobs').topEncoded(),
    client.stack('jobs').size(),
    client.stack('jobs').exists(),
    client.stack('jobs').create(),
    client.stack('jobs').drop({ idempotencyKey: 'once' }),
    client.stacks().next(),
    stack.push(1),
    stack.pop(),
    runOperation(client, { operation: Stacks.push, fields: { name: 'jobs', value: Uint8Array.of(1) } }, call),
    runOperation(client, { operation: Stacks.list, fields: {} }, call),
  ];
}

/** A machine in the form of bytes, written without `combine`. */
function passingTo(part: MachinePart): StateMachine {
  return {
    name: 'passing',
    version: 1,
    apply: (bytes, start, end, out, meta) => part.apply(bytes, start, end, out, meta as ChangeMeta),
    query: (bytes, start, end, out) =>
      part.query(bytes, start, end, out, { index: 0, timeMs: 0, revision: 0 }),
    snapshot: () => part.snapshot(),
    restore: (chunks, version) => part.restore(chunks, version),
  };
}

const refusal = {
  code: 'UNSUPPORTED',
  outcome: 'not_applied',
  message: /machine "counters".*client\.send\(\)/,
};

t.test('a machine without stacks never sees a request for one', async (t) => {
  const seen: unknown[] = [];
  const machine = defineMachine({
    name: 'counters',
    version: 1,
    initial: () => ({}),
    apply: (_state, command) => seen.push(command),
    query: (_state, query) => seen.push(query),
  });
  const cluster = await NodeCluster.start(t, 1, { ...FAST_ELECTIONS, machine });
  const node = await cluster.settled();
  const local = Client.local(node);
  // At once, before the client has heard anything of the node.
  for (const request of stackRequests(local)) await t.rejects(request, refusal);
  const server = await startServer({ node, listen: { port: 0 } });
  const far = await Client.connect({ addresses: [`127.0.0.1:${server.port}`] });
  for (const request of stackRequests(far)) await t.rejects(request, refusal);
  t.strictSame(seen, []);
  t.equal(await far.send('a'), 1);
  t.equal(await local.ask('b'), 2);
  await far.close();
  await local.close();
  await server.close();
});

t.test(
  'a machine of its own commands never sees a request for maps, locks, queues or counters',
  async (t) => {
    const seen: unknown[] = [];
    const machines = [
      defineMachine({
        name: 'own',
        version: 1,
        initial: () => ({}),
        apply: (_state, command) => seen.push(command),
        query: (_state, query) => seen.push(query),
      }),
      defineMachine({ name: 'own', version: 1, collections: {}, commands: {}, queries: {} }),
      { ...passingTo(new CounterPart()), name: 'own', keeps: [] },
    ];
    for (const machine of machines) {
      const cluster = await NodeCluster.start(t, 1, { ...FAST_ELECTIONS, machine });
      const node = await cluster.settled();
      const local = Client.local(node);
      const server = await startServer({ node, listen: { port: 0 } });
      const far = await Client.connect({ addresses: [`127.0.0.1:${server.port}`] });
      for (const client of [local, far]) {
        const requests = [
          client.map('a').put('k', 1),
          client.map('a').get('k'),
          client.maps().next(),
          client.lock('a').tryAcquire(),
          client.queue('a').push(1),
          client.queue('a').take(),
          client.counter('a').add(1),
          runOperation(client, { operation: Queues.drop, fields: { name: 'a' } }, { timeoutMs: 5000 }),
        ];
        for (const request of requests)
          await t.rejects(request, {
            code: 'UNSUPPORTED',
            outcome: 'not_applied',
            message: /"own".*combine\(\)/,
          });
      }
      await far.close();
      await local.close();
      await server.close();
    }
    t.strictSame(seen, []);
  },
);

t.test('a machine that does not say what it keeps may pass requests on to a part', async (t) => {
  const cluster = await NodeCluster.start(t, 1, { ...FAST_ELECTIONS, machine: passingTo(new CounterPart()) });
  const client = Client.local(await cluster.settled());
  t.equal(await client.counter('a').add(2), 2);
  t.equal(await client.counter('a').get(), 2);
  await client.close();
});

t.test('a machine without the part for a request says which to add', async (t) => {
  const machine = combine({ name: 'shop', parts: [new QueuePart()] });
  const cluster = await NodeCluster.start(t, 1, { ...FAST_ELECTIONS, machine });
  const client = Client.local(await cluster.settled());
  t.equal(await client.queue('a').push(1), 1);
  const refusal = { code: 'BAD_COMMAND', outcome: 'not_applied', message: /give its part to combine\(\)/ };
  await t.rejects(client.map('a').put('k', 1), refusal);
  await t.rejects(client.lock('a').tryAcquire(), refusal);
  await client.close();
});

t.test('nothing is refused if the machine cannot be known', async (t) => {
  const cluster = await FakeCluster.start();
  const client = await Client.connect({ addresses: cluster.addresses });
  t.equal(await client.stack('jobs').push(1), 1);
  t.notOk(CordwoodError.is(client.whyNot('stacks')));
  await client.close();
  await cluster.close();
});
