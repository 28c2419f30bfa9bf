import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../../lib/built-in/client.ts';
import type { Job } from '../../../lib/data/queues/client/job.ts';
import {
  hangUp,
  openApi,
  type RawApiName,
  rawApiNames,
  type Request,
  sendWithKey,
} from '../../sim/pairs/apis.ts';
import { Ledger } from '../../sim/pairs/ledger.ts';
import { type Program, unless } from '../../sim/pairs/program.ts';
import type { Workload } from '../../sim/pairs/workload.ts';

/** Works off what is left. No job may be lost, or have failed permanently. */
async function drain(
  program: Program,
  ledger: Ledger | null,
  onJob: (job: Job<string>) => void,
): Promise<void> {
  const queue = (await program.connect()).queue<string>('q');
  for (;;) {
    const { waiting = 0, delayed = 0, taken = 0 } = (await queue.status()) ?? {};
    if (waiting + delayed + taken === 0) break;
    const job = await queue.take({ waitMs: 2000 });
    if (job === undefined) continue;
    onJob(job);
    await job.finish(job.value);
  }
  for await (const { value, reason } of queue.failed())
    assert.fail(`${value} has failed permanently: ${reason}`);
  ledger?.check();
  await queue.drop();
}

/** `work` with handlers that report progress and return results, and callers that wait for these. */
const workers: Workload = {
  name: 'queues: workers and results, client',
  create() {
    const ledger = new Ledger();
    const begin = (program: Program, job: Job<string>): void => {
      ledger.receive(program, job.value, program.costs.endsLeases);
      if (job.tries > 1 && program.costs.endsLeases !== true)
        program.fail(new Error(`${job.value} has lost a try`));
    };
    return {
      async main(program) {
        const queue = (await program.connect()).queue<string, string>('q');
        const { stopping: signal, rng } = program;
        const handle = async (job: Job<string>): Promise<string> => {
          begin(program, job);
          await sleep(rng.between(0, 300));
          await job.progress(50);
          return job.value;
        };
        const onError = (error: unknown): void => program.trace(`worker: ${String(error)}`);
        const run = async (value: string): Promise<void> => {
          const id = await queue.push(value, { keepResultMs: 3_600_000 });
          const result = await program.retry(() => unless('ABORTED', queue.result(id, { signal })));
          assert.equal(result ?? value, value, 'the result of another job');
        };
        await Promise.all([
          queue.work(handle, { concurrency: 3, signal, onError }),
          program.repeat(
            () => ledger.send(program, (value) => queue.push(value, { delayMs: rng.next() < 0.2 ? 500 : 0 })),
            () => ledger.send(program, run),
          ),
        ]);
      },
      verify: (program) => drain(program, ledger, (job) => begin(program, job)),
    };
  },
};

/** Bursts of short jobs for idle workers with many slots: they are called early, and share their takes and acks. */
const bursts: Workload = {
  name: 'queues: bursts for idle workers, in groups',
  create() {
    const ledger = new Ledger();
    /** By group: the id of the job that began last. */
    const lastIds = new Map<string | undefined, number>();
    const begin = (program: Program, job: Job<string>): void => {
      ledger.receive(program, job.value, program.costs.endsLeases);
      if (program.costs.endsLeases === true) return;
      if (job.tries > 1) program.fail(new Error(`${job.value} has lost an attempt`));
      if (job.group !== undefined && job.id < (lastIds.get(job.group) ?? 0))
        program.fail(new Error(`${job.value} has left the order of its group`));
      lastIds.set(job.group, job.id);
    };
    return {
      async main(program) {
        const queue = (await program.connect()).queue<string>('q');
        const { stopping: signal, rng } = program;
        await program.retry(() => queue.set({ groupMaxTaken: 1 }));
        const onError = (error: unknown): void => program.trace(`worker: ${String(error)}`);
        const send = (group?: string): Promise<unknown> =>
          ledger.send(program, (value) => queue.push(value, { group }));
        const burst = (): Promise<unknown> =>
          Promise.all([undefined, undefined, 'a', 'b', 'b', 'c'].map(send));
        await Promise.all([
          queue.work((job) => begin(program, job), { concurrency: rng.between(4, 20) | 0, signal, onError }),
          program.repeat(() => send(), burst),
        ]);
      },
      verify: (program) => drain(program, ledger, (job) => begin(program, job)),
    };
  },
};

