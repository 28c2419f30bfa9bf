import assert from 'node:assert/strict';
import type { EventEmitter } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { FlowProducer, type Job, Queue, QueueEvents, Worker, type WorkerOptions } from 'bullmq';
import { createCordwoodBackend } from '../../../lib/extensions/bullmq/public.ts';
import { HandlerStarts } from '../../sim/pairs/handler-starts.ts';
import { Ledger } from '../../sim/pairs/ledger.ts';
import type { Program } from '../../sim/pairs/program.ts';
import type { Workload } from '../../sim/pairs/workload.ts';

const backend = createCordwoodBackend as never;

/** Closes one of BullMQ's objects at the end. As with Redis, its errors report trouble that it recovers from automatically. */
function opened<T extends EventEmitter & { close(): Promise<void> }>(program: Program, object: T): T {
  object.on('error', (error: Error) => program.trace(`${object.constructor.name}: ${error.message}`));
  program.atExit(() => object.close());
  return object;
}

/** Like ioredis, the backend waits through an outage. So only a lack of room may fail a call that adds a job. */
async function add<T>(
  program: Program,
  ledger: Ledger,
  call: (data: string) => Promise<T>,
): Promise<T | undefined> {
  const sent = await ledger.send(program, call);
  if (sent.outcome === 'applied') return sent.value;
  assert.match(sent.error.code, /_FULL$/, `a job was not added: ${sent.error.message}`);
  return undefined;
}

/** Waits until the workers have finished all jobs. None may have failed permanently. */
async function drain(queue: Queue<string>): Promise<void> {
  while ((await queue.getJobCountByTypes('waiting', 'active', 'delayed')) > 0) await sleep(1000);
  const failed = (await queue.getFailed()).map(({ id, failedReason }) => `${id!}: ${failedReason}`);
  assert(failed.length === 0, `jobs have failed permanently: ${failed.slice(0, 3).join('; ')}`);
}

interface Variant {
  readonly name: string;
  readonly options?: Omit<WorkerOptions, 'connection'>;
  /** Whether a job may run again although the event ends no lease. */
  readonly repeats?: boolean;
  /** Never throws on its own, so no job may fail. */
  handle(job: Job<string>, program: Program): Promise<unknown>;
}

/** BullMQ's own `Queue` and `Worker`: a job that would complete on Redis completes here. */
const workload = ({ name, options, repeats = false, handle }: Variant): Workload => ({
  name: `BullMQ: ${name}`,
  create() {
    const ledger = new Ledger();
    /** The attempt that has completed each job. */
    const completed = new Map<string, number>();

    function open(program: Program): Queue<string> {
      const connection = { addresses: program.addresses };
      const processor = async (job: Job<string>): Promise<string> => {
        // As with Redis, a thread that was blocked may begin an earlier attempt late.
        if (job.attemptsStarted >= (completed.get(job.data) ?? Infinity))
          program.fail(new Error(`${job.data} is taken after it has completed`));
        ledger.receive(program, job.data, repeats || program.costs.endsLeases);
        await handle(job, program);
        return job.data;
      };
      const settings = { connection, concurrency: 5, ...options } as never;
      const worker = opened(program, new Worker<string>('q', processor, settings, backend));
      worker.on('completed', ({ data, attemptsStarted }) => completed.set(data, attemptsStarted));
      return opened(program, new Queue<string>('q', settings, backend));
    }

    return {
      async main(program) {
        const queue = open(program);
        const addJob = () => add(program, ledger, (data) => queue.add('job', data));
        // A backlog, so that there is work while nothing can be added.
        await Promise.all([...Array.from({ length: 10 }, addJob), program.repeat(addJob)]);
      },
      async verify(program) {
        const queue = open(program);
        await drain(queue);
        ledger.check();
        const results = (await queue.getCompleted()).map(({ returnvalue }) => returnvalue as string);
        assert.deepEqual(results.sort(), ledger.received.sort(), 'each job that ran has its result');
        await queue.obliterate({ force: true });
      },
    };
  },
});

