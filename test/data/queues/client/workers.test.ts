// @shares-process
// What workers do at a time limit or a cancellation, and with results and batches.
import { once } from 'node:events';
import t, { type Test } from '../../../support/tap.ts';
import { Client, type Job, JobQueue, UnrecoverableError, type WorkOptions } from '../../../../lib/client.ts';
import { SharedAcks } from '../../../../lib/data/queues/client/shared-acks.ts';
import { startTestNode } from '../../../../lib/testing/test-node.ts';
import { collection, defineMachine, type StateMachine } from '../../../../lib/index.ts';
import { combine, MapPart } from '../../../../lib/primitives.ts';
import { NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';
import { until } from '../../../support/until.ts';

const node = await startOneNode(t);
const client = Client.local(node, { timeoutMs: 30_000 });
const never = (): Promise<never> => new Promise(() => undefined);
const aborted = (job: Job): Promise<unknown> => once(job.signal, 'abort');
const isIdle = async (queue: JobQueue): Promise<boolean> => {
  const { waiting, taken, delayed } = (await queue.status())!;
  return waiting + taken + delayed === 0;
};

/** Works until the end of the test. Returns the errors. */
function working(t: Test, queue: JobQueue, handler: (job: Job) => unknown, options?: WorkOptions): unknown[] {
  const errors: unknown[] = [];
  const stop = new AbortController();
  const ended = queue.work(handler, {
    ...options,
    signal: stop.signal,
    onError: (error) => errors.push(error),
  });
  t.teardown(() => {
    stop.abort();
    return ended;
  });
  return errors;
}

t.test('a handler that hangs past its time limit frees its slot, and is reported', async (t) => {
  const queue = client.queue('hangs');
  await queue.push('hangs', { timeLimitMs: 50, maxTries: 1 });
  const errors = working(t, queue, ({ value }) => (value === 'hangs' ? never() : value));
  t.equal(await queue.run('next'), 'next');
  t.match(errors, [{ code: 'TIMEOUT' }]);
});

t.test('the next job of a key waits for a handler that is past its time limit, in all workers', async (t) => {
  const queue = client.queue('overdue');
  const options = { key: 'page', debounce: true, timeLimitMs: 1500 };
  const seen: unknown[] = [];
  let finish!: () => void;
  await queue.push('old', options);
  const handler = async ({ value }: Job): Promise<void> => {
    if (value === 'old') await new Promise<void>((resolve) => (finish = resolve));
    seen.push(value);
  };
  const errors = working(t, queue, handler);
  await until('the time limit', () => errors.length > 0);
  await queue.push('new', options);
  await queue.run('without a key');
  t.equal(await queue.take(), undefined);
  finish();
  await until('the queue to be idle', () => isIdle(queue));
  t.strictSame(seen, ['without a key', 'old', 'new']);
  t.hasStrict(await queue.stats(), { totals: { done: 2, failedTries: 1 } });
});

t.test('the time limit of a job from consume counts from its take', async (t) => {
  const queue = client.queue('by hand');
  const id = await queue.push(0, { timeLimitMs: 50, maxTries: 1 });
  for await (const job of queue.consume()) {
    t.equal(job.leaseMs, 50);
    break;
  }
  await t.rejects(queue.result(id), { code: 'JOB_FAILED', message: /time limit/ });
});

t.test('work never runs again because of what it returned', async (t) => {
  const queue = client.queue('results');
  const getter = Object.defineProperty({}, 'x', { enumerable: true, get: () => JSON.parse('{') as unknown });
  const results = [new Map(), Buffer.alloc(20 << 20), getter];
  let runs = 0;
  const errors = working(t, queue, () => results[runs++]);
  for (const _ of results)
    await t.rejects(queue.run(0), { code: 'NOT_FOUND', message: /done, but its result/ });
  await until('the reports', () => errors.length === 3);
  t.hasStrict(await queue.stats(), { totals: { done: 3, failedTries: 0 } });
});

t.test('run gets the result of a job that it joins, waiting or running', async (t) => {
  const queue = client.queue('joined');
  await queue.push('running', { key: 'a' });
  await queue.push('waiting', { key: 'b' });
  let joined: Promise<unknown> | undefined;
  working(t, queue, async ({ value }) => {
    joined ??= Promise.all(['a', 'b'].map((key) => queue.run('other', { key })));
    await queue.set({});
    return value;
  });
  await until('the first job', () => joined !== undefined);
  t.strictSame(await joined, ['running', 'waiting']);
});

t.test('a handler knows its last try, and can fail its job permanently', async (t) => {
  const queue = client.queue('final');
  const seen: boolean[] = [];
  working(t, queue, (job) => {
    seen.push(job.isLastTry);
    throw job.value === 'final' ? new UnrecoverableError('gone') : new Error('again');
  });
  for (const value of ['again', 'final'])
    await t.rejects(queue.run(value, { maxTries: 2, backoffMs: 0 }), { code: 'JOB_FAILED' });
  t.strictSame(seen, [false, true, false]);
});

t.test('a running job hears of its cancellation without a renewal, and that is no failure', async (t) => {
  const queue = client.queue('cancelled');
  const running: Job[] = [];
  const handler = async (job: Job): Promise<void> => {
    running.push(job);
    await aborted(job);
    throw new Error('stopped');
  };
  const errors = working(t, queue, handler, { leaseMs: 86_400_000, concurrency: 2 });
  const ids = await queue.pushMany([1, 2]);
  await until('both jobs', () => running.length === 2);
  for (const [i, id] of ids.entries()) {
    await queue.cancel(id);
    await until('its place to be free', async () => (await queue.status())!.taken === 1 - i);
  }
  t.match(running[0]!.signal.reason, { code: 'NOT_FOUND', message: /was cancelled/ });
  t.strictSame(errors, []);
  t.hasStrict(await queue.stats(), { totals: { cancelled: 2, failedTries: 0, done: 0 } });
});

t.test('a waiting worker continues when its queue is resumed; delays need not be whole', async (t) => {
  const queue = client.queue('paused');
  await queue.pause();
  const done: unknown[] = [];
  working(t, queue, ({ value }) => done.push(value));
  for (const options of [{ delayMs: -3.5 }, { runAt: new Date(0) }, { delayMs: 0.25 }])
    await queue.push(0, options);
  await until('all to wait', async () => (await queue.status())!.waiting === 3);
  t.equal(done.length, 0);
  await queue.resume();
  await until('all to be done', () => done.length === 3);
});

t.test('a batch is settled together, except for jobs that its handler has settled', async (t) => {
  const queue = client.queue<number>('batches');
  const ids = await queue.pushMany([1, 2, 3, 4, 5], { keepResultMs: 600_000, maxTries: 1 });
  const stop = new AbortController();
  const handler = async (jobs: Job<number>[]): Promise<unknown> => {
    if (jobs.length === 3) return jobs[1]!.fail('odd').then(() => jobs.map(({ value }) => value * 10));
    stop.abort();
    await jobs[0]!.finish('early');
    throw new Error('broken');
  };
  await queue.workInBatches(handler, { batchSize: 3, signal: stop.signal, onError: () => undefined });
  const jobs = await Promise.all(ids.map((id) => queue.job(id)));
  t.strictSame(
    jobs.map((job) => job!.result ?? job!.reason),
    [10, 'odd', 30, 'early', 'broken'],
  );
});

t.test('acks share a command, and a job that needs more than that still gets it', async (t) => {
  const queue = client.queue('shared acks');
  const ids = await queue.pushMany(Array.from({ length: 30 }, (_, i) => i));
  const wanted = await queue.push('wanted', { key: 'k' });
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => (release = resolve));
  let running = 0;
  const errors = working(t, queue, ({ value }) => (running++, released.then(() => value)), {
    concurrency: 31,
  });
  await until('all to run', () => running === 31);
  await queue.cancel(ids[3]!);
  await queue.push('joins', { key: 'k', keepResultMs: 600_000 });
  const write = t.capture(SharedAcks.prototype, 'send', SharedAcks.prototype.send);
  release();
  t.equal(await queue.result(wanted), 'wanted');
  await until('all to be over', () => isIdle(queue));
  t.strictSame(
    write().map(({ args }) => args[0].length),
    [31],
  );
  t.hasStrict(await queue.stats(), { totals: { done: 30, cancelled: 1, failedTries: 0 } });
  t.strictSame(errors, []);
});

