// Programs of BullMQ on a node in their process.
import { once } from 'node:events';
import * as newest from 'bullmq';
import * as oldest from 'bullmq-oldest';
import t, { type Test } from '../../support/tap.ts';
import { builtInMachine } from '../../../lib/built-in/machine.ts';
import { BullPart, createCordwoodBackend } from '../../../lib/extensions/bullmq/public.ts';
import {
  Client,
  combine,
  type RaftNode,
  defineMachine,
  StackMachine,
  type StateMachine,
} from '../../../lib/index.ts';
import { BULL_OP } from '../../../lib/extensions/bullmq/state/calls.ts';
import { startTestNode } from '../../../lib/testing.ts';
import { until } from '../../support/until.ts';

// No casts: these two lines, and a client as the connection, must compile in users' programs.
newest.setDefaultBackendFactory(createCordwoodBackend);
oldest.setDefaultBackendFactory(createCordwoodBackend);
const { Queue, QueueEvents, Worker } = newest;

/** Starts a node, and returns a function that closes what it is given before the node. */
async function start(
  t: Test,
  machine: StateMachine = combine({ name: 'jobs', parts: [new BullPart()] }),
): Promise<{
  connection: Client;
  node: RaftNode;
  using: <T extends { close(): Promise<void> }>(opened: T) => T;
}> {
  const { client, node, close } = await startTestNode({ machine });
  const opened: { close(): Promise<void> }[] = [];
  t.teardown(async () => {
    await Promise.all(opened.map((one) => one.close()));
    await close();
  });
  return { connection: client, node, using: (one) => (opened.push(one), one) };
}

for (const [version, library] of Object.entries({ newest, oldest: oldest as unknown as typeof newest }))
  t.test(`queues, workers, events, flows and schedulers of the ${version} BullMQ 6`, async (t) => {
    const { connection, using } = await start(t);
    const queue = using(new library.Queue('sums', { connection }));
    const events = using(new library.QueueEvents('sums', { connection }));
    const flows = using(new library.FlowProducer({ connection }));
    const sum = async (job: newest.Job<{ n: number }>): Promise<number> => {
      if (job.name === 'flaky' && job.attemptsMade === 0) throw new Error('once');
      return Object.values(await job.getChildrenValues<number>()).reduce((a, b) => a + b, job.data.n);
    };
    const worker = using(new library.Worker('sums', sum, { connection, name: 'ann', drainDelay: 3600 }));
    await Promise.all([events.waitUntilReady(), once(worker, 'drained')]);
    t.match(await queue.getWorkers(), [
      { name: 'sums', rawname: 'bull:c3Vtcw==:w:ann', addr: `:${process.pid}` },
    ]);

    // The worker polls only once an hour, so each of these jobs has woken it.
    t.equal(await (await queue.add('plain', { n: 1 })).waitUntilFinished(events), 1);
    t.equal(await (await queue.add('late', { n: 2 }, { delay: 30 })).waitUntilFinished(events), 2);
    const flaky = await queue.add('flaky', { n: 3 }, { attempts: 2, backoff: 10 });
    t.equal(await flaky.waitUntilFinished(events), 3);
    t.match(await queue.getJob(flaky.id!), { attemptsMade: 2, failedReason: 'once', processedBy: 'ann' });
    const children = [4, 5].map((n) => ({ name: 'child', queueName: 'sums', data: { n } }));
    const { job: parent } = await flows.add({ name: 'parent', queueName: 'sums', data: { n: 1 }, children });
    t.equal(await parent.waitUntilFinished(events), 10);
    await queue.upsertJobScheduler('often', { every: 10, limit: 3 }, { data: { n: 7 } });
    await until('three runs of the scheduler', async () => (await queue.getCompletedCount()) === 9);
    t.match(await queue.getJobSchedulers(), [{ key: 'often', every: 10, iterationCount: 3 }]);

    await worker.close();
    t.strictSame(await queue.getWorkers(), []);
    await queue.obliterate();
    t.equal(await queue.getJobCountByTypes(), 0);
  });

