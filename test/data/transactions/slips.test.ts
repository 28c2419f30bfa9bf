import { setImmediate } from 'node:timers/promises';
import t from '../../support/tap.ts';
import { Client, type Transaction } from '../../../lib/client.ts';
import { startOneNode } from '../../support/cluster/one-node.ts';

const node = await startOneNode(t);
const [client, other] = [Client.local(node), Client.local(node)];
const warnings: string[] = [];
process.removeAllListeners('warning').on('warning', ({ message }) => warnings.push(message));

t.test('a function that ends with reads under way commits nothing', async (t) => {
  await client.map('stock').put('apple', 5);
  const sell = async (tx: Transaction): Promise<void> =>
    tx.map('stock').put('apple', (await tx.map<number>('stock').get('apple'))! - 1);
  const reads: Record<string, (tx: Transaction) => Promise<unknown>> = {
    get: (tx) => tx.map('stock').get('apple'),
    list: (tx) => tx.map('stock').list().next(),
    counter: (tx) => tx.counter('stock').get(),
    stack: (tx) => tx.stack('stock').pop(),
    top: (tx) => tx.stack('stock').top(),
    queue: (tx) => tx.queue('stock').size(),
  };
  for (const [name, read] of Object.entries(reads))
    for (const isKnown of [false, true]) {
      let stray!: Promise<void>;
      const work = async (tx: Transaction): Promise<void> => {
        if (isKnown) await Promise.all([read(tx), tx.map('stock').get('apple')]);
        stray = read(tx).then(() => sell(tx));
        tx.map('orders').put('17', 'apple');
      };
      await t.rejects(
        client.transaction(work),
        { code: 'BAD_COMMAND', outcome: 'not_applied', message: /forEach/ },
        name,
      );
      await t.resolves(stray, 'no rejection is left unhandled');
    }
  t.strictSame([await client.map('orders').count(), await client.map('stock').get('apple')], [0, 5]);
});

t.test('a forgotten await is caught by the changes before it, or by those after it', async (t) => {
  const slips: ((tx: Transaction) => unknown)[] = [
    (tx) => tx.map('slip').put('left', Number(tx.map('stock').get('apple')) - 1),
    (tx) =>
      void tx
        .map('stock')
        .get('apple')
        .then((left) => tx.stack('slip').push(left)),
    (tx) => tx.stack('slip').push({ left: Number(tx.map('stock').get('apple')) }),
  ];
  for (const slip of slips) await t.rejects(client.transaction(slip), { code: 'BAD_COMMAND' });
  const apple = (tx: Transaction): never => tx.map('stock').get('apple') as never;
  await t.rejects(
    client.transaction((tx) => apple(tx) < 1 || tx.map('slip').put('order', 1)),
    { code: 'BAD_COMMAND' },
  );
  await t.rejects(
    client.transaction((tx) => tx.map('slip').put('user', { ...(apple(tx) as object), seen: true })),
    { code: 'BAD_OPTION' },
  );
  const unproven = (tx: Transaction): void => {
    tx.map('slip').put('order', 1);
    void tx
      .map('stock')
      .get('apple')
      .then(() => setImmediate());
  };
  await t.rejects(client.transaction(unproven), { code: 'BAD_COMMAND' });
  t.strictSame(
    [await client.map('slip').count(), await client.transaction((tx) => tx.stack('slip').size())],
    [0, 0],
  );
});

t.test('so is one whose answer the transaction knows already', async (t) => {
  type Step = (tx: Transaction) => unknown;
  const get: Step = (tx) => tx.map('stock').get('apple');
  const cases: Record<string, [before: Step, read: Step]> = {
    'read before': [get, get],
    'put before': [(tx) => tx.map('stock').put('apple', 1), get],
    counter: [(tx) => tx.counter('stock').get(), (tx) => tx.counter('stock').get()],
    stack: [(tx) => tx.stack('stock').push(1), (tx) => tx.stack('stock').top()],
    queue: [(tx) => tx.queue('stock').size(), (tx) => tx.queue('stock').size()],
  };
  for (const [name, [before, read]] of Object.entries(cases)) {
    const sum = async (tx: Transaction, awaits: boolean): Promise<void> => {
      await before(tx);
      let total = 0;
      const reads = [1, 2].map(async () => void (total += Number(await read(tx))));
      tx.map('slip').put('total', total);
      if (!awaits) return;
      await Promise.all(reads);
      throw new Error('came to its end');
    };
    await t.rejects(
      client.transaction(async (tx) => sum(tx, false)),
      { code: 'BAD_COMMAND' },
      name,
    );
    await t.rejects(
      client.transaction((tx) => sum(tx, true)),
      { message: 'came to its end' },
    );
  }
});

