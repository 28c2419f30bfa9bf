// Jobs that cannot return to their queue because newer ones have their keys, and copies under another name.
import { randomUUID } from 'node:crypto';
import t from '../../support/tap.ts';
import { NOTES_MAP } from '../../../lib/operations/restore-notes.ts';
import { hashOf } from '../../../lib/restore/copy/copy-progress.ts';
import { mistakes } from '../support/mistakes.ts';

const { clientOf, deletions, node, restore, undo } = await mistakes(t);

await t.test('a plan lists the jobs that are skipped for their keys', async (t) => {
  const queue = clientOf('keys').queue('pay');
  const blocked = await queue.push('old', { key: 'a' });
  await queue.push('free', { key: 'b' });
  const to = node.status().commitIndex;
  await queue.drop();
  await queue.push('newer', { key: 'a' });
  const [entry] = await deletions('keys');
  const listed = new RegExp(`1 job of the queue pay will be skipped.* keys \\(${blocked}\\)`);
  t.match(await undo(entry!, '--dry-run'), { warnings: [listed] });
  t.match(await restore(to, 'keys', '--queue', 'pay', '--only-missing'), { code: 0, stderr: listed });
  t.match(await queue.status(), { waiting: 2 });

  for (const job of await queue.takeMany(2)) await job.ack();
  const { stdout } = await restore(to, 'keys', '--queue', 'pay', '--only-missing', '--json');
  t.match(JSON.parse(stdout), { plan: [{ jobs: { finished: 1, unknownIds: [blocked] } }] });
  t.equal((await queue.take())?.value, 'old', 'the newer job may have been other work');
});

for (const [namespace, flags, target, name] of [
  ['renamed', ['--queue', 'pay', '--as', 'old'], 'renamed', 'old'],
  ['moved', ['--as', 'elsewhere'], 'elsewhere', 'pay'],
] as const)
  await t.test(`an undo lists the jobs that may have run as a copy: ${flags.join(' ')}`, async (t) => {
    const queue = clientOf(namespace).queue('pay');
    const ids = await queue.pushMany(['first', 'second']);
    const to = node.status().commitIndex;
    await queue.drop();
    const [entry] = await deletions(namespace);
    t.strictSame(repeatedIn((await restore(to, namespace, ...flags, '--json')).stdout), []);
    await (await clientOf(target).queue(name).take())!.ack();
    const another = await restore(to, namespace, '--queue', 'pay', '--as', 'third', '--dry-run', '--json');
    t.strictSame(repeatedIn(another.stdout), ids);
    t.match(await undo(entry!, '--dry-run'), { plan: [{ jobs: { unfinished: 0, repeatedIds: ids } }] });
    t.match(await undo(entry!, '--unknown-jobs', 'fail'), { warnings: [/as a copy.* failed \(1, 2\)/] });
    t.match(await queue.status(), { waiting: 0, failed: 2 });
  });

await t.test('a plan lists the jobs that were copied before their deletion', async (t) => {
  const queue = clientOf('early').queue('pay');
  const ids = await queue.pushMany(['first', 'second']);
  const copied = node.status().commitIndex;
  await deletions('early');
  t.match(await restore(copied, 'early', '--queue', 'pay', '--as', 'old'), { code: 0 });
  await queue.push('not copied');
  const to = node.status().commitIndex;
  await queue.drop();
  const [entry] = await deletions('early');
  const expected = { plan: [{ jobs: { unfinished: 1, unknownIds: ids } }] };
  t.match(await undo(entry!, '--dry-run'), expected);
  t.match(JSON.parse((await restore(to, 'early', '--queue', 'pay', '--dry-run', '--json')).stdout), expected);
});

await t.test('a replacement lists the newer jobs that it deletes', async (t) => {
  const client = clientOf('newer');
  await client.queue('pay').push('old');
  const to = node.status().commitIndex;
  const newer = [
    await client.queue('pay').push('new'),
    await client.queue('pay').push('later', { delayMs: 1e6 }),
  ];
  const other = await client.queue('other').push('old');
  await deletions('newer');
  const flags = ['--queue', 'pay', '--replace', '--json'];
  const beside = await restore(to, 'newer', ...flags, '--as', 'other', '--dry-run');
  t.match(JSON.parse(beside.stdout), { plan: [{ jobs: { deletedIds: [other] } }] });
  const { stderr, stdout } = await restore(to, 'newer', ...flags);
  t.match(JSON.parse(stdout), { plan: [{ jobs: { deletedIds: newer } }] });
  t.match(stderr, /2 jobs of the queue pay .* will be deleted \(2, 3\)/);
});

