// @shares-process
import t, { type Test } from '../support/tap.ts';
import { Client, Status } from '../../lib/client.ts';
import { Kind } from '../../protocol/constants.ts';
import { FakeCluster, type FakeLink, type Frame } from './support/fake-cluster.ts';
import { ClockedClient } from './support/fake-requests.ts';
import { expectWarnings } from '../support/expect-warnings.ts';
import { PATIENCE_MS } from '../support/until.ts';

expectWarnings(t, 'CORDWOOD_CALLS_DROPPED');

interface Setup {
  cluster: FakeCluster;
  client: Client;
  /** Commands the node has taken and not answered. */
  held: { frame: Frame; link: FakeLink }[];
  hold: () => void;
}

/** A client with an open session, and a node that holds commands back when asked to. */
async function setUp(t: Test, options: object = {}): Promise<Setup> {
  const cluster = await FakeCluster.start();
  // After a stall, the client would send the held commands again.
  const client = await Client.connect({ addresses: cluster.addresses, stallMs: PATIENCE_MS, ...options });
  t.teardown(async () => {
    await client.close();
    await cluster.close();
  });
  await client.stack('warm').push(0);
  cluster.applied.length = 0;
  const held: Setup['held'] = [];
  const hold = (): void => cluster.node(1).interceptCommands((frame, link) => held.push({ frame, link }));
  return { cluster, client, held, hold };
}

t.test('a timeout after sending is unknown, and the late answer affects no other call', async (t) => {
  const { cluster, client, held, hold } = await setUp(t);
  hold();
  await t.rejects(client.stack('a').push(1, { timeoutMs: 30 }), { code: 'TIMEOUT', outcome: 'unknown' });
  await cluster.node(1).until(() => held.length > 0);
  cluster.node(1).onFrame = (frame, link) => link.answer(frame);
  const next = client.stack('a').push(2);
  for (const { frame, link } of held) link.answer(frame);
  t.equal(typeof (await next), 'number');
});

t.test('late answers do not settle later calls, even in the same slots of the ring', async (t) => {
  const { cluster, client, held, hold } = await setUp(t);
  hold();
  const given = Array.from({ length: 100 }, (_, i) => client.stack('late').push(i, { timeoutMs: 30 }));
  for (const result of await Promise.allSettled(given)) t.equal(result.status, 'rejected');
  await cluster.node(1).until(() => held.length === given.length);
  const last: typeof held = [];
  cluster.node(1).interceptCommands((frame, link) => last.push({ frame, link }));
  const later = Array.from({ length: 100 }, (_, i) => client.stack('next').push(i));
  await cluster.node(1).until(() => last.length === later.length);
  for (const [i, { frame, link }] of last.entries()) {
    link.answer(held[i]!.frame);
    link.answer(frame);
  }
  t.strictSame(
    await Promise.all(later),
    later.map((_, i) => i + 1),
  );
});

t.test('a number that was given up does not block the window, and its late copy does not run', async (t) => {
  const { cluster, client, held, hold } = await setUp(t);
  hold();
  await t.rejects(client.stack('a').push('given up', { timeoutMs: 30 }), {
    code: 'TIMEOUT',
    outcome: 'unknown',
  });
  await cluster.node(1).until(() => held.length > 0);
  cluster.node(1).onFrame = (frame, link) => link.answer(frame);
  t.equal(await client.stack('a').push('next'), 1);
  const [last] = cluster.node(1).seen(Kind.command).slice(-1);
  t.equal(last!.window, 0, 'nothing below it is waited for');
  t.equal(cluster.execute(held[0]!.frame).status, Status.alreadyAcked);
  t.equal(cluster.applied.length, 1);
});

t.test('a read that timed out was not applied, whatever happened', async (t) => {
  const { cluster, client } = await setUp(t);
  cluster.node(1).onFrame = () => {};
  await t.rejects(client.stack('warm').top({ timeoutMs: 30 }), { code: 'TIMEOUT', outcome: 'not_applied' });
});

t.test('a command that was never sent was not applied', async (t) => {
  const { cluster, client } = await setUp(t);
  const lost = new Promise<void>((resolve) => client.on('disconnect', () => resolve()));
  await Promise.all([lost, cluster.node(1).stop()]);
  await t.rejects(client.stack('a').push(1, { timeoutMs: 30 }), { code: 'TIMEOUT', outcome: 'not_applied' });
  const controller = new AbortController();
  const pushing = client.stack('a').push(1, { signal: controller.signal });
  controller.abort();
  await t.rejects(pushing, { code: 'ABORTED', outcome: 'not_applied' });
});

