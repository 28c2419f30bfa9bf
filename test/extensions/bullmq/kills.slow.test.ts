// A program of BullMQ on three nodes of `cordwood start`, whose leaders are killed under load, and so is a worker.
import { FlowProducer, Queue, QueueEvents, setDefaultBackendFactory, Worker } from 'bullmq';
import t from '../../support/tap.ts';
import { createCordwoodBackend } from '../../../lib/extensions/bullmq/public.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { start } from '../../support/run-program.ts';
import { pause, until } from '../../support/until.ts';
import { modulePath } from '../../support/module-path.ts';

const DOOMED = modulePath('test/extensions/bullmq/support/doomed-worker.ts');
setDefaultBackendFactory(createCordwoodBackend);

t.test('each job completes once, and none runs twice unless its worker has died', async (t) => {
  const cluster = await TestCluster.start(t);
  const connection = { addresses: cluster.addresses, timeoutMs: 60_000 };
  const queue = new Queue('kills', { connection, streams: { events: { maxLen: 1e6 } } });
  const flows = new FlowProducer({ connection });
  const events = new QueueEvents('kills', { connection });
  const reported: string[] = [];
  events.on('completed', ({ jobId }) => reported.push(jobId));
  await events.waitUntilReady();

  const added = (await queue.addBulk([1, 2, 3, 4, 5].map((data) => ({ name: 'held', data })))).map(
    ({ id }) => id!,
  );
  const doomed = start(process.execPath, [DOOMED, ...cluster.addresses]);
  await until(
    () => `five jobs: ${doomed.stderr()}`,
    () => doomed.stdout().split('\n').length > 5,
  );
  doomed.child.kill('SIGKILL');

  const runs: string[] = [];
  const options = { connection, concurrency: 20, stalledInterval: 300, lockDuration: 120_000 };
  const worker = new Worker('kills', async ({ id }) => runs.push(id!), options);
  let isAdding = true;
  let isRestarting = false;
  const produce = async (_: unknown, producer: number): Promise<void> => {
    const child = { name: 'child', queueName: 'kills' };
    while (isAdding) {
      // The full load is for the kills. It would only delay a start.
      for (let i = 0; i < 20 && isRestarting; i++) await pause(50);
      if (added.length - runs.length > 500)
        await until('the worker', () => added.length - runs.length <= 500);
      if (producer > 0) added.push((await queue.add('job', {}, { delay: producer % 2 })).id!);
      else {
        const { job, children = [] } = await flows.add({
          name: 'parent',
          queueName: 'kills',
          children: [child, child],
        });
        added.push(job.id!, ...children.map((node) => node.job.id!));
      }
    }
  };
  const producing = Promise.all(Array.from({ length: 8 }, produce));
  const progress = (): Promise<true> => {
    const goal = runs.length + 300;
    return until('more jobs', () => runs.length >= goal || undefined);
  };
  for (let kills = 0; kills < 2; kills++) {
    await progress();
    const leader = await cluster.leader();
    await leader.kill();
    await progress();
    isRestarting = true;
    leader.start();
    await cluster.settled();
    isRestarting = false;
  }
  isAdding = false;
  await producing;
  await until('all jobs', () => reported.length >= added.length);

  // Also after all nodes were killed at once.
  await Promise.all([worker.close(), events.close(), flows.close()]);
  await Promise.all(cluster.nodes.map((node) => node.kill()));
  await cluster.startAll();
  const none = { waiting: 0, active: 0, delayed: 0, prioritized: 0, failed: 0, 'waiting-children': 0 };
  t.strictSame(await queue.getJobCounts(), { ...none, completed: added.length });
  t.equal(new Set(added).size, added.length);
  t.equal(runs.sort().join(), added.sort().join());
  t.equal(reported.sort().join(), added.join());
  t.match(await queue.getJob('1'), { stalledCounter: 1, attemptsStarted: 2 });
  await queue.close();
});
