// @shares-process
// `tx.requireJob` and `tx.requireLock` fence a program that has lost its job or lock.
import t from '../../support/tap.ts';
import type { Job, Transaction } from '../../../lib/client.ts';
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

t.test('a function that throws after it has lost a lock or a job fails with CONFLICT', async (t) => {
  const own = new Error('impossible state');
  const fail = (require: (tx: Transaction) => void, idempotencyKey?: string): Promise<unknown> =>
    client
      .transaction(
        async (tx) => {
          require(tx);
          await tx.counter('writes').get();
          throw own;
        },
        { idempotencyKey },
      )
      .catch((error: unknown) => error);
  const held = await client.lock('seats').acquire();
  const requireLock = (tx: Transaction): void => tx.requireLock(held);
  for (const key of [undefined, 'seat']) t.equal(await fail(requireLock, key), own, 'the lock is held');
  await held.release();
  for (const key of [undefined, 'seat'])
    t.match(await fail(requireLock, key), { code: 'CONFLICT', outcome: 'not_applied', cause: own });
  t.equal(await fail((tx) => tx.requireLock({ name: '', token: 1 })), own, 'an invalid condition');

  await client.queue('lost').push(1);
  const job = (await client.queue('lost').take())!;
  t.equal(await fail((tx) => tx.requireJob(job)), own, 'the job is held');
  await clock.advance(40_000, { handlerMs: 0 });
  await client.queue('lost').take();
  t.match(await fail((tx) => tx.requireJob(job)), { code: 'CONFLICT', cause: own });
});