t.test(
  'acks that a program makes together share a command, and keep their order and their errors',
  async (t) => {
    const queue = client.queue('own acks');
    await queue.pushMany([1, 2, 3, 4, 5, 6]);
    await queue.set({ maxTaken: 4 });
    const jobs = await queue.takeMany(4);
    const send = t.capture(SharedAcks.prototype, 'send', SharedAcks.prototype.send);
    const acks = [...jobs, jobs[1]!].map((job) =>
      job.ack().catch((error: unknown) => (error as { code: string }).code),
    );
    const next = await queue.takeMany(4);
    t.equal(next.length, 2, 'the take came after all acks');
    t.strictSame(await Promise.all(acks), [undefined, undefined, undefined, undefined, 'NOT_FOUND']);
    t.strictSame(
      send().map(({ args }) => args[0].length),
      [5],
    );
    for (const job of next) void job.ack();
    await client.drain();
    t.ok(next.every((job) => job.isOver));
  },
);

t.test('a cron job has seconds, its due time and a time limit', async (t) => {
  const dueMs: unknown[] = [];
  const errors: unknown[] = [];
  const options = { name: 'seconds', timeLimitMs: 20, onError: (error: unknown) => errors.push(error) };
  await using job = await client.cron('* * * * * *', options, (run) => dueMs.push(run.dueMs) && never());
  await until('the time limit', () => errors.length > 0);
  t.strictSame(dueMs[0], job.nextMs);
  t.match(errors[0], { code: 'TIMEOUT' });
});