t.test('any pending read fails the transaction, and one that is awaited late does not', async (t) => {
  const apples = (tx: Transaction) => tx.map('stock').get('apple');
  const check = async (tx: Transaction): Promise<void> => {
    await apples(tx);
  };
  const slips: Record<string, (tx: Transaction) => unknown> = {
    'a check without await': (tx) => void check(tx),
    'a result': (tx) => ({ left: apples(tx) }),
    'the loser of a race': (tx) => Promise.race([apples(tx), Promise.resolve('cached')]),
  };
  for (const [name, slip] of Object.entries(slips)) {
    const work = (tx: Transaction): unknown => {
      tx.counter('pending').add();
      return slip(tx);
    };
    await t.rejects(client.transaction(work), { code: 'BAD_COMMAND', outcome: 'not_applied' }, name);
  }
  await client.transaction(async (tx) => {
    const reads = [apples(tx), tx.map('stock').count()];
    await Promise.race(reads);
    tx.counter('pending').add();
    await Promise.all(reads);
  });
  t.strictSame([await client.counter('pending').get(), warnings], [1, []]);
});

t.test('timeoutMs ends a function that never lets the event loop turn', async (t) => {
  const loops: ((tx: Transaction) => Promise<unknown>)[] = [
    (tx) => tx.map('loop').get('same'),
    (tx) => tx.map('loop').get('own'),
    (tx) => tx.map('loop').count(),
    (tx) => tx.counter('loop').get(),
    (tx) => tx.stack('loop').top(),
    (tx) => tx.queue('loop').size(),
  ];
  for (const read of loops) {
    let isOver = false;
    const work = async (tx: Transaction): Promise<void> => {
      tx.map('loop').put('own', 1);
      while (!isOver) await read(tx).catch(String);
    };
    await t.rejects(client.transaction(work, { timeoutMs: 20 }), { code: 'TIMEOUT', outcome: 'not_applied' });
    isOver = true;
  }
  const blocks = (tx: Transaction): void => {
    tx.map('loop').put('own', 1);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30);
  };
  await t.rejects(client.transaction(blocks, { timeoutMs: 20 }), { code: 'TIMEOUT' });
  t.equal(await client.map('loop').count(), 0);
});

t.test('a transaction inside another happens at most once', async (t) => {
  const nest = (name: string, idempotencyKey?: string) => async (tx: Transaction) => {
    await tx.counter(name).get();
    await client.transaction((inner) => inner.counter(name).get());
    await client.transaction((inner) => inner.counter(name).add(10), { idempotencyKey }).catch(String);
    tx.counter(`${name} orders`).add();
  };
  const counts = (name: string) =>
    Promise.all([name, `${name} orders`].map((one) => client.counter(one).get()));
  await t.rejects(client.transaction(nest('plain')), {
    code: 'UNSUPPORTED',
    outcome: 'not_applied',
    message: /Pass tx/,
  });
  t.strictSame(await counts('plain'), [0, 0]);
  await client.transaction(nest('with key', 'inner'));
  t.strictSame(await counts('with key'), [10, 1]);
  let keys = 0;
  await t.rejects(
    client.transaction((tx) => nest('new keys', `key ${keys++}`)(tx)),
    {
      code: 'UNSUPPORTED',
      outcome: 'unknown',
      message: /a different idempotencyKey/,
    },
  );
  t.strictSame(await counts('new keys'), [10, 0]);
  t.strictSame(warnings, []);
});

t.test('an independent transaction is committed in each attempt of the one around it', async (t) => {
  let attempts = 0;
  await client.transaction(async (tx) => {
    await client.transaction((inner) => inner.counter('ids').add(), { independent: true });
    await tx.counter('contended').get();
    if (++attempts === 1) await other.counter('contended').add();
    tx.counter('contended').add(10);
  });
  t.strictSame(
    [await client.counter('ids').get(), await client.counter('contended').get(), warnings],
    [2, 11, []],
  );
});