t.test('a delayed job of a paused queue begins to wait when it is due', async (t) => {
  const { connection, using } = await start(t);
  const queue = using(new Queue('q', { connection }));
  await queue.pause();
  await once(using(new Worker('q', async () => 0, { connection, drainDelay: 3600 })), 'drained');
  await queue.add('job', {}, { delay: 50 });
  await until('the job to wait', async () => (await queue.getDelayedCount()) === 0);
  t.equal(await queue.count(), 1);
});

for (const [version, library] of Object.entries({ newest, oldest: oldest as unknown as typeof newest }))
  t.test(`a few commands fill all slots of a worker of the ${version} BullMQ 6`, async (t) => {
    const { connection, node, using } = await start(t);
    const queue = using(new library.Queue('q', { connection }));
    const jobs = await queue.addBulk(Array.from({ length: 150 }, () => ({ name: 'job', data: 0 })));
    const ids = jobs.map(({ id }) => id);
    const begun: unknown[] = [];
    let finish = (): void => undefined;
    const finished = new Promise<void>((resolve) => (finish = resolve));
    const before = node.status().commitIndex;
    const handle = ({ id }: newest.Job): Promise<void> => (begun.push(id), finished);
    const worker = using(new library.Worker('q', handle, { connection, concurrency: 100 }));
    await until('a hundred jobs', () => begun.length === 100);
    t.ok(node.status().commitIndex - before < 20);
    t.strictSame([begun, await queue.getActiveCount()], [ids.slice(0, 100), 100]);
    const closed = worker.close();
    finish();
    await closed;

    // It stops in the middle of the jobs that one command has brought.
    const other = using(new library.Worker('q', async () => 0, { connection, concurrency: 100 }));
    await new Promise((resolve) => other.on('active', ({ id }) => id === '120' && resolve(other.close())));
    t.strictSame(
      (await queue.getWaiting()).map(({ id, attemptsStarted, processedOn }) => [
        id,
        attemptsStarted,
        processedOn,
      ]),
      ids.slice(120).map((id) => [id, 0, undefined]),
    );
    t.equal(await queue.getCompletedCount(), 120);
  });

for (const namespace of [undefined, 'shop'])
  t.test(
    `idle workers are called early, and only for their queue, in ${namespace ?? 'no namespace'}`,
    async (t) => {
      const machine = builtInMachine();
      const { node, using } = await start(t, machine);
      const connection = Client.local(node, { namespace });
      const queue = using(new Queue('busy', { connection }));
      const workers = ['busy', 'idle', 'müßig'].map((name) =>
        using(new Worker(name, async () => 0, { connection, drainDelay: 3600 })),
      );
      await Promise.all(workers.map((worker) => once(worker, 'drained')));
      const entriesUntilActive = async (worker: newest.Worker, to: newest.Queue): Promise<number> => {
        await until(
          'three idle workers',
          async () => (await to.count()) === 0 && node.metrics().takers === 3,
        );
        const before = node.status().commitIndex;
        const active = new Promise<number>((resolve) =>
          worker.once('active', () => resolve(node.status().commitIndex)),
        );
        await Promise.all([to.add('job', {}), once(worker, 'drained')]);
        return (await active) - before;
      };
      await entriesUntilActive(workers[2]!, using(new Queue('müßig', { connection })));
      await entriesUntilActive(workers[0]!, queue);
      const checks = t.capture(machine as Required<StateMachine>, 'stock', machine.stock);
      // The leader waits for the take only for a moment.
      await until('one entry', async () => (await entriesUntilActive(workers[0]!, queue)) === 1);
      t.notOk(checks().some(({ args }) => Buffer.from(args[0]).includes('idle')));
    },
  );

t.test('a job wakes one of many idle workers', async (t) => {
  const { connection, node, using } = await start(t);
  const queue = using(new Queue('q', { connection }));
  // Each has a client of its own, as if it were in a process of its own.
  const workers = [1, 2, 3, 4].map(() =>
    using(new Worker('q', async () => 0, { connection: Client.local(node), drainDelay: 3600 })),
  );
  await Promise.all(workers.map((worker) => once(worker, 'drained')));
  const takes = workers.map((worker) =>
    t.capture(worker.getBackend(), 'moveToActive', worker.getBackend().moveToActive),
  );
  await queue.add('job', {});
  await until('the job', async () => (await queue.getCompletedCount()) === 1);
  t.equal(takes.flatMap((calls) => calls()).length, 1);
  await queue.add('late', {}, { delay: 300 });
  await until('the delayed job', async () => (await queue.getCompletedCount()) === 2);
  t.equal(
    takes.filter((calls) => calls().length > 0).length,
    1,
    'one worker learns of a delayed job, and takes it',
  );
});

