// A scheduler of three processes: run `node job-scheduler.js 1`, `2` and `3` in three terminals, and kill any one of
// them.
import { Client, RaftNode } from 'cordwood';
import { combine, QueuePart } from 'cordwood/primitives';

const id = Number(process.argv[2]);
const node = await RaftNode.start({
  id,
  cluster: ['127.0.0.1:7301', '127.0.0.1:7302', '127.0.0.1:7303'],
  dataDir: `data/scheduler-${id}`,
  machine: combine({ name: 'scheduler', parts: [new QueuePart()] }),
});
const jobs = Client.local(node, { timeoutMs: 60_000 }).queue('jobs');
console.log(`Scheduler ${id} is up. Jobs run while two of the three are.`);

// All three set the schedules; each job runs in one of them.
await jobs.schedule('report', { everyMs: 1000 }, 'write the report');
await jobs.schedule('backup', { cron: '0 3 * * *' }, 'back up');

await jobs.work((job) => console.log(`${id}: ${job.value}`), { leaseMs: 10_000 });
