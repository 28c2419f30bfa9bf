// Pops, moves and takes that keep finding nothing need no log entry, and behave like commands in every other way.
import t from '../../support/tap.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { builtInMachine, type Client, wrapMachine } from '../../../lib/index.ts';
import { SimulatedCluster, type SimulatedClusterOptions } from '../../support/cluster/simulated-cluster.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

interface Rig {
  readonly cluster: SimulatedCluster;
  /** Makes a call `count` times, one after the other, and returns the last result. */
  readonly repeat: (count: number, call: () => Promise<unknown>) => Promise<unknown>;
  /** The same, but returns the number of new log entries. */
  readonly entriesOf: (count: number, call: () => Promise<unknown>) => Promise<number>;
  readonly results: (...calls: Promise<unknown>[]) => Promise<unknown[]>;
}

async function start(options?: SimulatedClusterOptions): Promise<Rig> {
  const cluster = await SimulatedCluster.start(options);
  const repeat: Rig['repeat'] = async (count, call) => {
    for (let i = 1; i < count; i++) await cluster.resultOrCode(call());
    return cluster.resultOrCode(call());
  };
  const entriesOf: Rig['entriesOf'] = async (count, call) => {
    const before = cluster.leader!.core.lastIndex;
    await repeat(count, call);
    return cluster.leader!.core.lastIndex - before;
  };
  await cluster.settle(cluster.client().stack('s').create());
  await cluster.run(2000);
  return { cluster, repeat, entriesOf, results: (...calls) => cluster.settle(Promise.all(calls)) };
}

const POLLS: Record<string, (client: Client) => Promise<unknown>> = {
  pop: (client) => client.stack('s').pop(),
  'pop of a missing stack': (client) => client.stack('missing').pop(),
  'pop with a signal': (client) => client.stack('s').pop({ signal: new AbortController().signal }),
  popMany: (client) => client.stack('s').popMany(5),
  move: (client) => client.stack('s').move('other'),
  take: (client) => client.queue('q').take(),
};

t.test('after two empty answers, polls get the same answer without entries, on any node', async (t) => {
  const { cluster, repeat, entriesOf } = await start();
  for (const { id } of [cluster.leader!, cluster.followers[0]!])
    for (const [name, poll] of Object.entries(POLLS)) {
      const client = cluster.clientAt(id);
      const logged = await repeat(1, () => poll(client));
      t.equal(await entriesOf(1, () => poll(client)), 1, `the second ${name} is a command`);
      t.equal(await entriesOf(5, () => poll(client)), 0, name);
      t.strictSame(await repeat(1, () => poll(client)), logged, name);
    }
});

t.test('a client without a session polls too, and its pop follows its push', async (t) => {
  const { cluster, repeat, entriesOf, results } = await start();
  const options = { session: false, preferLeader: true };
  const stack = cluster.client(options).stack('s');
  await repeat(2, () => stack.pop());
  t.equal(await entriesOf(5, () => stack.pop()), 0);
  t.strictSame(await results(stack.pop(), stack.push('a')), [undefined, 1]);
  t.equal(await repeat(3, () => stack.pop()), undefined);
  t.strictSame(await results(stack.push('b'), stack.pop()), [1, 'b']);
});

t.test('a poll finds an acknowledged value that its node has not applied, and keeps its order', async (t) => {
  const { cluster, repeat, results } = await start();
  const other = cluster.client().stack('s');
  for (const { id } of cluster.nodes) {
    const stack = cluster.clientAt(id).stack('s');
    const idle = (): Promise<unknown> => repeat(3, () => stack.pop());
    await idle();
    t.equal(await cluster.settle(other.push('elm').then(() => stack.pop())), 'elm');
    await idle();
    const mixed = await results(stack.pop(), stack.push('ash'), stack.pop(), stack.pop());
    t.strictSame(mixed, [undefined, 1, 'ash', undefined]);
    await idle();
    t.strictSame(await results(stack.push('oak'), stack.pop()), [1, 'oak']);
    await idle();
    await cluster.settle(other.pushMany([1, 2]));
    t.strictSame(await results(stack.pop(), stack.pop(), stack.pop(), stack.size()), [2, 1, undefined, 0]);
  }
  t.ok(await cluster.agree());
});

t.test('a leader that is cut off does not report that a stack is empty', async (t) => {
  const { cluster, repeat } = await start();
  const [old, follower] = [cluster.leader!, cluster.followers[0]!];
  const stack = cluster.clientAt(old.id, { timeoutMs: 60_000 }).stack('s');
  await repeat(3, () => stack.pop());
  cluster.isolate(old.id);
  let isSettled = false;
  const popped = stack.pop().finally(() => (isSettled = true));
  await cluster.settle(cluster.clientAt(follower.id, { timeoutMs: 30_000 }).stack('s').push('a'));
  t.notOk(isSettled);
  cluster.network.heal();
  t.equal(await cluster.settle(popped), 'a');
});

