// @shares-process
import t from '../support/tap.ts';
import { startTestNode } from '../../lib/testing/test-node.ts';

const HOUR_MS = 3_600_000;
const QUIET = { onError: (): void => {} };

t.test('a delay of a day, and a lifetime', async (t) => {
  await using test = await startTestNode();
  const { client, clock } = test;
  const done: unknown[] = [];
  void client.queue('q').work(({ value }) => void done.push(value));
  await client.queue('q').push('tomorrow', { delayMs: 24 * HOUR_MS });
  await client.map('m').put('k', 1, { ttlMs: HOUR_MS });
  await clock.advance(23 * HOUR_MS);
  t.strictSame([done, await client.map('m').get('k')], [[], undefined]);
  await clock.advance(HOUR_MS);
  t.strictSame(done, ['tomorrow']);
  await clock.advance(100 * HOUR_MS);
  t.equal(await client.counter('c').add(1), 1, 'the client outlives its session');
});

t.test('each backoff ends in its turn', async (t) => {
  await using test = await startTestNode();
  const { client, clock } = test;
  const queue = client.queue('q');
  await queue.push(1, { maxTries: 4, backoffMs: 600_000 });
  void queue.work(() => Promise.reject(new Error('no')), QUIET);
  await clock.advance(3 * HOUR_MS);
  t.match(await queue.stats(), { failed: 1, totals: { failedTries: 4 } });
});

t.test('a nightly job runs each night, across a change of the clocks', async (t) => {
  await using test = await startTestNode({ now: new Date('2030-03-29T12:00Z') });
  const runs: string[] = [];
  await test.client.cron('0 4 * * *', { name: 'nightly', tz: 'Europe/Berlin' }, ({ dueMs }) =>
    runs.push(new Date(dueMs!).toJSON()),
  );
  await test.clock.advance(72 * HOUR_MS);
  t.strictSame(runs, ['2030-03-30T03:00:00.000Z', '2030-03-31T02:00:00.000Z', '2030-04-01T02:00:00.000Z']);
});

t.test('the lease of a job that hangs ends', async (t) => {
  await using test = await startTestNode();
  const queue = test.client.queue('q');
  await queue.push(1);
  await queue.take();
  await test.clock.advance(HOUR_MS, { handlerMs: 0 });
  t.equal((await queue.take())?.tries, 2);
  await t.rejects(test.clock.advance(-1), { code: 'BAD_OPTION' });
  await test.close();
  await t.rejects(test.clock.advance(1), { code: 'CLOSED' });
});