t.test('a write through another client is not repeated for long if it causes the conflicts', async (t) => {
  const work = async (tx: Transaction): Promise<void> => {
    const left = (await tx.map<number>('direct').get('apple')) ?? 0;
    await other.map('direct').put('apple', left + 1);
    tx.map('direct').put('order', 1);
  };
  await t.rejects(client.transaction(work), { code: 'CONFLICT', message: /writes through a client/ });
  t.equal(await client.map('direct').get('apple'), 10);
});

t.test('an option is obeyed or refused', async (t) => {
  const revision = await client.map('options').put('a', 1);
  const lost = { name: 'none', token: 1 };
  type Loose = Record<string, (...given: unknown[]) => unknown>;
  const run = (
    type: 'map' | 'stack' | 'counter' | 'queue',
    method: string,
    ...given: unknown[]
  ): Promise<unknown> =>
    client.transaction((tx) =>
      ((tx[type] as (name: string) => unknown)('options') as Loose)[method]!(...given),
    );
  const cases: [code: string, ...Parameters<typeof run>][] = [
    ['CONFLICT', 'map', 'delete', 'a', { ifRevision: revision + 1 }],
    ['CONFLICT', 'map', 'delete', 'a', { ifLock: lost }],
    ['CONFLICT', 'map', 'put', 'a', 2, { ifRevision: 0 }],
    ['CONFLICT', 'map', 'put', 'a', 2, { ifLock: lost }],
    ['CONFLICT', 'map', 'clear', 'a', { ifLock: lost }],
    ['BAD_OPTION', 'map', 'delete', 'a', { ifRevison: 1 }],
    ['BAD_OPTION', 'map', 'delete', 'a', { ttlMs: 5 }],
    ['BAD_OPTION', 'map', 'get', 'a', { level: 'local' }],
    ['BAD_OPTION', 'map', 'clear', ''],
    ['BAD_OPTION', 'map', 'clear', undefined, { prefix: 'b' }],
    ['BAD_OPTION', 'map', 'count', '', { after: 'a' }],
    ['BAD_OPTION', 'stack', 'push', 1, { ttlMs: 5 }],
    ['BAD_OPTION', 'stack', 'push', 1, { idempotencyKey: 'k' }],
    ['BAD_OPTION', 'stack', 'push', 'one', 'two'],
    ['BAD_OPTION', 'stack', 'pop', { ifLock: lost }],
    ['BAD_OPTION', 'counter', 'delete', { ifLock: lost }],
    ['BAD_OPTION', 'queue', 'cancel', 1, { ifLock: lost }],
  ];
  for (const [code, ...call] of cases) await t.rejects(run(...call), { code }, JSON.stringify(call));
  const twice = (tx: Transaction): void =>
    [1, 2].forEach((n) => tx.map('options').put('new', n, { ifRevision: 0 }));
  await t.rejects(client.transaction(twice), { code: 'CONFLICT' });
  await run('map', 'delete', 'a', { ifRevision: revision });
  t.equal(await client.map('options').count(), 0);
});

t.test('a key that is used for another transaction is refused where that can be told', async (t) => {
  const options = { idempotencyKey: 'order-1' };
  const order = (tx: Transaction): string => (
    tx.map('keyed').put(`${Math.random()}`, 1),
    tx.counter('keyed').add(),
    'first'
  );
  const deployed = (tx: Transaction): string => (
    tx.counter('keyed').add(),
    tx.counter('new metric').add(),
    'second'
  );
  for (const work of [order, order, deployed]) t.equal(await client.transaction(work, options), 'first');
  const refund = (tx: Transaction): void => tx.counter('refunds').add();
  await t.rejects(client.transaction(refund, options), {
    code: 'KEY_REUSED',
    outcome: 'not_applied',
    message: /If it is a retry, the work is already done/,
  });

  const pay = (cents: number): Promise<void> =>
    client.transaction((tx) => tx.counter('refunds').add(cents), {
      idempotencyKey: 'pay',
      fingerprint: { cents },
    });
  await pay(5);
  await pay(5);
  await t.rejects(pay(7), { code: 'KEY_REUSED' });
  t.strictSame([await client.counter('keyed').get(), await client.counter('refunds').get()], [1, 5]);
  await t.rejects(client.transaction(refund, { fingerprint: 1 }), { code: 'BAD_OPTION' });
});

