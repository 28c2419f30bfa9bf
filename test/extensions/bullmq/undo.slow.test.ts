import { Queue, setDefaultBackendFactory, Worker } from 'bullmq';
import t from '../../support/tap.ts';
import { createCordwoodBackend } from '../../../lib/bullmq.ts';
import { RaftNode } from '../../../lib/index.ts';
import { startServer } from '../../../lib/server.ts';
import { mistakes } from '../../restore/support/mistakes.ts';

setDefaultBackendFactory(createCordwoodBackend);
const { address, cordwood, deletions, kept, node, restore, undo, url } = await mistakes(t);
const optionsOf = (namespace: string, at = address) => ({
  connection: { addresses: [at], namespace } as never,
});

await t.test('a restore leaves out the jobs that have completed and were removed', async (t) => {
  const queue = kept(new Queue('mail', optionsOf('part')));
  for (const name of ['done', 'drained']) await queue.add(name, 0, { removeOnComplete: true });
  const to = node.status().commitIndex;
  const worker = kept(new Worker('mail', null, optionsOf('part')));
  const finish = async (): Promise<unknown> =>
    (await worker.getNextJob('token')).moveToCompleted(1, 'token', false);
  await finish();
  await queue.drain();
  await deletions('part');
  await restore(to, 'part', '--bullmq', 'mail');
  t.strictSame(
    (await queue.getWaiting()).map(({ name }) => name),
    ['drained'],
  );
  await finish();
  t.match(await restore(to, 'part', '--bullmq', 'mail'), { code: 0, stdout: /: 0 jobs/ });
});

await t.test('a restore leaves out a job with a large result, and names one that was removed', async (t) => {
  const queue = kept(new Queue('mail', optionsOf('large')));
  await queue.add('large', 0, { removeOnComplete: true });
  const removed = await queue.add('removed', 0);
  const to = node.status().commitIndex;
  const job = await kept(new Worker('mail', null, optionsOf('large'))).getNextJob('token');
  await job.moveToCompleted('x'.repeat(2 << 20), 'token', false);
  await removed.remove();
  await deletions('large');
  t.match(await restore(to, 'large', '--bullmq', 'mail'), {
    stdout: /mail: 1 job/,
    stderr: /cancellation of 1 job/,
  });
});

// Only the events prove that a failure was not refused.
const AFTER_A_DRAIN = {
  log: { back: ['drained'], stderr: /^(?![^]*warning)/ },
  file: { back: ['drained'], stderr: /2 finished, .*\n.* 1 job .* may have finished.* \(3\)/ },
  trimmed: { back: ['done', 'drained', 'failed'], stderr: /3 jobs .* may have finished/ },
};
for (const [from, { back, stderr }] of Object.entries(AFTER_A_DRAIN))
  await t.test(`a restore leaves out only jobs that are known to have finished: ${from}`, async (t) => {
    const queue = kept(new Queue('mail', optionsOf(from)));
    for (const name of ['done', 'failed', 'drained'])
      await queue.add(name, 0, { removeOnComplete: true, removeOnFail: true });
    const to = node.status().commitIndex;
    const file = `${url}-${from}.backup`;
    if (from !== 'log') await cordwood('backup', file);
    const worker = kept(new Worker('mail', null, optionsOf(from)));
    await (await worker.getNextJob('token')).moveToCompleted(1, 'token', false);
    await (await worker.getNextJob('token')).moveToFailed(new Error('no'), 'token', false);
    await queue.drain();
    if (from === 'trimmed') await queue.trimEvents(1);
    await deletions(from);
    const source = from === 'log' ? [url, '--to', String(to)] : [file];
    t.match(await cordwood('restore', ...source, '--namespace', from, '--bullmq', 'mail'), {
      code: 0,
      stderr,
    });
    t.strictSame((await queue.getWaiting()).map(({ name }) => name).sort(), back);
  });

