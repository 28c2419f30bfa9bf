// A nightly job that never overlaps with itself, however many replicas work and whoever else starts it by hand.
import { setTimeout as sleep } from 'node:timers/promises';
import { Client, RaftNode } from 'cordwood';
import { combine, QueuePart } from 'cordwood/primitives';

const machine = combine({ name: 'reports', parts: [new QueuePart()] });
const cluster = ['127.0.0.1:7313']; // in production three or five, each in a process of its own
const node = await RaftNode.start({ id: 1, cluster, dataDir: 'data/reports', machine });
const client = Client.local(node);

// Every replica does this at its start. A run that hangs is ended after two hours, and tried once more.
const reports = client.queue('reports');
await reports.set({ maxTaken: 1, timeLimitMs: 2 * 3_600_000, maxTries: 2 });
await reports.schedule('nightly', { cron: '0 3 * * *', tz: 'Europe/Berlin' }, 'all');

let running = 0;
async function writeReport(job) {
  const atATime = ++running;
  try {
    // The signal stops this run before another replica may begin the next one.
    await sleep(50, undefined, { signal: job.signal });
    return `${job.value}: ${atATime} at a time`;
  } finally {
    running--;
  }
}
const stopping = new AbortController();
const replicas = [1, 2, 3].map(() => reports.work(writeReport, { signal: stopping.signal }));

// Two people ask for a report at the same moment.
const [sales, stock] = await Promise.all([reports.run('sales'), reports.run('stock')]);
console.log(sales); // sales: 1 at a time
console.log(stock); // stock: 1 at a time

stopping.abort();
await Promise.all(replicas);
await client.close();
await node.close();
