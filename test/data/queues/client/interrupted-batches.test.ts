// @shares-process
// A job is never acknowledged merely because a handler that may not have run it has returned.
import { once } from 'node:events';
import { runInNewContext } from 'node:vm';
import t, { type Test } from '../../../support/tap.ts';
import { Client, type Job, type JobQueue, UnrecoverableError } from '../../../../lib/client.ts';
import { startTestNode } from '../../../../lib/testing/test-node.ts';
import { until } from '../../../support/until.ts';
import { heldFor } from '../../../extensions/workflows/support/rig.ts';

const { node, client } = await startTestNode({ after: (close) => t.teardown(close) });
const QUIET = { onError: (): void => undefined };
const WARNING = [/job\.ack\(\).*job\.finish\(result\).*Map/, { code: 'CORDWOOD_BATCH_INTERRUPTED' }];

async function filled(t: Test): Promise<{ own: Client; queue: JobQueue }> {
  const own = Client.local(node);
  t.teardown(() => own.close());
  const queue = own.queue(t.name);
  await queue.pushMany([1, 2, 3], { maxTries: 1 });
  return { own, queue };
}

/** Runs a batch whose second job is cancelled, and checks which jobs run again after `finish` has returned. */
function check(
  name: string,
  expected: number[],
  finish: (jobs: Job[]) => unknown,
  isStopped = (job: Job): boolean => job.signal.aborted,
): void {
  void t.test(`after a cancellation, a batch that ${name}`, async (t) => {
    const warnings = t.capture(process, 'emitWarning');
    const { queue } = await filled(t);
    const repeated: unknown[] = [];
    void queue.workInBatches(async (jobs) => {
      if (jobs.length < 3) return void repeated.push(...jobs.map(({ value }) => value));
      t.notOk(jobs.some(isStopped));
      await queue.cancel(jobs[1]!.id);
      await jobs[1]!.extend().catch(() => undefined);
      jobs.some(isStopped);
      return finish(jobs);
    }, QUIET);
    await until('two jobs are done', async () => (await queue.stats())!.totals.done === 2);
    t.strictSame([repeated, (await queue.stats())!.totals.failedTries], [expected, 0]);
    t.match(warnings.args(), expected.length > 0 ? [WARNING] : []);
  });
}

const nothing = (): void => undefined;
const aborted = (): Promise<never> => Promise.reject(new Error('aborted'));
check('returns nothing', [1, 3], nothing);
check('reads only isOver', [1, 3], nothing, (job) => job.isOver);
check('throws', [1, 3], aborted);
check('settles only the cancelled job', [1, 3], (jobs) => jobs[1]!.giveBack());
check('acknowledges one job', [3], (jobs) => jobs[0]!.ack());
check('does not await its acknowledgement', [3], (jobs) => void jobs[0]!.ack());
check('returns true for one job', [3], (jobs) => new Map([[jobs[0], true]]));
check('maps a job to undefined', [3], (jobs) => new Map(jobs.map((job, i) => [job, [true][i]])));
check('returns an array that is too short', [1, 3], () => [true]);
check('returns an array with gaps', [3], () => [true, undefined, undefined]);
check('catches its errors', [1, 3], () => [null, null, new Error('aborted')]);
check('returns allSettled', [3], () => Promise.allSettled([Promise.resolve(true), aborted(), aborted()]));
for (const [name, value] of Object.entries<unknown>({
  null: null,
  false: false,
  'an error': new Error('aborted'),
  'an error of another realm': runInNewContext('new Error()'),
  'a rejected entry': { status: 'rejected', reason: 'aborted' },
  'a fulfilled entry without a result': { status: 'fulfilled', value: false },
  'a promise of nothing': Promise.resolve(),
  'a receipt': 'receipt',
  'a report that it has skipped the job': { ok: false },
})) {
  const values = [true, value, value];
  check(`returns ${name} in an array`, [3], () => values);
  check(`returns ${name} in a Map`, [3], (jobs) => new Map(jobs.map((job, i) => [job, values[i]])));
}
check('acknowledges the others', [], (jobs) => Promise.all([jobs[0]!.ack(), jobs[2]!.ack()]));
check('returns a Map of the others', [], (jobs) => new Map([0, 2].map((i) => [jobs[i], true])));
check('returns true for the others', [], () => [true, undefined, Promise.resolve(true)]);
const onlySecond = (job: Job): boolean => job.value === 2 && job.signal.aborted;
check('returns results for jobs whose signals it lacks', [3], () => [true, 0, 0], onlySecond);
check(
  'returns allSettled without those signals',
  [3],
  () => Promise.allSettled([true, 0, 1].map(async (n) => n)),
  onlySecond,
);
check('obtains no signal', [], nothing, () => false);
check('obtains only the signal of another job', [], nothing, (job) => job.value === 1 && job.signal.aborted);

