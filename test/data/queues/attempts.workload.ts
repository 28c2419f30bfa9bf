// The rule for attempts: a job pays only for its own failures. Every job here may be tried once, and only one is poison.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../../lib/built-in/client.ts';
import type { Job } from '../../../lib/data/queues/client/job.ts';
import type { WorkOptions } from '../../../lib/data/queues/client/work.ts';
import { HandlerStarts } from '../../sim/pairs/handler-starts.ts';
import { Ledger } from '../../sim/pairs/ledger.ts';
import type { Program } from '../../sim/pairs/program.ts';
import type { Workload } from '../../sim/pairs/workload.ts';

const POISON = 'poison';
const ONCE = { maxTries: 1 };

interface Kind {
  readonly name: string;
  /** How many jobs wait at the start, one of them poison. Default 200: a job takes milliseconds to simulate. */
  readonly backlog?: number;
  /** How often a job may run again because the poison job is in its batch. */
  readonly splits?: number;
  /** Its jobs have keys, and replace each other. */
  readonly debounces?: boolean;
  /** Its handler adds 1 to the counter `done` together with the ack. */
  readonly counts?: boolean;
  readonly work: (
    client: Client,
    handle: (job: Job<string>) => Promise<void>,
    options: WorkOptions<string>,
  ) => Promise<void>;
}

const single: Kind['work'] = (client, handle, options) => client.queue<string>('q').work(handle, options);

const KINDS: readonly Kind[] = [
  { name: 'plain', backlog: 1000, work: single },
  { name: 'debounced', debounces: true, work: single },
  {
    name: 'batch',
    splits: 2,
    backlog: 1000,
    work: (client, handle, options) =>
      client.queue<string>('q').workInBatches(
        async (jobs) => {
          for (const ended of await Promise.allSettled(jobs.map(handle)))
            if (ended.status === 'rejected') throw ended.reason;
        },
        { ...options, batchSize: 5, concurrency: 2 },
      ),
  },
  {
    name: 'transactional',
    counts: true,
    work: (client, handle, options) =>
      client.queue<string>('q').work(async (job) => {
        await handle(job);
        await client.transaction((tx) => {
          tx.counter('done').add(1);
          tx.ack(job);
        });
      }, options),
  },
];

const oracle = (kind: Kind): Workload => ({
  name: `queues: attempts, ${kind.name} workers`,
  canEmbed: true,
  create() {
    const backlog = Array.from({ length: kind.backlog ?? 200 }, (_, i) =>
      i === 121 ? POISON : `backlog-${i}`,
    );
    const ledger = new Ledger();
    const starts = new HandlerStarts();
    const finished = new Set<string>();
    const told = new Set<string>();
    const work = (program: Program, client: Client, signal: AbortSignal): Promise<void> => {
      const { rng } = program;
      const handle = async (job: Job<string>): Promise<void> => {
        starts.started(program, job.value, { extra: kind.splits ?? 0 });
        if (job.value === POISON) throw new Error(POISON);
        // Some handlers pass their signal on, and some need the cluster themselves.
        await sleep(rng.between(0, 100), undefined, rng.next() < 0.5 ? { signal: job.signal } : {});
        if (rng.next() < 0.1) await client.map('seen').put('last', job.value);
        finished.add(job.value);
        if (job.value.startsWith('backlog')) program.progress();
        else ledger.receive(program, job.value, true);
      };
      return kind.work(client, handle, {
        signal,
        concurrency: 8,
        onError: (error, job) => program.trace(`job ${job.id}: ${String(error)}`),
        onFailed: ({ value }) => void told.add(value),
      });
    };
    return {
      async main(program) {
        const client = await program.connect();
        const queue = client.queue<string>('q');
        await program.retry(() => queue.pushMany(backlog, { ...ONCE, idempotencyKey: 'backlog' }));
        const key = kind.debounces === true ? program.unique() : undefined;
        const options = { ...ONCE, priority: 1, key, debounce: kind.debounces };
        await Promise.all([
          work(program, client, program.stopping),
          program.repeat(() =>
            ledger.send(program, (value) =>
              queue.push(value, options).then(() => starts.pushed(program, value)),
            ),
          ),
        ]);
      },
      async verify(program) {
        const client = await program.connect();
        const queue = client.queue<string>('q');
        const stop = new AbortController();
        const ended = work(program, client, stop.signal);
        for (let left = 1; left > 0; await sleep(500)) {
          const { waiting, delayed, taken, failed } = (await queue.status())!;
          left = waiting + delayed + taken + Number(told.size < failed);
        }
        stop.abort();
        await ended;
        const failed = new Set<string>();
        for await (const { value, reason } of queue.failed()) {
          const hasDied = program.costs.killsPrograms === true && reason.includes('the lease ended');
          assert(value === POISON || hasDied, `${value} has failed permanently: ${reason}`);
          assert(told.has(value), `onFailed has not heard of ${value}`);
          failed.add(value);
        }
        assert(failed.has(POISON), 'the poison job has not failed');
        const lost = [
          ...backlog.filter((value) => !finished.has(value)),
          ...(kind.debounces === true ? [] : ledger.missing),
        ];
        assert.deepEqual(
          lost.filter((value) => !failed.has(value)),
          [],
          'jobs are neither done nor failed',
        );
        ledger.checkRefusals();
        if (kind.counts === true)
          assert.equal(await client.counter('done').get(), (await queue.stats())!.totals.done);
        await Promise.all([queue.drop(), client.map('seen').clear(), client.counter('done').delete()]);
      },
    };
  },
});

export const workloads: readonly Workload[] = KINDS.map(oracle);
