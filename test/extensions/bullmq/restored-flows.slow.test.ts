// What the restore of a part does with flows, whose other jobs may have moved on.
import { FlowProducer, Queue, setDefaultBackendFactory, Worker } from 'bullmq';
import t, { type Test } from '../../support/tap.ts';
import { createCordwoodBackend } from '../../../lib/bullmq.ts';
import { COMMANDS_BY_RULES, RulesPart } from '../../../lib/extensions/bullmq/state/bull-part.ts';
import { CounterPart } from '../../../lib/data/counters/state/counter-part.ts';
import { MapPart } from '../../../lib/data/maps/state/map-part.ts';
import { Client, combine, RaftNode } from '../../../lib/index.ts';
import { TransactionPart } from '../../../lib/data/transactions/state/transaction-part.ts';
import { startServer } from '../../../lib/server.ts';
import { CommandHost } from '../../bin/support/run-command.ts';
import { testDir } from '../../support/test-dir.ts';

setDefaultBackendFactory(createCordwoodBackend);

const dir = testDir(t);
const open: { close(): unknown }[] = [];
const kept = <T extends (typeof open)[number]>(one: T): T => (open.unshift(one), one);
t.teardown(async () => {
  for (const one of open) await one.close();
});
const host = kept(new CommandHost());
const node = kept(await RaftNode.start({ id: 1, cluster: ['127.0.0.1:0'], dataDir: `${dir}/node` }));
const { address } = kept(await startServer({ node, listen: { port: 0 } }));

/** Backs up a new namespace in which the job `parent` of the queue `mail` waits for two children. */
async function backedUpFlow(t: Test, childQueue = 'parts') {
  const namespace = `shop${open.length}`;
  const options = { connection: { addresses: [address], namespace } as never };
  const queue = (name: string): Queue => kept(new Queue(name, options));
  const child = { name: 'child', queueName: childQueue };
  const add = (jobId: string): Promise<unknown> =>
    kept(new FlowProducer(options)).add({
      name: 'parent',
      queueName: 'mail',
      opts: { jobId },
      children: [child, child],
    });
  const run = async (command: string, ...args: string[]): Promise<string> => {
    const result = await host.run([
      command,
      `${dir}/${namespace}`,
      '--addr',
      address,
      '--namespace',
      namespace,
      ...args,
    ]);
    t.match(result, { code: 0 });
    return result.stdout;
  };
  await add('parent');
  await run('backup');
  return {
    add,
    queue,
    restore: (...args: string[]) => run('restore', ...args),
    state: (name = 'mail', id = 'parent') => queue(name).getJobState(id),
    async finish(count: number, name = childQueue) {
      const worker = kept(new Worker(name, null, options));
      for (let left = count; left > 0; left--)
        await (await worker.getNextJob('token')).moveToCompleted('done', 'token', false);
    },
  };
}

for (const part of [[], ['--bullmq', 'parts'], ['--bullmq', 'mail']])
  await t.test(
    `--replace of ${part[1] ?? 'the namespace'} lets no parent run before its children`,
    async (t) => {
      const { finish, restore, state } = await backedUpFlow(t);
      t.notMatch(await restore(...part, '--replace'), /wait/);
      t.equal(await state(), 'waiting-children');
      await finish(2);
      t.equal(await state(), 'waiting');
    },
  );

await t.test('--replace deletes newer parents, and names those whose children it deletes', async (t) => {
  const { add, restore, state } = await backedUpFlow(t);
  await add('newer');
  t.match(await restore('--bullmq', 'parts', '--replace'), /such as bull:mail:newer/);
  t.equal(await state('mail', 'newer'), 'waiting-children');
  await restore('--bullmq', 'mail', '--replace');
  t.equal(await state('mail', 'newer'), 'unknown');
});

for (const mode of ['--merge', '--replace'])
  for (const ended of [1, 2])
    await t.test(`after ${mode}, a parent does not wait for the ${ended} that ended since`, async (t) => {
      const { finish, queue, restore, state } = await backedUpFlow(t);
      await finish(ended);
      // With `removeOnComplete`, only the parent knows that they have ended.
      if (mode === '--merge') await queue('parts').clean(0, 0, 'completed');
      await restore('--bullmq', 'mail', mode);
      await finish(2 - ended);
      t.equal(await state(), 'waiting');
      const parent = await queue('mail').getJob('parent');
      t.match(await parent!.getDependenciesCount(), { processed: 2, unprocessed: 0 });
    });

await t.test('a parent whose children are gone is named, and continues when they are restored', async (t) => {
  const { finish, queue, restore, state } = await backedUpFlow(t);
  for (const name of ['parts', 'mail']) await queue(name).obliterate();
  t.match(await restore('--bullmq', 'mail'), /such as parent, wait for children/);
  await restore('--bullmq', 'parts');
  await finish(2);
  t.equal(await state(), 'waiting');
});

await t.test('--merge makes a parent wait again that the loss of its children has released', async (t) => {
  const { finish, queue, restore, state } = await backedUpFlow(t);
  await queue('parts').obliterate();
  await restore('--merge');
  t.equal(await state(), 'waiting-children');
  await finish(2);
  t.equal(await state(), 'waiting');
});

await t.test('a flow within a queue continues under another name', async (t) => {
  const { finish, restore, state } = await backedUpFlow(t, 'mail');
  await restore('--bullmq', 'mail', '--as', 'beside');
  await finish(2, 'beside');
  t.strictSame([await state('beside'), await state()], ['waiting', 'waiting-children']);
});

await t.test('the removal of a copy leaves the children of the original', async (t) => {
  const { queue, restore } = await backedUpFlow(t);
  t.match(await restore('--bullmq', 'mail', '--as', 'beside'), /wait for children/);
  await queue('beside').remove('parent');
  t.equal(await queue('parts').getWaitingCount(), 2);
});

await t.test('--replace ends although producers continue adding jobs', async (t) => {
  const { queue, restore, state } = await backedUpFlow(t);
  const mail = queue('mail');
  const done = new AbortController();
  const producers = Array.from({ length: 8 }, async () => {
    while (!done.signal.aborted) await mail.add('new', {});
  });
  await restore('--bullmq', 'mail', '--replace');
  done.abort();
  await Promise.all(producers);
  t.equal(await state(), 'waiting-children');
});

await t.test('--replace deletes nothing in a cluster that lacks its commands', async (t) => {
  const parts = [
    new MapPart(),
    new CounterPart(),
    new TransactionPart(),
    new RulesPart(COMMANDS_BY_RULES.slice(0, 2)),
  ];
  const machine = combine({ name: 'older', parts });
  const older = kept(
    await RaftNode.start({ id: 1, cluster: ['127.0.0.1:0'], dataDir: `${dir}/older`, machine }),
  );
  const server = kept(await startServer({ node: older, listen: { port: 0 } }));
  const [source, target] = [kept(Client.local(node)), kept(Client.local(older))];
  await source.map('users').put('ada', 1);
  await kept(new Queue('mail', { connection: source })).add('job', {});
  await target.map('users').put('ada', 2);
  t.match(await host.run(['backup', `${dir}/all`, '--addr', address]), { code: 0 });
  const { stderr } = await host.run([
    'restore',
    `${dir}/all`,
    '--addr',
    server.address,
    '--namespace',
    'default',
    '--replace',
  ]);
  t.match(stderr, /There is no command/);
  t.equal(await target.map('users').get('ada'), 2);
  t.equal(await kept(new Queue('mail', { connection: target })).isPaused(), false);
});
