import type { Test } from 'tap';
import type { Client, Job } from '../../../../lib/client.ts';

/** For a queue, this is the job. */
export interface HandlerContext {
  readonly signal: AbortSignal;
  readonly token?: number;
  readonly progress?: (progress: string) => Promise<void>;
}

export type Handler = (value: unknown, context: HandlerContext) => unknown;

/** The options that both workers have. */
export interface SharedOptions {
  readonly concurrency?: number;
  readonly leaseMs?: number;
  readonly closeGraceMs?: number;
  readonly signal?: AbortSignal;
  readonly untilEmpty?: boolean;
  readonly onError?: (error: unknown) => unknown;
}

/** The values that are not done, each list in the order in which a worker would take them. */
export interface Backlog {
  readonly waiting: unknown[];
  readonly taken: number;
  readonly failed: unknown[];
}

interface JobLimits {
  readonly maxTries?: number;
  readonly timeLimitMs?: number;
}

/** Lets a job fail with its first error, as the value of a stack does. */
export const ONCE: JobLimits = { maxTries: 1 };

/** A queue or a stack, as far as their workers have the same contract. */
export interface WorkerKind {
  readonly name: 'queue' | 'stack';
  /** Adds values that a worker takes in this order. A stack ignores `options`. Resolves to the IDs of jobs. */
  add(client: Client, name: string, values: readonly unknown[], options?: JobLimits): Promise<number[]>;
  work(client: Client, name: string, handler: Handler, options?: SharedOptions): Promise<void>;
  /** Waits for one value, and takes it as a worker does. */
  take(client: Client, name: string, waitMs: number): Promise<unknown>;
  backlog(client: Client, name: string): Promise<Backlog>;
}

/** Rows of the table in `workers.slow.test.ts`, by their titles. */
export type Behaviours = Record<string, (t: Test, kind: WorkerKind) => Promise<void>>;

export const QUEUE: WorkerKind = {
  name: 'queue',
  add: (client, name, values, options) => client.queue(name).pushMany(values, options),
  work: (client, name, handler, options) =>
    client.queue(name).work((job: Job) => handler(job.value, job), options),
  take: (client, name, waitMs) => client.queue(name).take({ waitMs }),
  async backlog(client, name) {
    const queue = client.queue(name);
    const backlog = {
      waiting: [] as unknown[],
      taken: (await queue.status())!.taken,
      failed: [] as unknown[],
    };
    for (const state of ['waiting', 'delayed'] as const)
      for await (const { value } of queue.list(state)) backlog.waiting.push(value);
    for await (const { value } of queue.failed()) backlog.failed.push(value);
    return backlog;
  },
};

export const STACK: WorkerKind = {
  name: 'stack',
  add: (client, name, values) =>
    client
      .stack(name)
      .pushMany(values.toReversed())
      .then(() => []),
  work: (client, name, handler, options) => client.stack(name).work(handler, options),
  take: (client, name, waitMs) => client.stack(name).move(`${name}/own`, { waitMs }),
  async backlog(client, name) {
    // One listing shows one moment, so no value is missed between two stacks.
    const stacks: { name: string; size: number }[] = [];
    for await (const stack of client.stacks(name)) stacks.push(stack);
    const valuesOf = (wanted: string): Promise<unknown[]> | unknown[] =>
      stacks.some((stack) => stack.name === wanted && stack.size > 0) ? client.stack(wanted).range() : [];
    return {
      waiting: await valuesOf(name),
      taken: stacks.filter((stack) => stack.name.startsWith(`${name}/taken/`)).length,
      failed: await valuesOf(`${name}/failed`),
    };
  },
};

export const KINDS: readonly WorkerKind[] = [QUEUE, STACK];

/** Resolves to whether `count` values are done, and no other is left. Only a queue counts those that are done. */
export async function isDone(
  kind: WorkerKind,
  client: Client,
  name: string,
  count: number,
): Promise<boolean> {
  const { waiting, taken, failed } = await kind.backlog(client, name);
  if (waiting.length + taken + failed.length > 0) return false;
  if (kind === STACK) return (await client.stack(name).size()) === 0;
  const { done, failedTries } = (await client.queue(name).stats())!.totals;
  return done === count && failedTries === 0;
}

export const ignore = (): void => undefined;
export const never = (): Promise<never> => new Promise(ignore);
export const numbers = (length: number): number[] => Array.from({ length }, (_, n) => n);
