// Jobs that cannot return to their queue because newer ones have their keys, and copies under another name.
import t from '../../support/tap.ts';
import { mistakes } from './mistakes.ts';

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

function repeatedIn(json: string): unknown {
  return (JSON.parse(json) as { plan: [{ jobs: { repeatedIds: unknown } }] }).plan[0].jobs.repeatedIds;
}
