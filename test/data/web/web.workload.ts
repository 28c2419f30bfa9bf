import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { CordwoodError } from '../../../protocol/errors.ts';
import { Ledger } from '../../sim/pairs/ledger.ts';
import type { Workload } from '../../sim/pairs/workload.ts';

const TTL_MS = 1000;
/** For so long after an election, no entry of a map expires (docs/map.md). */
const GRACE_MS = 5000;

/** Values say when they were stored at the latest. None is served after its time, and a full cluster fails no fetch. */
const cache: Workload = {
  name: 'cache',
  create() {
    /** When the fetch that loaded each value had ended; Infinity if its value may still be stored. */
    const storedByMs = new Map<string, number>();
    return {
      async main(program) {
        const values = (await program.connect()).cache<string>('c', { ttlMs: TTL_MS });
        const fetch = async (key: string): Promise<string> => {
          const own = `${key} ${program.unique()}`;
          storedByMs.set(own, Infinity);
          const value = await values
            .fetch(key, () => sleep(10, own))
            .catch((error: unknown) => {
              assert(
                !CordwoodError.is(error) || !error.code.endsWith('_FULL'),
                `fetch fails: ${String(error)}`,
              );
              throw error;
            });
          storedByMs.set(own, program.nowMs);
          return value;
        };
        await program.repeat(async () => {
          const key = `k${Math.floor(program.rng.between(0, 5))}`;
          const askedMs = program.nowMs;
          const result = await program.attempt(() => fetch(key));
          if (result.outcome !== 'applied') return;
          assert(result.value.startsWith(key), `${key} has the value ${result.value}`);
          const ageMs = askedMs - storedByMs.get(result.value)!;
          assert(
            ageMs < TTL_MS + 100 || program.costs.stopsExpiry,
            `${result.value} is served ${ageMs - TTL_MS} ms after its time`,
          );
          program.progress();
        });
      },
      async verify(program) {
        await sleep(GRACE_MS + 2 * TTL_MS);
        assert.equal(await (await program.connect()).map('cache:c').count(), 0, 'values outlive their time');
      },
    };
  },
};

/** A crawl stays within its budget, keeps its newest page, and evicts nothing from the map beside it. */
const budget: Workload = {
  name: 'cache with a budget',
  create() {
    const options = { ttlMs: 3_600_000, maxBytes: 5500 };
    const pageOf = (key: string): string => key.padEnd(1200);
    const kept: string[] = [];
    return {
      async main(program) {
        const client = await program.connect();
        const pages = client.cache<string>('b', options);
        await program.retry(() => client.map('cache:b2').put(program.name, 1));
        kept.push(program.name);
        await program.repeat(async () => {
          const key = program.unique();
          if ((await program.attempt(() => pages.set(key, pageOf(key)))).outcome !== 'applied') return;
          assert([pageOf(key), undefined].includes(await program.retry(() => pages.get(key))));
          program.progress();
        });
      },
      async verify(program) {
        const client = await program.connect();
        for (const key of 'abcde') await client.cache('b', options).set(key, pageOf(key));
        const keys: string[] = [];
        for await (const { key } of client.map('cache:b').list()) keys.push(key);
        assert.deepEqual(keys, ['b', 'c', 'd', 'e']);
        for (const name of kept) assert.equal(await client.map('cache:b2').get(name), 1);
        for (const name of ['cache:b', 'cache:b2']) await client.map(name).clear();
      },
    };
  },
};

const RULE = { limit: 5, perMs: 700 };

/** No window allows more than the limit, or ends early. */
const limiter: Workload = {
  name: 'rate limiter',
  create() {
    const allowed: { remaining: number; askedMs: number; answeredMs: number }[] = [];
    return {
      async main(program) {
        const logins = (await program.connect()).rateLimiter('logins', RULE);
        await program.repeat(async () => {
          const askedMs = program.nowMs;
          const result = await program.attempt(() => logins.take('ann'));
          if (result.outcome !== 'applied' || !result.value.allowed) return;
          allowed.push({ remaining: result.value.remaining, askedMs, answeredMs: program.nowMs });
          program.progress();
        });
      },
      async verify(program) {
        for (const { askedMs } of allowed) {
          // The cluster's clock counts whole milliseconds.
          const within = allowed.filter(
            (a) => a.askedMs >= askedMs && a.answeredMs < askedMs + RULE.perMs - 1,
          );
          const begun = within.filter(({ remaining }) => remaining === RULE.limit - 1).length;
          assert(begun <= 1, `two windows have begun within one window's time from ${askedMs} ms`);
          assert(within.length <= 2 * RULE.limit, `${within.length} calls were allowed from ${askedMs} ms`);
        }
        await sleep(2 * RULE.perMs);
        assert((await (await program.connect()).counters().next()).done, 'a window outlives its time');
      },
    };
  },
};