t.test(
  'a reader of events loses none, continues from an id, and outlives the obliteration of its queue',
  async (t) => {
    const { connection, using } = await start(t);
    const queue = using(new Queue('q', { connection }));
    const read = (options: { lastEventId?: string }): [job: string, id: string][] => {
      const added: [string, string][] = [];
      const events = using(new QueueEvents('q', { connection, blockingTimeout: 1, ...options }));
      events.on('added', ({ name }, id) => added.push([name, id]));
      return added;
    };
    await queue.add('before', {});
    const all = read({});
    await queue.addBulk(Array.from({ length: 300 }, (_, n) => ({ name: `n${n}`, data: {} })));
    await until('all events', () => all.length === 300);
    const rest = read({ lastEventId: all[249]![1] });
    await until('the rest', () => rest.length === 50);
    await queue.obliterate();
    await queue.add('after', {});
    await until('the new queue', () => all.length === 301 && rest.length === 51);
    t.strictSame(rest, all.slice(250));
  },
);

t.test('old events and ended claims are not kept', async (t) => {
  const machine = combine({ name: 'jobs', parts: [new BullPart()] });
  const { connection, using } = await start(t, machine);
  const queue = using(new Queue('q', { connection, streams: { events: { maxLen: 10 } } }));
  await queue.getVersion();
  const add = (n: number): Promise<unknown> =>
    queue.add('job', {}, { deduplication: { id: `d${n}`, ttl: 1 } });
  await Promise.all(Array.from({ length: 1000 }, (_, n) => add(n)));
  // Each job has a row, its content and a place in a list.
  await until('the claims to end', () => machine.counts!()['bullmq_keys']! < 3 * 1000 + 110);
  t.ok((await queue.trimEvents(0)) >= 10);
  await queue.obliterate();
  t.equal(machine.counts!()['bullmq_keys'], 1, 'all that is left is the time of the last event');
});

t.test('a bulk may be larger than a request, and a job or a result may not', async (t) => {
  const { connection, using } = await start(t);
  const queue = using(new Queue('q', { connection }));
  const large = (n: number): { name: string; data: string } => ({ name: `n${n}`, data: 'ü'.repeat(300_000) });
  const many = Array.from({ length: 12 }, (_, n) => large(n));
  t.strictSame(
    (await queue.addBulk(many)).map(({ id }) => Number(id)),
    many.map((_, n) => n + 1),
  );
  t.equal((await queue.getJob('12'))!.data, many[11]!.data);

  await t.rejects(queue.add('job', 'x'.repeat(5 << 20)), {
    code: 'TOO_LARGE',
    outcome: 'not_applied',
    message: /its name, data and options/,
  });
  t.equal(await queue.count(), 12);
  await queue.drain();

  await queue.add('job', {}, { attempts: 3 });
  const worker = using(new Worker('q', async () => 'x'.repeat(13 << 20), { connection }));
  const [error] = (await once(worker, 'error')) as [Error];
  t.match(error, { code: 'TOO_LARGE', message: /the return value of job 13 .* at most 12582912/ });
  await until('the job', async () => (await queue.getCompletedCount()) > 0);
  t.match(await queue.getJob('13'), { returnvalue: `not stored: ${error.message}`, attemptsStarted: 1 });
});

t.test('the failure that follows a refused completion is refused', async (t) => {
  const { connection, using } = await start(t);
  const queue = using(new Queue('q', { connection }));
  const worker = using(new Worker('q', null, { connection }));
  for (const options of [{}, { attempts: 2 }, { attempts: 2, backoff: 5 }]) {
    await queue.add('job', {}, options);
    const job = await worker.getNextJob('token');
    await job.extendLock('token', 0);
    const refusal = await job.moveToCompleted('done', 'token').catch((error: unknown) => error);
    t.match(refusal, { message: /^Missing lock/ });
    await t.rejects(job.moveToFailed(refusal as Error, 'token'), /^Missing lock/);
    t.equal(await job.getState(), 'active');
  }
});

