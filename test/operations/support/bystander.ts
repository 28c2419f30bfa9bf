import type { Client } from '../../../lib/built-in/client.ts';
import { until } from '../../support/until.ts';
import type { Test } from '../../support/tap.ts';

const LEASE_MS = 10_000;
const VALUE_BYTES = 300_000;

export interface Bystander {
  /** Resolves when a whole round of its calls has begun and ended since this call, or when one has failed. */
  nextRound(): Promise<void>;
  /** Stops it, and asserts that it has come to no harm. */
  check(): Promise<void>;
}

/** A healthy client beside a crowd. It pushes and pops large values, holds a lock, keeps an entry, and runs jobs. */
export async function startBystander(t: Test, client: Client): Promise<Bystander> {
  const lock = await client.lock('bystander').acquire({ ttlMs: LEASE_MS });
  const entries = client.map('bystanders');
  const entry = await entries.keep('self', 'here', { ttlMs: LEASE_MS });
  const stop = new AbortController();
  t.teardown(() => stop.abort());
  const failures: string[] = [];
  const fail = (error: unknown): void => void failures.push(String(error));
  const started: unknown[] = [];
  const queue = client.queue('bystander');
  const options = { leaseMs: LEASE_MS, signal: stop.signal, onError: fail };
  const worker = queue.work(({ value }) => void started.push(value), options).catch(fail);
  let [rounds, slowestMs] = [0, 0];

  const runRound = async (n: number): Promise<void> => {
    const sinceMs = performance.now();
    const value = String(n).padEnd(VALUE_BYTES, '.');
    await client.stack('bystander').push(value);
    if ((await client.stack('bystander').pop()) !== value) fail(`the pop of round ${n} got another value`);
    await queue.push(n);
    if ((await entries.get('self')) !== 'here') fail(`the entry was missing in round ${n}`);
    slowestMs = Math.max(slowestMs, Math.round(performance.now() - sinceMs));
    await until('the job', () => started.includes(n) || stop.signal.aborted);
  };
  const running = (async () => {
    for (; !stop.signal.aborted; rounds++) {
      await runRound(rounds).catch(fail);
      if (failures.length > 0) return;
      await new Promise((resolve) => setTimeout(resolve, 250));
    }
  })();

  const nextRound = async (): Promise<void> => {
    const wanted = rounds + 2;
    await until('a round of the bystander', () => rounds >= wanted || failures.length > 0);
  };
  return {
    nextRound,
    async check(): Promise<void> {
      await nextRound();
      t.strictSame(
        [lock.signal.aborted, entry.signal.aborted],
        [false, false],
        'the bystander keeps its leases',
      );
      t.strictSame(failures, [], `none of its calls fails; its slowest round took ${slowestMs} ms`);
      t.strictSame(started, [...started.keys()], 'each of its jobs runs once');
      stop.abort();
      await Promise.all([running, worker]);
    },
  };
}
