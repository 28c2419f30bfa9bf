import { syncBuiltinESMExports } from 'node:module';
import nodeTimers from 'node:timers';
import t, { type Test } from '../../../support/tap.ts';
import type { PartCalls } from '../../../../lib/client/part-calls.ts';
import type { Job, TakenJob } from '../../../../lib/data/queues/client/job.ts';
import { consume } from '../../../../lib/data/queues/client/consume.ts';
import type { JobSource } from '../../../../lib/data/queues/client/job-source.ts';
import { work } from '../../../../lib/data/queues/client/work.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { fakeJob, fakeSource } from '../support/fake-source.ts';

/** A queue that always has the job which `next` makes. */
const sourceOf = (next: () => Job): JobSource<unknown> => fakeSource(() => Promise.resolve([next()]));
const jobOf = (calls: PartCalls, taken: TakenJob, sentMs: number): Job => fakeJob(calls.write, taken, sentMs);

type Timer = { readonly run: () => void; readonly ms: number; unref(): Timer };

/** Replaces the timers of jobs. Returns those that are set. */
function fakeTimers(t: Test): Set<Timer> {
  const timers = new Set<Timer>();
  const install = (functions: object): void => {
    Object.assign(nodeTimers, functions);
    syncBuiltinESMExports();
  };
  const { setTimeout, clearTimeout } = nodeTimers;
  t.teardown(() => {
    install({ setTimeout, clearTimeout });
  });
  install({
    setTimeout(run: () => void, ms: number): Timer {
      const timer: Timer = { run, ms, unref: () => timer };
      timers.add(timer);
      return timer;
    },
    clearTimeout: (timer: Timer) => timers.delete(timer) || clearTimeout(timer as never),
  });
  return timers;
}

/** Fires the timers that are set for up to `ms`. */
function fire(timers: Set<Timer>, ms: number): void {
  for (const timer of [...timers].filter((one) => one.ms <= ms)) {
    timers.delete(timer);
    timer.run();
  }
}

t.test('jobs that were handed on are renewed after their loop is left', async (t) => {
  const timers = fakeTimers(t);
  const written: number[] = [];
  const callsOf = (id: number): PartCalls =>
    ({ write: async () => written.push(id) && 30_000 }) as unknown as PartCalls;
  let id = 0;
  const queue = sourceOf(() => jobOf(callsOf(++id), [id, 2, 1, 30_000, 'a'], performance.now()));
  const renewed = async (): Promise<number[]> => {
    written.length = 0;
    fire(timers, 10_000);
    await new Promise(setImmediate);
    return written.toSorted((a, b) => a - b);
  };
  const handedOn: Job[] = [];
  for await (const job of consume(queue, { concurrency: 2 })) if (handedOn.push(job) === 2) break;
  t.strictSame(await renewed(), [1, 2]);
  t.strictSame(await renewed(), [1, 2]);
});

t.test('a lease that is renewed while its job is acknowledged is not renewed again', async (t) => {
  const timers = fakeTimers(t);
  const sent: { readonly resolve: (value: unknown) => void; readonly reject: (error: Error) => void }[] = [];
  const write = (): Promise<unknown> =>
    new Promise((resolve, reject) => {
      sent.push({ resolve, reject });
    });
  const calls = { write } as unknown as PartCalls;
  const taken = [1, 2, 1, 30_000, 'a'] as const;
  const queue = sourceOf(() => jobOf(calls, taken, performance.now()));
  const stop = new AbortController();
  for await (const job of consume(queue, stop)) {
    const acknowledged = job.finish(undefined);
    fire(timers, 10_000);
    t.equal(sent.length, 2);
    sent[0]!.resolve(null);
    await acknowledged;
    const count = timers.size;
    sent[1]!.reject(new CordwoodError('NOT_FOUND', 'there is no such job'));
    await new Promise(setImmediate);
    t.equal(timers.size, count);
    stop.abort();
  }
});

t.test('a job whose worker has lost its right is not kept', async (t) => {
  const write = (): Promise<never> => Promise.reject(new CordwoodError('UNAUTHORIZED', 'no right to write'));
  const calls = { write } as unknown as PartCalls;
  const taken = [1, 2, 1, 30_000, 'a'] as const;
  const job = jobOf(calls, taken, performance.now());
  const stop = new AbortController();
  const errors: unknown[] = [];
  const onError = (error: unknown): void => void errors.push(error);
  await work(
    sourceOf(() => job),
    () => stop.abort(),
    { signal: stop.signal, onError },
  );
  t.match(errors, [{ code: 'UNAUTHORIZED' }]);
  t.equal(job.isOver, true);
});

t.test('a job that cannot be failed at the end of its block is not renewed either', async (t) => {
  const timers = fakeTimers(t);
  // The report is repeated after the first of these.
  const refusals = [new CordwoodError('TIMEOUT', 'no answer'), new CordwoodError('UNAUTHORIZED', 'no right')];
  const write = (): Promise<never> => Promise.reject(refusals.shift()!);
  const job = jobOf({ write } as unknown as PartCalls, [1, 2, 1, 30_000, 'a'], performance.now());
  await consume(
    sourceOf(() => job),
    {},
  ).next();
  await job[Symbol.asyncDispose]();
  t.strictSame(refusals, []);
  t.strictSame([job.isOver, timers.size], [true, 0]);
});

t.test('a job whose answer came late is renewed at once', async (t) => {
  const timers = fakeTimers(t);
  let renewals = 0;
  const calls = { write: async () => ++renewals && 30_000 } as unknown as PartCalls;
  const job = jobOf(calls, [1, 2, 1, 30_000, 'a'], performance.now() - 18_000);
  await consume(
    sourceOf(() => job),
    {},
  ).next();
  fire(timers, 0);
  t.equal(renewals, 1);
  await new Promise(setImmediate);
});