t.test('a cron job says that its schedule is gone, and does not set it again', async (t) => {
  const errors: unknown[] = [];
  const options = { name: 'dropped', maxIdleMs: 8000, onError: (error: unknown) => errors.push(error) };
  await using job = await client.cron('@yearly', options, never);
  await job.queue.drop();
  await until('the report', () => errors.length > 0);
  t.match(errors, [{ code: 'NOT_FOUND', message: /"dropped" no longer runs/ }]);
  t.strictSame(await job.queue.schedules(), []);
});

t.test('a cron job without a program keeps its overdue run, unless it has maxIdleMs', async (t) => {
  const { client: own, clock } = await startTestNode({ after: (close) => t.teardown(close) });
  const leave = async (name: string, maxIdleMs?: number): Promise<JobQueue<null>> => {
    const job = await own.cron('@monthly', { name, maxIdleMs }, never);
    await job.stop();
    return job.queue;
  };
  // As the previous release has stored it.
  await leave('kept', 7 * 86_400_000);
  const [kept, idle] = [await leave('kept'), await leave('idle', 7 * 86_400_000)];
  for (let months = 0; months < 3; months++) await clock.advance(31 * 86_400_000);
  t.equal(await idle.status(), undefined);
  t.equal((await kept.status())?.waiting, 1);
  t.equal((await kept.schedules()).length, 1);
});

t.test('a cron job needs a name, and the error has the one that continues a stored schedule', async (t) => {
  for (const tz of [undefined, 'Europe/Berlin']) {
    const name = tz === undefined ? '0 0 1 1 *' : `0 0 1 1 * ${tz}`;
    const queue = client.queue(`cron:${name}`);
    const refusal = { name: 'TypeError', code: 'BAD_OPTION', message: `pass { name: "${name}" }` };
    await t.rejects(client.cron('0 0 1 1 *', { tz } as never, never), refusal);
    t.equal(await queue.status(), undefined);
    const nextMs = await queue.schedule('cron', { cron: '0 0 1 1 *', tz }, null);
    await using job = await client.cron('0 0 1 1 *', { name, tz }, never);
    t.strictSame([job.queue.name, job.nextMs], [queue.name, nextMs]);
  }
  await t.rejects(Reflect.apply(client.cron.bind(client), null, ['@daily', never]), {
    message: 'pass { name: "@daily" }',
  });
});

t.test('cron names the part that a machine lacks', async (t) => {
  const own = { name: 'shop', collections: { a: collection() }, commands: {}, queries: {} };
  for (const hasBase of [false, true]) {
    const machineOf = (): StateMachine =>
      combine({ name: 'shop', base: hasBase ? defineMachine(own) : undefined, parts: [new MapPart()] });
    const lacking = Client.local(await (await NodeCluster.start(t, 1, { machineOf })).leader(), {
      timeoutMs: 30_000,
    });
    await t.rejects(lacking.cron('@daily', { name: 'daily' }, never), {
      message: /QueuePart for queues and cron/,
    });
  }
});
