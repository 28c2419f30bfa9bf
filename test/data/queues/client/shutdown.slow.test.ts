// @shares-process
// What a deployment does to jobs and calls, in virtual time.
import { setTimeout as sleep } from 'node:timers/promises';
import { type Job, Queue, Worker } from 'bullmq';
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
import { createCordwoodBackend } from '../../../../lib/extensions/bullmq/public.ts';
import { JobStore } from '../../../../lib/data/queues/state/job-store.ts';
import { simulated } from '../support/simulated.ts';

const backend = createCordwoodBackend as never;
const ignore = (): void => undefined;

t.test('a job that needs a full queue does not take its batch along', async (t) => {
  const status = await simulated(async (client) => {
    const [queue, full] = [client.queue('q'), client.queue('full')];
    await Promise.all([full.set({ maxJobs: 1 }), full.push(0)]);
    await queue.pushMany([...Array(20).keys()], { maxTries: 1, backoffMs: 3000 });
    let batches = 0;
    void queue.workInBatches(
      (jobs) => {
        batches++;
        return jobs.some(({ value }) => value === 7) && full.push(1);
      },
      { onError: ignore },
    );
    await sleep(2800);
    t.equal(batches, 1, 'the backoff holds for batches, too');
    await sleep(20_000);
    return queue.status();
  });
  t.hasStrict(status, { waiting: 0, taken: 0, delayed: 1, failed: 0 });
});

t.test(
  'a BullMQ worker ends with its client: it finishes short jobs, and gives long ones back',
  async (t) => {
    const counts = await simulated(async (client, app) => {
      const queue = new Queue<number>('q', { connection: client }, backend);
      for (const ms of [1500, 9000, 0]) await queue.add('job', ms);
      const options = { connection: app, concurrency: 2 } as never;
      const worker = new Worker<number>(
        'q',
        (job) => sleep(job.data).then(() => void job.log('done')),
        options,
        backend,
      ).on('error', ignore);
      await sleep(500);
      await app.close();
      await worker.close();
      return queue.getJobCounts().finally(() => queue.close());
    });
    t.hasStrict(counts, { completed: 1, waiting: 2, active: 0, failed: 0 });
  },
);

for (const [jobMs, expected] of [
  [5000, ['completed']],
  [25_000, []],
] as const)
  t.test(`replicas stop together while a BullMQ job has ${jobMs} ms left, and none hangs`, async (t) => {
    const events: string[] = [];
    await simulated(async (client, _app, deployment) => {
      const [last, ...others] = deployment.nodes;
      const queue = new Queue('q', { connection: client }, backend);
      await queue.add('job', null);
      await queue.close();
      let isClosed = false;
      void deployment.inNode(last!, async (raft) => {
        const worker = new Worker('q', () => sleep(jobMs), { connection: Client.local(raft) }, backend);
        worker
          .on('error', ignore)
          .on('completed', () => events.push('completed'))
          .on('failed', () => events.push('failed'));
        await sleep(500);
        await worker.close();
        isClosed = true;
      });
      await deployment.sleep(500);
      await Promise.all(others.map((node) => deployment.stop(node)));
      await deployment.until('the close of the worker', () => isClosed, 30_000);
    });
    t.strictSame(events, expected);
  });

t.test('a step that needs a full queue pauses as a job does', async (t) => {
  const starts = { plain: 0, patient: 0 };
  await simulated(async (client) => {
    const full = client.queue('full');
    await Promise.all([full.set({ maxJobs: 1 }), full.push(0)]);
    for (const [name, options] of [
      ['plain', {}],
      ['patient', { backoffMs: 60_000 }],
    ] as const) {
      const flow = client.workflow(name, (run) =>
        run.step('mail', () => full.push(++starts[name]), { maxTries: 1, ...options }),
      );
      void flow.work({ onError: ignore });
      await flow.start(null);
    }
    await sleep(12_000);
  });
  t.strictSame(starts, { plain: 4, patient: 1 });
});

