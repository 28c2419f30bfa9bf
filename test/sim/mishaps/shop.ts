// Transactions, jobs and CRDTs, and a record of all that the cluster has acknowledged.
import assert from 'node:assert/strict';
import type { Client } from '../../../lib/built-in/client.ts';
import { CordwoodError } from '../../../protocol/errors.ts';

const valueOf = (order: number): string => `order ${order}.`.padEnd(order % 2 === 0 ? 5000 : 300, '.');
const FAILED = Symbol('failed');

/** Resolves to `FAILED` in place of an error with a code. */
function orFailed<T>(call: Promise<T>): Promise<T | typeof FAILED> {
  return call.catch((error: unknown) => {
    if (!CordwoodError.is(error)) throw error;
    return FAILED;
  });
}

export class Shop {
  #orders = 0;
  readonly #placed = new Set<number>();
  /** The orders whose jobs a worker has taken, and those whose acknowledgement was answered. */
  readonly #taken = new Set<number>();
  readonly #done = new Set<number>();
  readonly #liked = new Set<string>();

  /** Places orders, and works on some of their jobs. Resolves to false at the first error. */
  async work(client: Client, count: number): Promise<boolean> {
    for (let i = 0; i < count; i++) if ((await orFailed(this.#order(client))) === FAILED) return false;
    return true;
  }

  /** Reads everything. Each answer must be the acknowledged value or an error. Resolves to whether none was an error. */
  async check(client: Client): Promise<boolean> {
    const [values, sold, jobs] = await Promise.all([
      Promise.all(Array.from({ length: this.#orders }, (_, n) => orFailed(client.map('orders').get(`${n}`)))),
      orFailed(client.counter('sold').get()),
      orFailed(openJobs(client)),
    ]);
    for (const [n, value] of values.entries())
      if (value !== FAILED && (value !== undefined || this.#placed.has(n))) {
        assert.ok(value === valueOf(n), `order ${n} is missing or wrong`);
        this.#placed.add(n);
      }
    if (sold !== FAILED && values.includes(FAILED))
      assert.ok(sold >= this.#placed.size, 'the counter is too low');
    else if (sold !== FAILED) assert.equal(sold, this.#placed.size, 'the counter differs from the orders');
    if (jobs === FAILED) return false;
    assert.equal(new Set(jobs).size, jobs.length, 'a job exists twice');
    for (const n of this.#placed)
      assert.ok(this.#taken.has(n) || jobs.includes(n), `the job of order ${n} is lost`);
    for (const n of this.#done) assert.ok(!jobs.includes(n), `the job of order ${n} is back`);
    return ![...values, sold].includes(FAILED);
  }

  /** The same for CRDTs, which promise the acknowledged value only once all nodes have exchanged their data. */
  async checkLikes(client: Client): Promise<boolean> {
    const found = await Promise.all([...this.#liked].map((n) => orFailed(client.merged.set('liked').has(n))));
    assert.ok(!found.includes(false), 'a change of a CRDT is lost');
    return !found.includes(FAILED);
  }

  async #order(client: Client): Promise<void> {
    const n = this.#orders++;
    await client.transaction(async (tx) => {
      await tx.map('stock').get(`${n % 5}`);
      tx.map('stock').put(`${n % 5}`, valueOf(n));
      tx.map('orders').put(`${n}`, valueOf(n));
      tx.counter('sold').add(1);
      tx.queue('mail').push(n);
    });
    this.#placed.add(n);
    await client.merged.set('liked').add(`${n}`);
    this.#liked.add(`${n}`);
    const job = n % 3 === 0 ? await client.queue<number>('mail').take({ leaseMs: 3_600_000 }) : undefined;
    if (job === undefined) return;
    assert.ok(!this.#taken.has(job.value), `the job of order ${job.value} runs twice`);
    this.#taken.add(job.value);
    await job.ack();
    this.#done.add(job.value);
  }
}

async function openJobs(client: Client): Promise<number[]> {
  const orders: number[] = [];
  for (const state of ['waiting', 'taken'] as const)
    for await (const { value } of client.queue<number>('mail').list(state)) orders.push(value!);
  return orders;
}
