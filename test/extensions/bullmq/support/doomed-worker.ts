// Takes five jobs of the queue `kills` at the addresses in its arguments, and holds them until it is killed.
import { Worker } from 'bullmq';
import { createCordwoodBackend } from '../../../../lib/extensions/bullmq/public.ts';

const hold = (job: { id?: string }): Promise<never> =>
  new Promise(() => process.stdout.write(`${job.id!}\n`));
const options = { connection: { addresses: process.argv.slice(2) }, concurrency: 5, lockDuration: 1000 };
new Worker('kills', hold, { ...options, skipStalledCheck: true }, createCordwoodBackend);
