// @shares-process
// What the metrics and findings say about stacks and their workers, in a simulated cluster.
import t from '../../../support/tap.ts';
import type { Client } from '../../../../lib/built-in/client.ts';
import { FindingTracker } from '../../../../lib/node/8-api/status/finding-tracker.ts';
import { SimulatedCluster } from '../../../support/cluster/simulated-cluster.ts';
import { expectWarnings } from '../../../support/expect-warnings.ts';
import { figures, hang, monitorOf, seriesOf, stackTroubles, WORKER_ID } from '../support/monitored.ts';
import { kill } from '../support/workers.ts';

expectWarnings(t, 'CORDWOOD_WORKER_LEASE_LOST');

const NONE_OMITTED = { 'default omitted': 0 };
const LEASE_MS = 2000;
const QUIET = { leaseMs: LEASE_MS, onError: (): void => undefined };

const series = (cluster: SimulatedCluster): Record<string, number> =>
  seriesOf(monitorOf(cluster.leader!.raft!));
const troubles = (cluster: SimulatedCluster): string[] => stackTroubles(cluster.leader!.raft!);
const numbered = (count: number, name: (i: string) => string): string[] =>
  Array.from({ length: count }, (_, i) => name(String(i).padStart(4, '0')));
const pushTo = (cluster: SimulatedCluster, names: readonly string[]): Promise<unknown> =>
  cluster.settle(Promise.all(names.map((name) => cluster.defaultClient.stack(name).push(1))));

/** Starts a worker whose handler fails for `bad`, and hangs for other values. */
function startWorker(client: Client, name: string): void {
  const handler = (value: unknown): Promise<never> =>
    value === 'bad' ? Promise.reject(new Error('bad')) : hang();
  void client
    .stack(name)
    .work(handler, { ...QUIET, concurrency: 2 })
    .catch(() => undefined);
}

t.test('the life of a worker', async (t) => {
  const cluster = await SimulatedCluster.start();
  const client = cluster.client();
  await cluster.settle(client.stack('logs').pushMany([1, 2, 3, 4, 5, 'bad']));
  t.strictSame(series(cluster), { ...NONE_OMITTED, ...figures('default logs', 6) });
  t.strictSame(troubles(cluster), [], 'waiting values are no trouble');

  const worker = cluster.client();
  startWorker(worker, 'logs');
  await cluster.run(1000);
  t.strictSame(series(cluster), { ...NONE_OMITTED, ...figures('default logs', 3, 2, 1, 1) });
  t.strictSame(troubles(cluster), ['STACK_FAILED_VALUES default logs 1']);
  t.strictSame((await cluster.settle(client.admin.work())).queues, []);

  kill(worker);
  await cluster.run(2 * LEASE_MS);
  for (const { raft } of cluster.nodes) {
    t.strictSame(seriesOf(monitorOf(raft!)), { ...NONE_OMITTED, ...figures('default logs', 3, 2, 1, 0) });
    t.strictSame(stackTroubles(raft!), [
      'STACK_NO_WORKER default logs 2',
      'STACK_FAILED_VALUES default logs 1',
    ]);
  }
  const { healthy, findings } = cluster.leader!.raft!.explain();
  t.equal(healthy, true);
  t.strictSame(
    findings
      .filter(({ topic }) => topic === 'work')
      .map(({ severity, message }) => `${severity}: ${message}`),
    [
      'warning: the stack "logs" has 2 values in progress, but no worker: start a worker, which recovers such values',
      'warning: the stack "logs" has 1 failed value on "logs/failed": move failed values back to retry them, or remove them',
    ],
  );

  const [cutOff] = cluster.followers;
  cluster.isolate(cutOff!.id);
  await cluster.settle(client.stack('logs/failed').clear());
  void client.stack('logs').work(() => undefined, QUIET);
  await cluster.run(10_000);
  t.strictSame(series(cluster), { ...NONE_OMITTED, ...figures('default logs', 0, 0, 0, 1) });
  t.strictSame(troubles(cluster), []);
  t.strictSame(stackTroubles(cutOff!.raft!), [], 'a node that is cut off does not report the past');
  await cluster.settle(client.close());
});

