// Each way to write a batch handler, crossed with each interruption at the fourth of ten jobs.
import { once } from 'node:events';
import t from '../../../support/tap.ts';
import { Client, type Job, type JobQueue } from '../../../../lib/client.ts';
import { startTestNode } from '../../../../lib/testing/test-node.ts';
import { until } from '../../../support/until.ts';

type Shape = (jobs: Job<number>[], send: (job: Job<number>) => Promise<boolean>) => Promise<unknown>;

const { node, client } = await startTestNode({ after: (close) => t.teardown(close) });

function mapOf(result: unknown): Shape {
  return async (jobs, send) => {
    const done = new Map();
    for (const job of jobs) if (await send(job)) done.set(job, result);
    return done;
  };
}

const SHAPES: Record<string, Shape> = {
  async ack(jobs, send) {
    for (const job of jobs) if (await send(job)) await job.ack();
  },
  async finish(jobs, send) {
    for (const job of jobs) if (await send(job)) await job.finish('receipt');
  },
  true: mapOf(true),
  receipts: mapOf('receipt'),
  async reports(jobs, send) {
    const reports = [];
    for (const job of jobs) reports.push({ ok: await send(job) });
    return reports;
  },
  async counts(jobs, send) {
    const counts = jobs.map(() => 0);
    for (const [i, job] of jobs.entries()) {
      if (!(await send(job))) break;
      counts[i] = 1;
    }
    return counts;
  },
  async nothing(jobs, send) {
    for (const job of jobs) if (!(await send(job))) return;
  },
};

/** The shapes whose first three jobs run twice after each interruption. */
const REPEATING: Record<string, string[]> = {
  close: ['receipts', 'reports', 'counts', 'nothing'],
  cancellation: ['receipts', 'reports', 'counts', 'nothing'],
  'lost lease': ['receipts', 'reports', 'counts', 'nothing'],
  'time limit': ['true', 'receipts', 'reports', 'counts', 'nothing'],
};

async function countEffects(shape: string, event: string): Promise<number[]> {
  const own = Client.local(node);
  const queue = client.queue<number>(`${shape}, ${event}`);
  const effects = Array.from({ length: 10 }, () => 0);
  await queue.pushMany([...effects.keys()], event === 'time limit' ? { timeLimitMs: 8000 } : {});
  let isDue = true;

  async function interrupt(job: Job<number>): Promise<void> {
    if (event === 'close') return own.close().then(() => work(queue));
    if (event === 'time limit') return;
    if (event === 'cancellation') await queue.cancel(job.id);
    else {
      await job.extend(1);
      await until('the lease has ended', () => job.isOver);
    }
  }

  async function send(job: Job<number>): Promise<boolean> {
    const { value, signal } = job;
    if (value === 3 && isDue) {
      isDue = false;
      void interrupt(job);
      await once(signal, 'abort');
    }
    if (!signal.aborted) effects[value]!++;
    return !signal.aborted;
  }

  function work(handle: JobQueue<number>): void {
    void handle.workInBatches((jobs) => SHAPES[shape]!(jobs, send), { onError() {} });
  }

  work(own.queue(queue.name));
  await until(`${queue.name} is empty`, async () => {
    const { waiting, taken, delayed } = (await queue.stats())!;
    return waiting + taken + delayed === 0;
  });
  await own.close();
  return effects;
}

t.test('no job is lost, and only the documented shapes repeat a job', async (t) => {
  t.capture(process, 'emitWarning');
  await Promise.all(
    Object.entries(REPEATING).flatMap(([event, repeating]) =>
      Object.keys(SHAPES).map(async (shape) => {
        const runs = repeating.includes(shape) ? 2 : 1;
        // If only one signal has aborted, these shapes continue with the later jobs, whose results prove nothing either.
        const continues =
          ['cancellation', 'lost lease'].includes(event) && ['receipts', 'reports'].includes(shape);
        const later = Array<number>(6).fill(continues ? 2 : 1);
        const expected = [runs, runs, runs, event === 'cancellation' ? 0 : 1, ...later];
        t.strictSame(await countEffects(shape, event), expected, `${shape}, ${event}`);
      }),
    ),
  );
});

t.test(
  'after a pause that outlasts all leases, a handler that stops at the first abort loses no job',
  async (t) => {
    t.capture(process, 'emitWarning');
    const [queue, effects] = [client.queue<number>('pause'), new Set<number>()];
    await queue.pushMany([0, 1, 2]);
    let isDue = true;
    const handler = async (jobs: Job<number>[]): Promise<unknown> => {
      if (!isDue) return jobs.map(({ value }) => effects.add(value).has(value));
      isDue = false;
      const aborted = Promise.race(
        jobs.map(({ signal }) => (signal.aborted ? Promise.resolve() : once(signal, 'abort'))),
      );
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2000);
      await aborted;
      return jobs.map(() => ({ ok: false }));
    };
    void queue.workInBatches(handler, { leaseMs: 2000, onError() {} });
    await until('all jobs are done', async () => (await queue.stats())!.totals.done === 3);
    t.strictSame(effects, new Set([0, 1, 2]));
  },
);
