// The programs of docs/bullmq.md print what their comments say, and its copy from Redis loses no job.
import { FlowProducer, Queue, Worker } from 'bullmq';
import t from '../../support/tap.ts';
import { createCordwoodBackend } from '../../../lib/extensions/bullmq/public.ts';
import { documentedOutput } from '../../docs/support/documented-output.ts';
import { fences } from '../../docs/support/fences.ts';
import { Workplace } from '../../docs/support/workplace.ts';
import { TestCluster } from '../../support/cluster/test-cluster.ts';
import { until } from '../../support/until.ts';
import { plain, STATES } from './support/random-calls.ts';
import { hasRedis, startRedis } from './support/redis.ts';

await t.test('docs/bullmq.md', { skip: !hasRedis && 'needs redis-server' }, async (t) => {
  const [{ port }, { addresses }, place] = await Promise.all([
    startRedis(t),
    TestCluster.start(t, { nodes: 1 }),
    Workplace.open(t),
  ]);
  place.install('bullmq');
  place.install('ioredis');
  const run = async ({ code, line }: { code: string; line: number }): Promise<void> => {
    const program = code.replace('6379', String(port)).replaceAll(/127\.0\.0\.1:\d2380/g, addresses[0]!);
    const { code: status, stdout, stderr } = await place.module(program);
    t.equal(status, 0, stderr);
    t.strictSame(stdout.trimEnd().split('\n'), documentedOutput(code), `line ${line}`);
  };
  const programs = fences('docs/bullmq.md').filter(({ language }) => language === 'js');
  const copy = programs.pop()!;
  for (const program of programs) await run(program);

  const connection = { host: '127.0.0.1', port };
  const from = new Queue('mail', { connection });
  const rows = new Queue('rows', { connection });
  const flows = new FlowProducer({ connection });
  const worker = new Worker('mail', null, { connection, autorun: false });
  const cluster = { addresses };
  const [to, toRows] = ['mail', 'rows'].map(
    (name) => new Queue(name, { connection: cluster }, createCordwoodBackend),
  ) as unknown as [Queue, Queue];
  t.teardown(() => Promise.all([worker, flows, from, rows, to, toRows].map((one) => one.close())));
  await Promise.all([from.obliterate(), to.obliterate()]);
  const inCordwood = await to.add('has the id 1 already', {});

  await from.add('collides', {}, { delay: 60_000 });
  await from.upsertJobScheduler(
    'daily',
    { every: 86_400_000 },
    { opts: { attempts: 3, backoff: 3_600_000 } },
  );
  const retried = await worker.getNextJob('token');
  await retried.log('the bank is down');
  await retried.updateProgress({ step: 2 });
  await retried.moveToFailed(new Error('once'), 'token', false);
  const children = [
    { name: 'done', queueName: 'mail' },
    { name: 'row', queueName: 'rows' },
  ];
  await flows.add({ name: 'parent', queueName: 'mail', children });
  await (await worker.getNextJob('token')).moveToCompleted('result', 'token', false);
  await from.addBulk([
    { name: 'first', data: { to: 'ann' }, opts: { deduplication: { id: 'ann' } } },
    { name: 'second', data: {}, opts: { jobId: 'own' } },
    { name: 'urgent', data: {}, opts: { priority: 3 } },
    { name: 'late', data: {}, opts: { delay: 7_200_000, deduplication: { id: 'late', ttl: 3_600_000 } } },
  ]);
  await from.setGlobalConcurrency(7);

  const command = fences('docs/bullmq.md').find(({ code }) => code.includes('bullmq copy'))!.code;
  const runCommand = (): ReturnType<typeof place.shell> =>
    place.shell(command.replace('6379', String(port)).replace('127.0.0.1:12380', addresses[0]!));
  const { code, stdout, stderr } = await runCommand();
  t.equal(code, 0, stderr);
  t.strictSame(stdout.trimEnd().split('\n'), [
    'mail: copied 4 delayed, 1 waiting-children, 2 waiting, 1 prioritized, 1 completed',
    'mail: copied the scheduler daily',
    'mail: job 1 is now redis-1, because another job has its id',
    'mail: new jobs get ids from 1000010 on',
    'rows: copied 1 waiting',
    'rows: new jobs get ids from 1000002 on',
  ]);

  const all = async (queue: Queue): Promise<unknown> => {
    const lists = await Promise.all(STATES.map((state) => queue.getRanges([state], 0, -1, true)));
    const ids = lists.map((list) => list.filter((id) => id !== inCordwood.id && id !== 'redis-1'));
    const jobs = ids.flat().map(async (id) => {
      const job = (await queue.getJob(id))!;
      return [job, await queue.getJobLogs(id), await job.getDependencies()];
    });
    const claims = ['ann', 'late'].map((id) => queue.getDeduplicationJobId(id));
    return plain([
      ids,
      await Promise.all([...jobs, ...claims, queue.getJobSchedulers(), queue.getGlobalConcurrency()]),
    ]);
  };
  t.strictSame(await all(to), await all(from));
  t.strictSame([await from.isPaused(), await to.isPaused()], [true, false]);

  // A producer that still uses Redis, while the copy is at work.
  const straggler = await from.add('straggler', {});
  await to.remove('own');
  t.match(
    (await runCommand()).stdout,
    /^mail: copied 1 waiting \(9 more in earlier runs\)\nmail: new jobs get ids from 1000010 on/,
  );
  t.strictSame([(await to.getJob(straggler.id!))?.name, await to.getJob('own')], ['straggler', undefined]);
  await run(copy);

  const rowWorker = new Worker('rows', async () => 'row', { connection: cluster }, createCordwoodBackend);
  await until('the parent to continue', async () => (await to.getWaitingChildrenCount()) === 0);
  await rowWorker.close();
  t.equal((await to.add('new', {})).id, '1000010');
});
