// What a plan says beyond the classes of the jobs, and that it says what the command then does.
import { Queue, setDefaultBackendFactory, Worker } from 'bullmq';
import t from '../../support/tap.ts';
import { createCordwoodBackend } from '../../../lib/bullmq.ts';
import { pushSteps } from '../../../lib/data/queues/job-pushes.ts';
import type { CopyOptions } from '../../../lib/operations/data-copy.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { until } from '../../support/until.ts';
import { mistakes } from '../support/mistakes.ts';

setDefaultBackendFactory(createCordwoodBackend);
const { address, clientOf, cordwood, deletions, kept, node, restore, undo, url } = await mistakes(t);
const leaseMs = 600_000;
const lastDeletion = async (namespace: string): Promise<string> => (await deletions(namespace)).at(-1)!;

async function dropNamespace(namespace: string): Promise<string> {
  await cordwood('namespace', 'drop', namespace);
  return lastDeletion('default');
}

function bullOf(namespace: string): { queue: Queue; worker: Worker } {
  const connection = { addresses: [address], namespace } as never;
  const worker = kept(new Worker('pay', null, { connection, lockDuration: leaseMs }));
  return { queue: kept(new Queue('pay', { connection })), worker };
}

function planOf(result: unknown, name: string): unknown {
  return (result as { plan: { name: string }[] }).plan.find((each) => each.name === name);
}

// It comes first, because its plan is of all namespaces.
await t.test('a rewind names the schedules that fire again, and counts the later jobs', async (t) => {
  const client = clientOf('night');
  const [payout, last, bull] = [client.queue('payout'), client.queue('last'), bullOf('night')];
  await payout.schedule('yearly', { everyMs: 365 * 86_400_000 }, 0);
  await bull.queue.upsertJobScheduler('report', { every: 86_400_000 });
  const ids = [await last.push(0, { maxRuns: 1 }), await last.push(0, { maxTries: 1 })];
  const held = await last.takeMany(2, { leaseMs });
  // A full queue gets no job from its schedule, so the first firing is after the restore point.
  await payout.set({ maxJobs: 1 });
  await payout.push('plug');
  await payout.schedule('nightly', { everyMs: 100 }, 'payout');
  const to = String(node.status().commitIndex);
  await (await payout.take())!.ack();
  await until('the payout', async () => (await payout.status())!.waiting === 1);
  await payout.unschedule('nightly');
  for (const job of held) await job.ack();
  await (await bull.worker.getNextJob('token')).moveToCompleted(1, 'token', false);
  await clientOf('new').queue('mail').pushMany([1, 2, 3]);
  await deletions('night');

  const rewind = ['restore', url, '--to', to, '--voters', '1', '--data', `${url}-night`];
  const json: unknown = JSON.parse((await cordwood(...rewind, '--dry-run', '--json')).stdout);
  t.match(planOf(json, 'payout'), { jobs: { later: 1 }, schedules: { repeated: ['nightly'], overdue: [] } });
  t.match(planOf(json, 'bull:pay'), { jobs: { later: 1 }, schedules: { repeated: ['report'] } });
  t.match(planOf(json, 'mail'), { namespace: 'new', jobs: { later: 3 } });
  t.match(planOf(json, 'last'), { jobs: { finished: 2, repeatedIds: [ids[1]] } });
  const { stderr, stdout } = await cordwood(...rewind);
  t.match(stderr, /the schedule nightly of the queue payout .* will fire again/);
  t.notMatch(stderr, /yearly|queue last.*will run again/);
  t.match(stdout, /new cluster lacks: 5 .*\n.*will fire again: 2 [^]*cannot know\n.*\n$/);
  const copy = await restore(Number(to), 'night', '--queue', 'payout', '--replace', '--dry-run');
  t.notMatch(copy.stderr, /schedule/, 'a copy does not catch up');
});