await t.test('a copy under another name has all jobs, and lists those that it repeats', async (t) => {
  const client = clientOf('copy');
  const queue = client.queue('pay');
  const [done, discarded, waiting] = await queue.pushMany(['done', 'discarded', 'waiting']);
  const to = node.status().commitIndex;
  await (await queue.take())!.ack();
  await queue.discard(discarded);
  const flags = ['--queue', 'pay', '--as', 'old', '--json'];
  const { stderr, stdout } = await restore(to, 'copy', ...flags);
  t.match(JSON.parse(stdout), { plan: [{ jobs: { unfinished: 1, finished: 1, present: 1 } }] });
  t.strictSame(repeatedIn(stdout), [done, waiting]);
  t.match(stderr, /1 job .* finished after the restore point[^]*1 job .* in the original queue/);
  t.notMatch(stdout, /skipped/);
  const again = await restore(to, 'copy', ...flags, '--only-missing');
  t.strictSame(repeatedIn(again.stdout), []);
  t.match(await client.queue('old').status(), { waiting: 3 });
});

/** Writes the receipt that 0.5.0 wrote for a restore of the queue `pay`. */
async function oldReceipt(namespace: string, as: string, ids: readonly number[]): Promise<void> {
  const client = clientOf(namespace);
  const key = `jobs/${hashOf([node.status().clusterId, namespace, 'queue', 'pay', as])}/${randomUUID()}`;
  await client.map(NOTES_MAP).put(key, ids);
}

// Such a receipt concerns every queue, so these tests come last.
await t.test('a job that 0.5.0 has copied is unknown, and can be restored after a skip', async (t) => {
  const queue = clientOf('old-copy').queue('pay');
  const [copied] = await queue.pushMany(['copied', 'not copied']);
  const to = node.status().commitIndex;
  await queue.drop();
  await oldReceipt('old-copy', 'other', [copied!]);
  const [entry] = await deletions('old-copy');
  t.match(await undo(entry!, '--unknown-jobs', 'skip'), {
    plan: [{ jobs: { unfinished: 1, unknownIds: [copied] } }],
    left: [/job 1, whose outcome is unknown .* --only-missing/],
  });
  const { stdout } = await restore(to, 'old-copy', '--queue', 'pay', '--only-missing', '--json');
  t.strictSame(repeatedIn(stdout), [copied]);
  t.match(await queue.status(), { waiting: 2 });
});

await t.test('an earlier return of a job does not vouch for a later receipt of 0.5.0', async (t) => {
  const queue = clientOf('old-twice').queue('pay');
  const id = await queue.push('blocked', { key: 'a' });
  const to = node.status().commitIndex;
  await queue.drop();
  await undo((await deletions('old-twice'))[0]!);
  await queue.drop();
  await queue.push('newer', { key: 'a' });
  await oldReceipt('old-twice', 'pay', [id]);
  await (await queue.take())!.ack();
  await deletions('old-twice');
  const { stdout } = await restore(to, 'old-twice', '--queue', 'pay', '--only-missing', '--json');
  t.strictSame(repeatedIn(stdout), [id]);
  t.equal((await queue.take())?.value, 'blocked');
});

await t.test('a receipt of 0.5.0 proves the copy of a failed job, which no key can block', async (t) => {
  const client = clientOf('old-failed');
  const id = await client.queue('pay').push('failed', { key: 'a' });
  await (await client.queue('pay').take())!.fail('declined', { final: true });
  const to = node.status().commitIndex;
  await client.queue('old').push('other');
  await oldReceipt('old-failed', 'old', [id]);
  await deletions('old-failed');
  t.match(await restore(to, 'old-failed', '--queue', 'pay', '--as', 'old', '--only-missing'), { code: 0 });
  t.match(await client.queue('old').status(), { waiting: 1, failed: 0 });
});

await t.test('a receipt of 0.5.0 does not prove that a job with a key was restored', async (t) => {
  const queue = clientOf('old-keys').queue('pay');
  const ids = [await queue.push('blocked', { key: 'a' }), await queue.push('restored')];
  const to = node.status().commitIndex;
  await queue.drop();
  await queue.push('newer', { key: 'a' });
  await oldReceipt('old-keys', 'pay', ids);
  await (await queue.take())!.ack();
  await deletions('old-keys');
  const { stdout } = await restore(to, 'old-keys', '--queue', 'pay', '--only-missing', '--json');
  t.strictSame(repeatedIn(stdout), [ids[0]]);
  t.strictSame(
    (await queue.takeMany(9)).map(({ value }) => value),
    ['blocked'],
  );
});

function repeatedIn(json: string): unknown {
  return (JSON.parse(json) as { plan: [{ jobs: { repeatedIds: unknown } }] }).plan[0].jobs.repeatedIds;
}
