// @shares-process
// What whoever is on call does, through the client and over HTTP.
import t from '../../../support/tap.ts';
import { startServer } from '../../../../lib/server.ts';
import { startTestNode } from '../../../../lib/testing/test-node.ts';
import { ask } from '../../../server/support/http.ts';
import { until } from '../../../support/until.ts';

const { client, clock, node } = await startTestNode({ after: (close) => t.teardown(close) });
const server = await startServer({ node, listen: { port: 0 } });
t.teardown(() => server.close());

async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const list: Item[] = [];
  for await (const item of items) list.push(item);
  return list;
}

t.test("a customer's jobs are found with their attempts, and retried by reason", async (t) => {
  const queue = client.queue<number>('mail');
  await queue.set({ maxTries: 1 });
  const [first] = await queue.pushMany(
    Array.from({ length: 250 }, (_, i) => i),
    { group: 'a' },
  );
  const id = await queue.push(250, { group: 'b', key: 'k' });
  const stopping = new AbortController();
  const working = queue.work(
    (job) => {
      job.log('sending \u001b[2J');
      throw new Error(job.group === 'a' ? `no mailbox c${job.value}@example.org` : 'line 1\nline 2');
    },
    { concurrency: 50, signal: stopping.signal, onError: () => undefined },
  );
  await until('all have failed', async () => (await queue.status())!.failed === 251);
  stopping.abort();
  await working;

  const attempts = [{ outcome: 'failed', worker: String, durationMs: Number, lines: ['sending \u001b[2J'] }];
  t.match(await queue.inspect(id), { key: 'k', group: 'b', value: 250, attempts });
  t.strictSame(await all(queue.find({ key: 'k' })), [await queue.inspect(id)]);
  t.strictSame(
    (await all(queue.find({ group: 'a' }))).map((job) => job.id - first!),
    [...Array(250).keys()],
  );
  const { text } = await ask(server.port, '/v1/queues/mail/find?key=k&format=text');
  t.match(
    text,
    /^job \d+\tfailed\tkey k\tgroup b\t.*\n {2}value 250\n {2}\S+\tfailed\t\d+ ms\t\S+\tline 1.+line 2\n {4}\| sending .+\n$/,
  );
  t.notOk(text.includes('\u001b'), 'what a job logs cannot steer a terminal');

  const { reasons } = await queue.reasons();
  t.match(reasons, [
    { jobs: 250, reason: 'no mailbox …' },
    { jobs: 1, lastId: id },
  ]);
  const retry = (): Promise<number> =>
    queue.retry({ pattern: reasons[0]!.pattern }, { idempotencyKey: 'once' });
  t.strictSame([await retry(), await retry()], [250, 250]);
  t.equal(await queue.discard({ group: 'b' }), 1);
});

t.test('a filter that says nothing changes nothing', async (t) => {
  const queue = client.queue('careful');
  await queue.push(1);
  await (await queue.take())!.fail('no', { final: true });
  for (const filter of [{}, { group: undefined }]) await t.rejects(queue.discard(filter), TypeError);
  for (const filter of [{ gruop: 'a' }, { key: 'k' }])
    await t.rejects(queue.discard(filter as never), { code: 'BAD_OPTION' });
  await t.rejects(queue.discard({ reason: '' }), { code: 'BAD_COMMAND' });
  await t.rejects(queue.pauseGroup(undefined as never), TypeError);
  t.equal((await ask(server.port, '/v1/queues/careful/failed?group=', { method: 'DELETE' })).status, 400);
  t.match(await queue.stats(), { failed: 1, paused: false });
  const missing = client.queue('missing');
  t.strictSame(
    [await missing.inspect(1), await all(missing.find({})), await missing.reasons()],
    [undefined, [], { reasons: [], otherJobs: 0 }],
  );
});

t.test('a worker that waits gets the jobs that are promoted, or whose group is resumed', async (t) => {
  const queue = client.queue('later');
  await queue.pauseGroup('g');
  await queue.push('paused', { group: 'g' });
  await queue.push('delayed', { delayMs: 3_600_000, maxBackoffMs: 10, jitterPercent: 10 });
  for (const [release, value] of [
    [() => queue.promote(), 'delayed'],
    [() => queue.resumeGroup('g'), 'paused'],
  ] as const) {
    const waiting = queue.take({ waitMs: 60_000 });
    await clock.advance(10);
    await release();
    t.equal((await waiting)?.value, value);
  }
});

t.test('once cancel has said true, nothing commits with the ack of that job', async (t) => {
  const queue = client.queue('payments');
  const id = await queue.push(500);
  const job = (await queue.take())!;
  t.equal(await queue.cancel(id), true);
  const paying = client.transaction((tx) => {
    tx.counter('paid').add(500);
    tx.ack(job);
  });
  await t.rejects(paying, { code: 'NOT_FOUND', message: /cancelled/ });
  t.equal(await client.counter('paid').get(), 0);
});

t.test('the reason of a row retries the jobs of that row', async (t) => {
  const queue = client.queue('rows');
  const reasons = [
    'no mailbox for a@x.org',
    'no mailbox for b@x.org',
    'no mailbox for you',
    '{"id":1}',
    '{"id":2}',
  ];
  await queue.pushMany(reasons);
  for (const job of await queue.takeMany(9)) await job.fail(job.value, { final: true });
  t.equal(await queue.discard({ reason: '…' }), 0);
  const rows = (await queue.reasons()).reasons.filter(({ reason }) => reason.includes('…'));
  t.strictSame(await Promise.all(rows.map(({ reason }) => queue.retry({ reason }))), [2, 2]);
});

t.test('cancelling a key also removes the retried jobs that wait for it', async (t) => {
  const queue = client.queue('waiters');
  const failTwo = async (): Promise<void> => {
    for (const value of [1, 2]) {
      await queue.push(value, { key: 'k' });
      await (await queue.take())!.fail('no', { final: true });
    }
  };
  await failTwo();
  await queue.push(3, { key: 'k', delayMs: 600_000 });
  t.equal(await queue.retry(), 2);
  t.ok(await queue.cancel('k'));
  t.hasStrict(await queue.status(), { waiting: 0, delayed: 0, taken: 0, failed: 0 });

  await failTwo();
  const id = await queue.push(3, { key: 'k' });
  const running = (await queue.take())!;
  await Promise.all([queue.cancel(id), queue.retry()]);
  t.strictSame(
    [await queue.cancel('k'), await queue.cancel('k')],
    [true, false],
    'behind a cancelled job, too',
  );
  await running.giveBack();
  t.hasStrict(await queue.status(), { waiting: 0, delayed: 0, taken: 0, failed: 0 });
});