for (const batchSize of [1, 3])
  t.test(`a close finishes the job whose result is true, in a batch of ${batchSize}`, async (t) => {
    t.capture(process, 'emitWarning');
    const { own, queue } = await filled(t);
    let hasStarted = false;
    const handler = async ([first]: Job[]): Promise<unknown> => {
      hasStarted = true;
      await once(first!.signal, 'abort');
      return new Map([[first, true]]);
    };
    void queue.workInBatches(handler, { batchSize, closeGraceMs: 500 });
    await until('the batch has started', () => hasStarted);
    await own.close();
    t.hasStrict(await client.queue(t.name).stats(), { waiting: 2, totals: { done: 1 } });
  });

const send = async ({ value }: Job): Promise<string> => {
  await client.counter('sent').add();
  if (value === 2) throw new Error('refused');
  return 'receipt';
};
const caught = (job: Job): Promise<unknown> => send(job).catch((error: unknown) => error);
for (const [name, handler] of Object.entries<(jobs: Job[]) => unknown>({
  'the entries of allSettled': (jobs) => Promise.allSettled(jobs.map(send)),
  'an array of promises': (jobs) => jobs.map(send),
  'a Map of promises': (jobs) => new Map(jobs.map((job) => [job, send(job)])),
  'caught errors': (jobs) => Promise.all(jobs.map(caught)),
  'caught errors in entries': (jobs) => Promise.allSettled(jobs.map(caught)),
  'promises in another order': (jobs) => jobs.reverse().map(send),
  'promises for only some jobs': (jobs) => jobs.filter(({ value }) => value !== 3).map(send),
  'promises by job ID': (jobs) => new Map(jobs.map((job) => [job.id, send(job)])),
  // With three jobs, there are as many chunks as jobs, and the failure is in the first.
  'entries in chunks': (jobs) =>
    Promise.all([jobs.slice(0, 2), jobs.slice(2), []].map((chunk) => Promise.allSettled(chunk.map(send)))),
  'entries in an object': async (jobs) => ({ results: await Promise.allSettled(jobs.map(send)) }),
  'promises in nested arrays': (jobs) => [jobs.map(send)],
  'a Set of promises': (jobs) => new Set(jobs.map(send)),
  'promises in its results': (jobs) => jobs.map(async (job) => ({ sent: send(job) })),
  'promises behind promises': (jobs) => ({ later: Promise.resolve(new Map([['all', jobs.map(send)]])) }),
  'one caught error': (jobs) => Promise.all(jobs.map(send)).catch((error: unknown) => error),
}))
  t.test(`a batch that returns ${name} fails only the job whose work has failed`, async (t) => {
    const { queue } = await filled(t);
    const reported = new Set<unknown>();
    void queue.workInBatches(handler, { onError: (error) => reported.add((error as Error).message) });
    await until('the jobs have ended', async () => {
      const { failed, totals } = (await queue.stats())!;
      return failed + totals.done === 3;
    });
    const failed: unknown[] = [];
    for await (const { value, reason } of queue.failed()) failed.push([value, reason.split('\n')[0]]);
    t.strictSame([failed, [...reported]], [[[2, 'refused']], ['refused']]);
  });

t.test('each job of a batch gets the value of its promise, or the outcome of its own error', async (t) => {
  const { queue } = await filled(t);
  await queue.drop();
  const declined = { status: 'rejected', reason: 'no funds', amount: 5 };
  const ids = await queue.pushMany([0, 1, 2, 3], { keepResultMs: 60_000, backoffMs: 0 });
  const runs: unknown[] = [];
  const work = async ({ value, tries }: Job): Promise<unknown> => {
    runs.push(value);
    if (value === 1) throw new UnrecoverableError('never');
    if (value === 2 && tries === 1) throw new Error('not yet');
    return value === 3 ? declined : value;
  };
  void queue.workInBatches((jobs) => jobs.map(work), QUIET);
  const results = ids.map((id) =>
    queue.result(id).catch((error: unknown) => (error as { code: string }).code),
  );
  t.strictSame(
    [await Promise.all(results), runs],
    [
      [0, 'JOB_FAILED', 2, declined],
      [0, 1, 2, 3, 2],
    ],
  );
});