/** Jobs in close succession, so that the takes of the workers wait at the leader. */
const streams: Workload = {
  name: 'queues: streams for idle workers',
  conditions: { minDelayMs: 0.1, maxDelayMs: 0.5, minDiskMs: 0.2, maxDiskMs: 1 },
  create() {
    const ledger = new Ledger();
    const begin = (program: Program, job: Job<string>): void => {
      ledger.receive(program, job.value, program.costs.endsLeases);
      if (job.tries > 1 && program.costs.endsLeases !== true)
        program.fail(new Error(`${job.value} has lost an attempt`));
    };
    return {
      async main(program) {
        const queue = (await program.connect()).queue<string>('q');
        const { stopping: signal, rng } = program;
        const onError = (error: unknown): void => program.trace(`worker: ${String(error)}`);
        const stream = async (): Promise<void> => {
          const sent: Promise<unknown>[] = [];
          for (let i = 0; i < 25; i++, await sleep(rng.between(4, 14)))
            sent.push(ledger.send(program, (value) => queue.push(value)));
          await Promise.all(sent);
        };
        await Promise.all([
          queue.work((job) => begin(program, job), { concurrency: rng.between(3, 10) | 0, signal, onError }),
          program.repeat(stream),
        ]);
      },
      verify: (program) => drain(program, ledger, (job) => begin(program, job)),
    };
  },
};

/** Each replica keeps saving a document of its own. Its runs never overlap, and the last version is always processed. */
const debounced: Workload = {
  name: 'queues: debouncing, batches and pauses',
  create() {
    const saved = new Map<string, number>();
    const processed = new Map<string, number>();
    const running = new Set<string>();
    let versions = 0;
    const handle = async (
      program: Program,
      { value: [key, version] }: Job<[string, number]>,
    ): Promise<void> => {
      if (running.has(key) && program.costs.endsLeases !== true)
        program.fail(new Error(`runs of ${key} overlap`));
      running.add(key);
      await sleep(program.rng.between(0, 200));
      running.delete(key);
      program.progress();
      program.progress();
      processed.set(key, Math.max(version, processed.get(key) ?? 0));
    };
    return {
      async main(program) {
        const queue = (await program.connect()).queue<[string, number]>('q');
        const { stopping: signal, rng } = program;
        const key = program.unique();
        // A leader of the previous release does not know the operation, and one of this release waits for the others.
        const isUpgraded = (): Promise<true | undefined> =>
          unless(
            'BAD_COMMAND',
            queue.resume().then(() => true as const),
          );
        while ((await program.retry(isUpgraded)) === undefined) await sleep(200);
        const onError = (error: unknown): void => program.trace(`worker: ${String(error)}`);
        const save = async (): Promise<void> => {
          const version = ++versions;
          const options = { key, debounce: true, delayMs: rng.between(-50, 100) };
          const { outcome } = await program.attempt(() => queue.push([key, version], options));
          if (outcome === 'applied') saved.set(key, version);
        };
        const pause = async (): Promise<void> => {
          await program.attempt(() => queue.pause());
          await program.attempt(() => queue.resume());
        };
        const handleAll = (jobs: Job<[string, number]>[]): unknown =>
          Promise.all(jobs.map((job) => handle(program, job)));
        await Promise.all([
          queue.workInBatches(handleAll, { batchSize: 2, concurrency: 2, signal, onError }),
          program.repeat(save, pause),
        ]);
      },
      async verify(program) {
        await (await program.connect()).queue('q').resume();
        await drain(program, null, (job) => {
          const [key, version] = job.value as unknown as [string, number];
          processed.set(key, Math.max(version, processed.get(key) ?? 0));
        });
        for (const [key, version] of saved)
          assert((processed.get(key) ?? 0) >= version, `${key} has lost its last version`);
      },
    };
  },
};

interface Taken {
  readonly id: number;
  readonly token: number;
  readonly value: string;
}

const push = (value: string): Request<unknown> => ({
  http: ['POST', '/v1/queues/q/push', { value }],
  resp: ['queue', 'push', 'q', value],
  read: (fields) => fields['id'] ?? fields['value'],
});