t.test('overlapping pollers of one client get each value once, and then stop writing', async (t) => {
  const { cluster } = await start();
  for (const { id } of [cluster.leader!, cluster.followers[0]!]) {
    const client = cluster.clientAt(id);
    const popped: unknown[] = [];
    const stopping = new AbortController();
    const poll = async (): Promise<void> => {
      while (!stopping.signal.aborted) popped.push(...(await client.stack('s').popMany(1)));
    };
    const pollers = [];
    for (let i = 0; i < 5; i++) {
      pollers.push(poll());
      await cluster.run(1);
    }
    for (let i = 0; i < 6; i++) {
      await cluster.settle((i % 2 === 0 ? client : cluster.defaultClient).stack('s').push(i));
      await cluster.run(150);
      t.equal(await cluster.entriesIn(30), 0);
    }
    stopping.abort();
    await cluster.settle(Promise.all(pollers));
    t.strictSame(popped, [0, 1, 2, 3, 4, 5]);
  }
});

t.test('a pop that is sent again gets the value of its first copy', async (t) => {
  const { cluster, repeat } = await start();
  const stack = cluster.client({ timeoutMs: 30_000 }).stack('s');
  await repeat(3, () => stack.pop());
  await cluster.settle(cluster.defaultClient.stack('s').push('a'));
  // In the network, this second client has the number 1002.
  cluster.network.cut(cluster.leader!.id, 1002);
  let isSettled = false;
  const popped = stack.pop().finally(() => (isSettled = true));
  await cluster.run(100);
  t.equal(await cluster.settle(cluster.defaultClient.stack('s').size()), 0);
  t.notOk(isSettled, 'the answer to the first copy is lost');
  t.equal(await cluster.settle(popped), 'a');
});

for (const callers of ['ordered', 'unrelated'])
  t.test(
    `the poll after an abandoned write enters the log, so that the write cannot follow it: ${callers}`,
    async (t) => {
      const { cluster, repeat, entriesOf } = await start();
      const client = cluster.client();
      if (callers === 'unrelated') client.serveUnrelatedCallers();
      const stack = client.stack('s');
      await repeat(3, () => stack.pop());
      const aborting = new AbortController();
      const { lastIndex } = cluster.leader!.core;
      const pushed = client.stack('other').push(1, { signal: aborting.signal });
      while (cluster.leader!.core.lastIndex === lastIndex) await cluster.run(0.05);
      aborting.abort();
      t.equal(await cluster.resultOrCode(pushed), 'ABORTED');
      t.equal(await entriesOf(5, () => stack.pop()), 1);
    },
  );

t.test('an idempotency key remembers an empty answer', async (t) => {
  const { cluster, repeat } = await start();
  const stack = cluster.client().stack('s');
  await repeat(3, () => stack.pop());
  t.equal(await cluster.settle(stack.pop({ idempotencyKey: 'k' })), undefined);
  await cluster.settle(stack.push('a'));
  t.equal(await cluster.settle(stack.pop({ idempotencyKey: 'k' })), undefined);
});

t.test('a take gets a job whose delay has just ended', async (t) => {
  const { cluster, repeat } = await start();
  for (const { id } of cluster.nodes) {
    const queue = cluster.clientAt(id).queue(`q${id}`);
    await repeat(3, () => queue.take());
    await cluster.settle(queue.push('late', { delayMs: 2000 }));
    const { state } = cluster.leader!.raft![INTERNALS];
    const dueMs = state.dueMs!;
    await cluster.run(1900);
    while (state.clock!.read() < dueMs) await cluster.run(0.05);
    t.match(await cluster.settle(queue.take()), { value: 'late' });
  }
});

t.test('polls do not let the session expire', async (t) => {
  const { cluster, repeat } = await start();
  const options = { sessionTtlMs: 2000, preferLeader: true };
  const stack = cluster.client(options).stack('s');
  await repeat(3, () => stack.pop());
  const before = cluster.leader!.core.lastIndex;
  for (let i = 0; i < 20; i++) await repeat(1, () => stack.pop()).then(() => cluster.run(100));
  t.ok(cluster.leader!.core.lastIndex - before >= 2, 'keep-alives are sent');
});

t.test('a machine with an apply of its own gets every pop', async (t) => {
  class Derived extends StackMachine {
    override apply(...command: Parameters<StackMachine['apply']>): number {
      return super.apply(...command);
    }
  }
  const wrapped = (): ReturnType<typeof builtInMachine> => {
    const inner = builtInMachine();
    return wrapMachine(inner, { apply: (...command) => inner.apply(...command) });
  };
  for (const machine of [() => new Derived(), wrapped]) {
    const { cluster, repeat, entriesOf } = await start({ machine });
    const stack = cluster.client().stack('s');
    await repeat(3, () => stack.pop());
    t.equal(await entriesOf(3, () => stack.pop()), 3);
  }
});
