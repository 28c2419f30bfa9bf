import { syncBuiltinESMExports } from 'node:module';
import nodeTimers from 'node:timers';
import t from 'tap';
import type { PartCalls } from '../../../lib/client/part-calls.ts';
import { Job } from '../../../lib/client/queues/job.ts';
import { takeJobs, work } from '../../../lib/client/queues/work.ts';
import { CordwoodError } from '../../../protocol/errors.ts';

t.test('a lease that is renewed while its job is acknowledged is not renewed again', async (t) => {
  const timers: (() => void)[] = [];
  const setTimer = (run: () => void): object => {
    const timer = { unref: () => timer };
    timers.push(run);
    return timer;
  };
  const { setTimeout } = nodeTimers;
  const install = (timer: unknown): void => {
    Object.assign(nodeTimers, { setTimeout: timer });
    syncBuiltinESMExports();
  };
  install(setTimer);
  t.teardown(() => {
    install(setTimeout);
  });
  const sent: { readonly resolve: (value: unknown) => void; readonly reject: (error: Error) => void }[] = [];
  const write = (): Promise<unknown> =>
    new Promise((resolve, reject) => {
      sent.push({ resolve, reject });
    });
  const calls = { write } as unknown as PartCalls;
  const taken = [1, 2, 1, 30_000, 'a'] as const;
  const queue = { take: async () => new Job(calls, 'mail', taken, performance.now()) };
  const stop = new AbortController();
  for await (const job of takeJobs(queue, stop)) {
    const acknowledged = job.ack();
    for (const run of timers.splice(0)) run();
    t.equal(sent.length, 2);
    sent[0]!.resolve(null);
    await acknowledged;
    const count = timers.length;
    sent[1]!.reject(new CordwoodError('NOT_FOUND', 'there is no such job'));
    await new Promise(setImmediate);
    t.equal(timers.length, count);
    stop.abort();
  }
});

t.test('a job whose worker has lost its right is not kept', async (t) => {
  const write = (): Promise<never> => Promise.reject(new CordwoodError('UNAUTHORIZED', 'no right to write'));
  const calls = { write } as unknown as PartCalls;
  const taken = [1, 2, 1, 30_000, 'a'] as const;
  const job = new Job(calls, 'mail', taken, performance.now());
  const stop = new AbortController();
  const errors: unknown[] = [];
  const onError = (error: unknown): void => void errors.push(error);
  await work({ take: async () => job }, () => stop.abort(), { signal: stop.signal, onError });
  t.match(errors, [{ code: 'UNAUTHORIZED' }, { code: 'UNAUTHORIZED' }]);
  t.equal(job.isOver, true);
});