/** A parent with a delayed child and one that is retried. Its caller follows the events of the queue until it is done. */
const flows: Workload = {
  name: 'BullMQ: flows, retries and events',
  create() {
    const ledger = new Ledger();

    function open(program: Program): { queue: Queue<string>; options: never } {
      const options = { connection: { addresses: program.addresses }, concurrency: 5 } as never;
      const processor = async (job: Job<string>): Promise<unknown> => {
        if (job.name === 'retried' && job.attemptsMade === 0) throw new Error('not yet');
        if (job.name !== 'parent') return job.name;
        ledger.receive(program, job.data, program.costs.endsLeases);
        return Object.values(await job.getChildrenValues()).sort();
      };
      const worker = opened(program, new Worker<string>('q', processor, options, backend));
      return { queue: opened(program, new Queue<string>(worker.name, options, backend)), options };
    }

    return {
      async main(program) {
        const { options } = open(program);
        const producer = opened(program, new FlowProducer(options, backend));
        const events = opened(program, new QueueEvents('q', options, backend));
        const results = new Map<string, unknown>();
        events.on('completed', ({ jobId, returnvalue }) => {
          if (results.has(jobId)) program.fail(new Error(`job ${jobId} is reported as completed twice`));
          results.set(jobId, returnvalue);
        });
        await events.waitUntilReady();
        const children = [
          { name: 'delayed', queueName: 'q', opts: { delay: 100 } },
          { name: 'retried', queueName: 'q', opts: { attempts: 2, backoff: 50 } },
        ];
        await program.repeat(async () => {
          const flow = await add(program, ledger, (data) =>
            producer.add({ name: 'parent', queueName: 'q', data, children }),
          );
          if (flow === undefined) return;
          const id = flow.job.id!;
          while (!results.has(id)) await program.pause();
          assert.deepEqual(results.get(id), ['delayed', 'retried']);
        });
      },
      async verify(program) {
        const { queue } = open(program);
        await drain(queue);
        ledger.check();
        await queue.obliterate({ force: true });
      },
    };
  },
};

/** Jobs whose results are larger than a request, and so come in pieces. */
const large: Workload = {
  name: 'BullMQ: results that are larger than a request',
  steps: 1,
  create() {
    const ledger = new Ledger();
    const padding = ' '.repeat(4 << 20);

    function open(program: Program): Queue<string> {
      const options = {
        connection: { addresses: program.addresses },
        removeOnComplete: { count: 0 },
      } as never;
      const processor = async ({ data }: Job<string>): Promise<string> => {
        ledger.receive(program, data, program.costs.endsLeases);
        return padding;
      };
      const worker = opened(program, new Worker<string>('q', processor, options, backend));
      return opened(program, new Queue<string>(worker.name, options, backend));
    }

    return {
      async main(program) {
        const queue = open(program);
        await program.repeat(async () => {
          await ledger.send(program, (item) => queue.add('job', item));
          for (let pauses = 0; pauses < 50 && !program.stopping.aborted; pauses++) await program.pause();
        });
      },
      async verify(program) {
        const queue = open(program);
        await drain(queue);
        ledger.check();
        await queue.obliterate({ force: true });
      },
    };
  },
};

/** A worker on the program's own client ends with that client's node, and its finished jobs do not run again. */
const embedded: Workload = {
  name: "BullMQ: a worker on the program's client",
  canEmbed: true,
  create() {
    const ledger = new Ledger();
    const starts = new HandlerStarts();

    async function open(program: Program): Promise<Queue<string>> {
      const options = { connection: await program.connect(), concurrency: 20 } as never;
      const processor = async (job: Job<string>): Promise<void> => {
        starts.started(program, job.data);
        ledger.receive(program, job.data, program.costs.endsLeases);
        void job.updateProgress(1);
        await sleep(program.rng.between(0, 1000));
      };
      const worker = opened(program, new Worker<string>('q', processor, options, backend));
      return opened(program, new Queue<string>(worker.name, options, backend));
    }

    return {
      async main(program) {
        const queue = await open(program);
        await program.repeat(() => ledger.send(program, (item) => queue.add('job', item)));
      },
      async verify(program) {
        const queue = await open(program);
        await drain(queue);
        ledger.check();
        await queue.obliterate({ force: true });
      },
    };
  },
};

export const workloads: readonly Workload[] = [
  flows,
  large,
  embedded,
  workload({
    name: 'jobs that report progress',
    async handle(job, { rng }) {
      await sleep(rng.between(0, 600));
      await job.updateProgress(50);
      await job.log('half of it is done');
    },
  }),
  workload({
    name: 'jobs that outlast their locks',
    options: {
      lockDuration: 400,
      skipLockRenewal: true,
      stalledInterval: 3000,
      maxStalledCount: 1000,
      concurrency: 50,
    },
    repeats: true,
    handle: ({ attemptsStarted }, { rng }) => sleep(attemptsStarted === 1 ? rng.between(300, 600) : 1),
  }),
];
