// Which writes inside a transaction's function are refused, and which are not the function's own.
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import t from '../../support/tap.ts';
import { Client } from '../../../lib/client.ts';
import { TICK_MS } from '../../../lib/client/calls/running-clock.ts';
import { serveOneNode } from '../../server/support/serve-one-node.ts';
import { until } from '../../support/until.ts';

const { node, port } = await serveOneNode(t);
const [client, rival] = [Client.local(node), Client.local(node)];
const REFUSED = { code: 'UNSUPPORTED', outcome: 'not_applied' };
const INDEPENDENT = { independent: true };

/** Runs `inside` in a transaction that loses its first attempt. */
function runTwice(inside: () => unknown, through: Client = client): Promise<number> {
  let attempts = 0;
  return through.transaction(async (tx) => {
    await tx.counter('contended').get();
    await inside();
    if (++attempts === 1) await rival.counter('contended').add(1);
    tx.counter('commits').add(1);
    return attempts;
  });
}

t.test('a write through the client is refused in the first attempt, and shows the tx form', async (t) => {
  await client.queue('taken').push(1);
  const job = (await client.queue('taken').take())!;
  const writes: readonly (readonly [() => Promise<unknown>, string])[] = [
    [() => client.queue('payouts').push(1), 'tx.queue("payouts").push(…)'],
    [() => client.map('m').put('k', 1), 'tx.map("m").put(…)'],
    [() => client.counter('c').add(1, { independent: false }), 'tx.counter("c").add(…)'],
    [() => client.stack('s').pushMany([1, 2]), 'tx.stack("s").push(…)'],
    [() => job.ack(), 'tx.ack(job)'],
    [() => client.topic('news', { durable: false }).publish(1), 'independent: true'],
    [() => client.workflow('flow').start(1), 'tx.workflow'],
    [() => client.transaction((tx) => tx.map('m').put('k', 1)), 'Pass tx'],
    [() => rival.transaction(() => client.map('m').put('k', 1)), 'tx.map("m")'],
  ];
  for (const [write, message] of writes) {
    // A function that catches the error would otherwise commit without the write.
    await t.rejects(
      runTwice(() => t.rejects(write(), { ...REFUSED, message })),
      { ...REFUSED, message },
    );
  }
  const counts = ['commits', 'c'].map((name) => client.counter(name).get());
  t.strictSame(await Promise.all([...counts, client.map('m').count(), client.stack('s').exists()]), [
    0,
    0,
    0,
    false,
  ]);
  await job.ack();
});

t.test('a write with a key runs once, and an independent one in each attempt', async (t) => {
  const flow = client.workflow('allowed');
  await client.stack('pile').pushMany([1, 2, 3]);
  const writes = async (): Promise<void> => {
    await client.counter('keyed').add(1, { idempotencyKey: 'once' });
    await client.counter('independent').add(1, INDEPENDENT);
    await client.stack('many').pushMany([1, 2], INDEPENDENT);
    await client.stack('pile').pop({ waitMs: 1000, ...INDEPENDENT });
    await client.transaction((tx) => tx.counter('independent').add(10), INDEPENDENT);
    await client.cache('set', { ttlMs: 60_000, maxBytes: 10_000 }).set('k', 1, { idempotencyKey: 'set' });
    await client.rateLimiter('exact', { limit: 5, perMs: 60_000 }).take('k', INDEPENDENT);
    await flow.start(1, { id: 'run', idempotencyKey: 'start' });
    await flow.send('run', 'event', 1, { idempotencyKey: 'event' });
  };
  t.equal(await runTwice(writes), 2);
  const sizes = ['many', 'pile'].map((name) => client.stack(name).size());
  const counts = ['keyed', 'independent'].map((name) => client.counter(name).get());
  t.strictSame(await Promise.all([...counts, ...sizes]), [1, 22, 4, 1]);
  await t.rejects(client.counter('c').add(1, { independent: 1 as never }), { code: 'BAD_OPTION' });
});

t.test('a callback that outlives the function may write', async (t) => {
  const later: Promise<unknown>[] = [];
  await client.transaction(() => {
    later.push(nextTurn().then(() => client.counter('later').add(1)));
    later.push(sleep(20).then(() => client.transaction((tx) => tx.counter('later').add(1))));
  });
  // The callbacks are told apart from a function that is running.
  await client.transaction(() => Promise.all(later));
  t.equal(await client.counter('later').get(), 2);
});

t.test('the background work of the library continues inside a function', async (t) => {
  const limiter = client.rateLimiter('synced', { limit: 5, perMs: 60_000, syncMs: 10 });
  const [queue, stack] = [client.queue('background'), client.stack('background')];
  await Promise.all([queue.pushMany([1, 2]), stack.push(1)]);
  const job = (await queue.take())!;
  let handled = 0;
  await client.transaction(async (tx) => {
    t.equal(await client.cache('fetched', { ttlMs: 60_000, maxBytes: 10_000 }).fetch('k', () => 7), 7);
    await limiter.take('k');
    await until('the hit is merged', async () => (await rival.counter('limit:synced/k').get()) === 1);
    await client.lock('inner').run(() => undefined);
    await job.progress(50);
    job.log('a line');
    tx.ack(job);
    const stop = new AbortController();
    const workers = [queue, stack].map((source) => source.work(() => ++handled, { signal: stop.signal }));
    await until('the workers have run', () => handled === 2);
    stop.abort();
    await Promise.all(workers);
  });
  t.strictSame([await client.cache('fetched', { ttlMs: 1 }).get('k'), (await queue.status())?.taken], [7, 0]);
});

t.test("another caller's ack is not refused when the function's read sends it off", async (t) => {
  await client.queue('q').push(1);
  const job = (await client.queue('q').take())!;
  const { promise: mayAck, resolve: letAck } = Promise.withResolvers<null>();
  const acked = mayAck.then(() => job.ack());
  await client.transaction(async () => {
    letAck(null);
    await mayAck;
    await client.counter('other').get();
  });
  await acked;
  t.equal((await client.queue('q').status())?.taken, 0);
});

t.test(
  "nor are the writes of the listeners of a connection that the function's read has opened",
  async (t) => {
    const sockets: Socket[] = [];
    const proxy = createServer((near) => {
      const far = connect(port, '127.0.0.1');
      for (const socket of [near, far]) sockets.push(socket.on('error', () => undefined));
      near.pipe(far).pipe(near);
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => {
      for (const socket of sockets) socket.destroy();
      proxy.close();
    });
    const addresses = [`127.0.0.1:${(proxy.address() as AddressInfo).port}`];
    await using remote = await Client.connect({ addresses, preferLeader: false, stallMs: 200 });
    let added: Promise<number> | undefined;
    remote.on('connect', () => void (added ??= remote.counter('connects').add(1)));
    await remote.transaction(async () => {
      // An idle client stops its timer. The read starts it again, and the timer replaces the silent connection.
      await sleep(4 * TICK_MS);
      for (const socket of sockets) socket.unpipe();
      await remote.counter('other').get();
      await until('the listener has written', () => added !== undefined);
    });
    t.equal(await added, 1);
  },
);