t.test('a program without workers gets a finding only for values on NAME/failed', async (t) => {
  const cluster = await SimulatedCluster.start();
  const plain = [
    'a',
    '/failed',
    'a/taken/host-1/7',
    `a/taken/${WORKER_ID}`,
    `a/taken/${WORKER_ID}/07`,
    `a/taken/${WORKER_ID}/7/8`,
    `a/token/${WORKER_ID}/7`,
    `/taken/${WORKER_ID}/7`,
    `${'x'.repeat(221)}/taken/${WORKER_ID}/7`,
    `a\0/taken/${WORKER_ID}/7`,
  ];
  await pushTo(cluster, [...plain, 'a/failed', 'b/failed']);
  await cluster.settle(cluster.defaultClient.stack(`a/taken/${WORKER_ID}/1`).create());
  for (const name of ['a/workers/1', `a/workers/${WORKER_ID}`, `c/workers/${WORKER_ID}`])
    await cluster.settle(cluster.defaultClient.lock(name).acquire());
  t.strictSame(troubles(cluster), ['STACK_FAILED_VALUES default a 1', 'STACK_FAILED_VALUES default b 1']);
  t.strictSame(series(cluster), {
    ...Object.assign({}, ...plain.map((name) => figures(`default ${name}`, 1))),
    ...figures('default a', 1, 0, 1),
    ...figures('default b', 0, 0, 1),
    'default omitted': 0,
  });
});

t.test('failed values are reported after their worker has left, until they are removed', async (t) => {
  const cluster = await SimulatedCluster.start();
  const worker = cluster.client();
  await cluster.settle(worker.stack('logs').push('bad'));
  startWorker(worker, 'logs');
  await cluster.run(1000);
  await cluster.settle(worker.close());
  await cluster.run(2 * LEASE_MS);
  t.has(series(cluster), figures('default logs', 0, 0, 1, 0));
  t.strictSame(troubles(cluster), ['STACK_FAILED_VALUES default logs 1']);
  await cluster.settle(cluster.defaultClient.stack('logs/failed').clear());
  t.strictSame(troubles(cluster), []);
});

t.test('a worker on a stack that does not exist, and one on failed values', async (t) => {
  const cluster = await SimulatedCluster.start();
  await pushTo(cluster, ['a/failed', 'a/failed', 'a/failed']);
  for (const name of ['new', 'a/failed']) startWorker(cluster.defaultClient, name);
  await cluster.run(1000);
  t.strictSame(series(cluster), {
    ...figures('default a', 0, 0, 1),
    ...figures('default a/failed', 1, 2, 0, 1),
    ...figures('default new', 0, 0, 0, 1),
    'default omitted': 0,
  });
  t.strictSame(troubles(cluster), ['STACK_FAILED_VALUES default a 1']);
  kill(cluster.defaultClient);
});

t.test(
  'up to 200 stacks are all described, and of more, those with failed values or workers first',
  async (t) => {
    const cluster = await SimulatedCluster.start();
    const described = (): string[] =>
      monitorOf(cluster.leader!.raft!)
        .survey()[0]!
        .described.map(({ name }) => name);
    const customers = numbered(199, (i) => `c${i}`);
    await pushTo(cluster, [...customers, 'z', 'z', 'z', 'z/failed', 'c0007/failed']);
    await cluster.settle(cluster.defaultClient.stack('c0008/failed').create());
    const worker = cluster.client();
    startWorker(worker, 'z');
    await cluster.run(1000);
    t.strictSame(described(), [...customers, 'z']);
    t.has(series(cluster), { 'default omitted': 0 });

    await pushTo(cluster, ['one more']);
    const z = figures('default z', 1, 2, 1, 1);
    t.strictSame(described(), [...customers, 'z'], 'the series do not end');
    t.has(series(cluster), { ...figures('default c0007', 1, 0, 1), ...z, 'default omitted': 1 });

    await pushTo(
      cluster,
      numbered(1000, (i) => `d${i}/failed`),
    );
    const kept = [...customers.slice(0, 20), ...numbered(179, (i) => `d${i}`), 'z'];
    t.strictSame(described(), kept, 'workers and backlogs keep their places');
    t.has(series(cluster), { ...z, 'default omitted': 1001 });
    kill(worker);
  },
);

