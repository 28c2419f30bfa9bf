import { FlowProducer, type Job, type JobJson, type JobsOptions, Queue, Worker } from 'bullmq';
import type { BackendFactory, ConnectionOptions, FlowJob, JobType } from 'bullmq';
import { pause } from '../../../support/until.ts';
import { Random } from '../../../support/random.ts';

export const STATES = [
  'waiting',
  'prioritized',
  'delayed',
  'active',
  'completed',
  'failed',
  'waiting-children',
] as const;
const HOUR_MS = 3_600_000;

/** One queue, with a worker that is driven by hand. */
interface Lane {
  readonly queue: Queue;
  readonly worker: Worker;
  lastEvent: string;
}

/**
 * A program that makes random calls of BullMQ. With the same seed and clock it makes the same calls on every store, as
 * long as it gets the same answers. All that the store's own clock ends lasts an hour.
 */
export class RandomCalls {
  readonly #random: Random;
  readonly #lanes: readonly Lane[];
  readonly #flows: FlowProducer;
  #held: Job[] = [];
  #names = 0;

  constructor(seed: number, connection: ConnectionOptions, store?: BackendFactory) {
    this.#random = new Random(seed);
    const options = { connection, prefix: `seed:${seed}` };
    const workers = [
      { name: 'ann', metrics: { maxDataPoints: 5 } },
      { removeOnComplete: { count: 6 }, limiter: { max: 25, duration: HOUR_MS } },
    ];
    const timing = { autorun: false, lockDuration: HOUR_MS, stalledInterval: 1 };
    this.#lanes = workers.map((own, at) => ({
      queue: new Queue(`q${at}`, options, store as never),
      worker: new Worker(`q${at}`, null, { ...options, ...timing, ...own }, store as never),
      lastEvent: '0-0',
    }));
    this.#flows = new FlowProducer(options, store as never);
  }

  async ready(): Promise<void> {
    await Promise.all(
      this.#lanes.flatMap(({ queue, worker }) => [queue.getVersion(), worker.waitUntilReady()]),
    );
  }

  async close(): Promise<void> {
    await Promise.all([
      ...this.#lanes.flatMap(({ queue, worker }) => [queue.close(), worker.close()]),
      this.#flows.close(),
    ]);
  }

  /** Makes a call. Returns its name, its answer or error, and the events that it caused. */
  async step(): Promise<{ call: string; answer: unknown; events: string[] }> {
    const lane = this.#random.pick(this.#lanes);
    const calls = Object.entries(this.#calls(lane));
    const [call, [, make]] = this.#random.pick(
      calls.flatMap((one) => new Array<typeof one>(one[1][0]).fill(one)),
    );
    const answer = await make().then(plain, (error: unknown) => ({ error: String(error) }));
    const events = (await Promise.all(this.#lanes.map((each) => newEvents(each)))).flat();
    // Redis visits the children of a job in the order of a hash table.
    return { call, answer, events: call.startsWith('remove') ? events.sort() : events };
  }

  /** Returns all that can be read. */
  async state(): Promise<unknown> {
    const states = this.#lanes.map(async ({ queue }) => {
      const lists = await Promise.all(STATES.map((state) => queue.getRanges([state], 0, -1, true)));
      const jobs = lists.flat().map(async (id) => {
        const job = (await queue.getJob(id))!;
        const { unprocessed, failed, ...children } = await job.getDependencies();
        const [state, logs] = await Promise.all([job.getState(), queue.getJobLogs(id)]);
        return [job, state, logs, children, unprocessed!.sort(), failed!.sort()];
      });
      return Promise.all([
        Promise.resolve(lists),
        Promise.all(jobs),
        queue.getJobCounts(),
        queue.getCountsPerPriority([0, 1, 2]),
        queue.getDelayedCount(Date.now() + 20_000),
        queue.getJobSchedulers(),
        queue.getMetrics('completed'),
        queue.getMetrics('failed', 1, 3),
        queue.isMaxed(),
        queue.isPaused(),
        Promise.all(['d0', 'd1', 'd2'].map((id) => queue.getDeduplicationJobId(id))),
      ]);
    });
    return plain(await Promise.all(states));
  }

  /** The calls, each with its weight. */
  #calls({ queue, worker }: Lane): Record<string, [weight: number, make: () => Promise<unknown>]> {
    const random = this.#random;
    const flag = (): boolean => random.next() < 0.5;
    const withJob = (states: readonly JobType[], use: (job: Job) => Promise<unknown>) => async () => {
      // Mostly a job for which the call is meant.
      const ids = await queue.getRanges([...(random.next() < 0.85 ? states : STATES)], 0, -1);
      return ids.length === 0 ? null : use((await queue.getJob(random.pick(ids)))!);
    };
    const withHeld = (use: (job: Job, token: string) => Promise<unknown>) => async () => {
      if (this.#held.length === 0) return null;
      const job = random.pick(this.#held);
      const token = random.next() < 0.05 ? 'other' : job.token!;
      const answer = await use(job, token);
      if (!(await job.isActive())) this.#held = this.#held.filter((other) => other !== job);
      if (!Array.isArray(answer)) return answer;
      const { worker: own } = this.#lanes.find((lane) => lane.queue.name === job.queueName)!;
      // What a running worker does with the next job, which includes asking its scheduler for another.
      const next = own as unknown as { nextJobFromJobData(...data: unknown[]): Promise<Job | undefined> };
      return [
        this.#hold(await next.nextJobFromJobData(answer[0] as JobJson, answer[1], token)),
        answer[2] > 0,
        answer[3],
      ];
    };
    const scheduler = (): string => `s${random.below(2)}`;
    return {
      add: [14, () => queue.add('single', { n: this.#names++ }, this.#options(true))],
      addBulk: [
        2,
        () => queue.addBulk([1, 2, 3].map((n) => ({ name: 'bulk', data: n, opts: this.#options(true) }))),
      ],
      addFlow: [4, () => this.#flows.add(this.#flow(2))],
      addChild: [
        2,
        withJob(['active', 'waiting-children'], async (parent) => {
          // Redis cuts the key of a parent at its last colon, and so never wakes the job of a scheduler whose child is removed.
          if (parent.id!.includes(':')) return null;
          const parentOption = { parent: { id: parent.id!, queue: queue.qualifiedName } };
          return queue.add('child', {}, { ...this.#onFailure(), ...parentOption });
        }),
      ],
      take: [20, async () => this.#hold(await worker.getNextJob(`t${this.#names++}`, { block: false }))],
      complete: [14, withHeld((job, token) => job.moveToCompleted({ of: job.id }, token, flag()))],
      fail: [
        9,
        withHeld((job, token) =>
          job.moveToFailed({ name: 'Error', message: 'no', stack: 'here' }, token, flag()),
        ),
      ],
      postpone: [1, withHeld((job, token) => job.moveToDelayed(Date.now() + 9000, token))],
      giveBack: [1, withHeld(async (job, token) => (await job.moveToWait(token)) > 0)],
      awaitChildren: [3, withHeld((job, token) => job.moveToWaitingChildren(token))],
      extendLock: [1, withHeld((job, token) => job.extendLock(token, HOUR_MS))],
      stall: [
        2,
        async () => {
          const job = await worker.getNextJob('0', { block: false });
          const stalled = [];
          for (let checks = 0; checks < 2; checks++) {
            await pause(5);
            stalled.push(await worker.getBackend().moveStalledJobsToWait());
          }
          return [job, stalled];
        },
      ],
      rerun: [
        3,
        withJob(['failed', 'completed'], (job) =>
          job.retry(flag() ? 'failed' : 'completed', { resetAttemptsMade: flag() }),
        ),
      ],
      promote: [2, withJob(['delayed'], (job) => job.promote())],
      changeDelay: [1, withJob(['delayed'], (job) => job.changeDelay(random.below(4) * 10_000))],
      changePriority: [
        2,
        withJob(['waiting', 'prioritized'], (job) =>
          job.changePriority({ priority: random.below(3), lifo: flag() }),
        ),
      ],
      updateData: [1, withJob(STATES, (job) => job.updateData({ changed: 'ü' }))],
      updateProgress: [1, withJob(STATES, (job) => job.updateProgress({ done: random.below(9) }))],
      log: [
        2,
        withJob(['active'], (job) => queue.addJobLog(job.id!, `line ${this.#names++}`, random.below(3))),
      ],
      clearLogs: [1, withJob(['active'], (job) => job.clearLogs(random.below(2)))],
      remove: [3, withJob(STATES, (job) => job.remove({ removeChildren: flag() }))],
      removeUnprocessedChildren: [1, withJob(['waiting-children'], (job) => job.removeUnprocessedChildren())],
      removeChildDependency: [
        1,
        withJob(STATES, async (job) => job.parentKey && job.removeChildDependency()),
      ],
      removeDeduplicationKey: [1, () => queue.removeDeduplicationKey(`d${random.below(3)}`)],
      upsertScheduler: [
        2,
        () => {
          const repeat = random.pick([
            { every: 30_000 },
            { every: 50_000, offset: 700 },
            { pattern: '* * * * *', limit: 4 },
          ]);
          return queue.upsertJobScheduler(
            scheduler(),
            repeat,
            flag() ? { data: { a: 1 }, opts: { priority: 2 } } : {},
          );
        },
      ],
      removeScheduler: [1, () => queue.removeJobScheduler(scheduler())],
      retryJobs: [
        1,
        () =>
          queue.retryJobs({ state: flag() ? 'failed' : 'completed', count: 2, timestamp: Date.now() - 500 }),
      ],
      promoteJobs: [1, () => queue.promoteJobs({ count: 3 })],
      clean: [
        1,
        () =>
          queue.clean(
            random.below(3) * 40_000,
            random.below(4),
            random.pick(['completed', 'failed', 'delayed', 'prioritized'] as const),
          ),
      ],
      pause: [2, () => (random.next() < 0.2 ? queue.pause() : queue.resume())],
      concurrency: [
        2,
        () => (random.next() < 0.3 ? queue.setGlobalConcurrency(2) : queue.removeGlobalConcurrency()),
      ],
      rateLimit: [
        2,
        async () => (random.next() < 0.2 ? queue.rateLimit(HOUR_MS) : queue.removeRateLimitKey()),
      ],
      ranges: [
        2,
        () => queue.getRanges([random.pick(STATES)], random.below(2), random.pick([-1, -2, 2, 4]), false),
      ],
    };
  }

  #hold(job: Job | undefined): Job | undefined {
    if (job !== undefined) this.#held.push(job);
    return job;
  }

  #options(mayRepeat: boolean): JobsOptions {
    const random = this.#random;
    const some: JobsOptions[] = [
      { delay: (1 + random.below(3)) * 10_000 },
      { priority: 1 + random.below(2) },
      { lifo: true },
      { attempts: 3, backoff: random.pick([0, 8000]) },
      { removeOnComplete: random.pick([true, 3, { age: 60 }, { age: 30, count: 8, limit: 2 }]) },
      { removeOnFail: random.pick([true, 2]) },
    ];
    const how = random.pick([
      {},
      { ttl: HOUR_MS, extend: true },
      { replace: true },
      { keepLastIfActive: true },
    ]);
    if (mayRepeat)
      some.push({ jobId: `own${random.below(6)}` }, { deduplication: { id: `d${random.below(3)}`, ...how } });
    return Object.assign({}, ...some.filter(() => random.next() < 0.22)) as JobsOptions;
  }

  #onFailure(): JobsOptions {
    return this.#random.pick([
      {},
      { failParentOnFailure: true },
      { continueParentOnFailure: true },
      { ignoreDependencyOnFailure: true },
      { removeDependencyOnFailure: true },
    ]);
  }

  #flow(depth: number): FlowJob {
    const random = this.#random;
    // Redis sorts a parent among the delayed jobs of its millisecond by its id, and all others by arrival.
    const opts = { ...this.#options(false), ...this.#onFailure(), jobId: `f${this.#names++}` };
    const children = Array.from({ length: depth === 0 ? 0 : random.below(3) }, () => this.#flow(depth - 1));
    if (children.length > 0 && opts.delay !== undefined) opts.delay += this.#names;
    return { name: 'flow', queueName: random.pick(this.#lanes).queue.name, opts, children };
  }
}

async function newEvents(lane: Lane): Promise<string[]> {
  const backend = lane.queue.getBackend();
  // So that there is one, and the read does not wait.
  await backend.publishEvent({ event: 'read' }, 10_000);
  const [[, entries]] = (await backend.readEvents(lane.lastEvent, 1000)) as [[string, [string, string[]][]]];
  lane.lastEvent = entries.at(-1)![0];
  return entries.slice(0, -1).map(([, fields]) => `${lane.queue.name} ${fields.join(' ')}`);
}

/** Returns a value as JSON would carry it, with the properties of objects in order. */
export function plain(value: unknown): unknown {
  const inOrder = (_: string, each: unknown): unknown =>
    typeof each !== 'object' || each === null || Array.isArray(each)
      ? each
      : Object.fromEntries(Object.entries(each).sort(([a], [b]) => (a < b ? -1 : 1)));
  return JSON.parse(JSON.stringify(value ?? null, inOrder));
}
