// The plan that undo and restore print before they act, and the options that change it.
import { execFile } from 'node:child_process';
import { existsSync, readdirSync, writeFileSync } from 'node:fs';
import { promisify } from 'node:util';
import t from '../../support/tap.ts';
import { PROGRESS_PREFIX } from '../../../lib/operations/data-copy.ts';
import { CopyProgress } from '../../../lib/restore/copy/copy-progress.ts';
import { copy } from '../../../lib/data/queues/copy.ts';
import { Client, RaftNode } from '../../../lib/index.ts';
import { startServer } from '../../../lib/server.ts';
import { until } from '../../support/until.ts';
import { PROGRAM } from '../../support/run-program.ts';
import { mistakes } from '../support/mistakes.ts';

const { address: addr, clientOf, cordwood, deletions, kept, node, restore, undo, url } = await mistakes(t);
const leaseMs = 600_000;
const AFTERWARDS = {
  run: { waiting: 2, failed: 0 },
  fail: { waiting: 1, failed: 1 },
  skip: { waiting: 1, failed: 0 },
};

for (const way of ['undo', 'restore'])
  for (const [action, status] of Object.entries(AFTERWARDS))
    await t.test(`${way} lists a job that a worker held, and can ${action} it`, async (t) => {
      const namespace = `${way}-${action}`;
      const queue = clientOf(namespace).queue('pay');
      const [held] = await queue.pushMany(['held', 'acknowledged', 'waiting']);
      const to = node.status().commitIndex;
      const [, late] = await queue.takeMany(2, { leaseMs });
      await queue.drop();
      await t.rejects(late!.ack());
      const [entry] = await deletions(namespace);
      const flags = ['--json', ...(action === 'run' ? [] : ['--unknown-jobs', action])];
      const { stderr, stdout } = await (way === 'undo'
        ? cordwood('undo', url, entry!, '--yes', ...flags)
        : restore(to, namespace, '--queue', 'pay', ...flags));
      t.match(
        stderr,
        /plan: .* 1 unfinished, 1 finished, 0 present, 1 unknown\n.*warning: 1 job .* \(1\)\n$/,
      );
      const jobs = { unknownIds: [held], repeatedIds: action === 'run' ? [held] : [] };
      t.match(JSON.parse(stdout), { plan: [{ name: 'pay', jobs }] });
      t.match(await queue.status(), status);
    });

await t.test('a copy of jobs into an unrelated cluster causes a warning', async (t) => {
  await clientOf('copied').queue('pay').push('job');
  const to = node.status().commitIndex;
  await deletions('copied');
  const other = kept(
    await RaftNode.start({
      id: 1,
      cluster: ['127.0.0.1:0'],
      clusterName: 'unrelated',
      dataDir: `${url}-unrelated`,
    }),
  );
  await other.ready();
  const { address } = kept(await startServer({ node: other, listen: { port: 0 } }));
  const warning = /has no record of this copy/;
  t.notMatch((await restore(to, 'copied', '--queue', 'pay', '--as', 'beside')).stderr, warning);
  t.match(await restore(to, 'copied', '--queue', 'pay', '--addr', address), { code: 0, stderr: warning });
});

await t.test('a replacement makes room in a namespace that is full', async (t) => {
  const authFile = `${url}-quota.json`;
  const anonymous = { rights: ['read', 'write', 'admin', 'backup'] };
  writeFileSync(authFile, JSON.stringify({ users: {}, anonymous, namespaces: { full: { maxBytes: 1e6 } } }), {
    mode: 0o600,
  });
  const queue = clientOf('full').queue('pay');
  await queue.push('good');
  const to = node.status().commitIndex;
  for (let i = 0; i < 40; i++) await queue.push('x'.repeat(100_000));
  const { address } = kept(await startServer({ node, listen: { port: 0 }, auth: authFile }));
  const limited = kept(await Client.connect({ addresses: [address], namespace: 'full' }));
  await t.rejects(limited.queue('pay').push('more'), { code: 'MEMORY_FULL' });
  await deletions('full');
  // The dropped jobs are freed in the background, so the first attempt may still find the namespace full.
  const replace = () => restore(to, 'full', '--queue', 'pay', '--replace', '--addr', address);
  await until('the replacement', async () => (await replace()).code === 0);
  t.match(await queue.status(), { waiting: 1 });
});

