import type { Client } from '../../../lib/built-in/client.ts';
import { claimForOwner } from '../../../lib/data/locks/client/claim-for-owner.ts';
import type { PartCalls } from '../../../lib/client/part-calls.ts';
import type { Random } from '../../../lib/core/random.ts';
import { combine } from '../../../lib/machine/combined/combine.ts';
import { LockPart } from '../../../lib/data/locks/state/lock-part.ts';
import { QueuePart } from '../../../lib/data/queues/state/queue-part.ts';
import { StackMachine } from '../../../lib/data/stacks/state/stack-machine.ts';
import { faultErrors } from '../../../lib/testing/expected-errors.ts';
import { ClusterScenario, type Actor } from '../../../lib/testing/cluster/cluster-scenario.ts';
import { faultNames } from '../../../lib/testing/cluster/nemesis.ts';
import type { ScenarioOptions } from '../../../lib/testing/scenario.ts';
import { pause } from '../../../lib/util/runtime.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { LockOp } from '../../../lib/data/locks/operations.ts';

const DAY_MS = 86_400_000;

/** Takes a value through a client, or resolves to undefined. */
type Take = (
  client: Client,
  options: { waitMs?: number; idempotencyKey?: string; signal?: AbortSignal },
) => Promise<number | undefined>;

const SOURCES: readonly {
  readonly put: (client: Client, value: number) => Promise<unknown>;
  readonly take: Take;
}[] = [
  {
    put: (client, value) => client.stack('stack').push(value),
    take: (client, options) =>
      (client.stack('stack').pop(options) as Promise<number | undefined>).catch((error: unknown) => {
        if (CordwoodError.is(error) && error.code === 'NOT_FOUND') return undefined;
        throw error;
      }),
  },
  {
    put: (client, value) => client.queue('queue').push(value),
    take: async (client, options) =>
      (await client.queue<number>('queue').take({ ...options, leaseMs: DAY_MS }))?.value,
  },
];

export interface WaitingScenarioResult {
  readonly virtualMs: number;
  /** Requests that were repeated, values that were taken, and locks that were held. */
  readonly repeated: number;
  readonly taken: number;
  readonly held: number;
}

/**
 * Callers wait for values, jobs and locks, lose patience, and repeat their request elsewhere, as callers over HTTP do.
 * The first try continues meanwhile, and notices late that its caller has left. Each value must reach exactly one caller,
 * and a lock must stay with the caller that was told that it has it.
 */