t.test('aborts', async (t) => {
  const { client, held, hold, cluster } = await setUp(t);
  const reason = new Error('changed my mind');
  await t.rejects(client.stack('a').push(1, { signal: AbortSignal.abort(reason) }), {
    code: 'ABORTED',
    outcome: 'not_applied',
    cause: reason,
  });
  hold();
  const controller = new AbortController();
  const { signal } = controller;
  const inTime = client.stack('a').push(1, { signal });
  await cluster.node(1).until(() => held.length === 1);
  const waiting = Array.from({ length: 100 }, () => client.stack('a').push(1, { signal }));
  controller.abort(reason);
  await t.rejects(inTime, { code: 'ABORTED', outcome: 'unknown', cause: reason });
  for (const call of waiting) await t.rejects(call, { code: 'ABORTED', outcome: 'not_applied' });
  t.equal(client.outstanding, 0);
});

t.test('a signal keeps no listener for calls that have ended', async (t) => {
  const { client } = await setUp(t);
  const { signal } = new AbortController();
  let listeners = 0;
  const add = signal.addEventListener.bind(signal);
  const remove = signal.removeEventListener.bind(signal);
  signal.addEventListener = (...args: Parameters<typeof add>) => {
    listeners++;
    add(...args);
  };
  signal.removeEventListener = (...args: Parameters<typeof remove>) => {
    listeners--;
    remove(...args);
  };
  const calls = Array.from({ length: 1000 }, () => client.stack('a').push(1, { signal }));
  t.equal(listeners, 1, 'one listener for all calls');
  await Promise.all(calls);
  t.equal(listeners, 0);
});

t.test('a command that was lost and then refused until its deadline has an unknown outcome', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await ClockedClient.of(cluster);
  let first = true;
  cluster.node(1).onFrame = (frame, link) => {
    if (frame.kind !== Kind.command) link.answer(frame);
    else if (first) {
      first = false;
      cluster.execute(frame);
      link.drop();
    } else link.respond(frame.requestId, Status.noLeader);
  };
  const pushing = client.stack('a').push(1, { timeoutMs: 80 });
  await cluster.node(1).until(() => cluster.node(1).seen(Kind.command).length > 1);
  await Promise.all([t.rejects(pushing, { code: 'TIMEOUT', outcome: 'unknown' }), client.pass(120)]);
  t.equal(cluster.applied.length, 1);
});

t.test('a command that was answered with "unknown" and then rejected has an unknown outcome', async (t) => {
  const { cluster, client } = await setUp(t);
  const statuses = [Status.unknown, Status.tooLarge];
  cluster.node(1).interceptCommands((frame, link) => link.respond(frame.requestId, statuses.shift()!));
  await t.rejects(client.stack('a').push(1), { code: 'TOO_LARGE', outcome: 'unknown' });
});

t.test('a command whose answer was deleted may have run', async (t) => {
  const { cluster, client } = await setUp(t);
  cluster.node(1).onFrame = (frame, link) => link.respond(frame.requestId, Status.alreadyAcked);
  await t.rejects(client.stack('a').push(1), { code: 'SESSION_EXPIRED', outcome: 'unknown' });
});

t.test('a command whose answer cannot be read has run', async (t) => {
  const { cluster, client } = await setUp(t);
  cluster.node(1).onFrame = (frame, link) => link.respond(frame.requestId, Status.ok, Uint8Array.of(0xc1));
  await t.rejects(client.stack('a').push(1), { code: 'PROTOCOL_ERROR', outcome: 'unknown' });
  await t.rejects(client.stack('a').size(), { code: 'PROTOCOL_ERROR', outcome: 'not_applied' });
});

t.test('an unknown status proves nothing about the outcome', async (t) => {
  const { cluster, client } = await setUp(t, { session: false });
  cluster.node(1).onFrame = (frame, link) => link.respond(frame.requestId, 200);
  await t.rejects(client.stack('a').push(1), { code: 'OUTCOME_UNKNOWN', outcome: 'unknown' });
});

