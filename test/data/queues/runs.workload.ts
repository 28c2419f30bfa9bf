// Handlers run a bounded number of times, and jobs that cannot finish keep no others waiting.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../../lib/built-in/client.ts';
import type { Job } from '../../../lib/data/queues/client/job.ts';
import { disturbedMs, HandlerStarts, pausesWithin } from '../../sim/pairs/handler-starts.ts';
import { Ledger } from '../../sim/pairs/ledger.ts';
import type { ClusterEvent } from '../../sim/pairs/pair-run.ts';
import type { Program } from '../../sim/pairs/program.ts';
import type { Workload } from '../../sim/pairs/workload.ts';

interface Order {
  readonly name: string;
  /** Its handler ends with a push into another queue. */
  readonly exports: boolean;
  readonly maxRuns?: number | undefined;
}

const staysFull: ClusterEvent = {
  name: 'a queue that stays full',
  keepsServing: true,
  async happen(deployment, run) {
    await deployment.administer(async (client) => {
      await client.queue('exports').push(null);
      await client.queue('exports').set({ maxJobs: 1 });
    });
    await deployment.sleep(2000);
    await run.hold(70_000);
    await deployment.administer(async (client) => {
      const [{ troubles } = assert.fail()] = (await client.admin.work({ search: 'orders' })).queues;
      assert(
        troubles.some(({ code }) => code === 'QUEUE_JOBS_RETURNING'),
        'no finding tells of the jobs that keep coming back',
      );
      await client.queue('exports').set({ maxJobs: 0 });
    });
  },
};

const bounded: Workload = {
  name: 'queues: bounded runs',
  canEmbed: true,
  ownEvents: [staysFull],
  create() {
    const ledger = new Ledger();
    const starts = new HandlerStarts();
    const work = (program: Program, client: Client, signal: AbortSignal): Promise<void> => {
      const handle = async ({ value: { name, exports, maxRuns = Infinity } }: Job<Order>): Promise<void> => {
        const extra = exports && program.costs === staysFull ? pausesWithin(disturbedMs(program)) : 0;
        starts.started(program, name, { extra, most: maxRuns });
        await sleep(program.rng.between(0, 100));
        if (exports) await client.queue('exports').push(null);
        ledger.receive(program, name, true);
      };
      const onError = (error: unknown): void => program.trace(String(error));
      return client.queue<Order>('orders').work(handle, { signal, concurrency: 4, onError });
    };
    return {
      async main(program) {
        const client = await program.connect();
        const { rng } = program;
        const push = async (name: string): Promise<void> => {
          const maxRuns = [1, 2][Math.floor(rng.between(0, 4))];
          await client.queue<Order>('orders').push({ name, exports: rng.next() < 0.5, maxRuns }, { maxRuns });
          starts.pushed(program, name);
        };
        await Promise.all([
          work(program, client, program.stopping),
          program.repeat(() => ledger.send(program, push)),
        ]);
      },
      async verify(program) {
        const client = await program.connect();
        const queue = client.queue<Order>('orders');
        const stop = new AbortController();
        const ended = work(program, client, stop.signal);
        for (let left = 1; left > 0; await sleep(500)) {
          const { waiting, delayed, taken } = (await queue.status())!;
          left = waiting + delayed + taken;
        }
        stop.abort();
        await ended;
        const missing = new Set(ledger.missing);
        for await (const { value, attempts, reason } of queue.find({ state: 'failed' })) {
          const explained = attempts.filter((attempt) => attempt.reason !== undefined);
          assert.equal(
            explained.length,
            value!.maxRuns,
            `${value!.name} has failed with runs left: ${reason!}`,
          );
          missing.delete(value!.name);
        }
        assert.deepEqual([...missing], [], 'jobs are neither done nor failed');
        ledger.checkRefusals();
        await Promise.all([queue.drop(), client.queue('exports').drop()]);
      },
    };
  },
};

export const workloads: readonly Workload[] = [bounded];
