// @shares-process
// Closes, aborts and timeouts of commands whose answers are late, or never come.
import { setImmediate } from 'node:timers/promises';
import t, { type Test } from '../support/tap.ts';
import { Client } from '../../lib/client.ts';
import { encodeErrorResponse, frameRequestId } from '../../protocol/client/client-codec.ts';
import { Status } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { HoldingNode } from '../server/support/holding-node.ts';
import { expectWarnings } from '../support/expect-warnings.ts';
import { until } from '../support/until.ts';
import { SimulatedCluster, stacksOnly } from '../support/cluster/simulated-cluster.ts';

expectWarnings(t, 'CORDWOOD_CALLS_DROPPED');
t.jobs = 4;
const REFUSED = { code: 'CLOSED', outcome: 'not_applied' };

async function open(
  t: Test,
  timeoutMs = 600_000,
): Promise<{ holding: HoldingNode; client: Client; other: Client }> {
  const holding = await HoldingNode.start(t);
  const client = Client.local(holding.node, { timeoutMs });
  await client.stack('s').pushMany([4, 3, 2, 1], { timeoutMs: 60_000 });
  return { holding, client, other: Client.local(holding.real) };
}

t.test('a close ends everything else before the answer to a sent command arrives', async (t) => {
  const { holding, client } = await open(t);
  holding.hold();
  const [sent, waiting] = [client.stack('s').pop(), client.stack('empty').pop({ waitMs: 60_000 })];
  await holding.untilHeld(1);
  const others = [waiting, client.stack('s').pop(), client.stack('s').size()];
  const closed = [client.close(), client.close()];
  await Promise.all([...others, client.stack('s').pop()].map((call) => t.rejects(call, REFUSED)));
  await until('the leader to forget the wait', () => holding.real.metrics().takers === 0);
  holding.release();
  t.equal(await sent, 1);
  await Promise.all(closed);
});

t.test(
  'a close sends the writes that were made before it, except for those that take something',
  async (t) => {
    const { holding, other } = await open(t);
    await other.queue('q').push('first');
    // It has no session yet.
    const client = Client.local(holding.node, { timeoutMs: 600_000 });
    const [stack, queue] = [client.stack('s'), client.queue('q')];
    const refused = (call: Promise<unknown>) => t.rejects(call, REFUSED);
    await Promise.all([
      stack.push(5),
      stack.push(6),
      refused(stack.pop()),
      stack.push(7),
      client.stack('old').push(8),
      client.stack('old').move('new'),
      refused(client.stack('old').move('new', { waitMs: 1000 })),
      client.stack('old').drop(),
      refused(queue.take()),
      queue.push('second'),
      refused(client.lock('l').tryAcquire()),
      refused(client.map('m').get('k')),
      client.map('m').put('k', 1),
      client.counter('c').add(2),
      client.topic('news').publish('hello'),
      client.cache('cached', { ttlMs: 600_000 }).set('k', 1),
      client.close(),
    ]);
    t.strictSame(await other.stack('s').popMany(4), [7, 6, 5, 1]);
    t.strictSame(await other.stack('new').range(), [8], 'a move is sent, or the drop would delete its value');
    t.match(await other.queue('q').status(), { waiting: 2 });
    t.strictSame([await other.map('m').get('k'), await other.counter('c').get()], [1, 2]);
    t.strictSame((await other.lock('l').state()).holders, []);
  },
);

t.test('a close gives up on unsent writes if the cluster is silent', async (t) => {
  const { holding } = await open(t);
  const client = Client.local(holding.node, { timeoutMs: 600_000 });
  t.intercept(holding.real, 'submit', { value: () => undefined });
  await Promise.all([t.rejects(client.stack('s').push(5), REFUSED), client.close()]);
});

t.test('a close gives up on an answer, and keeps a lock whose work continues', async (t) => {
  const { holding, client, other } = await open(t);
  await new Promise((started) => void client.lock('l').run((held) => new Promise(() => started(held))));
  holding.hold();
  const sent = t.rejects(client.stack('s').pop(), { code: 'CLOSED', outcome: 'unknown' });
  await holding.untilHeld(1);
  await Promise.all([client.close(), sent]);
  holding.release();
  t.equal(await other.lock('l').tryAcquire(), null);
});

t.test('a close sends the releases in an unsent batch, and nothing else of it', async (t) => {
  const { client, other } = await open(t);
  const held = await client.lock('l').acquire();
  const pop = () => t.rejects(client.stack('s').pop(), REFUSED);
  await Promise.all([pop(), pop(), held.release(), pop(), client.close()]);
  t.strictSame([await other.stack('s').size(), (await other.lock('l').state()).holders], [4, []]);
});

t.test('a loop that retries until the node has closed does not block the close', async (t) => {
  const { holding, client } = await open(t);
  const state = { isClosed: false };
  void holding.real.close().then(() => (state.isClosed = true));
  for (let tries = 0; !state.isClosed && tries < 200_000; tries++)
    await client
      .stack('s')
      .pop()
      .catch(() => undefined);
  t.ok(state.isClosed);
});

t.test('a leader task is aborted before its client is closed', async (t) => {
  const { holding, client } = await open(t);
  const errors: unknown[] = [];
  holding.real.whileLeader(() => client.stack('empty').pop({ waitMs: 60_000 }), {
    onError: (error) => errors.push(error),
  });
  await until('the task', () => holding.real.metrics().takers === 1);
  holding.hold();
  const sent = client.stack('s').pop();
  await holding.untilHeld(1);
  const closed = holding.real.close();
  await setImmediate();
  holding.release();
  await closed;
  t.strictSame([errors, await sent], [[], 1]);
});

