// @shares-process
// Handlers that use a closed client: because of a bug in some jobs, or in a shutdown that closes that client first.
import t, { type Test } from '../../support/tap.ts';
import { Client, type Job, UnrecoverableError } from '../../../lib/index.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';
import { until } from '../../support/until.ts';

const { client, clock, node } = await startTestNode({ after: (close) => t.teardown(close) });
const closed = Client.local(node);
await closed.close();

/** Works on the jobs `broken` and `sound` in the queue of the test. */
function working(t: Test, kind: 'one slot' | 'many slots' | 'batches') {
  const queue = client.queue<string>(t.name);
  const stopping = new AbortController();
  const [done, broken] = [new Set<number>(), new Set<number>()];
  const handle = async (jobs: readonly Job<string>[]): Promise<void> => {
    const bad = jobs.filter(({ value }) => value === 'broken');
    for (const { id } of bad) broken.add(id);
    if (bad.length > 0) await closed.counter('n').add();
    for (const { id } of jobs) done.add(id);
  };
  const options = { signal: stopping.signal, concurrency: kind === 'many slots' ? 16 : 1, onError() {} };
  const ended =
    kind === 'batches'
      ? queue.workInBatches(handle, { ...options, batchSize: 8 })
      : queue.work((job) => handle([job]), options);
  const stop = (): Promise<void> => (stopping.abort(), ended);
  t.teardown(stop);
  return { done, broken, stop };
}

const many = (count: number, value: string): string[] => Array<string>(count).fill(value);

for (const kind of ['one slot', 'many slots', 'batches'] as const)
  t.test(`broken jobs delay only themselves, and fail after the longest shutdown: ${kind}`, async (t) => {
    const queue = client.queue<string>(t.name);
    await queue.pushMany([...many(30, 'broken'), ...many(20, 'sound')], { maxTries: 2 });
    const { done } = working(t, kind);
    await until('the sound jobs have run', () => done.size === 20);
    await clock.advance(60_000);
    t.equal((await queue.stats())!.failed, 2, 'a shutdown has not used up the backlog');
    await clock.advance(600_000);
    t.equal((await queue.stats())!.failed, 30);
  });

for (const limit of ['maxRuns', 'maxTries'])
  t.test(`jobs with ${limit}: 1 run once, and slow their slot down`, async (t) => {
    const queue = client.queue<string>(t.name);
    await queue.pushMany(many(40, 'broken'), { [limit]: 1 });
    const { broken, stop } = working(t, 'one slot');
    await until('three jobs have failed', async () => (await queue.stats())!.failed >= 3);
    // Without a rest, the worker would fail all jobs within these round trips.
    for (let i = 0; i < 100; i++) await client.counter('n').add();
    await stop();
    const { waiting, failed } = (await queue.stats())!;
    t.ok(waiting >= 20);
    t.ok(failed >= broken.size - 1, 'only a job that met the stop may run again');
  });

t.test('an UnrecoverableError fails its job, whatever its cause is', async (t) => {
  const queue = client.queue(t.name);
  const stopping = new AbortController();
  await queue.pushMany(many(5, 'broken'));
  const giveUp = (cause: unknown) => Promise.reject(new UnrecoverableError('no', { cause }));
  let errors = 0;
  const ended = queue.work(() => closed.counter('n').add().catch(giveUp), {
    signal: stopping.signal,
    onError: () => errors++,
  });
  await until('all jobs have failed', async () => (await queue.stats())!.failed === 5);
  stopping.abort();
  await ended;
  t.equal(errors, 5);
});