/** Each subscriber gets every message that is published while it listens, once, and all get them in one order. */
const topics: Workload = {
  name: 'topics',
  create() {
    const ledger = new Ledger();
    const published: { message: string; askedMs: number }[] = [];
    const inboxes: string[][] = [];
    return {
      async main(program) {
        const topic = (await program.connect()).topic<string>('t');
        const inbox: string[] = [];
        inboxes.push(inbox);
        const onMessage = (message: string): void => {
          assert(!inbox.includes(message), `${program.name} gets ${message} twice`);
          inbox.push(message);
          ledger.receive(program, message, true);
        };
        const onMissed = (): void => program.fail(new Error(`${program.name} has missed messages`));
        const subscription = await program.retry(() => topic.subscribe(onMessage, { onMissed }));
        const sinceMs = program.nowMs;
        await program.repeat(() =>
          ledger.send(program, async (message) => {
            const askedMs = program.nowMs;
            await topic.publish(message);
            published.push({ message, askedMs });
          }),
        );
        const due = published.filter(({ askedMs }) => askedMs >= sinceMs);
        await sleep(1000);
        for (const { message } of due)
          assert(inbox.includes(message), `${program.name} never got ${message}`);
        await subscription.close();
      },
      verify() {
        ledger.checkRefusals();
        for (const one of inboxes)
          for (const other of inboxes)
            assert.deepEqual(
              one.filter((message) => other.includes(message)),
              other.filter((message) => one.includes(message)),
            );
        return Promise.resolve();
      },
    };
  },
};

/**
 * With `durable: false`, a subscriber gets the messages of each sender at most once and in order. If it lacks one that was
 * published while it listened, `onMissed` is called afterwards.
 */
const directMessages: Workload = {
  name: 'topics: durable false',
  canEmbed: true,
  create() {
    const published: { message: string; askedMs: number }[] = [];
    return {
      async main(program) {
        const topic = (await program.connect()).topic<[string, number]>('t', { durable: false });
        const received = new Set<string>();
        const latest = new Map<string, number>();
        let missedMs = -Infinity;
        const onMessage = ([sender, number]: [string, number]): void => {
          if (number <= (latest.get(sender) ?? 0))
            program.fail(
              new Error(`${program.name} gets ${number} of ${sender} after ${latest.get(sender)}`),
            );
          latest.set(sender, number);
          received.add(`${number} of ${sender}`);
          if (sender !== program.name) program.progress();
        };
        const onMissed = (): void => void (missedMs = program.nowMs);
        const subscription = await program.retry(() => topic.subscribe(onMessage, { onMissed }));
        const sinceMs = program.nowMs;
        let next = 0;
        const publish = async (): Promise<void> => {
          const [number, askedMs] = [++next, program.nowMs];
          try {
            await topic.publish([program.name, number]);
            published.push({ message: `${number} of ${program.name}`, askedMs });
          } catch (error) {
            // A message is never sent twice, so any event that ends a connection can fail it.
            const isLost = CordwoodError.is(error) && ['CONNECTION_LOST', 'TIMEOUT'].includes(error.code);
            if (!isLost || program.nowMs < program.eventBeganMs || askedMs > program.eventEndedMs)
              throw error;
          }
        };
        await program.repeat(() => Promise.all([program.attempt(publish), program.attempt(publish)]));
        const due = published.filter(({ askedMs }) => askedMs >= sinceMs);
        await sleep(1500);
        for (const { message, askedMs } of due)
          assert(
            received.has(message) || missedMs >= askedMs,
            `${program.name} has silently lost ${message}`,
          );
        await subscription.close();
      },
      async verify(program) {
        assert.equal(await (await program.connect()).map('topic:t').count(), 0, 'a message is stored');
      },
    };
  },
};

export const workloads: readonly Workload[] = [cache, budget, limiter, topics, directMessages];
