// @shares-process
// No call of a transaction's function waits for the writes that the leader holds back for that transaction.
import t from '../../support/tap.ts';
import type { Client } from '../../../lib/client.ts';
import { LockOp } from '../../../lib/data/locks/operations.ts';
import type { SimClientOptions } from '../../../lib/testing/cluster/simulation.ts';
import { Bank } from './support/bank.ts';

/** Far more than a round trip, and far less than a hold. */
const PROMPT_MS = 200;

/**
 * Runs a slow transaction beside a stream of its own client's writes to the key that it reads. Resolves to the number of its
 * attempts, or null if three were not enough, and to the longest time that `inside` took.
 */
async function race(
  inside: (client: Client) => Promise<unknown>,
  options: SimClientOptions & { readonly maxOutstanding?: number } = {},
): Promise<{ attempts: number | null; isPrompt: boolean }> {
  const bank = await new Bank().open();
  const { simulation } = bank;
  const client = simulation.client(options);
  await bank.done(client.counter('visits').add(1));
  const writes: Promise<unknown>[] = [];
  bank.write((n) => {
    writes.push(client.map('stock').put('apples', n), client.counter('visits').add(1));
    return bank.sleep(50);
  });
  let [attempts, longestMs] = [0, 0];
  const ended = client.transaction(
    async (tx) => {
      attempts++;
      await tx.map('stock').get('apples');
      await bank.sleep(700);
      const sinceMs = simulation.nowMs;
      await inside(client);
      await tx.map('stock').get('pears');
      longestMs = Math.max(longestMs, simulation.nowMs - sinceMs);
      tx.map('reports').put('latest', 1);
    },
    { maxAttempts: 3 },
  );
  const code = await simulation.resultOrCode(ended);
  await bank.stop();
  await bank.done(Promise.all(writes));
  return { attempts: code === undefined ? attempts : null, isPrompt: longestMs < PROMPT_MS };
}

t.test('reads, and writes that need no order, pass the held writes', async (t) => {
  const calls: Record<string, (client: Client) => Promise<unknown>> = {
    'a read': (client) => client.counter('visits').get(),
    'a read of the held key': (client) => client.map('stock').get('apples'),
    'a list of names': (client) => client.maps('s').next(),
    'a transaction that reads': (client) => client.transaction((tx) => tx.counter('visits').get()),
    'a read inside that': (client) => client.transaction(() => client.counter('visits').get()),
    'a write with a key': (client) => client.queue('mail').push(1, { idempotencyKey: 'once' }),
    'an independent write': (client) => client.counter('tries').add(1, { independent: true }),
    'the load of a cache': (client) => client.cache('rates', { ttlMs: 1 }).fetch('k', () => 1),
  };
  for (const [name, call] of Object.entries(calls))
    t.strictSame(await race(call), { attempts: 2, isPrompt: true }, name);
  const full = await race(calls['a read']!, { maxOutstanding: 8 });
  t.strictSame(full, { attempts: 2, isPrompt: true }, 'the held writes fill the wire');
});

t.test('a write that keeps its order ends the hold', async (t) => {
  let keys = 0;
  const calls: Record<string, (client: Client) => Promise<unknown>> = {
    'a new key': (client) => client.counter('tries').add(1, { idempotencyKey: `${keys++}` }),
    'several commands': (client) => client.stack('s').pushMany([1, 2], { independent: true }),
    'a transaction': (client) => client.transaction((tx) => tx.counter('ids').add(1), { independent: true }),
    'a write of the held key': (client) => client.map('stock').put('apples', 0, { independent: true }),
  };
  for (const [name, call] of Object.entries(calls)) {
    let attempts = 0;
    // The first attempt gives no reason to do without a hold.
    const { isPrompt } = await race((client) => (++attempts === 1 ? Promise.resolve() : call(client)));
    t.ok(isPrompt, name);
  }
  let attempts = 0;
  const write = calls['a new key']!;
  const full = await race((client) => (++attempts === 1 ? Promise.resolve() : write(client)), {
    maxOutstanding: 8,
  });
  t.ok(full.isPrompt, 'the held writes fill the wire');
});

t.test('a read still sees a write that the function has not awaited', async (t) => {
  let keys = 0;
  await race(async (client) => {
    const idempotencyKey = `${++keys}`;
    const own = client.map('own');
    t.equal((await Promise.all([own.put('k', keys, { idempotencyKey }), own.get('k')]))[1], keys);
  });
});

t.test(
  "a read through another client sees that client's held write, and does not wait for the hold",
  async (t) => {
    const bank = await new Bank().open();
    const { simulation } = bank;
    const other = simulation.client().map('stock');
    let attempts = 0;
    const ended = simulation.client().transaction(async (tx) => {
      await tx.map('stock').get('apples');
      if (++attempts === 1) await other.put('apples', 0);
      await bank.sleep(attempts < 3 ? 1500 : 0);
      if (attempts === 2) {
        const sinceMs = simulation.nowMs;
        t.equal(await other.get('apples'), 2);
        t.ok(simulation.nowMs - sinceMs < PROMPT_MS);
      }
      tx.map('reports').put('latest', 1);
    });
    await simulation.until('the hold', () => attempts === 2, 10_000);
    await bank.done(Promise.all([other.put('apples', 2), ended]));
  },
);

t.test('the renewal of a kept entry waits for no hold, or for a third of its time', async (t) => {
  for (const [key, maxMs] of [
    ['other', PROMPT_MS],
    ['apples', 300 + PROMPT_MS],
  ] as const) {
    const bank = await new Bank().open();
    const { simulation } = bank;
    const client = simulation.client();
    const stock = client.map('stock');
    const renew = (): Promise<number> => stock.put(key, 1, { ttlMs: 900, isKept: true, isRenewal: true });
    let attempts = 0;
    const ended = simulation.client().transaction(async (tx) => {
      await tx.map('stock').get('apples');
      if (++attempts === 1) await stock.put('apples', 0);
      await bank.sleep(attempts < 3 ? 1500 : 0);
      tx.map('reports').put('latest', 1);
    });
    await simulation.until('the hold', () => attempts === 2, 10_000);
    const held = stock.put('apples', 2);
    const sinceMs = simulation.nowMs;
    await bank.done(renew());
    t.ok(simulation.nowMs - sinceMs < maxMs, key);
    await bank.done(Promise.all([ended, held]));
  }
});

t.test("a waiter's claim waits for no held write of its client", async (t) => {
  const bank = await new Bank().open();
  const { simulation } = bank;
  const client = simulation.client();
  let attempts = 0;
  const ended = simulation.client().transaction(async (tx) => {
    await tx.map('stock').get('apples');
    if (++attempts === 1) await client.map('stock').put('apples', 0);
    await bank.sleep(attempts < 3 ? 1500 : 0);
    tx.map('reports').put('latest', 1);
  });
  await simulation.until('the hold', () => attempts === 2, 10_000);
  const held = client.map('stock').put('apples', 2);
  const sinceMs = simulation.nowMs;
  await bank.done(client.send([LockOp.acquire, 'line', 'me', 1000, true], { isRenewal: true }));
  t.ok(simulation.nowMs - sinceMs < PROMPT_MS);
  await bank.done(Promise.all([ended, held]));
});