t.test('more jobs than one command handles are drained', async (t) => {
  const { connection, using } = await start(t);
  const queue = using(new Queue('q', { connection }));
  await queue.addBulk(Array.from({ length: 10_500 }, () => ({ name: 'job', data: 0 })));
  await queue.drain();
  t.equal(await queue.count(), 0);
});

t.test('a flow that is deeper than the stack, or a circle, is removed', async (t) => {
  const { connection, using } = await start(t);
  const queue = using(new Queue('q', { connection }));
  const child = (id: string, of: string): { name: string; data: 0; opts: newest.JobsOptions } => ({
    name: 'job',
    data: 0,
    opts: { jobId: id, parent: { id: of, queue: queue.qualifiedName } },
  });
  await queue.add('root', 0, { jobId: 'j0' });
  await queue.addBulk(Array.from({ length: 12_000 }, (_, n) => child(`j${n + 1}`, `j${n}`)));
  await queue.addBulk([child('j0', 'j12000')]);
  t.equal(await queue.remove('j0'), 1);
  t.equal(await queue.count(), 0);
  await t.rejects(queue.addBulk([child('orphan', 'j0')]), {
    message: 'Missing key for parent job bull:q:j0. addJob',
  });
});

t.test('texts come back as they were, and half a character does not lose a failure', async (t) => {
  const { connection, using } = await start(t);
  const queue = using(new Queue('wörter 🌲', { connection, prefix: '{a}:b' }));
  const data = { text: '\ud83c \0 "ü"', ['__proto__']: 1 };
  const { id } = await queue.add('名前', data, { jobId: 'a:b:c' });
  const fail = (): Promise<never> => Promise.reject(new Error('🌲'.slice(0, 1)));
  await once(using(new Worker(queue.name, fail, { connection, prefix: '{a}:b' })), 'failed');
  const job = (await queue.getJob(id!))!;
  t.strictSame(
    [job.name, JSON.stringify(job.data), job.failedReason],
    ['名前', JSON.stringify(data), '\ufffd'],
  );
});

t.test('a command that makes no sense is refused, and changes nothing', async (t) => {
  const { connection, using } = await start(t);
  const queue = using(new Queue('q', { connection }));
  await queue.add('job', {});
  const job = ['id', 'name', '{}', '{}', 0, null];
  for (const [name, input] of [
    ['add', 7],
    ['add', ['bull:q', [job, ['other', 'name', 5, '{}', 0, null]]]],
    ['add', ['bull\0q', [job]]],
    ['take', ['bull:q', 'now', ['token', 1000, null, null, null]]],
    ['take', ['bull:q', 0, ['token', 'long', null, null, null]]],
    ['announce', ['bull:q', 'id', 'name', {}]],
  ])
    await t.rejects(connection.send([BULL_OP, name, input]), { code: 'BAD_COMMAND' });
  t.strictSame(await queue.getJobCounts('waiting', 'active'), { waiting: 1, active: 0 });
});

t.test('a cluster without the part, or a connection for Redis, is named as the reason', async (t) => {
  const own = defineMachine({
    name: 'own',
    version: 1,
    initial: () => [],
    apply: () => t.fail('applied'),
    query: () => 0,
  });
  for (const machine of [new StackMachine(), own]) {
    const { connection, using } = await start(t, machine);
    const noPart = { code: 'UNSUPPORTED', message: /add new BullPart\(\)/ };
    await t.rejects(using(new Queue('q', { connection })).add('job', {}), noPart);
    const worker = using(
      new Worker('q', async () => 0, { connection, runRetryDelay: 10, skipStalledCheck: true }),
    );
    worker.on('error', () => undefined);
    t.match((await once(worker, 'error'))[0], noPart);
  }
  t.throws(() => new Queue('q', { connection: { host: 'redis' } }), /must be a Cordwood client/);
});