for (const [story, isUnknown] of [
  ['push namespace ack', true],
  ['push drop clear ack', true],
  ['push clear drop ack', true],
  ['push drop ack clear', false],
  ['clear push drop ack', false],
  ['push discard foreign drop ack', false],
] as const)
  await t.test(`a late success is ${isUnknown ? 'unknown' : 'a fact'}: ${story}`, async (t) => {
    const namespace = story.replaceAll(' ', '-');
    const client = clientOf(namespace);
    const queue = client.queue('pay');
    let [entry, job] = ['', undefined as Awaited<ReturnType<typeof queue.take>>];
    const steps: Record<string, () => Promise<unknown>> = {
      push: async () => (job = await queue.push(1).then(() => queue.take({ leaseMs }))),
      drop: async () => (entry = await queue.drop().then(() => lastDeletion(namespace))),
      namespace: async () => (entry = await dropNamespace(namespace)),
      clear: () => client.map('orders').clear(),
      foreign: () => clientOf('foreign').map('orders').clear(),
      discard: () => queue.discard(),
      ack: () => t.rejects(job!.ack()),
    };
    await client.map('orders').put('a', 1);
    for (const step of story.split(' ')) await steps[step]!();
    const ids = isUnknown ? [job!.id] : [];
    t.match(planOf(await undo(entry), 'pay'), { jobs: { unknownIds: ids, repeatedIds: ids } });
    t.match(await queue.status(), { waiting: ids.length });
  });

await t.test('a late success of BullMQ is unknown after the drop of its namespace', async (t) => {
  const { queue, worker } = bullOf('bull-late');
  await queue.add('charge', 0);
  const job = await worker.getNextJob('token');
  const entry = await dropNamespace('bull-late');
  await t.rejects(job.moveToCompleted(1, 'token', false));
  t.match(await undo(entry, '--unknown-jobs', 'fail'), { warnings: [/other data.*as failed \(1\)/] });
  t.equal(await queue.getFailedCount(), 1);
});

await t.test(
  'an undo warns of keys that were used again, and a cancellation keeps such a job out',
  async (t) => {
    const queue = clientOf('keys').queue('pay');
    for (const key of ['again', 'live', 'once']) await queue.push('old', { key });
    const entry = await dropNamespace('keys');
    for (const key of ['again', 'live', 'other']) await queue.push('new', { key });
    await (await queue.take())!.ack();
    t.match(await undo(entry, '--dry-run'), {
      plan: [{ jobs: { unfinished: 3, later: 3, repeatedIds: [1], reusedKeys: [{ id: 1, key: 'again' }] } }],
      warnings: [/same keys again: "again" \(1\)/, /will be skipped.*\(2\)/],
    });
    await cordwood('queue', 'cancel', 'pay', 'again', '--namespace', 'keys');
    t.match(await undo(entry), { plan: [{ jobs: { repeatedIds: [] } }], items: [{ written: 1 }] });
  },
);

await t.test('custom IDs and deduplication IDs of BullMQ are keys, and its own IDs are not', async (t) => {
  const { queue, worker } = bullOf('bull-keys');
  const addAll = async (): Promise<void> => {
    for (const options of [{}, { jobId: 'order' }, { deduplication: { id: 'mail' } }])
      await queue.add('job', 0, { ...options, removeOnComplete: true });
  };
  await addAll();
  await queue.obliterate();
  const entry = await lastDeletion('bull-keys');
  await addAll();
  for (const token of 'abc') await (await worker.getNextJob(token)).moveToCompleted(1, token, false);
  t.match(await undo(entry), {
    plan: [{ jobs: { later: 3, reusedKeys: [{ key: 'order' }, { key: 'mail' }] } }],
  });
});

