// @shares-process
// What a handler's end costs its job.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import t, { type Test } from '../../../support/tap.ts';
import { type Job, type JobQueue, UnrecoverableError, type WorkOptions } from '../../../../lib/client.ts';
import { endingOf, OUTCOMES } from '../../../../lib/data/queues/client/worker/outcomes.ts';
import { call } from '../../../../lib/client/part-calls.ts';
import { Queues } from '../../../../lib/data/queues/operations.ts';
import { startTestNode } from '../../../../lib/testing/test-node.ts';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { until } from '../../../support/until.ts';

const { client, clock } = await startTestNode({ after: (close) => t.teardown(close) });
const never = (): Promise<never> => new Promise(() => undefined);
const ONCE = { maxTries: 1 };
const HOUR_MS = 3_600_000;

function compute(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** Returns options that end a worker with the test, and the errors that it reports. */
function during<Value>(t: Test): { options: WorkOptions<Value>; errors: unknown[] } {
  const stop = new AbortController();
  const errors: unknown[] = [];
  t.teardown(() => stop.abort());
  return { options: { signal: stop.signal, onError: (error) => errors.push(error) }, errors };
}

async function totalsOf(queue: Pick<JobQueue, 'stats'>): Promise<object> {
  await until('the queue to be idle', async () => {
    const { waiting, delayed, taken } = (await queue.stats())!;
    return waiting + delayed + taken === 0;
  });
  const { done, failedTries, failed } = (await queue.stats())!.totals;
  return { done, failedTries, failed };
}

t.test('the manual has the table of the code', async (t) => {
  const page = readFileSync('docs/job-outcomes.md', 'utf8');
  const rows = page.slice(page.indexOf('| normal operation |')).split('\n\n')[0]!.split('\n');
  t.strictSame(
    rows.map((row) =>
      row
        .replaceAll('*', '')
        .replaceAll('give back', 'giveBack')
        .split(/ ?\| ?/)
        .slice(2, -1),
    ),
    Object.values(OUTCOMES).map((row) => Object.values(row)),
  );
});

t.test('only transient errors are no fault of the job', async (t) => {
  const full = client.queue('full');
  await full.set({ maxJobs: 1 });
  const id = await full.push(0);
  const caught = (call: Promise<unknown>): Promise<unknown> => call.catch((error: unknown) => error);
  const noLeader = new CordwoodError('NO_LEADER', 'none');
  const passing = [
    noLeader,
    new CordwoodError('UNAUTHENTICATED', 'changed'),
    new Error('saving failed', { cause: noLeader }),
    new AggregateError([noLeader, noLeader]),
    await caught(full.push(1)),
    await caught(client.transaction((tx) => tx.queue('full').push(1))),
  ];
  const own = [
    await caught(full.pushMany([1, 2])),
    undefined,
    Object.assign(new Error('of another library'), { code: 'TIMEOUT' }),
    new AggregateError([noLeader, new Error('own')]),
    new CordwoodError('LIMIT', 'the counter would overflow'),
    new CordwoodError('UNAUTHORIZED', 'no'),
    new CordwoodError('CLOSED', 'the client was closed'),
    new CordwoodError('LIMIT', 'the queue has reached its limit, says another operation'),
    await caught(full.result(id, { timeoutMs: 1 })),
  ];
  t.strictSame(
    passing.map((error) => endingOf(error, false)),
    passing.map(() => 'outage'),
  );
  t.strictSame(
    own.map((error) => endingOf(error, false)),
    own.map(() => 'threw'),
  );
  t.equal(endingOf(new UnrecoverableError('gone', { cause: noLeader }), false), 'gaveUp');
  t.equal(endingOf(new CordwoodError('CLOSED', 'by a shutdown'), true), 'outage');
});

t.test('an outage in a handler costs no attempt, and keeps a strict order', async (t) => {
  const queue = client.queue<string>('outage');
  await queue.set({ maxTaken: 1, backoffMs: 0, maxTries: 1 });
  await queue.pushMany(['first', 'second']);
  const runs: string[] = [];
  const lastTries: boolean[] = [];
  const handler = ({ value, tries }: Job<string>): void => {
    if (runs.push(`${value} ${tries}`) <= 2) throw new CordwoodError('MEMORY_FULL', 'full');
  };
  const onError = (_: unknown, job: Job): number => lastTries.push(job.isLastTry);
  void queue.work(handler, { ...during(t).options, concurrency: 2, onError });
  t.strictSame(await totalsOf(queue), { done: 2, failedTries: 0, failed: 0 });
  t.strictSame(
    [runs, lastTries],
    [
      ['first 1', 'first 1', 'first 1', 'second 1'],
      [false, false],
    ],
  );
});

for (const [name, poison] of Object.entries({
  throws: () => Promise.reject(new Error('too long')),
  'gives up': () => Promise.reject(new UnrecoverableError('too long')),
  hangs: never,
}))
  t.test(`of a batch that ${name}, only the guilty job fails`, async (t) => {
    const queue = client.queue<number>(name);
    await queue.pushMany([...Array(40).keys()], {
      ...ONCE,
      backoffMs: 0,
      timeLimitMs: name === 'hangs' ? 200 : undefined,
    });
    const told: number[] = [];
    void queue.workInBatches((jobs) => jobs.some(({ value }) => value === 7) && poison(), {
      ...during<number>(t).options,
      onFailed: ({ value }) => told.push(value),
    });
    t.hasStrict(await totalsOf(queue), { done: 39, failed: 1 });
    await until('the callback', () => told.length > 0);
    t.strictSame(told, [7]);
  });

t.test('a batch that is broken off by the signal of one job is not acknowledged', async (t) => {
  t.capture(process, 'emitWarning');
  const queue = client.queue<number>('broken off');
  const [first] = await queue.pushMany([1, 2, 3], ONCE);
  const stored: number[] = [];
  const handler = async (jobs: Job<number>[]): Promise<unknown> => {
    if (jobs.length < 3) return stored.push(...jobs.map(({ value }) => value));
    return Promise.all([once(jobs[0]!.signal, 'abort'), queue.cancel(first!)]);
  };
  void queue.workInBatches(handler, during(t).options);
  t.strictSame([await totalsOf(queue), stored], [{ done: 2, failedTries: 0, failed: 0 }, [2, 3]]);
});

t.test("nobody gets another job's result", async (t) => {
  const own = (job: Job<string>): string => job.value;
  const byValue = (a: Job<string>, b: Job<string>): number => a.value.localeCompare(b.value);
  const right = ['c', 'a', 'b'];
  const none = right.map(() => 'NOT_FOUND');
  const handlers: [(jobs: Job<string>[]) => unknown, unknown[]][] = [
    [(jobs) => jobs.map(own), right],
    [(jobs) => right.map(() => own(jobs.shift()!)), right],
    [(jobs) => new Map(jobs.sort(byValue).map((job) => [job, own(job)])), right],
    [(jobs) => jobs.sort(byValue).map(own), none],
    [(jobs) => right.map(() => own(jobs.pop()!)), none],
    [(jobs) => jobs.slice(1).map(own), none],
    [(jobs) => (jobs.push(jobs.shift()!), jobs.map(own)), none],
  ];
  for (const [i, [handler, expected]] of handlers.entries()) {
    const queue = client.queue<string>(`results ${i}`);
    const ids = await queue.pushMany(right, { keepResultMs: HOUR_MS });
    void queue.workInBatches(handler, during(t).options);
    const results = ids.map((id) =>
      queue.result(id).catch((error: unknown) => (error as CordwoodError).code),
    );
    t.strictSame(await Promise.all(results), expected, String(handler));
  }
  const unwanted = client.queue('unwanted');
  await unwanted.pushMany(right);
  const { options, errors } = during(t);
  void unwanted.workInBatches(() => ['a row'], options);
  t.strictSame([await totalsOf(unwanted), errors], [{ done: 3, failedTries: 0, failed: 0 }, []]);
});

t.test('a handler that computes past its own time limit has failed', async (t) => {
  const queue = client.queue('too slow');
  void queue.work(() => compute(30), { ...during(t).options, concurrency: 2 });
  await t.rejects(queue.run(0, { ...ONCE, timeLimitMs: 10 }), { code: 'JOB_FAILED', message: /time limit/ });
});

t.test('a handler that blocks the event loop does not use up the time of its neighbour', async (t) => {
  const queue = client.queue<string>('neighbours');
  await queue.push('waits', { ...ONCE, timeLimitMs: 800 });
  await queue.push('blocks', ONCE);
  const handler = async ({ value }: Job<string>): Promise<void> => {
    await sleep(5);
    if (value === 'blocks') compute(900);
    else for (let i = 0; i < 3; i++) await sleep(20);
  };
  void queue.work(handler, { ...during<string>(t).options, concurrency: 2 });
  t.strictSame(await totalsOf(queue), { done: 2, failedTries: 0, failed: 0 });
});

t.test('a handler that misuses a transaction, or is always too slow for it, fails in the end', async (t) => {
  const queue = client.queue<string>('own transactions');
  await queue.pushMany(['slow', 'late'], ONCE);
  const runs: string[] = [];
  const handler = async ({ value }: Job<string>): Promise<void> => {
    runs.push(value);
    if (value === 'slow') await client.transaction(never, { timeoutMs: 1 });
    else (await client.transaction((tx) => tx.counter('late'))).add(1);
  };
  void queue.work(handler, during<string>(t).options);
  t.strictSame(await totalsOf(queue), { done: 0, failedTries: 2, failed: 2 });
  t.strictSame(runs.sort(), ['late', 'slow', 'slow', 'slow', 'slow']);
});

t.test('a transaction replaces a job in a queue that is at its limit', async (t) => {
  const queue = client.queue<number>('chain');
  await queue.set({ maxJobs: 2 });
  await queue.pushMany([1, 2]);
  const jobs = await queue.takeMany(2);
  await client.transaction((tx) => {
    for (const { value } of jobs) tx.queue('chain').push(10 * value);
    for (const job of jobs) tx.ack(job);
  });
  t.strictSame(
    (await queue.takeMany(3)).map(({ value }) => value),
    [10, 20],
  );
});

t.test('in a transaction, a job has its key until the ack', async (t) => {
  const queue = client.queue<number>('poll');
  await queue.push(1, { key: 'k' });
  const job = (await queue.take())!;
  await client.transaction((tx) => {
    // A crawler relies on this for a page that links to itself.
    tx.queue('poll').push(2, { key: 'k' });
    tx.ack(job);
    tx.queue('poll').push(3, { key: 'k' });
  });
  t.equal((await queue.take())?.value, 3);
});

t.test('whoever waits for a debounced job hears that it may have been replaced', async (t) => {
  const queue = client.queue<number>('replaced');
  const options = { key: 'k', debounce: true };
  const refused = t.rejects(queue.run(1, options), {
    code: 'NOT_FOUND',
    message: /a later push with its key/,
  });
  const job = (await queue.take({ waitMs: 30_000 }))!;
  await queue.push(2, options);
  await job.fail('no');
  await refused;
});

t.test('a call of onFailed that hangs holds up no other', async (t) => {
  const queue = client.queue<number>('hanging callback');
  const told: number[] = [];
  const { options } = during<number>(t);
  const onFailed = ({ value }: { value: number }): unknown =>
    told.push(value) === 1 && once(options.signal!, 'abort');
  void queue.work(() => Promise.reject(new Error('no')), { ...options, onFailed });
  for (const value of [1, 2]) {
    await queue.push(value, ONCE);
    await until('the callback', () => told.length === value);
  }
  t.strictSame(told, [1, 2]);
});

t.test('the lines that a handler logs are kept with its attempt', async (t) => {
  const queue = client.queue('logs');
  const handler = (job: Job): never => {
    job.log('sending to %s', 'ann');
    job.log({ status: 550 });
    job.log('\ud800'.repeat(10_000));
    throw new Error('refused');
  };
  void queue.work(handler, during(t).options);
  const id = await queue.push(0, ONCE);
  await totalsOf(queue);
  t.match(
    JSON.stringify(await call(client.partCalls, Queues.inspect, { name: 'logs', id }, undefined)),
    /sending to ann.*\{ status: 550 \}/,
  );
});

t.test('onFailed hears of a job whose worker is gone, in one worker, until it has not thrown', async (t) => {
  const queue = client.queue('dead');
  const id = await queue.push('lost', { ...ONCE, key: 'k' });
  await queue.take();
  const told: unknown[] = [];
  const warn = t.capture(process, 'emitWarning');
  const onFailed = (job: unknown): void => {
    if (told.push(job) === 1) throw new Error('the pager is down');
  };
  for (let i = 0; i < 2; i++) void queue.work(never, { ...during(t).options, onFailed });
  for (const count of [1, 2, 2]) {
    await clock.advance(count === 1 ? 40_000 : 60_000, { handlerMs: 0 });
    await until('the callback', () => told.length >= count);
  }
  t.equal(told.length, 2);
  t.match(told[1], { id, value: 'lost', key: 'k', reason: /lease ended/ });
  t.equal(warn().length, 1);
  t.hasStrict(await queue.status(), { failed: 1 });
});

t.test('a handler that hangs keeps its key only for a while', async (t) => {
  const queue = client.queue('hangs with a key');
  const id = await queue.push(0, { ...ONCE, key: 'k', timeLimitMs: 50 });
  const { options, errors } = during(t);
  void queue.work(never, options);
  await until('the time limit', () => errors.length > 0);
  t.equal((await queue.job(id))!.state, 'taken');
  await clock.advance(5000);
  await t.rejects(queue.result(id), { message: /time limit/ });
});

t.test('the test clock reaches a time limit that is longer than the lease', async (t) => {
  const queue = client.queue('clock');
  const id = await queue.push(0, { ...ONCE, timeLimitMs: HOUR_MS });
  const { options, errors } = during(t);
  const signals: AbortSignal[] = [];
  void queue.work(({ signal }) => (signals.push(signal), never()), options);
  await until('the start', () => signals.length > 0);
  await clock.advance(HOUR_MS - 120_000, { handlerMs: 0 });
  t.strictSame([signals[0]!.aborted, (await queue.job(id))!.state], [false, 'taken']);
  await clock.advance(120_000, { handlerMs: 0 });
  t.match([signals[0]!.reason, ...errors], [{ code: 'TIMEOUT' }, { code: 'TIMEOUT' }]);
  await t.rejects(queue.result(id), { message: /time limit/ });

  const manual = client.queue('clock, by hand');
  await manual.push(0, { timeLimitMs: 20_000 });
  const { signal } = (await manual.take())!;
  await clock.advance(20_001, { handlerMs: 0 });
  t.match(signal.reason, { code: 'TIMEOUT' });
});

t.test(
  'onFailed may begin before its queue exists, and a cron run that is retried keeps its time',
  async (t) => {
    await using own = await startTestNode();
    const told: (number | undefined)[] = [];
    const early = own.client.queue('later').work(never, { onFailed: () => undefined });
    const runs: (number | undefined)[] = [];
    const options = {
      name: 'hourly',
      onError: () => undefined,
      onFailed: ({ dueMs }: { dueMs?: number }) => told.push(dueMs),
    };
    const { queue, nextMs } = await own.client.cron('@hourly', options, ({ dueMs }) => {
      if (runs.push(dueMs) === 1) throw new UnrecoverableError('no data yet');
    });
    await own.clock.advance(nextMs - own.clock.now() + HOUR_MS + 1000);
    await queue.retry();
    await until('the retry', () => runs.length === 3);
    t.strictSame([runs, told], [[nextMs, nextMs + HOUR_MS, nextMs], [nextMs]]);
    await own.client.close();
    await t.resolves(early);
  },
);
