import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import type { Transaction } from '../../../lib/client.ts';
import type { Workload } from '../../sim/pairs/workload.ts';

const APPLES = 1_000_000;

/** A shop: no apple is sold twice, each order has one mail job, and each job has its effect once. */
const shop: Workload = {
  name: 'transactions: a shop',
  create() {
    const answered = new Set<string>();
    return {
      async main(program) {
        const client = await program.connect();
        // A program that has transactions is told that it must wait for the end of an upgrade.
        const probe = (tx: Transaction): void => tx.map('stock').delete('pear');
        await program.retry(() => client.transaction(probe));
        const order = async (tx: Transaction): Promise<string> => {
          const left = (await tx.map<number>('stock').get('apple')) ?? APPLES;
          const id = randomUUID();
          tx.map('stock').put('apple', left - 1);
          tx.map('orders').put(id, left);
          tx.queue('mail').push(id);
          return id;
        };
        const buy = async (): Promise<void> => {
          const options = { idempotencyKey: program.unique() };
          const id = await program.retry(() => client.transaction(order, options));
          answered.add(id);
          assert.equal(await program.retry(() => client.transaction(order, options)), id);
          program.progress();
        };
        const mailing = client.queue<string>('mail').work(
          (job) =>
            client.transaction((tx) => {
              tx.stack('sent').push(job.value);
              tx.ack(job);
            }),
          { signal: program.stopping, onError: () => undefined },
        );
        await Promise.all([program.repeat(buy), mailing]);
      },
      async verify(program) {
        const client = await program.connect();
        const mail = client.queue<string>('mail');
        const mails = await client.stack<string>('sent').popMany(100_000);
        for (const state of ['waiting', 'delayed', 'taken', 'failed'] as const)
          for await (const { id } of mail.list(state)) mails.push((await mail.job(id))!.value as string);
        const orders = new Map<string, number>();
        for await (const { key, value } of client.map<number>('orders').list()) orders.set(key, value);
        assert.deepEqual(mails.sort(), [...orders.keys()].sort(), 'each order has exactly one mail');
        assert.equal(new Set(orders.values()).size, orders.size, 'an apple was sold twice');
        assert.equal(await client.map('stock').get('apple'), APPLES - orders.size);
        for (const id of answered) assert(orders.has(id), `order ${id} was answered and is lost`);
        await Promise.all([
          mail.drop(),
          client.stack('sent').drop(),
          client.map('orders').clear(),
          client.map('stock').clear(),
        ]);
      },
    };
  },
};

const ACCOUNTS = 40;

/** A bank: whatever happens to the node that a report reads from, each of its attempts sees all the money. */
const reports: Workload = {
  name: 'transactions: reports beside transfers',
  canEmbed: true,
  create() {
    const torn: string[] = [];
    const report = async (tx: Transaction): Promise<number> => {
      let sum = await tx.counter('vault').get();
      for await (const { value } of tx.map<number>('accounts').list()) sum += value;
      sum += await tx.stack('coins').size();
      if (sum !== 0) torn.push(`a report has found ${sum}`);
      return sum;
    };
    return {
      async main(program) {
        const client = await program.connect();
        let transfers = 0;
        const transfer = async (tx: Transaction): Promise<void> => {
          const key = `${transfers++ % ACCOUNTS}`;
          tx.map('accounts').put(key, ((await tx.map<number>('accounts').get(key)) ?? 0) + 1);
          tx.stack('coins').push(key);
          tx.counter('vault').add(-2);
        };
        await Promise.all([
          program.repeat(() => program.retry(() => client.transaction(transfer))),
          program.repeat(async () => {
            assert.equal(await program.retry(() => client.transaction(report)), 0);
            program.progress();
          }),
        ]);
      },
      async verify(program) {
        const client = await program.connect();
        assert.equal(await client.transaction(report), 0);
        assert.deepEqual(torn, []);
        await Promise.all([
          client.map('accounts').clear(),
          client.stack('coins').drop(),
          client.counter('vault').delete(),
        ]);
      },
    };
  },
};

/** An inbox in a map: takers race for its first entry, beside entries that expire. Each lasting one is taken once. */
const inbox: Workload = {
  name: 'transactions: rivals for the first entry',
  create() {
    const added = new Set<string>();
    const take = async (tx: Transaction): Promise<void> => {
      await tx.map('notices').count();
      for await (const { key } of tx.map('inbox').list('', { limit: 1 })) {
        tx.map('inbox').delete(key);
        tx.stack('taken').push(key);
      }
    };
    return {
      async main(program) {
        const [client, rival] = [await program.connect(), await program.connect()];
        // A node without transactions would remember its refusal under the key.
        await program.retry(() => client.transaction((tx) => tx.map('inbox').delete('none')));
        const add = async (): Promise<void> => {
          const key = program.unique();
          const put = (tx: Transaction): void => {
            tx.map('inbox').put(key, 1);
            tx.map('notices').put(key, 1, { ttlMs: 200 });
          };
          await program.retry(() => client.transaction(put, { idempotencyKey: key }));
          added.add(key);
        };
        const takeWith = async (taker: typeof client): Promise<void> => {
          await program.retry(() => taker.transaction(take));
          program.progress();
        };
        await program.repeat(
          add,
          () => takeWith(client),
          () => takeWith(rival),
        );
      },
      async verify(program) {
        const client = await program.connect();
        const keys = await client.stack<string>('taken').popMany(100_000);
        for await (const { key } of client.map('inbox').list()) keys.push(key);
        assert.equal(new Set(keys).size, keys.length, 'an entry was taken twice');
        for (const key of keys) added.delete(key);
        assert.deepEqual([...added], [], 'entries are lost');
        await Promise.all([
          client.map('inbox').clear(),
          client.map('notices').clear(),
          client.stack('taken').drop(),
        ]);
      },
    };
  },
};

export const workloads: readonly Workload[] = [shop, reports, inbox];
