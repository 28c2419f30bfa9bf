// @shares-process
// Handlers that give up on the cluster while it is down, in virtual time.
import { setTimeout as sleep } from 'node:timers/promises';
import t from '../../../support/tap.ts';
import { Client } from '../../../../lib/client.ts';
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
