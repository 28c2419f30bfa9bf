// Jobs that cannot return to their queue because newer ones have their IDs.
import { Queue, setDefaultBackendFactory, Worker } from 'bullmq';
import t from '../../support/tap.ts';
import { createCordwoodBackend } from '../../../lib/bullmq.ts';
import { mistakes } from '../../restore/support/mistakes.ts';

setDefaultBackendFactory(createCordwoodBackend);
const { address, deletions, kept, node, restore, undo } = await mistakes(t);

await t.test('a repeated undo restores a BullMQ job once its ID is free', async (t) => {
  const options = { connection: { addresses: [address], namespace: 'ids' } as never };
  const queue = kept(new Queue('mail', { ...options, defaultJobOptions: { removeOnComplete: true } }));
  const worker = kept(new Worker('mail', null, options));
  const ran: string[] = [];
  const runAll = async (): Promise<void> => {
    while ((await queue.getWaitingCount()) > 0) {
      const job = await worker.getNextJob('token');
      ran.push(job.name);
      await job.moveToCompleted(1, 'token', false);
    }
  };
  for (const name of ['blocked', 'free']) await queue.add(name, 0);
  const to = node.status().commitIndex;
  await queue.obliterate();
  const [entry] = await deletions('ids');
  await queue.add('newer', 0);
  t.match(await undo(entry!, '--dry-run'), { warnings: [/^1 job .* newer jobs have their IDs \(1\)/] });
  const replacement = await restore(to, 'ids', '--bullmq', 'mail', '--replace', '--dry-run', '--json');
  t.match(JSON.parse(replacement.stdout), { plan: [{ jobs: { deletedIds: ['1'] } }] });
  t.match(await undo(entry!), { outcome: 'partly', items: [{ written: 1 }] });
  await runAll();
  const { stdout } = await restore(to, 'ids', '--bullmq', 'mail', '--as', 'copy', '--dry-run', '--json');
  t.match(JSON.parse(stdout), { plan: [{ jobs: { repeatedIds: ['2'] } }] });
  t.match(await undo(entry!), { outcome: /^undone$/ });
  await runAll();
  t.strictSame(ran.sort(), ['blocked', 'free', 'newer']);
});
