// The plan that undo and restore print before they act, and the options that change it.
import { existsSync } from 'node:fs';
import t from '../../support/tap.ts';
import { PROGRESS_PREFIX } from '../../../lib/operations/data-copy.ts';
import { CopyProgress } from '../../../lib/restore/copy/copy-progress.ts';
import { copy } from '../../../lib/data/queues/copy.ts';
import { mistakes } from './mistakes.ts';

const { clientOf, cordwood, deletions, node, restore, undo, url } = await mistakes(t);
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
  for (const name of names) await Promise.all([client.counter(name).add(500), client.push(name, 1)]);
  const to = node.status().commitIndex;
  await Promise.all([
    client.counter('spent').add(-500),
    client.pop('spent'),
    client.counter('deleted').delete(),
    client.drop('deleted'),
  ]);
  const entries = await deletions('sums');
  const look = (): Promise<unknown> =>
    Promise.all(names.flatMap((name) => [client.counter(name).get(), client.size(name)]));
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
  await Promise.all([client.push('kept', 1), client.pushMany('lost', [1, 2]), queue.pushMany([1, 2])]);
  const to = node.status().commitIndex;
  await Promise.all([client.drop('lost'), queue.drop(), queue.set({ maxJobs: 1 })]);
  await deletions('halves');
  t.match(await restore(to, 'halves', '--only-missing'), { stderr: /Some data may have been restored/ });
  await queue.set({ maxJobs: 9 });
  t.match(await restore(to, 'halves', '--only-missing'), {
    code: 0,
    stderr: /stack kept exists.*\n.*stack lost is restored/,
  });
  t.strictSame(
    [await client.size('kept'), await client.size('lost'), (await queue.status())!.waiting],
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