t.test('the order of properties is no part of a fingerprint', async (t) => {
  const pay = (fingerprint: object): Promise<void> =>
    client.transaction((tx) => tx.counter('reordered').add(), { idempotencyKey: 'reordered', fingerprint });
  await pay({ cents: 5, via: { from: 'ann', to: 'bob' } });
  await pay({ via: { to: 'bob', from: 'ann' }, cents: 5 });
  await t.rejects(pay({ cents: 5, via: { from: 'bob', to: 'ann' } }), { code: 'KEY_REUSED' });
  t.equal(await client.counter('reordered').get(), 1);
});

t.test('a job is acknowledged also when its transaction is a repeat', async (t) => {
  const queue = client.queue('payments');
  await queue.pushMany(['order-9', 'order-9']);
  for (const job of await queue.takeMany(2)) {
    const pay = (tx: Transaction): void => {
      tx.counter('paid').add();
      tx.ack(job);
    };
    for (let i = 0; i < 2; i++) await client.transaction(pay, { idempotencyKey: job.value as string });
  }
  t.match(await queue.status(), { waiting: 0, taken: 0, failed: 0 });
  t.equal(await client.counter('paid').get(), 1);
});

t.test('a transaction whose key an inner one has used does not drop its changes in silence', async (t) => {
  const options = { idempotencyKey: 'shared' };
  const outer = async (tx: Transaction): Promise<void> => {
    await client.transaction((inner) => inner.counter('shared').add(1), options);
    tx.counter('shared').add(10);
  };
  for (let i = 0; i < 2; i++)
    await t.rejects(client.transaction(outer, options), { code: 'KEY_REUSED', message: /inside/ });
  t.equal(await client.counter('shared').get(), 1);

  for (const fingerprint of [undefined, 'request']) {
    const name = `helper ${fingerprint}`;
    const inRequest = (work: (tx: Transaction) => unknown): Promise<unknown> =>
      client.transaction((tx) => work(tx), { idempotencyKey: name, fingerprint });
    const nested = inRequest(async (tx) => {
      await inRequest((inner) => inner.counter(name).add(1));
      tx.counter(name).add(10);
    });
    await t.rejects(nested, { code: 'KEY_REUSED', message: /inside/ }, 'with the same source');
    t.equal(await client.counter(name).get(), 1);
  }

  let release!: () => void;
  const released = new Promise<void>((resolve) => (release = resolve));
  const pay = (ready: unknown): Promise<string> =>
    client.transaction(async (tx) => (await ready, tx.counter('twice').add(1), 'paid'), {
      idempotencyKey: 'twice',
    });
  const slow = pay(released);
  await pay(null);
  release();
  t.strictSame([await slow, await client.counter('twice').get()], ['paid', 1], 'a repeat may overtake');
});

t.test('a generator function, and a promise in a value, are refused with a code', async (t) => {
  const refusal = { name: 'TypeError', code: 'BAD_OPTION', outcome: 'not_applied' };
  const generators = [
    function* (tx: Transaction) {
      yield tx.counter('never').add();
    },
    async function* (tx: Transaction) {
      yield tx.counter('never').add(await tx.counter('never').get());
    },
  ];
  for (const work of generators) await t.rejects(client.transaction<unknown>(work), refusal);
  const value = { later: Promise.resolve(1) };
  const uses: ((tx: Transaction) => unknown)[] = [
    (tx) => tx.map('never').put('a', value),
    (tx) => tx.stack('never').push(value),
    (tx) => tx.queue('never').push(value),
    () => value,
  ];
  for (const work of uses)
    await t.rejects(client.transaction(work, { idempotencyKey: 'never' }), {
      ...refusal,
      message: /await it/,
    });
});

t.test('an option that cannot change the result refuses no transaction', async (t) => {
  await client.map('pages').put('ann', 1);
  const first = await client.transaction(async (tx) => {
    const { value } = await tx
      .map('pages')
      .list('', { after: null, before: null } as never)
      .next();
    tx.map('pages').delete('ann', { ttlMs: undefined } as never);
    return value;
  });
  t.strictSame([first, await client.map('pages').count()], [{ key: 'ann', value: 1 }, 0]);
});