await t.test('a replacement and a rewind list the jobs that they repeat, also in a dry run', async (t) => {
  const queue = clientOf('again').queue('pay');
  const [done, held] = await queue.pushMany(['done', 'held', 'waiting']);
  const to = node.status().commitIndex;
  await (await queue.takeMany(2, { leaseMs }))[0]!.ack();
  await deletions('again');
  const planOf = ({ stdout }: { stdout: string }): unknown =>
    (JSON.parse(stdout) as { plan: { namespace: string }[] }).plan.find((each) => each.namespace === 'again');
  const plan = { jobs: { unfinished: 1, finished: 1, unknown: 1, repeatedIds: [held, done] } };
  const { commitIndex } = node.status();
  const rewind = ['restore', url, '--to', String(to), '--voters', '1', '--data', `${url}-new`, '--json'];
  t.match(planOf(await cordwood(...rewind, '--dry-run')), plan);
  t.match(planOf(await restore(to, 'again', '--replace', '--json', '--dry-run')), plan);
  t.strictSame([existsSync(`${url}-new`), node.status().commitIndex], [false, commitIndex]);
  t.match(planOf(await cordwood(...rewind)), plan);
  t.match(planOf(await restore(to, 'again', '--replace', '--json')), plan);
  t.match(await queue.status(), { waiting: 3 });
});

await t.test('only a merge adds to counters and stacks that exist, and it names them', async (t) => {
  const client = clientOf('sums');
  const names = ['untouched', 'spent', 'deleted'];
  for (const name of names) await Promise.all([client.counter(name).add(500), client.stack(name).push(1)]);
  const to = node.status().commitIndex;
  await Promise.all([
    client.counter('spent').add(-500),
    client.stack('spent').pop(),
    client.counter('deleted').delete(),
    client.stack('deleted').drop(),
  ]);
  const entries = await deletions('sums');
  const look = (): Promise<unknown> =>
    Promise.all(names.flatMap((name) => [client.counter(name).get(), client.stack(name).size()]));
  t.match((await restore(to, 'sums')).stderr, /^(?!.*--merge).*--only-missing/);
  for (const _ of [1, 2])
    t.match(await restore(to, 'sums', '--only-missing'), { code: 0, stderr: /^(?![^]*warning)/ });
  for (const entry of entries) await undo(entry);
  t.strictSame(await look(), [500, 1, 0, 0, 500, 1]);
  t.match(await restore(to, 'sums', '--merge'), {
    stderr: /warning: the stack untouched[^]*warning: the counter untouched/,
  });
  t.strictSame(await look(), [1000, 2, 500, 1, 1000, 2]);
});

await t.test('an interrupted --only-missing completes the stacks that it has begun', async (t) => {
  const client = clientOf('halves');
  const queue = client.queue('pay');
  await Promise.all([
    client.stack('kept').push(1),
    client.stack('lost').pushMany([1, 2]),
    queue.pushMany([1, 2]),
  ]);
  const to = node.status().commitIndex;
  await Promise.all([client.stack('lost').drop(), queue.drop(), queue.set({ maxJobs: 1 })]);
  await deletions('halves');
  t.match(await restore(to, 'halves', '--only-missing'), { stderr: /Some data may have been restored/ });
  await queue.set({ maxJobs: 9 });
  t.match(await restore(to, 'halves', '--only-missing'), {
    code: 0,
    stderr: /stack kept exists.*\n.*stack lost is restored/,
  });
  t.strictSame(
    [await client.stack('kept').size(), await client.stack('lost').size(), (await queue.status())!.waiting],
    [1, 2, 2],
  );
  for await (const { name } of client.counters(PROGRESS_PREFIX)) t.fail(`${name} is left`);
});

