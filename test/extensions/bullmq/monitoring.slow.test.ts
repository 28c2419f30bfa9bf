// @shares-process
import t from '../../support/tap.ts';
import { Queue, QueueEvents, setDefaultBackendFactory, Worker } from 'bullmq';
import { createCordwoodBackend } from '../../../lib/extensions/bullmq/public.ts';
import { listAllQueues } from '../../../lib/data/queues/list-command.ts';
import { Queues } from '../../../lib/data/queues/operations.ts';
import { requestOf } from '../../../lib/operations/operation-request.ts';
import { textLines } from '../../../lib/operations/show-result.ts';
import { flagOf } from '../../../lib/operations/words.ts';
import { fail, MINUTE_MS, start, troubles } from '../../node/support/monitored-app.ts';
import { ask } from '../../server/support/http.ts';
import { until } from '../../support/until.ts';

t.test("BullMQ's queues", async (t) => {
  const app = await start(t);
  const { client, clock, port } = app;
  setDefaultBackendFactory(createCordwoodBackend as never);
  const options = { connection: client as never };
  const [mail, idle] = [new Queue('mail', options), new Queue('idle', options)];
  const events = new QueueEvents('mail', options);
  const worker = new Worker('mail', async () => fail(), options);
  t.teardown(() => Promise.all([worker, events, mail, idle].map((each) => each.close())));
  await events.waitUntilReady();
  await idle.add('a', 1);
  await idle.add('later', 1, { delay: 3_600_000 });
  await mail.add('b', 1, { attempts: 2 });
  await mail.upsertJobScheduler('often', { every: 10, limit: 3 });
  await until('four jobs have failed', async () => (await mail.getFailedCount()) === 4);
  t.match((await client.admin.work({ search: 'mail' })).queues, [
    {
      type: 'bullmq',
      workers: 1,
      totals: { done: 0, failed: 4, failedTries: 5 },
      schedules: [{ name: 'often', failures: 3 }],
    },
  ]);
  await Promise.all([worker.close(), events.close()]);
  await clock.advance(MINUTE_MS);
  t.ok(troubles(app).includes('QUEUE_NO_WORKER bull:idle'));

  await client.queue('c').push(1);
  await client.queue('a').push(1);
  const list = async (fields: Record<string, unknown>): Promise<string[]> => {
    const request = requestOf(Queues.queues, fields, 'command', flagOf);
    const lines = [];
    for await (const page of listAllQueues(client, request, { timeoutMs: 60_000 }))
      lines.push(...textLines(request, page));
    return lines;
  };
  t.strictSame(await list({}), [
    '1\t0\t0\t0\ta',
    '1\t1\t0\t0\tbull:idle',
    '0\t0\t0\t4\tbull:mail',
    '1\t0\t0\t0\tc',
  ]);
  t.match(await list({ after: 'a', limit: 1, details: true }), [
    /bull:idle\t\d+\tfalse\t0\tQUEUE_NO_WORKER$/,
  ]);

  const send = (method: string, part: string, body?: string): ReturnType<typeof ask> =>
    ask(port, `/v1/bullmq/bull:mail/${part}`, { method, ...(body && { body }) });
  const { jobs } = JSON.parse((await send('GET', 'failed?limit=2')).text) as {
    jobs: { id: string; reason: string }[];
  };
  t.strictSame(
    jobs.map(({ reason }) => reason),
    ['no such user', 'no such user'],
  );
  await send('POST', 'pause');
  await send('POST', 'failed/retry', JSON.stringify({ id: jobs[0]!.id }));
  await send('DELETE', `jobs/${encodeURIComponent(jobs[1]!.id)}`);
  t.strictSame(
    [await mail.isPaused(), await mail.getFailedCount(), await mail.getWaitingCount()],
    [true, 2, 1],
  );
  t.equal((await send('POST', 'failed/retry', '{"id":"none"}')).status, 404);
});