t.test(
  'a worker that loses its cluster fails no job that has succeeded, and pauses between its attempts',
  async (t) => {
    const { connection, using } = await start(t);
    await using(new Queue('q', { connection })).add('job', {});
    const worker = using(new Worker('q', () => connection.close(), { connection, runRetryDelay: 20 }));
    const failures = t.capture(worker.getBackend(), 'moveToFailed', worker.getBackend().moveToFailed);
    const errors: unknown[] = [];
    worker.on('error', (error) => errors.push(error));
    // Without a pause, the worker would never let this timer run.
    await until('some attempts', () => errors.length >= 3);
    t.strictSame([...new Set(errors.map((error) => (error as { code?: string }).code))], ['CLOSED']);
    t.strictSame(failures(), []);
  },
);

t.test('long ranges, cleaning and removals come in pages', async (t) => {
  const { connection, using } = await start(t);
  const queue = using(new Queue('q', { connection }));
  const children = Array.from({ length: 5200 }, (_, n) => ({
    name: 'child',
    queueName: 'q',
    opts: { jobId: `c${n}` },
  }));
  const { job } = await using(new newest.FlowProducer({ connection })).add({
    name: 'parent',
    queueName: 'q',
    children,
  });
  const ids = children.map(({ opts }) => opts.jobId);
  t.strictSame(
    (await queue.getWaiting()).map(({ id }) => id),
    ids,
  );
  t.strictSame(await queue.getRanges(['waiting'], 3, -1, false), ids.toReversed().slice(3));
  t.equal((await job.getDependencies()).unprocessed!.length, 5200);
  t.strictSame((await queue.clean(0, 1500, 'wait')).sort(), ids.slice(0, 1500).sort());
  await job.remove();
  t.equal(await queue.getJobCountByTypes(), 0);
});

t.test('calls of one turn share a command, and one that is refused does not harm the others', async (t) => {
  const { connection, using } = await start(t);
  const queue = using(new Queue('q', { connection }));
  await queue.add('first', {});
  const sends = t.capture(connection, 'send', connection.send);
  const jobs = await Promise.all(Array.from({ length: 50 }, (_, n) => queue.add('job', n)));
  t.strictSame(
    jobs.map(({ id }) => Number(id)),
    jobs.map((_, n) => n + 2),
  );
  t.equal(sends().length, 2);
  const backend = queue.getBackend() as unknown as { send(...call: unknown[]): Promise<unknown> };
  const calls = ['line', 'line', 5, 'line'].map((line) => backend.send('log', '1', line, 0));
  t.strictSame(
    (await Promise.allSettled(calls)).map(({ status }) => status),
    ['fulfilled', 'fulfilled', 'rejected', 'fulfilled'],
  );
});

t.test('an option that is no number is named', async (t) => {
  const { connection, using } = await start(t);
  await t.rejects(
    using(new Queue('q', { connection })).rateLimit('soon' as never),
    /expireTimeMs must be a number/,
  );
  const worker = using(
    new Worker('q', async () => 0, { connection, limiter: { max: 'many' as never, duration: 1 } }),
  );
  t.match((await once(worker, 'error'))[0], { message: /limiter.max must be a number/ });
});

t.test('an idle worker writes nothing, also while a job is delayed', async (t) => {
  const { connection, node, using } = await start(t);
  const queue = using(new Queue('q', { connection }));
  await queue.add('late', {}, { delay: 3_600_000 });
  const backend = using(createCordwoodBackend('q', { connection }));
  const none = await backend.moveToActive('token');
  await backend.moveStalledJobsToWait();
  // The leader calls the first worker that waits, to tell it when the job is due.
  await backend.waitForJob(60);
  await backend.moveToActive('token');
  const { commitIndex } = node.status();
  for (let round = 0; round < 3; round++) {
    t.equal(await backend.waitForJob(0.01), null);
    t.strictSame(await backend.moveToActive('token'), none);
    t.strictSame(await backend.moveStalledJobsToWait(), []);
  }
  t.equal(node.status().commitIndex, commitIndex);
  await backend.waitForJob(0.01);
  const { id } = await queue.add('now', {});
  t.equal((await backend.moveToActive('token'))[1], id, 'a job that has woken nobody is found');
});