await t.test('a plan cannot be executed once another command has restored its queue', async (t) => {
  const client = clientOf('race');
  await client.queue('pay').push(1);
  await client.queue('pay').drop();
  const [entry] = await deletions('race');
  const slow = new CopyProgress(client, ['a merge'], { clusterId: 'any', index: 1 });
  await slow.guarded([{ kind: 'queue', as: 'pay', copy }], async () => {
    await slow.checkGuards();
    await undo(entry!);
    await t.rejects(slow.begin(), { code: 'CONFLICT' });
  });
});

await t.test('a command that is declined or refused does not stop another restore', async (t) => {
  const client = clientOf('declined');
  const queue = client.queue('pay');
  await queue.pushMany(['done', 'waiting']);
  const to = node.status().commitIndex;
  await queue.drop();
  await queue.push('newer');
  const [entry] = await deletions('declined');
  const terminal = ['--import', 'data:text/javascript,process.stdin.isTTY=true', PROGRAM];
  const ask = async (): Promise<(answer: string) => Promise<{ stdout: string; stderr: string }>> => {
    const ended = promisify(execFile)(process.execPath, [...terminal, 'undo', url, entry!, '--addr', addr]);
    t.teardown(() => ended.child.kill());
    let stderr = '';
    ended.child.stderr!.on('data', (text: string) => (stderr += text));
    await until('the prompt', () => stderr.includes('Type yes'));
    return (answer) => (ended.child.stdin!.end(`${answer}\n`), ended);
  };
  const other = new CopyProgress(client, ['a merge'], { clusterId: 'any', index: 1 });
  await other.guarded([{ kind: 'queue', as: 'pay', copy }], async () => {
    await t.rejects((await ask())('no'), { code: 1 });
    t.match(await restore(to, 'declined', '--queue', 'pay'), { stderr: /is not empty/ });
    await t.resolves(other.checkGuards());
  });

  const answer = await ask();
  await restore(to, 'declined', '--queue', 'pay', '--only-missing');
  for (const job of await queue.takeMany(3)) await job.ack();
  t.match(await answer('yes'), { stderr: /2 unfinished[^]*Type yes[^]*2 finished/ }, 'it plans again');
  t.match(await queue.status(), { waiting: 0 });
});

await t.test('every plan lists the workflow runs that it may repeat', async (t) => {
  const flow = clientOf('runs').workflow('order', (run) => run.waitFor('go'));
  for (const id of ['ended', 'deleted', 'kept']) await flow.start(null, { id });
  const to = node.status().commitIndex;
  const stop = new AbortController();
  const working = flow.work({ signal: stop.signal });
  await flow.send('ended', 'go', 1);
  await flow.result('ended');
  stop.abort();
  await working;
  for (const id of ['ended', 'deleted']) await flow.delete(id);
  await flow.start(null, { id: 'newer' });
  const entry = (await deletions('runs')).at(-1)!;
  const runsOf = async (result: Promise<{ stdout: string }>): Promise<unknown> =>
    (JSON.parse((await result).stdout) as { plan: { runs?: object }[] }).plan.find(({ runs }) => runs)?.runs;
  const flags = ['--workflow', 'order', '--dry-run', '--json'];
  const merged = { finished: 1, present: 1, unknown: 1, repeatedIds: ['deleted', 'ended'] };
  t.match(await runsOf(restore(to, 'runs', ...flags, '--only-missing')), merged);
  const all = { repeatedIds: ['deleted', 'kept', 'ended'] };
  t.match(await runsOf(restore(to, 'runs', ...flags, '--as', 'copy')), all);
  t.match(await runsOf(restore(to, 'runs', ...flags, '--replace')), { ...all, deletedIds: ['newer'] });
  const rewind = ['restore', url, '--to', String(to), '--voters', '1', '--data', `${url}-runs`, '--dry-run'];
  t.match(await runsOf(cordwood(...rewind, '--json')), all);
  t.match(await cordwood(...rewind, '--unknown-jobs', 'skip'), {
    code: 2,
    stderr: /new cluster.*start paused/,
  });
  t.match(await undo(entry, '--unknown-jobs', 'skip'), { warnings: [/does not apply to runs \(deleted\)/] });
});

