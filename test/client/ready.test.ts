// @shares-process
import { getEventListeners } from 'node:events';
import t from '../support/tap.ts';
import { Client } from '../../lib/client.ts';
import { Kind } from '../../protocol/constants.ts';
import { FakeCluster } from './support/fake-cluster.ts';
import { ClockedClient } from './support/fake-requests.ts';
import { expectWarnings } from '../support/expect-warnings.ts';

expectWarnings(t, 'CORDWOOD_CALLS_DROPPED');

t.test('a producer that waits for room stops when its signal aborts, even if there is room', async (t) => {
  await using client = new ClockedClient();
  const reason = new Error('enough');
  await t.rejects(client.whenWritable(AbortSignal.abort(reason)), reason);
});

t.test('many callers that wait for room with one signal add one listener to it', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  cluster.node(1).onFrame = () => {};
  await using client = await Client.connect({ addresses: cluster.addresses, maxOutstanding: 1 });
  client
    .stack('a')
    .push(1)
    .catch(() => {});
  const controller = new AbortController();
  const { signal } = controller;
  const waiting = Array.from({ length: 20 }, () => client.whenWritable(signal));
  t.equal(getEventListeners(signal, 'abort').length, 1);
  const reason = new Error('enough');
  controller.abort(reason);
  for (const wait of waiting) await t.rejects(wait, reason);
  t.equal(getEventListeners(signal, 'abort').length, 0);
});

t.test('many clients that wait for one signal add one listener to it', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  cluster.node(1).onFrame = () => {};
  const controller = new AbortController();
  const { signal } = controller;
  const listeners = (): number => getEventListeners(signal, 'abort').length;
  const options = { addresses: cluster.addresses, maxOutstanding: 1, signal };
  const connecting = Array.from({ length: 12 }, () => Client.connect(options));
  t.equal(listeners(), 1, 'while they connect');
  const clients = await Promise.all(connecting);
  t.teardown(() => Promise.all(clients.map((client) => client.close())));
  t.equal(listeners(), 0);

  for (const client of clients)
    client
      .stack('a')
      .push(1)
      .catch(() => {});
  const calls = clients.map((client) => client.stack('a').size({ signal }));
  const waits = clients.map((client) => client.whenWritable(signal));
  t.equal(listeners(), 1, 'with calls, and for room');
  const reason = new Error('enough');
  controller.abort(reason);
  await Promise.all([
    ...calls.map((call) => t.rejects(call, { code: 'ABORTED', cause: reason })),
    ...waits.map((wait) => t.rejects(wait, reason)),
  ]);
  t.equal(listeners(), 0);
});

t.test('an unanswered keep-alive does not make a client look full', async (t) => {
  await using client = new ClockedClient({ sessionTtlMs: 30_000 });
  await client.stack('a').push(1);
  client.requests.answers = () => false;
  await client.pass(11_000);
  t.ok(client.requests.frames.some(({ kind }) => kind === Kind.keepAlive));
  t.equal(client.outstanding, 0);
  t.notOk(client.saturated);
  await client.whenWritable();
});

t.test('callers that wait for room are not refused, however many there are', async (t) => {
  const cluster = await FakeCluster.start();
  t.teardown(() => cluster.close());
  await using client = await Client.connect({ addresses: cluster.addresses, maxQueuedBytes: 100_000 });
  const value = new Uint8Array(5000);
  const produce = async (): Promise<void> => {
    for (let i = 0; i < 3; i++) {
      await client.whenWritable();
      await client.stack('a').push(value);
    }
  };
  await Promise.all(Array.from({ length: 100 }, produce));
  t.equal(await client.stack('a').size(), 300);
});