for (const way of ['undo', 'restore'])
  await t.test(`after obliterate, ${way} tells old jobs from newer ones with their ids`, async (t) => {
    const queue = kept(new Queue('mail', optionsOf(way)));
    const worker = kept(new Worker('mail', null, optionsOf(way)));
    for (const name of ['finished', 'wanted']) await queue.add(name, 0);
    const job = await worker.getNextJob('old');
    const to = node.status().commitIndex;
    await queue.obliterate({ force: true });
    await t.rejects(job.moveToCompleted(1, 'old', false));
    for (const name of ['one', 'two']) {
      await queue.add(name, 0, { removeOnComplete: true });
      await (await worker.getNextJob(name)).moveToCompleted(1, name, false);
    }
    const [entry] = await deletions(way);
    await (way === 'undo' ? undo(entry!) : restore(to, way, '--bullmq', 'mail'));
    t.strictSame(
      (await queue.getWaiting()).map(({ name }) => name),
      ['wanted'],
    );
  });

for (const way of ['undo', 'restore'])
  await t.test(`${way} can restore a job that a worker held as failed`, async (t) => {
    const namespace = `held-${way}`;
    const queue = kept(new Queue('mail', optionsOf(namespace)));
    for (const name of ['held', 'waiting']) await queue.add(name, 0);
    const to = node.status().commitIndex;
    await kept(new Worker('mail', null, optionsOf(namespace))).getNextJob('token');
    await queue.obliterate({ force: true });
    const [entry] = await deletions(namespace);
    const flags = ['--unknown-jobs', 'fail'];
    await (way === 'undo' ? undo(entry!, ...flags) : restore(to, namespace, '--bullmq', 'mail', ...flags));
    t.match(await queue.getFailed(), [{ name: 'held', failedReason: /unknown whether it had finished/ }]);
    t.match(await queue.getWaiting(), [{ name: 'waiting' }]);
  });

// Each command runs the whole history of the backup, so the tests with thousands of jobs come late.
const REMOVALS: Record<string, (queue: Queue) => Promise<unknown>> = {
  drain: (queue) => queue.drain(true),
  clean: (queue) => queue.clean(0, 0, 'wait'),
  obliterate: (queue) => queue.obliterate({ count: 300 }),
};
for (const [name, remove] of Object.entries(REMOVALS))
  await t.test(`${name} is undone with all its pieces, in the old order`, async (t) => {
    const queue = kept(new Queue('mail', optionsOf(name)));
    const [first] = await queue.addBulk(Array.from({ length: 1100 }, (_, data) => ({ name: 'job', data })));
    await first!.log('a line');
    await queue.add('later', 0, { delay: 3_600_000 });
    await queue.add('urgent', 0, { priority: 1 });
    const look = (): Promise<unknown> =>
      Promise.all([
        queue.getRanges(['waiting', 'delayed', 'prioritized'], 0, -1),
        queue.getJobLogs(first!.id!),
        queue.isPaused(),
      ]);
    const before = await look();
    await remove(queue);
    t.equal(await queue.getWaitingCount(), 0);
    await undo((await deletions(name))[0]!);
    t.strictSame(await look(), before);
  });

await t.test('resume ends the pauses of a restore, and no others', async (t) => {
  await kept(new Queue('mail', optionsOf('clean'))).pause();
  const [entry] = await deletions('clean');
  const dataDir = `${url}-restored`;
  await cordwood('restore', url, '--voters', '1', '--data', dataDir, '--paused');
  const restored = kept(await RaftNode.start({ autopilot: true, voters: 1, dataDir }));
  const server = kept(await startServer({ node: restored, listen: { port: 0 } }));
  const queues = ['drain', 'clean'].map((namespace) =>
    kept(new Queue('mail', optionsOf(namespace, server.address))),
  );
  const pauses = (): Promise<boolean[]> => Promise.all(queues.map((queue) => queue.isPaused()));
  t.strictSame(await pauses(), [true, true]);
  await cordwood('resume', '--addr', server.address);
  t.strictSame(await pauses(), [false, true]);
  const [, history] = /^history +([\w-]+)/m.exec((await cordwood('inspect', url)).stdout)!;
  t.match(await cordwood('undo', url, entry!, '--history', history!, '--yes', '--addr', server.address), {
    code: 1,
    stderr: /another cluster/,
  });
});
