/**
 * An order workflow is redeployed with changed steps, while leaders and workers are killed. All are real processes. It
 * takes about a minute: `npm run test:redeploy`.
 */
import { readFileSync } from 'node:fs';
import path from 'node:path';
import t from '../../support/tap.ts';
import { retry } from '../../../lib/client/retry.ts';
import { systemRuntime } from '../../../lib/util/runtime.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { type Running, start } from '../../support/run-program.ts';
import { pause, until } from '../../support/until.ts';
import { modulePath } from '../../support/module-path.ts';

const WORKER = modulePath('test/cluster/usage/support/order-worker.ts');
/** Orders between two events. */
const ORDERS = 12;

t.setTimeout(900_000);
const cluster = await TestCluster.start(t);
const client = await cluster.client();
const order = client.workflow('order');
const effects = path.join(cluster.dir, 'effects');
const untilAnswered = <T>(call: () => Promise<T>): Promise<T> => retry(systemRuntime, undefined, call);

const started: Running[] = [];
function startWorker(release: number): Running {
  started.push(start(process.execPath, [WORKER, String(release), effects, ...cluster.addresses]));
  return started.at(-1)!;
}
const workers = [1, 1, 1].map(startWorker);
t.teardown(() => Promise.all(workers.map(({ child, finished }) => (child.kill('SIGKILL'), finished))));

async function replace(slot: number, signal: NodeJS.Signals, release: number): Promise<void> {
  workers[slot]!.child.kill(signal);
  await workers[slot]!.finished;
  workers[slot] = startWorker(release);
}

async function killLeader(): Promise<void> {
  const leader = await cluster.leader();
  await leader.kill();
  await cluster.settled(leader);
  await cluster.startAll();
}

t.test('every order ends, and each of its transactions has happened once', async (t) => {
  t.setTimeout(900_000);
  const ids: string[] = [];
  const sends: Promise<unknown>[] = [];
  const place = async (): Promise<string> => {
    const id = `order-${ids.length}`;
    ids.push(id);
    await untilAnswered(() => order.start(null, { id }));
    const send = (): Promise<void> => order.send(id, 'packed', `box of ${id}`, { idempotencyKey: 'packed' });
    sends.push(pause(Math.random() * 1000).then(() => untilAnswered(send)));
    return id;
  };
  /** Lets an event happen while steps are running. */
  const amid = async (event: () => Promise<unknown>): Promise<void> => {
    const [first] = await Promise.all(Array.from({ length: ORDERS }, place));
    await until(
      () => `a step of ${first}; the workers say: ${started.map((worker) => worker.stderr()).join()}`,
      async () => (await untilAnswered(() => order.inspect(first!)))!.steps.length > 0,
    );
    await Promise.all([event(), ...Array.from({ length: ORDERS }, place)]);
    t.pass(`${ids.length} orders are placed`);
  };

  await amid(() => replace(0, 'SIGKILL', 1));
  await amid(killLeader);
  await amid(() => replace(0, 'SIGTERM', 2));
  await amid(() => Promise.all([killLeader(), replace(1, 'SIGKILL', 2)]));
  await amid(() => replace(0, 'SIGKILL', 2));
  await amid(() => Promise.all([killLeader(), replace(2, 'SIGTERM', 2)]));
  await amid(() => Promise.all([0, 1, 2].map((slot) => replace(slot, 'SIGKILL', 2))));
  await Promise.all(sends);

  const results = await Promise.all(ids.map((id) => order.result(id, { timeoutMs: 300_000 })));
  t.strictSame(
    results,
    ids.map((id) => `box of ${id}`),
    `all ${ids.length} have got their events`,
  );
  for (const counter of ['sold', 'shipped']) {
    const counts = await Promise.all(ids.map((id) => client.counter(`${counter}/${id}`).get()));
    t.strictSame(
      counts,
      ids.map(() => 1),
      `each is ${counter} once`,
    );
  }

  const lines = readFileSync(effects, 'utf8').trimEnd().split('\n');
  const got = new Map<string, string>();
  const faults = lines.filter((line) => {
    const [what, id, name, call] = line.split(' ') as [string, string, string, string];
    const earlier = got.get(`${id} ${name}`);
    if (what === 'got' && earlier === undefined) got.set(`${id} ${name}`, call);
    return earlier !== undefined && (what === 'ran' || earlier !== call);
  });
  t.strictSame(faults, [], 'no finished step has run again, or has had another result in a replay');
  const mixed = ids.filter((id) => got.has(`${id} fax`) && got.has(`${id} fraud-check`));
  t.ok(mixed.length > 0, `${mixed.length} were begun by the old code and ended by the new`);
  t.strictSame(
    started.map((worker) => worker.stderr()).filter(Boolean),
    [],
    'no worker has reported an error',
  );
});
