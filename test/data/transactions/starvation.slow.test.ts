// @shares-process
// Transactions whose reads move, or are changed by timers, on three simulated nodes.
import t from '../../support/tap.ts';
import type { Client, Transaction } from '../../../lib/client.ts';
import type { ReplicatedState } from '../../../lib/machine/sessions/replicated-state.ts';
import { Bank } from './support/bank.ts';
import { INTERNALS } from '../../../lib/node/8-api/requests/internals.ts';

const keyOf = (n: number): string => `job/${String(n).padStart(6, '0')}`;

/** Runs a transaction that takes `tookMs` after its reads. Resolves to the number of its attempts. */
async function attemptsOf(
  bank: Bank,
  client: Client,
  tookMs: number,
  read: (tx: Transaction) => Promise<unknown>,
  maxAttempts = 10,
): Promise<number> {
  let attempts = 0;
  const work = async (tx: Transaction): Promise<void> => {
    attempts++;
    await read(tx);
    await bank.sleep(tookMs);
    tx.counter('done').add();
  };
  await bank.done(client.transaction(work, { maxAttempts }));
  return attempts;
}

t.test('a transaction whose reads move does not starve', async (t) => {
  const bank = await new Bank().open();
  const [client, rival] = [bank.clientOf(bank.follower), bank.simulation.client()];
  const changes = Array.from({ length: 500 }, (_, n) => ({ key: keyOf(n), value: n }));
  await bank.done(rival.map('jobs').transact({ changes }));
  const take = (reverse: boolean) => async (tx: Transaction) => {
    for await (const { key } of tx.map('jobs').list('job/', { limit: 1, reverse }))
      tx.map('jobs').delete(key);
  };
  const window = (): string => `hits/${Math.floor(bank.simulation.nowMs / 50)}`;
  const races: Record<string, [(tx: Transaction) => Promise<unknown>, (n: number) => Promise<unknown>]> = {
    'the first entry': [take(false), () => rival.transaction(take(false))],
    'the last entry': [take(true), () => rival.transaction(take(true))],
    'a key named for the time': [
      (tx) => tx.map('log').get(window()),
      (n) => rival.map('log').put(window(), n),
    ],
    'a map named for the time': [(tx) => tx.map(window()).count(), (n) => rival.map(window()).put('a', n)],
    'a stack named for the time': [(tx) => tx.stack(window()).size(), (n) => rival.stack(window()).push(n)],
    'a queue named for the time': [(tx) => tx.queue(window()).size(), (n) => rival.queue(window()).push(n)],
    'a stack that comes and goes by its name': [
      (tx) => tx.stack('current').size(),
      async (n) => {
        await rival.stack('next').push(n);
        await rival.rename('next', 'current');
        await bank.sleep(20);
        await rival.rename('current', 'next');
      },
    ],
  };
  for (const [name, [read, write]] of Object.entries(races))
    for (const tookMs of name === 'the first entry' ? [100, 600] : [100]) {
      bank.write((n) => write(n).then(() => bank.sleep(15)));
      t.ok(await attemptsOf(bank, client, tookMs, read), `${name}, in ${tookMs} ms`);
      await bank.stop();
    }
});

t.test('a transaction does not starve beside timers, and they catch up', async (t) => {
  const bank = await new Bank().open();
  // Nothing expires just after an election.
  await bank.simulation.run(5000);
  const times = Array.from({ length: 100 }, (_, n) => 90 * (n + 1));
  const client = bank.simulation.client();
  const races: Record<string, [(tx: Transaction) => Promise<unknown>, (ttlMs: number) => Promise<unknown>]> =
    {
      entries: [
        (tx) => tx.map('leases').count(),
        (ttlMs) => client.map('leases').put(`${ttlMs}`, 1, { ttlMs }),
      ],
      counters: [
        (tx) => Promise.all(times.map((ms) => tx.counter(`rate ${ms}`).get())),
        (ttlMs) => client.counter(`rate ${ttlMs}`).add(1, { ttlMs }),
      ],
      jobs: [
        (tx) => tx.queue('mail').size(),
        (leaseMs) =>
          client
            .queue('mail')
            .push(1, { maxTries: 1 })
            .then(() => client.queue('mail').take({ leaseMs: leaseMs + 1000 })),
      ],
    };
  for (const [name, [read, begin]] of Object.entries(races)) {
    await bank.done(Promise.all(times.map(begin)));
    if (name === 'jobs') await bank.simulation.run(1000);
    for (const tookMs of [100, 1000]) t.ok((await attemptsOf(bank, client, tookMs, read)) > 1, name);
  }
  await bank.simulation.run(10_000);
  t.equal(await bank.done(client.map('leases').count()), 0);
  const hashes = bank.simulation.nodes.map(({ raft }) =>
    (raft![INTERNALS].replica as ReplicatedState).hash(),
  );
  t.equal(new Set(hashes).size, 1);
});

t.test('a slow transaction does not starve beside a client that writes other keys, too', async (t) => {
  const bank = await new Bank().open();
  const [client, rival] = [
    bank.simulation.client({ timeoutMs: 5000 }),
    bank.simulation.client({ timeoutMs: 5000 }),
  ];
  const read = (tx: Transaction): Promise<number> => tx.counter('hot').get();
  const beside = (write: () => Promise<unknown>): void =>
    bank.write(() => Promise.all([rival.counter('hot').add(), write(), bank.sleep(200)]));
  beside(() => rival.map('cache').put('page', 1, { ttlMs: 60_000 }));
  t.equal(await attemptsOf(bank, client, 3000, read), 3);
  await bank.stop();

  let longestMs = 0;
  beside(async () => {
    const { nowMs } = bank.simulation;
    await rival.map('services').put('web', 1, { ttlMs: 3000 });
    longestMs = Math.max(longestMs, bank.simulation.nowMs - nowMs);
  });
  await attemptsOf(bank, client, 3000, read, 3).catch(String);
  await bank.stop();
  t.ok(longestMs < 2200, 'but an entry is renewed in time');
});

t.test('a slow transaction times out no plain write', async (t) => {
  const bank = await new Bank().open();
  for (const timeoutMs of [100, 1500, 2500])
    for (const [rival, options] of [
      [bank.simulation.client({ timeoutMs }), undefined],
      [bank.clientOf(bank.follower), { timeoutMs }],
    ] as const) {
      const puts: Promise<unknown>[] = [];
      const put = (): Promise<unknown> =>
        rival
          .map('orders')
          .put(`${puts.length}`, 1, options)
          .then(() => 'done', String);
      const read = async (tx: Transaction): Promise<void> => {
        await tx.map('orders').count();
        if (puts.length < 2) puts.push(put());
      };
      t.equal(await attemptsOf(bank, bank.simulation.client({ timeoutMs: 5000 }), 3000, read), 3);
      t.strictSame(await bank.done(Promise.all(puts)), ['done', 'done'], `within ${timeoutMs} ms`);
    }
});
