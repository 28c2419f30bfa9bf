// @shares-process
// `tx.requireJob` fences a worker that continues with its job.
import t from '../../support/tap.ts';
import type { Job } from '../../../lib/client/index.ts';
import { startTestNode } from '../../../lib/testing/test-node.ts';

const { client, clock } = await startTestNode({ after: (close) => t.teardown(close) });

t.test('it holds until another worker takes the job, or the job is cancelled', async (t) => {
  const queue = client.queue('jobs');
  const write = (job: Job): Promise<void> =>
    client.transaction((tx) => {
      tx.requireJob(job);
      tx.counter('writes').add(1);
    });
  const id = await queue.push(1);
  const first = (await queue.take())!;
  await write(first);
  await clock.advance(40_000, { handlerMs: 0 });
  await write(first);
  const second = (await queue.take())!;
  await t.rejects(write(first), { code: 'CONFLICT', message: /no longer yours/ });
  await write(second);
  await queue.cancel(id);
  await t.rejects(write(second), { code: 'NOT_FOUND', message: /was cancelled/ });
  t.equal(await client.counter('writes').get(), 3);
});
