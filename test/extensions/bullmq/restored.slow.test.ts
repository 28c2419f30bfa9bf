// What a restore does with BullMQ's queues.
import { FlowProducer, Queue, setDefaultBackendFactory, Worker } from 'bullmq';
import t from '../../support/tap.ts';
import { createCordwoodBackend } from '../../../lib/bullmq.ts';
import { RaftNode } from '../../../lib/index.ts';
import { startServer } from '../../../lib/server.ts';
import { freePorts } from '../../support/free-ports.ts';
import { CommandHost, type CommandResult } from '../../bin/support/run-command.ts';
import { testDir } from '../../support/test-dir.ts';
import { until } from '../../support/until.ts';

const host = new CommandHost();
t.teardown(() => host.close());
const cordwood = (args: readonly string[]): Promise<CommandResult> => host.run(args);

setDefaultBackendFactory(createCordwoodBackend);

await t.test('into the running cluster, and as a new one', async (t) => {
  const dir = testDir(t);
  const open: { close(): Promise<unknown> }[] = [];
  const kept = <T extends (typeof open)[number]>(one: T): T => (open.unshift(one), one);
  t.teardown(async () => {
    for (const one of open) await one.close();
  });
  const backupTo = { url: `${dir}/backup`, intervalMs: 10 };
  const node = kept(
    await RaftNode.start({ id: 1, cluster: ['127.0.0.1:0'], dataDir: `${dir}/old`, backupTo }),
  );
  const { address } = kept(await startServer({ node, listen: { port: 0 } }));
  const on = (at: string, namespace: string): { connection: never } => ({
    connection: { addresses: [at], namespace } as never,
  });
  const shipped = (index = node.status().commitIndex): Promise<unknown> =>
    until('the backup', () => node.metrics().backup!.shippedIndex >= Math.max(1, index));
  await shipped();

  const queue = kept(new Queue('mail', on(address, 'shop')));
  await queue.setGlobalConcurrency(7);
  const done = await queue.add('done', 1);
  const worker = kept(new Worker('mail', null, on(address, 'shop')));
  await (await worker.getNextJob('token')).moveToCompleted('sent', 'token', false);
  await done.log('a line');
  await queue.add('later', 2, { delay: 3_600_000, deduplication: { id: 'once' } });
  await queue.upsertJobScheduler('daily', { pattern: '0 3 * * *' });
  const flow = { name: 'parent', queueName: 'mail', children: [{ name: 'child', queueName: 'parts' }] };
  const { job: parent } = await kept(new FlowProducer(on(address, 'shop'))).add(flow);
  const counts = await queue.getJobCounts();
  const to = String(node.status().commitIndex);
  const lost = await queue.add('lost', 3);
  await shipped();

  t.match(
    await cordwood([
      'restore',
      backupTo.url,
      '--to',
      to,
      '--namespace',
      'shop',
      '--as',
      'copy',
      '--addr',
      address,
    ]),
    { code: 0 },
  );
  const copy = kept(new Queue('mail', on(address, 'copy')));
  t.strictSame(await copy.getJobCounts(), counts);
  t.strictSame([await copy.isPaused(), await copy.getGlobalConcurrency()], [false, 7]);
  t.match(
    [await copy.getJob(done.id!), await copy.getJobLogs(done.id!)],
    [{ returnvalue: 'sent' }, { logs: ['a line'] }],
  );
  t.match(await copy.getJobSchedulers(), [{ key: 'daily' }]);
  t.ok(await copy.getDeduplicationJobId('once'));
  await (
    await kept(new Worker('parts', null, on(address, 'copy'))).getNextJob('token')
  ).moveToCompleted(1, 'token', false);
  t.equal(await copy.getJobState(parent.id!), 'waiting', 'the flow continues');

  await queue.obliterate({ force: true });
  const newer = await queue.add('newer', 5);
  const part = [
    'restore',
    backupTo.url,
    '--to',
    to,
    '--addr',
    address,
    '--namespace',
    'shop',
    '--bullmq',
    'bull:mail',
  ];
  t.match(await cordwood([...part, '--merge']), { code: 1, stderr: /has given the id 1 to another job/ });
  t.match(await queue.getJobLogs(newer.id!), { count: 0 });
  t.match(await cordwood([...part, '--replace']), { code: 0 });
  t.ok(Number((await queue.add('next', 6)).id) > Number(lost.id), 'no id is given again');
  await Promise.all([queue.pause(), queue.setGlobalConcurrency(3)]);
  t.match(await cordwood([...part, '--merge']), { code: 0 }, 'its own jobs are no obstacle');
  t.strictSame(
    [await queue.isPaused(), await queue.getGlobalConcurrency()],
    [true, 3],
    'newer settings stay',
  );
  t.match(
    await cordwood([...part.slice(0, -1), 'mail', '--as', 'beside', '--paused']),
    { code: 0, stdout: /queue bull:beside: .*\n {2}it is paused/ },
    'names without a prefix get one',
  );
  t.ok(await kept(new Queue('beside', on(address, 'shop'))).getJobCountByTypes('waiting', 'delayed'));

  const cluster = [`127.0.0.1:${(await freePorts(1))[0]}`];
  t.match(
    await cordwood([
      'restore',
      backupTo.url,
      '--to',
      to,
      '--cluster',
      cluster[0]!,
      '--data',
      `${dir}/new`,
      '--paused',
    ]),
    { code: 0 },
  );
  const restored = kept(await RaftNode.start({ id: 1, cluster, dataDir: `${dir}/new/1` }));
  const again = kept(
    new Queue('mail', on(kept(await startServer({ node: restored, listen: { port: 0 } })).address, 'shop')),
  );
  t.ok(await again.isPaused());
  t.equal(await again.getJob(lost.id!), undefined);
  for (const each of [copy, again]) t.ok(Number((await each.add('new', 4)).id) > Number(lost.id));
});