t.test('progress that is awaited resolves only if it was stored', async (t) => {
  let outcome: string | undefined;
  await simulated(async (_client, app, deployment) => {
    const queue = app.queue('q');
    await queue.push(0);
    void queue.work(
      async (job) => {
        await Promise.all(deployment.nodes.slice(1).map((node) => deployment.stop(node)));
        outcome = await job.progress(1).then(
          () => 'stored',
          () => 'rejected',
        );
      },
      { onError: ignore },
    );
    await deployment.until('the answer', () => outcome !== undefined, 60_000);
  });
  t.equal(outcome, 'rejected');
});

t.test('a paused BullMQ worker reports a long job after an outage', async (t) => {
  let isCompleted = false;
  await simulated(async (client, _app, deployment) => {
    const [last, ...others] = deployment.nodes;
    const queue = new Queue('q', { connection: client }, backend);
    await queue.add('job', null);
    await queue.close();
    let isClosed = false;
    void deployment.inNode(last!, async (raft) => {
      const worker = new Worker('q', () => sleep(25_000), { connection: Client.local(raft) }, backend);
      worker.on('error', ignore).on('completed', () => (isCompleted = true));
      await sleep(500);
      await worker.pause();
      await worker.close();
      isClosed = true;
    });
    await deployment.sleep(22_000);
    await Promise.all(others.map((node) => deployment.stop(node)));
    await deployment.sleep(12_000);
    for (const node of others) deployment.start(node);
    await deployment.until('the close of the worker', () => isClosed, 30_000);
  });
  t.ok(isCompleted);
});

t.test('reports of a BullMQ job reject only to tell a running handler that its job is gone', async (t) => {
  const errors: unknown[] = [];
  const outcomes: Record<string, string[]> = {};
  const report = async (job: Job, progress = ''): Promise<void> => {
    const results = await Promise.allSettled([job.updateProgress(progress), job.log('line')]);
    outcomes[job.name] = results.map(({ status }) => status);
  };
  await simulated(async (client, _app, { addresses }) => {
    const warnings = t.capture(process, 'emitWarning');
    const queue = new Queue('q', { connection: client }, backend);
    for (const name of ['late', 'large', 'removed']) await queue.add(name, null, { removeOnComplete: true });
    const handle = async (job: Job): Promise<void> => {
      if (job.name === 'late') void sleep(500).then(() => report(job));
      else if (job.name === 'large') await report(job, 'x'.repeat(13 << 20));
      else await queue.obliterate({ force: true }).then(() => report(job));
    };
    const worker = new Worker('q', handle, { connection: { addresses } }, backend);
    worker.on('error', (error) => errors.push(error));
    await sleep(3000);
    await Promise.all([worker.close(), queue.close()]);
    warnings.restore();
    t.match(warnings(), { length: 1, 0: { args: [/too large/, { code: 'CORDWOOD_JOB_PROGRESS' }] } });
  });
  const harmless = ['fulfilled', 'fulfilled'];
  t.strictSame(outcomes, { late: harmless, large: harmless, removed: ['rejected', 'rejected'] });
  t.match(errors[0], { code: 'TOO_LARGE' });
});

t.test('the limit on the size of all queues costs no attempt, whichever call meets it', async (t) => {
  const jobs = await simulated(async (client) => {
    const queue = client.queue('q');
    const ids = await queue.pushMany(['push', 'setGroup', 'finish'], { maxTries: 1, backoffMs: 60_000 });
    await sleep(1000);
    t.capture(JobStore.prototype, 'hasRoomFor', () => false);
    void queue.work(
      (job) => {
        if (job.value === 'push') return queue.push(0);
        return job.value === 'finish' ? job.finish('result') : queue.setGroup('g', { maxTaken: 1 });
      },
      { onError: ignore },
    );
    await sleep(2000);
    return Promise.all(ids.map((id) => queue.inspect(id)));
  });
  for (const job of jobs) t.match(job, { state: 'delayed', tries: 0, attempts: [{ reason: /4 GiB/ }] });
});
