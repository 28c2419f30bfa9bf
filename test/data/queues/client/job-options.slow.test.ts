// @shares-process
// Results, progress, time limits, cancelling and failures, as workers and those who wait for them see them.
import { once } from 'node:events';
import t from '../../../support/tap.ts';
import { Client, type Job, type JobQueue } from '../../../../lib/client.ts';
import { describeFailure } from '../../../../lib/util/describe-failure.ts';
import { reasonOf } from '../../../../lib/data/queues/client/failure.ts';
import { builtInMachine } from '../../../../lib/built-in/machine.ts';
import { FAST_ELECTIONS, NodeCluster } from '../../../support/cluster/node-cluster.ts';
import { startOneNode } from '../../../support/cluster/one-node.ts';
import { until } from '../../../support/until.ts';

const node = await startOneNode(t);
const client = Client.local(node);

/** Runs a worker until the test ends. Returns the errors that it reports. */
function working<Value>(
  t: { teardown(end: () => unknown): void },
  queue: JobQueue<Value>,
  handler: (job: Job<Value>) => unknown,
  leaseMs?: number,
): unknown[] {
  const errors: unknown[] = [];
  const stopping = new AbortController();
  const ended = queue.work(handler, {
    leaseMs,
    signal: stopping.signal,
    onError: (error) => errors.push(error),
  });
  t.teardown(() => {
    stopping.abort();
    return ended;
  });
  return errors;
}

async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const found: Item[] = [];
  for await (const item of items) found.push(item);
  return found;
}

t.test('run resolves to what the handler returns, and passes on its progress', async (t) => {
  const queue = client.queue<number>('results');
  const seen: unknown[] = [];
  const errors = working(t, queue, async (job) => {
    if (job.value === 0) return () => 'no result is kept, so it need not be a value';
    for (const step of [1, 2]) {
      await job.progress({ step });
      await until('the caller to see it', () => seen.length === step);
    }
    return job.value * 2;
  });
  const plain = await queue.push(0);
  t.equal(await queue.run(21, { onProgress: (progress) => seen.push(progress) }), 42);
  t.strictSame(seen, [{ step: 1 }, { step: 2 }]);
  t.match(await all(queue.list('done')), { length: 1, 0: { state: 'done', result: 42, value: null } });
  t.equal(await queue.job(plain), undefined);
  await t.rejects(queue.result(plain), { code: 'NOT_FOUND', message: /its result is not kept/ });
  t.strictSame(errors, []);
});

t.test('a wait for a result ends with a failure, a cancellation, its signal or its time', async (t) => {
  const queue = client.queue('waits');
  const id = await queue.push('a', { maxTries: 1, keepResultMs: 60_000 });
  await t.rejects(queue.result(id, { timeoutMs: 20 }), { code: 'TIMEOUT' });
  await t.rejects(queue.result(id, { signal: AbortSignal.abort() }), { code: 'ABORTED' });
  const failing = t.rejects(queue.result(id), {
    code: 'JOB_FAILED',
    message: /^job \d+ has failed: no: why$/,
  });
  await (await queue.take())!.fail(new Error('no', { cause: new Error('why') }));
  await failing;
  t.match(await all(queue.failed()), [{ reason: /^no: why$/, stack: /^ {4}at .*job-options\.slow\.test/ }]);
  const other = await queue.push('b', { key: 'k' });
  const cancelled = t.rejects(queue.result(other), { code: 'NOT_FOUND', message: /cancelled/ });
  t.strictSame(
    [await queue.cancel('k'), await queue.cancel('k'), await client.queue('none').cancel(1)],
    [true, false, false],
  );
  await cancelled;
});

t.test('a wait for a result outlasts the leader', async (t) => {
  const cluster = await NodeCluster.start(t, 3, FAST_ELECTIONS);
  for (const id of [1, 2, 3]) await cluster.stop(id, { transfer: false });
  await Promise.all([1, 2, 3].map((id) => cluster.startNode(id, { machine: builtInMachine() })));
  await cluster.meet();
  const leader = await cluster.settled();
  const [caller, worker] = cluster.nodes.filter((one) => one !== leader).map((one) => Client.local(one));
  const result = caller!.queue('q').run('a');
  const job = (await worker!.queue('q').take({ waitMs: 60_000, leaseMs: 3_600_000 }))!;
  await cluster.stop(leader.id, { transfer: false });
  await job.finish('after the election');
  t.equal(await result, 'after the election');
});

t.test('the time limit is the reason also if the cluster reaches it first', async (t) => {
  const queue = client.queue('overtaken');
  const id = await queue.push('slow', { timeLimitMs: 20, maxTries: 1 });
  const job = (await queue.take())!;
  await until('it has failed', async () => (await queue.job(id))?.state === 'failed');
  await t.rejects(job.extend(), { code: 'CONFLICT' });
  t.match(job.signal.reason, { code: 'TIMEOUT' });
});

t.test('a worker is told to stop at the time limit, and when its job is cancelled', async (t) => {
  const queue = client.queue<string>('stopped');
  const errors = working(
    t,
    queue,
    async (job) => {
      while (job.value === 'cancelled' && !job.isOver) await job.progress(1).catch(() => undefined);
      if (!job.signal.aborted) await once(job.signal, 'abort');
    },
    3_600_000,
  );
  await t.rejects(queue.run('slow', { timeLimitMs: 50, maxTries: 1 }), {
    message: /longer than its time limit/,
  });
  const id = await queue.push('cancelled');
  await until('it is taken', async () => (await queue.job(id))?.state === 'taken');
  t.ok(await queue.cancel(id));
  await until('its place is free', async () => (await queue.status())!.taken === 0);
  t.match(errors, [{ code: 'TIMEOUT' }]);
  t.equal(errors.length, 1, 'a cancellation is no failure');
  t.equal(await queue.job(id), undefined);
});