await t.test('a debounced push keeps a job in its queue, so the end of the job counts', async (t) => {
  const queue = clientOf('debounced').queue('index');
  const push = (key: string, value: string): Promise<number> => queue.push(value, { key, debounce: true });
  for (const key of ['done', 'dropped']) await push(key, key);
  const to = node.status().commitIndex;
  await push('done', 'new');
  await push('dropped', 'new');
  await (await queue.take())!.ack();
  await queue.drop();
  await deletions('debounced');
  t.match(await restore(to, 'debounced', '--queue', 'index'), { code: 0, stderr: /1 finished/ });
  t.strictSame(
    (await queue.takeMany(9)).map(({ value }) => value),
    ['dropped'],
  );
});

for (const [first, second] of [
  ['--merge', '--only-missing'],
  ['--only-missing', '--merge'],
] as const)
  await t.test(`${second} does not continue an interrupted ${first}`, async (t) => {
    const namespace = `after${first}`;
    const queue = clientOf(namespace).queue('pay');
    await queue.pushMany([1, 2]);
    const to = node.status().commitIndex;
    await Promise.all([queue.drop(), queue.set({ maxJobs: 1 })]);
    await deletions(namespace);
    t.match(await restore(to, namespace, first), { stderr: /Some data may have been restored/ });
    await queue.set({ maxJobs: 9 });
    t.match(await restore(to, namespace, second), {
      stderr: first === '--merge' ? /CONFLICT.*without --only-missing/ : /CONFLICT.*with --only-missing/,
    });
    t.match(await restore(to, namespace, first), { code: 0 });
    t.match(await queue.status(), { waiting: 2 });
  });

await t.test('a rewind does without a plan that would not fit in memory', async (t) => {
  const queue = clientOf('backlog').queue('pay');
  for (let i = 0; i < 50; i++) await queue.pushMany(Array.from({ length: 1000 }, () => 0));
  const to = String(node.status().commitIndex);
  await deletions('backlog');
  const words = ['restore', url, '--to', to, '--voters', '1', '--data', `${url}-large`, '--json'];
  const heap = ['--max-old-space-size=44', '--max-semi-space-size=1'];
  const { stderr, stdout } = await promisify(execFile)(process.execPath, [...heap, PROGRAM, ...words]);
  t.match(stderr, /plan: not available.*max-old-space-size/);
  t.match(JSON.parse(stdout), { plan: null });
  await queue.drop();
});

// The second history comes last, because the other tests name none.
await t.test('a job that a rewound cluster ran before its first base is unknown', async (t) => {
  const namespace = 'gap';
  const book = async (client: Client): Promise<void> => {
    const job = (await client.queue('pay').take())!;
    await client.transaction((tx) => tx.ack(job));
  };
  const client = clientOf(namespace);
  const id = await client.queue('pay').push('once');
  const to = node.status().commitIndex;
  await book(client);
  await deletions(namespace);
  const history = readdirSync(`${url}/histories`)[0]!.split('.')[0]!;
  const options = { autopilot: true, voters: 1, dataDir: `${url}-heir` } as const;
  await cordwood(
    'restore',
    url,
    '--to',
    String(to),
    '--voters',
    '1',
    '--data',
    options.dataDir,
    '--no-paused',
  );
  const unprotected = kept(await RaftNode.start(options));
  await book(kept(Client.local(unprotected, { namespace })));
  await unprotected.takeSnapshot();
  await unprotected.close();
  const heir = kept(await RaftNode.start({ ...options, backupTo: { url, intervalMs: 50 } }));
  const { address } = kept(await startServer({ node: heir, listen: { port: 0 } }));
  await until('the first base', () => heir.metrics().backup!.shippedIndex > 0);
  const flags = ['--history', history, '--addr', address, '--unknown-jobs', 'skip', '--json'];
  t.match(JSON.parse((await restore(to, namespace, ...flags)).stdout), {
    plan: [{ jobs: { unknownIds: [id] } }],
    restored: [{ written: 0 }],
  });
});
