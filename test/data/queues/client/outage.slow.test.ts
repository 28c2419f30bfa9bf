// @shares-process
// Handlers that give up on the cluster while it is down, in virtual time.
import { setTimeout as sleep } from 'node:timers/promises';
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client/index.ts';
import { Deployment } from '../../../sim/pairs/deployment.ts';

const HANDLERS: Record<string, (client: Client) => Promise<unknown>> = {
  'holds a lock': (client) =>
    client.lock('a').run(({ signal }) => sleep(5000, undefined, { signal }), { ttlMs: 2000 }),
  'gives a call the signal of its lock': (client) =>
    client.lock('b').run(({ signal }) => client.queue('child').run(0, { signal }), { ttlMs: 2000 }),
  'waits for a result': (client) => client.queue('child').run(0, { timeoutMs: 4000 }),
  'aborts a call': async (client) => {
    const timeUp = new AbortController();
    await sleep(2000);
    void sleep(1000).then(() => timeUp.abort());
    await client.map('a').put('a', 1, { signal: timeUp.signal });
  },
};

t.test('an outage fails no job whose handler loses a lock or stops waiting', async (t) => {
  const deployment = new Deployment({ seed: 1 });
  const runs = new Map<string, number>();
  let totals: object | undefined;
  await deployment.run(async () => {
    await deployment.ready();
    await deployment.within(deployment.newProcess().runtime, async () => {
      const client = await Client.connect({ addresses: deployment.addresses });
      const queue = client.queue<string>('parent');
      const options = { concurrency: 4, onError: () => undefined };
      await queue.pushMany(Object.keys(HANDLERS), { maxTries: 1 });
      void client.queue('child').work(() => sleep(2000), options);
      void queue.work(({ value }) => {
        runs.set(value, (runs.get(value) ?? 0) + 1);
        return HANDLERS[value]!(client);
      }, options);
    });
    await deployment.sleep(1000);
    const { nodes } = deployment;
    for (const node of nodes) deployment.kill(node);
    await deployment.sleep(10_000);
    for (const node of nodes) deployment.start(node);
    await deployment.sleep(30_000);
    await deployment.administer(async (client) => {
      totals = (await client.queue('parent').stats())!.totals;
    });
  });
  t.hasStrict(totals, { done: 4, failedTries: 0 });
  t.strictSame([...runs.values()], [2, 2, 2, 2]);
});

t.test('a worker that was cut off does not take the jobs that it has finished meanwhile', async (t) => {
  const deployment = new Deployment({ seed: 1 });
  const { network } = deployment.simulation;
  const runs = new Map<string, number>();
  const errors: unknown[] = [];
  const onError = (error: unknown): number => errors.push(error);
  // With the long timeout, the first ack and the take behind it are still waiting when the worker is back.
  const workers = [
    { concurrency: 3, timeoutMs: 1000 },
    { concurrency: 10, timeoutMs: 1000 },
    { concurrency: 10, timeoutMs: 5000 },
    { concurrency: 1, timeoutMs: 60_000, workMs: 1200 },
    { concurrency: 10, timeoutMs: 5000, keepResultMs: 60_000 },
  ];
  await deployment.run(async () => {
    await deployment.ready();
    const { place, runtime } = deployment.newProcess();
    await deployment.within(runtime, async () => {
      for (const [i, { concurrency, timeoutMs, keepResultMs, workMs = 3000 }] of workers.entries()) {
        const client = await Client.connect({ addresses: deployment.addresses, timeoutMs });
        await client.queue(`q${i}`).set({ keepResultMs, maxTries: 1 });
        const handle = ({ value }: { value: string }): Promise<void> => {
          runs.set(value, (runs.get(value) ?? 0) + 1);
          return sleep(workMs);
        };
        void client.queue<string>(`q${i}`).work(handle, { concurrency, leaseMs: 3000, onError });
      }
    });
    await deployment.administer(async (client) => {
      await Promise.all(workers.map((_, i) => client.queue(`q${i}`).pushMany([`${i}a`, `${i}b`, `${i}c`])));
    });
    await deployment.until('each slot has a job, if there is one', () => runs.size === 13);
    for (const { id } of deployment.nodes) {
      network.cut(place, id);
      network.cut(id, place);
    }
    network.breakPipes(place);
    await deployment.sleep(12_000);
    network.heal();
    await deployment.sleep(15_000);
    await deployment.administer(async (client) => {
      for (const i of workers.keys()) await client.queue(`q${i}`).push(`${i}later`);
    });
    await deployment.until('all workers take jobs again', () => runs.size === 20);
    await deployment.sleep(4000);
    await deployment.administer(async (client) => {
      for (const i of workers.keys()) t.equal((await client.queue(`q${i}`).stats())!.totals.done, 4);
    });
  });
  t.strictSame(
    [...runs].filter(([, count]) => count !== 1),
    [],
  );
  t.strictSame(errors, []);
});