t.test('a job that is finished after its lease is done, unless its handler may have given up', async (t) => {
  const queue = client.queue<string>('late');
  await queue.set({ keepResultMs: 60_000 });
  const errors = working(
    t,
    queue,
    async (job) => {
      if (job.tries > 1) return 'again';
      job.extend = () => Promise.reject(new Error('the event loop is blocked'));
      await until('the lease to end', async () => (await queue.job(job.id))!.state === 'waiting');
      return job.value === 'watches' && job.signal.aborted ? 'given up' : 'finished';
    },
    50,
  );
  t.equal(await queue.result(await queue.push('works on')), 'finished');
  t.strictSame(errors, []);
  t.equal(await queue.result(await queue.push('watches', { keepResultMs: 60_000 })), 'again');
  t.strictSame([...new Set(errors.map((error) => (error as { code?: string }).code))], ['CONFLICT']);
});

t.test('without onError, the errors of a handler are warnings of the process', async (t) => {
  const queue = client.queue('warned');
  const warnings: unknown[] = [];
  t.intercept(process, 'emitWarning', { value: (text: string) => warnings.push(text) });
  const stopping = new AbortController();
  const id = await queue.push(1);
  const handler = (): never => {
    stopping.abort();
    throw new Error('boom');
  };
  await queue.work(handler, { signal: stopping.signal });
  t.strictSame(warnings, [`attempt 1 of job ${id} has failed: boom`]);
  t.match(await queue.job(id), { tries: 1, reason: /^boom$/, stack: /at handler/ });
});

t.test('groups have limits, and a waiting worker gets a job when its group has room', async (t) => {
  const queue = client.queue<string>('groups');
  await queue.set({ groupMaxTaken: 1 });
  await queue.setGroup('b', { perMinute: 7 });
  await queue.pushMany(['a1', 'a2'], { group: 'a' });
  const first = (await queue.take())!;
  t.strictSame([first.group, await queue.take()], ['a', undefined]);
  t.strictSame(await all(queue.groups()), [
    { name: 'a', waiting: 1, taken: 1, jobs: 2, started: 0, maxTaken: 1, perMinute: 0 },
    { name: 'b', waiting: 0, taken: 0, jobs: 0, started: 0, maxTaken: 1, perMinute: 7 },
  ]);
  const waiting = queue.take({ waitMs: 60_000 });
  await first.ack();
  t.equal((await waiting)!.value, 'a2');
  await t.rejects(queue.push('x', { grup: 'a' } as never), { message: /did you mean .?group/ });
  await t.rejects(queue.pushMany(['x'], { key: 'a' } as never), TypeError);
  await t.rejects(queue.push('x', { priority: 0.5 }), { code: 'BAD_COMMAND' });
});

t.test('@midnight and @annually are sent under the names that all nodes know', async (t) => {
  const queue = client.queue('synonyms');
  await queue.schedule('a', { cron: '@midnight' }, 1);
  await queue.schedule('b', { cron: '@annually', tz: 'Europe/Berlin' }, 1);
  t.match(await queue.schedules(), [{ cron: '@daily' }, { cron: '@yearly', tz: 'Europe/Berlin' }]);
});

t.test('whatever is thrown is described', (t) => {
  const refused = (address: string): Error => new Error(`connect ECONNREFUSED ${address}`);
  const both = Object.assign(new AggregateError([refused('::1:25'), refused('127.0.0.1:25')], ''), {
    code: 'ECONNREFUSED',
  });
  t.equal(
    describeFailure(new TypeError('fetch failed', { cause: both })),
    'fetch failed: AggregateError ECONNREFUSED: connect ECONNREFUSED ::1:25; connect ECONNREFUSED 127.0.0.1:25',
  );
  t.equal(describeFailure({ status: 503 }), '{ status: 503 }');
  t.equal(
    describeFailure(new Error('cannot send: timeout', { cause: new Error('timeout') })),
    'cannot send: timeout',
  );
  const circle = new Error('round');
  circle.cause = circle;
  t.equal(describeFailure(circle), 'round');
  const { proxy, revoke } = Proxy.revocable({}, {});
  revoke();
  t.equal(reasonOf(proxy), 'an error that cannot be read');
  t.ok(Buffer.byteLength(reasonOf(new Error('€'.repeat(5000)))) <= 4096);
  t.end();
});

t.test('a wait for a result takes any time limit, and says that its job may still run', async (t) => {
  const queue = client.queue('awaited');
  await t.rejects(queue.run(1, { timeoutMs: 20.5 }), { code: 'TIMEOUT' });
  const id = await queue.push(2, { keepResultMs: 60_000 });
  await t.rejects(queue.result(id, { timeoutMs: -1 }), { code: 'BAD_OPTION' });
  const results = Promise.all([Infinity, 2 ** 31].map((timeoutMs) => queue.result(id, { timeoutMs })));
  const stop = new AbortController();
  const running = client.queue('given up').run(3, { signal: stop.signal, onProgress: () => stop.abort() });
  const aborted = t.rejects(running, { code: 'ABORTED', outcome: 'unknown' });
  await (await client.queue('given up').take({ waitMs: 60_000 }))!.progress('begun');
  await aborted;
  working(t, queue, () => 'done');
  t.strictSame(await results, ['done', 'done']);
});
