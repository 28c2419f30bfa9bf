/** `npm run bench -- idle`: the resources of a cluster without requests: CPU in percent of one core, flushes, memory. */
import { setTimeout as delay } from 'node:timers/promises';
import { Arguments } from './support/arguments.ts';
import { Cluster } from './support/cluster.ts';
import { DiskCounters } from './support/probes/disk-counters.ts';
import { round } from './support/load/measure.ts';
import { sumCpuMs, usageOf } from './support/probes/process-usage.ts';
import { Progress } from './support/report/progress.ts';
import { hardware, table } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';
import { createStacks, openWatchers } from './support/load/watchers.ts';

const USAGE = `
npm run bench -- idle [options]

  --nodes=5         nodes of the cluster; a list makes a row each: 1,3,5
  --secs=20         how long it is watched
  --settle=90       seconds before that, in which it elects, makes files ahead and gives back what the start took
  --stacks=0        stacks that are created before
  --watchers=0      dashboards that show the overview of the leader (256 at most)
  --data=DIR        where the nodes' data goes
  --json            a line of JSON for each row in place of the table
`;

const args = new Arguments(USAGE, {
  nodes: '5',
  secs: '20',
  settle: '90',
  stacks: '0',
  watchers: '0',
  data: '',
  json: '',
});

interface Row {
  readonly peer: string;
  readonly op: string;
  readonly nodes: number;
  /** In percent of one core, for all nodes together and for the leader alone. */
  readonly cpu_percent: number;
  readonly leader_cpu_percent: number;
  /** Flushes of the whole device per second. */
  readonly flush_per_s: number | null;
  /** Of the largest node. */
  readonly rss_mb: number;
}

const sizes = args.numbers('nodes', 1);
const seconds = args.number('secs', 1);
const settle = args.number('settle');
const stacks = args.number('stacks');
const watchers = args.number('watchers');
const progress = new Progress(sizes.length * (seconds + settle));
const rows: Row[] = [];
for (const nodes of sizes) rows.push(await watch(nodes));
progress.end();
report();

async function watch(nodes: number): Promise<Row> {
  const directory = scratchDirectory(args.text('data'));
  const cluster = await Cluster.start({ nodes, directory });
  try {
    const disk = new DiskCounters(directory);
    await createStacks(cluster.addresses, stacks);
    progress.step(`${nodes} nodes, settling`, settle);
    await delay(settle * 1000);
    const leader = await cluster.leader();
    const leaderAt = cluster.pids.indexOf(leader.pid);
    const closeWatchers = await openWatchers(leader.address, watchers);
    progress.step(`${nodes} nodes, idle`, seconds);
    const before = usageOf(cluster.pids);
    const counts = disk.read();
    const startedMs = performance.now();
    await delay(seconds * 1000);
    const elapsedMs = performance.now() - startedMs;
    const after = usageOf(cluster.pids);
    const now = disk.read();
    closeWatchers();
    const share = (cpuMs: number): number => round((cpuMs / elapsedMs) * 100, 2);
    return {
      peer: 'cordwood',
      op: 'idle',
      nodes,
      cpu_percent: share(sumCpuMs(after) - sumCpuMs(before)),
      leader_cpu_percent: share(after[leaderAt]!.cpuMs - before[leaderAt]!.cpuMs),
      flush_per_s:
        counts === null || now === null
          ? null
          : round(((now.flushes - counts.flushes) / elapsedMs) * 1000, 2),
      rss_mb: Math.round(Math.max(...after.map(({ rssBytes }) => rssBytes)) / 2 ** 20),
    };
  } finally {
    await cluster.kill();
  }
}

function report(): void {
  if (args.flag('json')) {
    for (const row of rows) process.stdout.write(`${JSON.stringify(row)}\n`);
    return;
  }
  const lines = rows.map((row) => [
    String(row.nodes),
    row.cpu_percent.toFixed(2),
    row.leader_cpu_percent.toFixed(2),
    row.flush_per_s === null ? '-' : row.flush_per_s.toFixed(2),
    String(row.rss_mb),
  ]);
  const head = ['nodes', 'CPU % of a core', 'leader', 'device flushes/s', 'node MB'];
  process.stdout.write(`${table(head, lines, 0)}\n\nFlushes are the whole device's. ${hardware()}\n`);
}