await t.test('only the jobs that run again are announced as such', async (t) => {
  const queue = clientOf('said').queue('pay');
  const retried = await queue.push('retried', { maxTries: 1 });
  await (await queue.take())!.fail('no');
  const spent = await queue.push('last run', { maxRuns: 1 });
  const blocked = await queue.push('blocked', { key: 'k' });
  const runs = await queue.push('last attempt', { maxTries: 1 });
  await queue.takeMany(3, { leaseMs });
  const to = node.status().commitIndex;
  await queue.retry(retried);
  await (await queue.take())!.ack();
  await queue.drop();
  const newer = await queue.push('newer', { key: 'k' });
  const { stderr, stdout } = await restore(
    to,
    'said',
    '--queue',
    'pay',
    '--merge',
    '--repeat-jobs',
    '--json',
  );
  t.strictSame(stderr.match(/(?<=, and )will .*/g), [
    `will run again (${runs})`,
    `will be restored as failed (${spent})`,
    `will be skipped (${blocked})`,
    `will be restored as failed (${retried})`,
  ]);
  t.match(JSON.parse(stdout), { plan: [{ jobs: { repeatedIds: [runs] } }] });
  t.match([await queue.takeMany(9), await queue.status()], [[{ id: runs }, { id: newer }], { failed: 2 }]);
});

await t.test('a job that the plan skips for its key stays out if the key has become free', async (t) => {
  const jobs = { live: new Set(), spent: new Set(), blocked: new Set([1]) };
  const options = { as: 'pay', client: clientOf('free'), jobs, onLeft() {} } as unknown as CopyOptions;
  const steps = pushSteps([{ id: 1, push: { key: 'k', value: encodeValue(0) } }], options, true);
  t.match((await steps.next()).value, { blockedIds: [1] });
});

await t.test('a drop that was sent again is listed once, and its duplicate points to it', async (t) => {
  const queue = clientOf('resent').queue('pay');
  await queue.push('lost');
  for (const _ of [1, 2])
    await cordwood('queue', 'drop', 'pay', '--namespace', 'resent', '--idempotency-key', 'k');
  const entries = await deletions('resent');
  t.equal(entries.length, 1);
  const [, duplicate] = /sent the command again at (\d+)/.exec((await cordwood('inspect', url)).stdout)!;
  const refusal = await cordwood('undo', url, duplicate!, '--yes');
  t.match(refusal, { code: 1, stderr: `duplicate of entry ${entries[0]!}` });
  await cordwood(.../cordwood (undo \S+ \d+)/.exec(refusal.stderr)![1]!.split(' '), '--yes');
  t.match(await queue.status(), { waiting: 1 });
  t.match(await cordwood('undo', url, duplicate!, '--yes'), { code: 0, stdout: /already been undone/ });
});

await t.test('the output ends with a summary that fits on one screen, and JSON has everything', async (t) => {
  const client = clientOf('many');
  const names = Array.from({ length: 30 }, (_, n) => `a-queue-with-a-long-name-${n}`);
  await Promise.all(Array.from({ length: 1000 }, (_, n) => client.counter(`c${n}`).add(1)));
  await Promise.all(
    names.flatMap((name) => [client.queue(name).push(1), client.queue(name).take({ leaseMs })]),
  );
  const entry = await dropNamespace('many');
  await client.counter('c7').add(1);
  t.match(await undo(entry, '--dry-run'), { plan: { length: 1030 }, items: { length: 1030 } });
  for (const { stderr, stdout } of [
    await cordwood('undo', url, entry),
    await restore(parseInt(entry) - 1, 'many', '--merge', '--dry-run'),
    await cordwood('undo', url, entry, '--yes'),
  ]) {
    t.match(stderr, /plan: 1000 counters are restored\n.*the counter c7 is not empty/);
    const [summary] = /^summary[^]*same work\.$/m.exec(stdout)!;
    t.match(summary, /1000 counters, 30 queues\n.*30 unknown\n.*added to: 1 \(c7\)\n.*will run again: 30 /);
    t.ok(stdout.split('\n').length <= 24 && summary.split('\n').every(({ length }) => length <= 80));
  }
});
