// @shares-process
import t from '../../support/tap.ts';
import { unwatched } from '../../../lib/client/calls/command-watch.ts';
import { Client, type Transaction } from '../../../lib/client.ts';
import { startOneNode } from '../../support/cluster/one-node.ts';
import { until } from '../../support/until.ts';

const node = await startOneNode(t);
const client = Client.local(node);

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) found.push(item);
  return found;
}

const buy = (shop: string) => async (tx: Transaction) => {
  const left = await tx.map<number>(shop).get('apple');
  if (!left) throw new Error('Sold out.');
  tx.map(shop).put('apple', left - 1);
  tx.counter(shop).add();
  tx.queue(shop).push({ left });
  return left;
};

/** Runs `read` in a transaction, and `change` beside its first attempt. Resolves to the number of attempts. */
async function attemptsWith(
  read: (tx: Transaction) => Promise<unknown>,
  change: () => Promise<unknown>,
): Promise<number> {
  let attempts = 0;
  await client.transaction(async (tx) => {
    await read(tx);
    if (attempts++ === 0) await unwatched(change);
    tx.counter('attempts').add();
  });
  return attempts;
}

t.test('a hundred callers on one key all finish, in one client and in a hundred', async (t) => {
  for (const clients of [1, 100]) {
    const shop = `shop ${clients}`;
    await client.map(shop).put('apple', 90);
    const callers = Array.from({ length: clients }, () => Client.local(node));
    const ends = await Promise.all(
      Array.from({ length: 100 }, (_, i) => callers[i % clients]!.transaction(buy(shop)).catch(String)),
    );
    t.equal(new Set(ends).size, 91);
    t.equal(ends.filter((end) => end === 'Error: Sold out.').length, 10);
    t.strictSame([await client.counter(shop).get(), (await client.queue(shop).status())?.waiting], [90, 90]);
    await Promise.all(callers.map((caller) => caller.close()));
  }
});

t.test('additions and pushes alone never conflict', async (t) => {
  let runs = 0;
  const add = (tx: Transaction): void => {
    runs++;
    tx.counter('blind').add();
    tx.stack('blind').push(1);
    tx.queue('blind').push(1);
  };
  await Promise.all(Array.from({ length: 100 }, () => client.transaction(add)));
  t.strictSame(
    [runs, await client.counter('blind').get(), await client.stack('blind').size()],
    [100, 100, 100],
  );
});

t.test('a transaction sees its own changes, and nobody else does before it commits', async (t) => {
  await client.map('own').transact({ changes: ['a', 'c', '\uffff'].map((key) => ({ key, value: key })) });
  await client.stack('own').pushMany([1, 'x'.repeat(10_000), 3]);
  await client.counter('own').add(5);
  await client.transaction(async (tx) => {
    const [map, stack, counter, queue] = [tx.map('own'), tx.stack('own'), tx.counter('own'), tx.queue('own')];
    const value = { n: 1 };
    map.put('b', value);
    value.n = 2;
    map.put('😀', 0);
    map.put('a', 'new');
    map.delete('c');
    t.strictSame([await tx.map('own').get('b'), await map.get('c')], [{ n: 1 }, undefined]);
    t.strictSame(
      (await all(map.list())).map(({ key }) => key),
      ['a', 'b', '\uffff', '😀'],
    );
    t.strictSame([await map.count('b'), (await all(map.list('', { after: 'b' }))).length], [1, 2]);
    stack.push(4);
    t.strictSame(await Promise.all([stack.pop(), stack.pop(), stack.top(), stack.size()]), [
      4,
      3,
      'x'.repeat(10_000),
      2,
    ]);
    await stack.pop();
    stack.push(9);
    counter.add(2);
    queue.push('job');
    t.strictSame([await counter.get(), await queue.size()], [7, 1]);
    counter.delete();
    counter.add(1);
    t.strictSame(
      [await counter.get(), await client.counter('own').get(), await client.map('own').get('a')],
      [1, 5, 'a'],
    );
  });
  t.strictSame([await client.stack('own').popMany(9), await client.counter('own').get()], [[9, 1], 1]);
  t.strictSame(
    (await all(client.map('own').list())).map(({ value }) => value),
    ['new', { n: 1 }, '\uffff', 0],
  );
});

t.test('a transaction runs again if what it has read has changed, and only then', async (t) => {
  const map = client.map('range');
  await map.transact({ changes: Array.from({ length: 200 }, (_, i) => ({ key: `k${100 + i}`, value: i })) });
  const list = (tx: Transaction) => all(tx.map('range').list('k'));
  const first = (tx: Transaction) => tx.map('range').list('k').next();
  t.equal(await attemptsWith(list, () => map.put('k250x', 0)), 2, 'a new key');
  t.equal(await attemptsWith(list, () => map.put('kz', 0)), 2, 'a new last key');
  t.equal(await attemptsWith(list, () => map.delete('k131')), 2, 'the last key of a page');
  t.equal(await attemptsWith(list, () => map.put('l', 0)), 1, 'a key outside');
  t.equal(await attemptsWith(first, () => map.put('k101', 0)), 1, 'a key that the loop has not reached');
  t.equal(await attemptsWith(first, () => map.put('k0', 0)), 2, 'a key that it has passed');
  t.equal(
    await attemptsWith(
      (tx) => tx.map('range').get('none'),
      () => map.put('none', 0),
    ),
    2,
  );
  t.equal(
    await attemptsWith(
      (tx) => tx.counter('range').get(),
      () => client.counter('range').add(),
    ),
    2,
  );
  t.equal(
    await attemptsWith(
      (tx) => tx.stack('range').top(),
      () => client.stack('range').push(1),
    ),
    2,
  );
  t.equal(
    await attemptsWith(
      (tx) => tx.stack('range').top(),
      () => client.stack('range').push(2),
    ),
    2,
  );
  t.equal(
    await attemptsWith(
      (tx) => tx.queue('range').size(),
      () => client.queue('range').push(1),
    ),
    2,
  );
});