const take: Request<Taken> = {
  http: ['POST', '/v1/queues/q/take'],
  resp: ['queue', 'take', 'q'],
  waitMs: 1000,
  read: ({ id, token, value }) => ({ id, token, value }) as Taken,
};

const ack = ({ id, token }: Taken): Request<true> => ({
  http: ['POST', `/v1/queues/q/jobs/${id}/ack`, { token }],
  resp: ['queue', 'ack', 'q', id, token],
  read: () => true,
});

/** Pushes, waiting takes and acknowledgements with idempotency keys, among callers that hang up. */
const raw = (name: RawApiName): Workload => ({
  name: `queues: waiting and idempotency keys, ${name}`,
  create() {
    const ledger = new Ledger();
    const acknowledged = new Set<string>();
    const begin = (program: Program, value: string): void => {
      assert(!acknowledged.has(value), `${value} is delivered after it was acknowledged`);
      ledger.receive(program, value, program.costs.endsLeases);
    };
    return {
      async main(program) {
        const api = await openApi(name, program);
        const finish = async (job: Taken | undefined): Promise<void> => {
          if (job === undefined) return;
          // A job whose lease has ended is rightly with another worker, even if this one only learns of it now.
          if (program.costs.endsLeases === true) ledger.receive(program, job.value, true);
          else begin(program, job.value);
          const key = program.unique();
          const isDone = await program.retry(() => unless('CONFLICT', api.send(ack(job), key)));
          if (isDone === true) acknowledged.add(job.value);
          else assert(program.costs.endsLeases, `the lease of ${job.value} has ended`);
        };
        await program.repeat(
          () => ledger.send(program, (value) => sendWithKey(program, api, push(value))),
          async () => finish(await sendWithKey(program, api, take)),
          async () => {
            const result = await program.attempt(() => hangUp(name, program, take));
            if (result.outcome === 'applied') await finish(result.value.reply);
          },
        );
      },
      verify: (program) => drain(program, ledger, ({ value }) => begin(program, value)),
    };
  },
});

type Work = (job: Job<null>) => Promise<void>;

/** Declares a schedule in the queue `cron:c`, and works it off until the program is to stop. */
type Declare = (
  program: Program,
  client: Client,
  work: Work,
  onError: (error: unknown) => void,
) => Promise<void>;

/** All replicas declare the same schedule. Each time is run by one of them, and missed times are not made up for. */
const scheduled = (name: string, periodMs: number, declare: Declare): Workload => ({
  name,
  steps: Math.ceil(2000 / periodMs),
  create() {
    const ids = new Set<number>();
    const startsMs: number[] = [];
    return {
      async main(program) {
        const { endsLeases = false } = program.costs;
        const work: Work = async ({ id }) => {
          if (!ids.has(id)) {
            startsMs.push(program.nowMs);
            program.progress();
          } else if (!endsLeases) program.fail(new Error(`run ${id} is repeated`));
          ids.add(id);
          await sleep(program.rng.between(0, Math.min(periodMs, 1000)));
        };
        const onError = (error: unknown): void =>
          endsLeases ? program.trace(String(error)) : program.fail(error);
        await declare(program, await program.connect(), work, onError);
      },
      async verify(program) {
        // One run may be late, and the next one on time.
        for (const [i, atMs] of startsMs.slice(2).entries())
          assert(atMs - startsMs[i]! > 0.9 * periodMs, `three runs within one period, at ${atMs} ms`);
        const queue = (await program.connect()).queue('cron:c');
        assert.equal((await queue.status())?.failed, 0, 'runs have failed permanently');
        await queue.drop();
      },
    };
  },
});

const cron = scheduled('cron', 60_000, async (program, client, work, onError) => {
  const job = await program.retry(() => client.cron('* * * * *', { name: 'c', onError }, work));
  await program.stopped();
  await job.stop();
});

const intervals = scheduled('queues: schedules', 500, async (program, client, work, onError) => {
  const queue = client.queue<null>('cron:c');
  await program.retry(() => queue.schedule('s', { everyMs: 500 }, null));
  await queue.work(work, { onError, signal: program.stopping });
});

export const workloads: readonly Workload[] = [
  workers,
  bursts,
  streams,
  debounced,
  ...rawApiNames.map(raw),
  cron,
  intervals,
];
