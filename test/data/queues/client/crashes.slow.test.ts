// @shares-process
// Workers that die, in virtual time.
import { setTimeout as sleep } from 'node:timers/promises';
import t from '../../../support/tap.ts';
import { Client, type Job } from '../../../../lib/client.ts';
import { workOf } from '../../../../lib/machine/lookups.ts';
import { Deployment } from '../../../sim/pairs/deployment.ts';
import { INTERNALS } from '../../../../lib/node/8-api/requests/internals.ts';

type Handle = (job: Job) => Promise<void>;

/** Restarts a worker that the job `poison` kills, until the queues `a` and `b` are empty. Resolves to the failed jobs. */
async function failedWith(
  counts: readonly [number, number],
  work: (client: Client, handle: Handle, connect: () => Promise<Client>) => unknown,
): Promise<unknown[]> {
  const deployment = new Deployment({ seed: 1 });
  const failed: unknown[] = [];
  await deployment.run(async () => {
    await deployment.ready();
    await deployment.administer(async (client) => {
      for (const [i, name] of ['a', 'b'].entries()) {
        const values = Array.from({ length: counts[i]! }, (_, n) => (name === 'a' && n === 4 ? 'poison' : n));
        await client.queue(name).set({ maxTries: 1, leaseMs: 2000 });
        await client.queue(name).pushMany(values);
      }
    });
    const { machine } = (await deployment.ready()).raft![INTERNALS].state;
    const isEmpty = (): boolean =>
      [...workOf(machine, { timeMs: 0, waiters: [] })].every(
        ({ jobs }) => jobs.waiting + jobs.delayed + jobs.taken === 0,
      );
    let isDead = true;
    for (; !isEmpty(); await deployment.sleep(1000)) {
      if (deployment.simulation.nowMs > 120_000) throw new Error('the queues are never empty');
      if (!isDead) continue;
      isDead = false;
      const { runtime, place } = deployment.newProcess();
      const handle: Handle = async ({ value }) => {
        await sleep(value === 'poison' ? 100 : 400);
        if (value !== 'poison') return;
        isDead = true;
        runtime.kill();
        deployment.simulation.network.breakPipes(place);
        await new Promise(() => undefined);
      };
      const connect = (): Promise<Client> => Client.connect({ addresses: deployment.addresses });
      await deployment.within(runtime, async () => work(await connect(), handle, connect));
    }
    await deployment.administer(async (client) => {
      for (const name of ['a', 'b'])
        for await (const { value } of client.queue(name).failed()) failed.push(value);
    });
  });
  return failed;
}

t.test('a job that kills its worker fails alone, also beside the jobs of another queue', async (t) => {
  const failed = await failedWith([30, 30], (client, handle) => {
    for (const name of ['a', 'b']) void client.queue(name).work(handle, { concurrency: 10 });
  });
  t.strictSame(failed, ['poison']);
});

t.test('and beside the job of another client in its process', async (t) => {
  const failed = await failedWith([8, 8], async (client, handle, connect) => {
    void client.queue('a').work(handle);
    void (await connect()).queue('b').work(handle);
  });
  t.strictSame(failed, ['poison']);
});

t.test('and in a loop of `consume`', async (t) => {
  const failed = await failedWith([12, 4], (client, handle) => {
    const consume = async (name: string, concurrency: number): Promise<void> => {
      for await (const job of client.queue(name).consume({ concurrency }))
        void handle(job).then(() => job.ack());
    };
    void consume('a', 6);
    void consume('b', 1);
  });
  t.strictSame(failed, ['poison']);
});

t.test('a loop that collects its jobs cannot run one alone, and still gets to its end', async (t) => {
  const failed = await failedWith([5, 0], (client, handle) => {
    void (async () => {
      const jobs: Job[] = [];
      for await (const job of client.queue('a').consume({ concurrency: 5 }))
        if (jobs.push(job) === 5) await Promise.all(jobs.map(handle));
    })();
  });
  t.equal(failed.length, 5);
});

t.test('a job of a batch that kills its worker fails alone', async (t) => {
  const failed = await failedWith([60, 0], (client, handle) => {
    void client
      .queue('a')
      .workInBatches((jobs) => Promise.all(jobs.map(handle)), { batchSize: 20, concurrency: 2 });
  });
  t.strictSame(failed, ['poison']);
});