t.test('a change that is refused leaves all others undone', async (t) => {
  await client.queue('full').set({ maxJobs: 1 });
  await client.counter('full').add(Number.MAX_SAFE_INTEGER - 1);
  const twice = (change: () => void): void => [0, 1].forEach(change);
  const cases: [(tx: Transaction) => void, code: string, RegExp][] = [
    [
      (tx) => twice(() => tx.queue('full').push(1)),
      'LIMIT',
      /queues.push "full": the queue has reached its limit/,
    ],
    [(tx) => twice(() => tx.counter('full').add()), 'LIMIT', /counters.add "full"/],
    [(tx) => tx.map('').put('a', 1), 'BAD_COMMAND', /maps.put "" "a"/],
    [(tx) => tx.requireLock({ name: 'none', token: 1 }), 'CONFLICT', /not held with the fencing token 1/],
  ];
  for (const [change, code, message] of cases) {
    const work = (tx: Transaction): void => {
      tx.map('undone').put('a', 1);
      change(tx);
    };
    await t.rejects(client.transaction(work), { code, message, outcome: 'not_applied' });
  }
  t.strictSame([await client.map('undone').count(), (await client.queue('full').status())?.waiting], [0, 0]);
});

t.test('a fencing token is required for as long as the lock is held', async (t) => {
  const held = await client.lock('fence').acquire();
  const work = (tx: Transaction): void => {
    tx.requireLock(held);
    tx.counter('fenced').add();
  };
  await client.transaction(work);
  await held.release();
  await t.rejects(client.transaction(work), { code: 'CONFLICT' });
  t.equal(await client.counter('fenced').get(), 1);
});

t.test('a job that is acknowledged in a transaction has its effects once', async (t) => {
  const queue = client.queue<number>('steps');
  await queue.push(1);
  const first = (await queue.take())!;
  await first.giveBack();
  const second = (await queue.take())!;
  const step = (job: typeof first) => (tx: Transaction) => {
    tx.counter('steps').add();
    tx.ack(job, job.value);
    if (job.value < 3) tx.queue('steps').push(job.value + 1);
  };
  await t.rejects(client.transaction(step(first)), { code: 'CONFLICT' });
  await client.transaction(step(second));
  await t.rejects(client.transaction(step(second)), { code: 'NOT_FOUND' });
  t.equal(await queue.result(second.id), 1);

  const stop = new AbortController();
  const errors: unknown[] = [];
  const working = queue.work((job) => client.transaction(step(job)), {
    signal: stop.signal,
    onError: (error) => errors.push(error),
  });
  await until('the last step', async () => (await client.counter('steps').get()) === 3);
  stop.abort();
  await working;
  t.strictSame(errors, []);
  t.match(await queue.status(), { waiting: 0, taken: 0, failed: 0 });
});

t.test('a repeat with the key gets the first result, even if the function would throw now', async (t) => {
  const options = { idempotencyKey: 'order-1' };
  await t.rejects(
    client.transaction(buy('keyed'), options),
    { message: 'Sold out.' },
    'a failure is not remembered',
  );
  await client.map('keyed').put('apple', 2);
  t.equal(await client.transaction(buy('keyed'), options), 2);
  t.equal(await client.transaction(buy('keyed'), options), 2);
  t.equal(await client.transaction(buy('keyed')), 1);
  t.equal(await client.transaction(buy('keyed'), options), 2);
  t.equal(await client.counter('keyed').get(), 2);
  await t.rejects(client.stack('keyed').push(1, options), { code: 'KEY_REUSED' });
});

t.test('past a limit, the error is clear and nothing has changed', async (t) => {
  const cases: [(tx: Transaction) => unknown, code: string, options?: object][] = [
    [(tx) => Array.from({ length: 10_000 }, () => tx.counter('limits').add()), 'LIMIT'],
    [(tx) => tx.map('limits').put('large', 'x'.repeat(4 << 20)), 'TOO_LARGE'],
    [() => new Promise(() => {}), 'TIMEOUT', { timeoutMs: 20 }],
    [() => 0, 'ABORTED', { signal: AbortSignal.abort() }],
    [
      (tx) =>
        tx
          .counter('rival')
          .get()
          .then(() => client.counter('rival').add(1, { independent: true })),
      'CONFLICT',
      { maxAttempts: 3 },
    ],
    [() => 'x'.repeat(70_000), 'BAD_OPTION', { idempotencyKey: 'large' }],
    [() => 0, 'BAD_OPTION', { maxTries: 3 }],
  ];
  for (const [more, code, options] of cases) {
    const work = (tx: Transaction): unknown => {
      tx.map('limits').put('a', 1);
      return more(tx);
    };
    await t.rejects(client.transaction(work, options), { code, outcome: 'not_applied' });
  }
  t.strictSame([await client.map('limits').count(), await client.counter('rival').get()], [0, 3]);
  const late = await client.transaction((tx) => tx.map('limits'));
  t.throws(() => late.put('a', 1), { code: 'CLOSED' });
});
