// Programs with odd input, an outage or a blocked thread end the same on Redis and on Cordwood.
import { FlowProducer, type Job, Queue, QueueEvents, Worker, type WorkerOptions } from 'bullmq';
import t from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { createCordwoodBackend } from '../../../lib/extensions/bullmq/public.ts';
import { crc32 } from '../../../protocol/crc.ts';
import { NodeCluster } from '../../support/cluster/node-cluster.ts';
import { pause, until } from '../../support/until.ts';
import { hasRedis, type Restartable, startRedis } from './support/redis.ts';

/** What JavaScript programs pass where BullMQ's types want something else. */
const odd = (value: unknown): never => value as never;
const LONG = 'é'.repeat(1500);

/** One queue of a program on one of the stores. */
class Program {
  readonly #options: never;
  readonly #store: never;
  readonly #opened: { close(): Promise<void> }[] = [];
  readonly queue: Queue;

  constructor(name: string, connection: object, store: unknown) {
    this.#options = odd({ connection });
    this.#store = odd(store);
    this.queue = this.#open(new Queue(name, this.#options, this.#store));
  }

  #open<T extends { close(): Promise<void>; on(event: 'error', listener: () => void): unknown }>(
    opened: T,
  ): T {
    opened.on('error', () => undefined);
    this.#opened.push(opened);
    return opened;
  }

  flows(): FlowProducer {
    return this.#open(new FlowProducer(this.#options, this.#store));
  }

  events(): QueueEvents {
    return this.#open(
      new QueueEvents(
        this.queue.name,
        odd({ ...(this.#options as object), lastEventId: '0-0' }),
        this.#store,
      ),
    );
  }

  /** Runs a worker until `count` jobs have ended permanently. Resolves to what is stored of them. */
  async work(
    count: number,
    handle: (job: Job) => unknown,
    options: Partial<WorkerOptions> = {},
  ): Promise<unknown[]> {
    const { queue } = this;
    const all = odd({ ...(this.#options as object), concurrency: 5, ...options });
    this.#open(new Worker(queue.name, async (job) => handle(job), all, this.#store));
    await until('the jobs', async () => (await queue.getJobCountByTypes('completed', 'failed')) >= count);
    const jobs = (await queue.getJobs(['completed', 'failed'])).sort((a, b) => (a.id! < b.id! ? -1 : 1));
    return Promise.all(
      jobs.map(async (job) => [
        [
          job.id,
          await job.getState(),
          job.attemptsMade,
          job.returnvalue as unknown,
          job.progress,
          (job.failedReason as string | undefined)?.slice(0, 100_000),
        ],
        await queue.getJobLogs(job.id!),
      ]),
    );
  }

  async close(): Promise<void> {
    await Promise.all(this.#opened.map((one) => one.close()));
  }
}

const bulk = (count: number, opts = {}): { name: string; data: number; opts: object }[] =>
  Array.from({ length: count }, (_, data) => ({ name: 'job', data, opts }));

const ODD_INPUT: Record<string, (program: Program) => Promise<unknown>> = {
  async 'numbers as text in the options of workers and jobs'(program) {
    await program.queue.addBulk(
      bulk(2, { keepLogs: '1', attempts: '2', backoff: { type: 'fixed', delay: '5' } }),
    );
    const options = {
      limiter: { max: '10', duration: '1000' },
      lockDuration: '60000',
      metrics: { maxDataPoints: '100' },
    };
    const handle = async (job: Job): Promise<void> => {
      await job.log(odd(job.attemptsMade));
      await job.extendLock(job.token!, odd('50000'));
      if (job.attemptsMade === 0) throw new Error('once');
    };
    return [
      await program.work(2, handle, odd(options)),
      (await program.queue.getMetrics('completed', odd('0'), odd('5'))).meta.count,
    ];
  },
  async 'numbers as text in calls, and numbers as ids'({ queue }) {
    const [first, second] = await queue.addBulk(bulk(12));
    const late = await queue.add('late', {}, { delay: 90_000, timestamp: odd(String(Date.now())) });
    await late.changeDelay(odd('50000'));
    await first!.changePriority({ priority: odd('5') });
    await queue.rateLimit(odd('20000'));
    await queue.setGlobalRateLimit(odd('5'), odd('1000'));
    await queue.addJobLog(odd(2), 'line', odd('3'));
    await queue.upsertJobScheduler(odd(42), { every: odd('60000'), limit: odd('5') });
    return [
      (await queue.getWaiting(odd('2'), odd('10'))).map(({ id }) => id),
      (await queue.getWaiting(odd('-3'), odd('-1'))).map(({ data }) => data as unknown),
      await queue.getJobLogs(odd(2), odd('0'), odd('10')),
      await queue.getCountsPerPriority([odd('5')]),
      (await queue.getJob(odd(13)))!.delay,
      [await queue.getJobState(odd(2)), await second!.getState(), await queue.remove(odd(3))],
      (await queue.getJobSchedulers(odd('0'), odd('5'))).map(({ key, every, limit }) => [key, every, limit]),
      await queue.removeJobScheduler(odd(42)),
      (await queue.clean(odd('0'), odd('2'), 'wait')).length,
    ];
  },
  async 'settings that are empty, null or words'(program) {
    const { queue } = program;
    await queue.add('removed', {}, { removeOnComplete: odd('true') });
    const { id } = await queue.add('kept', {}, { removeOnComplete: odd(''), backoff: odd(null) });
    const jobs = await program.work(1, (job) => job.log(odd(undefined)), { concurrency: 1 });
    return [jobs, (await queue.getJob(id!))!.opts];
  },
  async 'long ids, and ids with a zero byte'(program) {
    const { queue } = program;
    const children = [`${LONG}a`, `${LONG}b`, 'c\0d'].map((jobId) => ({
      name: 'child',
      queueName: queue.name,
      opts: { jobId },
    }));
    const { job: parent } = await program
      .flows()
      .add({ name: 'parent', queueName: queue.name, opts: { jobId: LONG }, children });
    const pending = (await parent.getDependencies()).unprocessed!.sort();
    const once = { deduplication: { id: LONG }, delay: 90_000 };
    const twice = [await queue.add('once', {}, once), await queue.add('once', {}, once)];
    await queue.upsertJobScheduler(LONG, { pattern: '0 0 1 1 *' });
    const completed: string[] = [];
    program.events().on('completed', ({ jobId }) => completed.push(jobId));
    const jobs = await program.work(4, async (job) => [
      await job.log('line'),
      Object.keys(await job.getChildrenValues()).sort(),
    ]);
    await until('the events', () => completed.length === 4);
    const schedulers = (await queue.getJobSchedulers()).map(({ key }) => key);
    const removed = [
      await queue.remove(LONG),
      await queue.removeJobScheduler(LONG),
      await queue.getJobCounts(),
    ];
    return [pending, twice.map(({ id }) => id), jobs, completed.sort(), schedulers, removed];
  },
  async 'an error that is larger than a request'(program) {
    await program.queue.add('job', {}, { attempts: 2 });
    return program.work(1, () => Promise.reject(new Error('x'.repeat(4_300_000))));
  },
  async 'data, progress and a result that are larger than a request'(program) {
    const large = 'ü'.repeat(2_200_000);
    const { queue } = program;
    const added = await Promise.all([queue.add('large', 'ü'), queue.add('small', 'x')]);
    const jobs = await program.work(2, async (job) => {
      if (job.name === 'large') await job.updateData(large);
      await job.updateProgress(job.data as string);
      return [job.data as string];
    });
    return [added.map(({ id }) => id), crc32(JSON.stringify(jobs))];
  },
  async 'a flow that is larger than a request, while a worker runs'(program) {
    const queueName = program.queue.name;
    const leaves = Array.from({ length: 8 }, () => ({ name: 'leaf', queueName, data: 'x'.repeat(300_000) }));
    const children = ['a', 'b'].map((jobId) => ({
      name: 'inner',
      queueName,
      opts: { jobId },
      children: leaves,
    }));
    const working = program.work(19, async (job) => Object.keys(await job.getChildrenValues()).length);
    await program.flows().add({ name: 'root', queueName, opts: { jobId: 'root' }, children });
    await working;
    return Promise.all(
      ['root', 'a', 'b'].map(async (id) => (await program.queue.getJob(id))!.returnvalue as unknown),
    );
  },
};

await t.test('the same on both stores', { skip: !hasRedis && 'needs redis-server' }, async (t) => {
  const onFiles = { disk: 'files', clientPorts: 'open', machineOf: () => builtInMachine() } as const;
  const [redis, cluster] = await Promise.all([startRedis(t), NodeCluster.start(t, 3, onFiles)]);
  const { addresses } = cluster;
  const some = (ids: number[]): Restartable => ({
    stop: () => Promise.all(ids.map((id) => cluster.stop(id))),
    start: () => Promise.all(ids.map((id) => cluster.startNode(id))),
  });
  const compare = async (
    name: string,
    run: (program: Program, server: Restartable) => Promise<unknown>,
    { server = some([1, 2]), options = {} } = {},
  ): Promise<void> => {
    const programs = [
      new Program(name, { addresses, ...options }, createCordwoodBackend),
      new Program(name, { host: '127.0.0.1', port: redis.port }, undefined),
    ];
    try {
      const [ours, theirs] = await Promise.all([run(programs[0]!, server), run(programs[1]!, redis)]);
      t.strictSame(ours, theirs, name);
    } finally {
      await Promise.all(programs.map((program) => program.close()));
    }
  };

  for (const [name, run] of Object.entries(ODD_INPUT)) await compare(name, run);

  await compare(
    'a handler blocks the thread with calls under way',
    async (program) => {
      await program.queue.add('job', {});
      return program.work(1, async (job) => {
        const calls = [
          job.updateProgress(50),
          program.queue.add('next', {}, { delay: 90_000 }),
          job.log('line'),
        ];
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1200);
        await Promise.all(calls);
      });
    },
    { options: { timeoutMs: 1000 } },
  );

  await compare('an outage that is longer than the default timeout', async (program, server) => {
    await program.queue.addBulk(bulk(3));
    const begun: (() => void)[] = [];
    const working = program.work(4, async (job) => {
      if (job.name === 'job') await new Promise<void>((resolve) => begun.push(resolve));
      await job.updateProgress(50);
      await job.updateData('changed');
    });
    await until('three jobs', () => begun.length === 3);
    await server.stop();
    for (const proceed of begun) proceed();
    const adding = program.queue.add('meanwhile', {});
    await pause(5500);
    await server.start();
    await adding;
    return working;
  });

  const all = some([1, 2, 3]);
  await Promise.all([all.stop(), redis.stop()]);
  const closed = new Program('closed', { addresses, timeoutMs: 100 }, createCordwoodBackend);
  await t.rejects(
    closed.queue.add('job', {}),
    { code: 'CONNECTION_LOST', outcome: 'not_applied' },
    'a timeout that was given holds',
  );
  await closed.close();
  await compare(
    'the program starts first',
    async (program, server) => {
      const calls = Promise.all([program.queue.add('job', {}), program.work(1, () => 'done')]);
      await pause(5500);
      await server.start();
      return (await calls)[1];
    },
    { server: all },
  );
});