t.test('an abort ends a push immediately, and a pop only if its answer stays away', async (t) => {
  const { holding, client } = await open(t);
  const ABORTED = { code: 'ABORTED', outcome: 'unknown', cause: 'why' };
  for (const isAnswered of [true, false]) {
    const stopping = new AbortController();
    const { signal } = stopping;
    holding.hold();
    const [pop, push] = [client.stack('s').pop({ signal }), client.stack('other').push(1, { signal })];
    await holding.untilHeld(2);
    stopping.abort('why');
    await t.rejects(push, ABORTED);
    if (isAnswered) {
      holding.release();
      t.equal(await pop, 1);
    } else await t.rejects(pop, ABORTED);
  }
});

t.test('each waiting pop of a batch asks for its answer until its own wait ends or is aborted', async (t) => {
  const { holding, client } = await open(t, 500);
  const stopping = new AbortController();
  holding.hold();
  const patient = [1, 2].map(() => client.stack('s').pop({ waitMs: 600_000 }));
  const others = [{ waitMs: 100 }, { waitMs: 600_000, signal: stopping.signal }].map((options) =>
    t.rejects(client.stack('s').pop(options), { code: 'TIMEOUT', outcome: 'unknown' }),
  );
  await holding.untilHeld(4);
  stopping.abort();
  await Promise.all(others);
  holding.release();
  t.strictSame(await Promise.all(patient), [1, 2]);
  t.equal(client.outstanding, 0);
});

for (const code of ['ABORTED', 'CLOSED'])
  t.test(`a pop that finds no leader is not resent once it is ${code}`, async (t) => {
    const { holding, client } = await open(t);
    const submitted = t.capture(holding.real, 'submit');
    const stopping = new AbortController();
    const pop = client.stack('s').pop({ signal: stopping.signal });
    const [frames, start, , sink] = await until('the pop', () => submitted.args()[0]);
    if (code === 'ABORTED') stopping.abort();
    else void client.close();
    encodeErrorResponse(sink.out, frameRequestId(frames, start), Status.noLeader, 'NO_LEADER', 'no leader');
    sink.flush();
    await t.rejects(pop, { code, outcome: 'not_applied' });
  });

t.test('a producer that awaits whenWritable does not block the close', async (t) => {
  const { holding, client } = await open(t);
  holding.hold();
  const sent = client.stack('s').pop();
  await holding.untilHeld(1);
  const closed = client.close();
  let rounds = 0;
  let failure: unknown;
  for (; failure === undefined && rounds < 20_000; rounds++) {
    await client.whenWritable();
    client
      .stack('s')
      .push(rounds)
      .catch((error: unknown) => (failure = error));
  }
  t.match(failure, REFUSED);
  t.ok(rounds <= 2);
  holding.release();
  await Promise.all([sent, closed]);
});

t.test('a producer that ignores its errors does not block the event loop after the close', async (t) => {
  const { client } = await open(t);
  await client.close();
  const state = { hasTurned: false };
  void setImmediate().then(() => (state.hasTurned = true));
  for (let rounds = 0; !state.hasTurned && rounds < 20_000; rounds++) await client.whenWritable();
  t.ok(state.hasTurned);
});

/** Pops 400 kB in `count` values over a link of 50 kB/s, and closes the client as soon as the pops have been sent. */
async function closeOnSlowLink(
  count: number,
  during: (simulation: SimulatedCluster) => void = () => undefined,
) {
  const simulation = new SimulatedCluster({ nodes: 1, machine: stacksOnly });
  const client = simulation.client({ timeoutMs: 60_000 });
  const pushed = client.stack('s').pushMany(Array<string>(count).fill('v'.repeat(400_000 / count)));
  await simulation.run(3000);
  await pushed;
  simulation.network.faults.add({ affects: (from) => from === 1, bytesPerMs: 50 });
  const outcomes = Array.from({ length: count }, () =>
    client
      .stack('s')
      .pop()
      .then(
        () => 'value',
        (error: unknown) => (error as CordwoodError).outcome,
      ),
  );
  await simulation.run(100);
  const state = { isClosed: false };
  void client.finish(new CordwoodError('CLOSED', 'closed'), 2000)!.then(() => (state.isClosed = true));
  await simulation.run(3000);
  during(simulation);
  const sinceMs = simulation.events.nowMs;
  await simulation.until('the close', () => state.isClosed, 60_000);
  return { outcomes: [...new Set(await Promise.all(outcomes))], tookMs: simulation.events.nowMs - sinceMs };
}

for (const count of [1, 4, 400])
  t.test(`a close waits for ${count} popped values that are still arriving`, async (t) => {
    t.strictSame((await closeOnSlowLink(count)).outcomes, ['value']);
  });

t.test('a close ends one grace period after the responses have stopped', async (t) => {
  const { outcomes, tookMs } = await closeOnSlowLink(400, (simulation) => {
    for (const pipe of simulation.network.pipes) pipe.silence();
  });
  t.strictSame(outcomes, ['value', 'unknown']);
  t.ok(tookMs <= 2200, `${tookMs} ms of virtual time`);
});