t.test('three stacks stand for all with the same trouble, and each is counted', async (t) => {
  const cluster = await SimulatedCluster.start();
  await pushTo(
    cluster,
    numbered(5, (i) => `s${i}/taken/${WORKER_ID}/1`),
  );
  const { raft } = cluster.leader!;
  t.strictSame(
    troubles(cluster),
    numbered(3, (i) => `STACK_NO_WORKER default s${i} 1`),
  );
  t.match(
    raft!.explain().findings.findLast(({ topic }) => topic === 'work')!.message,
    '(and 2 more stacks like it)',
  );
  const tracker = new FindingTracker();
  tracker.update(raft!.explain().findings, 0);
  t.has(tracker.counts(), { STACK_NO_WORKER: 3 });
});

t.test('stacks and locks that are paged to disk', async (t) => {
  // With this seed, a node keeps no page in memory.
  const cluster = await SimulatedCluster.start({ seed: 500_000_001, nodes: 1 });
  const client = cluster.defaultClient;
  await cluster.settle(client.stack('logs').pushMany([...numbered(50, (i) => i.repeat(1000)), 'bad']));
  // Such long names are not among the few claims that stay in memory.
  await cluster.settle(
    Promise.all(numbered(1100, (i) => `a${i.repeat(50)}`).map((name) => client.lock(name).acquire())),
  );
  startWorker(client, 'logs');
  await cluster.run(1000);
  const misses = (): number => cluster.leader!.raft!.metrics().paging!.misses;
  const before = misses();
  t.strictSame(series(cluster), {}, 'so many locks are read in the background');
  await cluster.run(100);
  t.ok(misses() > before);
  t.strictSame(series(cluster), { ...NONE_OMITTED, ...figures('default logs', 48, 2, 1, 1) });
  t.strictSame(troubles(cluster), ['STACK_FAILED_VALUES default logs 1']);
  kill(client);
});

const STOPS: Readonly<Record<string, (client: Client, stopping: AbortController) => unknown>> = {
  signal: (_, stopping) => stopping.abort(),
  close: (client) => client.close(),
  kill,
};

for (const [how, stop] of Object.entries(STOPS))
  for (const handlerMs of [30, 700])
    t.test(
      `a restart of the only worker by ${how}, with handlers of ${handlerMs} ms, strands nothing`,
      async (t) => {
        const cluster = await SimulatedCluster.start();
        await cluster.settle(cluster.defaultClient.stack('logs').pushMany(numbered(2000, String)));
        const seen = new Set<string>();
        let mostTaken = 0;
        const watch = async (ms: number): Promise<void> => {
          for (let left = ms; left > 0; left--) {
            await cluster.run(1);
            for (const { raft } of cluster.nodes)
              for (const { code } of monitorOf(raft!).findings()) seen.add(code);
            mostTaken = Math.max(mostTaken, series(cluster)['default logs taken']!);
          }
        };
        for (let round = 0; round < 2; round++) {
          const [client, stopping] = [cluster.client(), new AbortController()];
          const handler = (): Promise<void> =>
            new Promise((resolve) => client.partCalls.runtime.timer(handlerMs, resolve));
          const options = { ...QUIET, concurrency: 4, closeGraceMs: 100, signal: stopping.signal };
          void client
            .stack('logs')
            .work(handler, options)
            .catch(() => undefined);
          await watch(round === 0 ? 200 : LEASE_MS);
          stop(client, stopping);
          await watch(1000);
        }
        t.ok(mostTaken >= 4);
        t.strictSame([...seen], []);
      },
    );
