/**
 * `npm run bench:queues`: how many jobs are pushed each second, and how many are taken and acknowledged, compared with
 * BullMQ on a Redis that syncs its log. All calls use one connection. Both systems are up, and are measured in turn.
 */
import path from 'node:path';
import { Client } from '../lib/client/index.ts';
import { type Absent, present } from './peers/contestant.ts';
import { startBullMq } from './peers/queues/bullmq.ts';
import type { JobSystem } from './peers/queues/job-system.ts';
import { Arguments } from './support/arguments.ts';
import { Cluster } from './support/cluster.ts';
import { median } from './support/report/medians.ts';
import { grouped, hardware } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';

const USAGE = `
npm run bench:queues -- [options]

  --calls=256          calls under way at a time
  --value=64           bytes of a job
  --groups=0           Cordwood's jobs belong to this many groups
  --secs=3             seconds for each figure
  --rounds=5           turns; the table shows medians
  --log-ahead=512      MiB of room that the nodes make ready ahead of their logs
  --data=DIR           where all data goes

BullMQ takes part if it is installed: npm ci --prefix bench/peers
`;

const args = new Arguments(USAGE, {
  calls: '256',
  value: '64',
  groups: '0',
  secs: '3',
  rounds: '5',
  'log-ahead': '512',
  data: '',
});
const LEASE_MS = 3_600_000;
const directory = scratchDirectory(args.text('data'));
const systems: JobSystem[] = [];
const figures = new Map<string, { readonly pushed: number[]; readonly worked: number[] }>();
try {
  systems.push(await ours());
  const invited: JobSystem | Absent = await startBullMq(path.join(directory, 'bullmq'));
  const peer = present(invited);
  if (peer !== null) systems.push(peer);
  for (let round = 0; round <= args.number('rounds', 1); round++) {
    for (const system of systems) {
      const pushed = await rate(() => system.push('-'.repeat(args.number('value'))).then(() => true));
      const worked = await rate((worker) => system.work(worker));
      // The first round is only a warm-up.
      const own = figures.get(system.name) ?? { pushed: [], worked: [] };
      figures.set(system.name, own);
      if (round === 0) continue;
      own.pushed.push(pushed);
      own.worked.push(worked);
    }
  }
  process.stdout.write(`${hardware()}\n\n| system | pushed/s | taken and acknowledged/s |\n|---|---|---|\n`);
  for (const [name, { pushed, worked }] of figures)
    process.stdout.write(`| ${name} | ${grouped(median(pushed))} | ${grouped(median(worked))} |\n`);
} finally {
  for (const system of systems) await system.stop();
}

async function ours(): Promise<JobSystem> {
  const cluster = await Cluster.start({
    nodes: 3,
    directory: path.join(directory, 'cordwood'),
    logAheadMb: args.number('log-ahead'),
  });
  const client = await Client.connect({ addresses: cluster.addresses, timeoutMs: 30_000 });
  const queue = client.queue('bench');
  const groups = args.number('groups', 0);
  let pushed = 0;
  return {
    name: 'Cordwood, three nodes',
    push: (value) => queue.push(value, groups === 0 ? undefined : { group: `group-${pushed++ % groups}` }),
    work: async () => {
      const job = await queue.take({ leaseMs: LEASE_MS });
      await job?.ack();
      return job !== undefined;
    },
    stop: async () => {
      await client.close();
      await cluster.stop();
    },
  };
}

/** Measures calls per second, until there is nothing more to do. */
async function rate(call: (worker: number) => Promise<boolean>): Promise<number> {
  const startMs = performance.now();
  const endMs = startMs + args.number('secs', 0.01) * 1000;
  let calls = 0;
  const repeat = async (_: unknown, worker: number): Promise<void> => {
    while (performance.now() < endMs && (await call(worker))) calls++;
  };
  await Promise.all(Array.from({ length: args.number('calls', 1) }, repeat));
  return (calls / (performance.now() - startMs)) * 1000;
}
