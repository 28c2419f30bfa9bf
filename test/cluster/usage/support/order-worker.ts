// A replica of a shop, for `redeploy.ts`: node order-worker.js RELEASE EFFECTS_FILE ADDRESS…
import { appendFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client, type WorkflowRun } from '../../../../lib/client.ts';

const [release, effects, ...addresses] = process.argv.slice(2) as [string, string, ...string[]];
const client = await Client.connect({ addresses, connectTimeoutMs: 120_000 });

/** It has one attempt, so a kill that counted would fail the run. Its result names the call that has produced it. */
function step(run: WorkflowRun, name: string, added?: true): Promise<string> {
  const work = async (): Promise<string> => {
    const call = `${process.pid}-${Math.random()}`;
    await sleep(Math.random() * 50);
    appendFileSync(effects, `ran ${run.id} ${name} ${call}\n`);
    return call;
  };
  return run.step(name, work, { maxTries: 1, added }).then((call) => {
    appendFileSync(effects, `got ${run.id} ${name} ${call}\n`);
    return call;
  });
}

const stock = (run: WorkflowRun): Promise<void> =>
  run.transaction('stock', (tx) => tx.counter(`sold/${run.id}`).add(1), { maxTries: 1 });

const shipping = client.workflow('shipping', (run, order: string) =>
  run.transaction('ship', (tx) => tx.counter(`shipped/${order}`).add(1), { maxTries: 1 }),
);

async function before(run: WorkflowRun): Promise<unknown> {
  await step(run, 'charge');
  await step(run, 'fax');
  await stock(run);
  const packed = await run.waitFor('packed');
  // Nobody sends this, so only the new code can end a run.
  await run.waitFor('countersigned');
  await run.child('ship', shipping, run.id);
  return packed;
}

/** It has added a step for all runs, and a sleep. Only old runs keep a step, and a wait that now has a timeout. */
async function after(run: WorkflowRun): Promise<unknown> {
  const isOld = run.lowestVersion < 2;
  await Promise.all([step(run, 'fraud-check', true), step(run, 'charge')]);
  if (isOld) await step(run, 'fax');
  await stock(run);
  const packed = await run.waitFor('packed');
  if (isOld) await run.waitFor('countersigned', { timeoutMs: 0, added: true });
  await run.sleep('cool-off', 200);
  await run.child('ship', shipping, run.id);
  return packed;
}

const order = client.workflow('order', { version: Number(release) }, release === '1' ? before : after);
process.once('SIGTERM', () => void client.close());
const options = { leaseMs: 3000, onError: (error: unknown): void => console.error(error) };
await Promise.all([order.work(options), shipping.work(options)]);