t.test('a generator function is refused as a handler', async (t) => {
  const { own, queue } = await filled(t);
  const refusal = { message: /generator function/ };
  for (const handler of [function* () {}, async function* () {}, async function* () {}.bind(null)]) {
    await t.rejects(queue.work(handler), refusal);
    await t.rejects(queue.workInBatches(handler), refusal);
    await t.rejects(queue.work(nothing, { onFailed: handler }), refusal);
    await t.rejects(own.cron('* * * * *', { name: 'cron' }, handler), refusal);
    t.throws(() => own.workflow('flow', handler as () => unknown), refusal);
  }
  t.equal((await queue.stats())!.waiting, 3);
});

for (const method of ['work', 'workInBatches'] as const)
  t.test(`the wrapper of a generator function fails its jobs in ${method}`, async (t) => {
    const { queue } = await filled(t);
    void queue[method](async () => (async function* () {})(), QUIET);
    await until('all jobs have failed', async () => (await queue.stats())!.failed === 3);
    for await (const { reason } of queue.failed()) t.match(reason, /returned a generator/);
  });

for (const [name, handler] of Object.entries<(jobs: Job[]) => unknown>({
  'an array': (jobs) => jobs.map(function* () {}),
  'an object': () => ({ results: (function* () {})() }),
  'a Map': (jobs) => new Map(jobs.map((job) => [job, (async function* () {})()])),
}))
  t.test(`${name} of generators fails its jobs`, async (t) => {
    const { queue } = await filled(t);
    void queue.workInBatches(handler, QUIET);
    await until('the jobs have ended', async () => {
      const { failed, totals } = (await queue.stats())!;
      return failed + totals.done === 3;
    });
    t.equal((await queue.stats())!.failed, 3);
  });

t.test('a wrapper that runs a generator is accepted, even with its prototype', async (t) => {
  const { queue } = await filled(t);
  const seen: unknown[] = [];
  function* body(job: Job): Generator<number> {
    yield seen.push(job.value);
  }
  const wrapper = (job: Job): Promise<number[]> => Promise.resolve([...body(job)]);
  Reflect.setPrototypeOf(wrapper, Reflect.getPrototypeOf(body));
  await Promise.race([queue.work(wrapper), until('all jobs have run', () => seen.length === 3)]);
  t.strictSame(seen, [1, 2, 3]);
});

for (const keepResultMs of [undefined, 60_000])
  t.test(`an ack that is not awaited is no error, with keepResultMs: ${keepResultMs}`, async (t) => {
    const [queue, stopping] = [client.queue(t.name), new AbortController()];
    const errors: unknown[] = [];
    await queue.pushMany([1, 2, 3], { keepResultMs });
    const handler = (jobs: Job[]): void => {
      for (const job of jobs) void job.ack();
      stopping.abort();
    };
    await queue.workInBatches(handler, { signal: stopping.signal, onError: (error) => errors.push(error) });
    t.strictSame([errors, (await queue.stats())!.totals.done], [[], 3]);
  });

t.test('a step that is a generator function does not succeed', async (t) => {
  const { own } = await filled(t);
  const flow = own.workflow('generator', (run) => run.step('pay', function* () {}, { maxTries: 1 }));
  void flow.work(QUIET);
  t.match(await heldFor(flow, await flow.start(null)), /generator function/);
});

for (const method of ['work', 'workInBatches'] as const)
  t.test(`an iterator fails its jobs in ${method}`, async (t) => {
    const { queue } = await filled(t);
    await queue[method](() => [1].values(), { ...QUIET, untilEmpty: true });
    t.equal((await queue.stats())!.failed, 3);
    for await (const { reason } of queue.failed()) t.match(reason, /iterator, which nothing will run/);
  });

t.test('a result succeeds although it contains an error, a cycle or a getter that throws', async (t) => {
  const { queue } = await filled(t);
  const result = {
    warnings: [new Error('slow')],
    payment: { status: 'rejected', reason: 'no funds', amount: 5 },
    receipt: Promise.resolve({ next: 'page' }),
    children: [] as unknown[],
    get closed(): never {
      throw new Error('closed');
    },
  };
  result.children = Array.from({ length: 1000 }, () => ({ parent: result }));
  await queue.workInBatches((jobs) => jobs.map(() => result), { untilEmpty: true });
  t.hasStrict((await queue.stats())!.totals, { done: 3, failedTries: 0 });
});