t.test('after close, sent commands are unknown, others not applied, and it can be repeated', async (t) => {
  const { cluster, client, held, hold } = await setUp(t, { maxOutstanding: 1 });
  hold();
  const sent = client.stack('a').push(1);
  const notSent = client.stack('a').push(2);
  await cluster.node(1).until(() => held.length === 1);
  const read = client.stack('a').size();
  await Promise.all([
    t.rejects(sent, { code: 'CLOSED', outcome: 'unknown' }),
    t.rejects(notSent, { code: 'CLOSED', outcome: 'not_applied' }),
    t.rejects(read, { code: 'CLOSED', outcome: 'not_applied' }),
    client.close(),
    client.close(),
  ]);
  await t.rejects(client.stack('a').push(3), { code: 'CLOSED', outcome: 'not_applied' });
  await cluster.node(1).until(() => cluster.node(1).links.size === 0);
  t.equal(cluster.node(1).seen(Kind.closeSession).length, 1, 'the session was ended');
});

t.test('drain waits only for earlier calls', async (t) => {
  const { cluster, client, held, hold } = await setUp(t);
  hold();
  const calls = [client.stack('a').push(1), client.stack('a').push(2)];
  await cluster.node(1).until(() => held.length === 2);
  let drained = false;
  const draining = client.drain().then(() => (drained = true));
  const later = client.stack('a').push(3);
  await cluster.node(1).until(() => held.length === 3);
  held[0]!.link.answer(held[0]!.frame);
  await calls[0];
  t.notOk(drained);
  held[1]!.link.answer(held[1]!.frame);
  await draining;
  t.equal(client.outstanding, 1);
  held[2]!.link.answer(held[2]!.frame);
  await later;
  await client.drain();
});

t.test('the stack of an error leads to the caller', async (t) => {
  const { client, hold } = await setUp(t);
  const stackOf = async (call: () => Promise<unknown>): Promise<string | undefined> => {
    try {
      await call();
    } catch (error) {
      return (error as Error).stack;
    }
    return undefined;
  };
  t.match(
    await stackOf(() => client.stack('none').pop()),
    /^CordwoodError: stack "none" does not exist\n[^]*at async stackOf /,
  );
  t.match(await stackOf(() => Promise.all([client.stack('none').pop()])), /at async stackOf /);
  const unreachable = { addresses: ['127.0.0.1:1'], connectTimeoutMs: 20 };
  t.match(await stackOf(() => Client.connect(unreachable)), /at async stackOf /);
  hold();
  t.match(await stackOf(() => client.stack('a').push(1, { timeoutMs: 20 })), /at async stackOf /);
});

t.test('after drain, every caller has its result', async (t) => {
  const { client } = await setUp(t);
  let told = 0;
  for (let i = 0; i < 10; i++)
    client
      .stack('a')
      .push(i)
      .then(() => told++, t.error);
  await client.drain();
  t.equal(told, 10);
  for (let i = 0; i < 10; i++)
    client
      .stack('none')
      .pop()
      .catch(() => told++);
  await client.drain();
  t.equal(told, 20);
  const controller = new AbortController();
  client
    .stack('a')
    .push(1, { signal: controller.signal })
    .catch(() => told++);
  controller.abort();
  await client.drain();
  t.equal(told, 21);
});

t.test('a thousand timeouts end at the same time', async (t) => {
  const { client, hold } = await setUp(t);
  hold();
  const calls = Array.from({ length: 1000 }, (_, i) =>
    client.stack('a').push(i, { timeoutMs: 20 + (i % 50) }),
  );
  const results = await Promise.allSettled(calls);
  t.ok(results.every(({ status }) => status === 'rejected'));
  t.equal(client.outstanding, 0);
});

t.test('the timeout of a call starts when it is made, even in a long turn', async (t) => {
  await using client = new ClockedClient({ timeoutMs: 300 });
  await client.stack('a').push(0);
  client.requests.delayMs = 60;
  client
    .stack('a')
    .push(1)
    .catch(() => {});
  // The program works for 400 ms before it continues.
  client.runtime.advance(400);
  const given = client.stack('a').push(2, { timeoutMs: 300 });
  const calls = [given, ...Array.from({ length: 128 }, (_, i) => client.stack('a').push(i))];
  for (const call of calls) call.catch(() => {});
  await client.pass(200);
  t.equal(typeof (await given), 'number');
  for (const call of calls.slice(-64)) t.equal(typeof (await call), 'number');
});