export async function waitingScenario(
  seed: number,
  options: ScenarioOptions = {},
): Promise<WaitingScenarioResult> {
  const clients: Client[] = [];
  const pushed = new Set<number>();
  const taken = new Map<number, string>();
  /** Requests whose caller has no answer yet. It asks again at the end. */
  const open = new Map<string, Take>();
  const counts = { values: 0, requests: 0, repeated: 0, held: 0 };

  /** Resolves to the answer that the caller gets: that of the repeat, unless the first one comes in time. */
  async function impatiently<T>(
    { client, rng }: Actor<never, never>,
    request: (client: Client, signal?: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const { runtime } = callsOf(client);
    const hangUp = new AbortController();
    const first = request(client, hangUp.signal).then(
      (answer) => ({ answer }),
      (error: unknown) => scenario.judgeError(error),
    );
    const early = await Promise.race([first, pause(runtime, rng.between(0, 150))]);
    if (early) return early.answer;
    counts.repeated++;
    runtime.timer(rng.between(0, 400), () => hangUp.abort());
    return request(clients.findLast((other) => other !== client && rng.next() < 0.5) ?? client);
  }

  function got(key: string, value: number | undefined): void {
    open.delete(key);
    if (value === undefined) return;
    if (taken.has(value)) throw new Error(`${taken.get(value)} and ${key} have both got ${value}`);
    taken.set(value, key);
  }

  async function hold(actor: Actor<never, never>, key: string, waitMs: number): Promise<void> {
    const { client, rng } = actor;
    // A claim whose caller has given up may block its lock for the rest of the run.
    const request = { name: `lock ${counts.requests >> 4}`, owner: key, ttlMs: 600_000, isPrivate: false };
    const idempotencyKey = rng.next() < 0.5 ? key : undefined;
    const claim = await impatiently(actor, (through, signal) => {
      const calls = signal === undefined ? callsOf(through) : sluggish(callsOf(through), rng);
      return claimForOwner(calls, request, waitMs, { idempotencyKey, signal });
    });
    if (claim === null) return;
    counts.held++;
    await pause(callsOf(client).runtime, rng.between(0, 300));
    const { holders } = await client.lock(request.name).state();
    if (holders[0]?.token !== claim.token) throw new Error(`${request.name} was taken from ${key}`);
    await client.send([LockOp.release, request.name, key]);
  }

  async function step(actor: Actor<never, never>): Promise<void> {
    const { client, rng } = actor;
    if (!clients.includes(client)) clients.push(client);
    const { put, take } = SOURCES[Math.floor(rng.next() * SOURCES.length)]!;
    const key = `request ${++counts.requests}`;
    const waitMs = 1 + Math.floor(rng.next() * 200);
    const roll = rng.next();
    if (roll < 0.35) {
      const value = ++counts.values;
      await put(client, value);
      pushed.add(value);
    } else if (roll < 0.5) {
      // A caller that does not wait overtakes those that were called, so that their waits take further rounds.
      open.set(key, (through, { idempotencyKey = key }) => take(through, { idempotencyKey }));
      got(key, await take(client, { idempotencyKey: key }));
    } else if (roll < 0.8) {
      open.set(key, take);
      const how = { waitMs, idempotencyKey: key };
      got(
        key,
        await impatiently(actor, (through, signal) => take(through, signal ? { ...how, signal } : how)),
      );
    } else await hold(actor, key, 3 * waitMs);
  }

  const scenario = new ClusterScenario<never, never>({
    ...options,
    seed,
    expectedErrors: [...faultErrors, 'ABORTED'],
    clients: 6,
    // After all nodes were down, clocks that are an hour ahead end the locks.
    kinds: faultNames.filter((name) => name !== 'wall clock set'),
    machine: () =>
      combine({ name: 'stack', base: new StackMachine(), parts: [new QueuePart(), new LockPart()] }),
    step,
    last: async ({ client }) => {
      const again = async ([key, take]: [string, Take]): Promise<void> =>
        got(key, await take(client, { waitMs: 1, idempotencyKey: key }).catch(ifNeverUsed));
      await Promise.all([...open].map(again));
      for (const { take } of SOURCES)
        for (let value; (value = await take(client, {}).catch(ifNeverUsed)) !== undefined;)
          got('the last client', value);
    },
  });
  const { virtualMs } = await scenario.run(() => {
    const lost = [...pushed].filter((value) => !taken.has(value));
    if (lost.length > 0) throw new Error(`nobody has got ${lost.join(', ')}`);
  });
  return { virtualMs, repeated: counts.repeated, taken: taken.size, held: counts.held };
}

/** Queues that were never used cannot be activated any more if a node is gone permanently. A pushed value would be missed. */
function ifNeverUsed(error: unknown): undefined {
  if (!CordwoodError.is(error) || error.code !== 'UNSUPPORTED') throw error;
}

/** How the server's routes send their requests. */
function callsOf(client: Client): PartCalls {
  return (client as unknown as { readonly partCalls: PartCalls }).partCalls;
}

/** The calls of a node that stands still now and then before it reads an answer. */
function sluggish(calls: PartCalls, rng: Random): PartCalls {
  const late = <T>(answer: Promise<T>): Promise<T> =>
    answer.finally(() => (rng.next() < 0.3 ? pause(calls.runtime, rng.between(0, 400)) : undefined));
  return {
    ...calls,
    write: (...call) => late(calls.write(...call)),
    read: (...call) => late(calls.read(...call)),
  };
}
