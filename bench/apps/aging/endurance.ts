/** `npm run bench -- endurance app`: heap, disk usage and startup time of the README's application must level off. */
import { Arguments } from '../../support/arguments.ts';
import { directoryBytes } from '../../support/probes/directory-bytes.ts';
import { Progress } from '../../support/report/progress.ts';
import { grouped, hardware, table } from '../../support/report/report.ts';
import { scratchDirectory } from '../../support/scratch-directory.ts';
import { type AppProcess, startApp } from './app-process.ts';

const USAGE = `
npm run bench -- endurance app [options]

  --jobs=1000000   jobs in total
  --runs=20000     workflow runs of two steps
  --workers=3000   short-lived clients, queue workers and workflow workers
  --rows=12        measurements
  --data=DIR       where the replicas' data goes
  --json           a line of JSON for each row in place of the table

Three replicas with embedded nodes share the work. Two run throughout, and their heap is measured after garbage
collection. The third is killed and restarted for each row.

With at least 8 rows, it ends with status 1 if the maximum of the last quarter exceeds that of the half before it:
the heap by 5 %, or the directory or the startup time by 50 %. Those two vary with the time since the last snapshot.
`;

const args = new Arguments(USAGE, {
  jobs: '1000000',
  runs: '20000',
  workers: '3000',
  rows: '12',
  data: '',
  json: '',
});
const REPLICAS = 3;
const MIN_JUDGED_ROWS = 8;
const MAX_GROWTH = [
  ['heap_kb', 1.05],
  ['directory_mb', 1.5],
  ['startup_cpu_ms', 1.5],
] as const;

type Row = Readonly<Record<'jobs' | (typeof MAX_GROWTH)[number][0], number>>;

const rowCount = args.number('rows', 1);
const directory = scratchDirectory(args.text('data'));
const progress = new Progress(rowCount);
const apps = await Promise.all(Array.from({ length: REPLICAS }, startReplica));
const rows: Row[] = [];
try {
  for (let row = 1; row <= rowCount; row++) {
    progress.step(`row ${row}`, 1);
    for (const task of ['runs', 'workers', 'jobs'] as const)
      await Promise.all(
        apps.map((app) => app.call(task, Math.ceil(args.number(task) / rowCount / REPLICAS))),
      );
    await apps.pop()!.kill();
    const heaps = await Promise.all(apps.map((app) => app.call('heapBytes')));
    apps.push(await startReplica());
    rows.push({
      jobs: Math.round((row * args.number('jobs')) / rowCount),
      heap_kb: Math.round(Math.max(...heaps) / 1024),
      directory_mb: Math.round(directoryBytes(directory) / REPLICAS / 2 ** 20),
      startup_cpu_ms: Math.round(apps.at(-1)!.startupMs),
    });
    if (args.flag('json')) process.stdout.write(`${JSON.stringify(rows.at(-1))}\n`);
  }
} finally {
  await Promise.all(apps.map((app) => app.kill()));
}
progress.end();
report();

async function startReplica(): Promise<AppProcess> {
  const app = await startApp(directory, REPLICAS);
  await app.call('serve');
  return app;
}

function report(): void {
  if (!args.flag('json')) {
    const cells = rows.map((row) => Object.values(row).map(grouped));
    const head = ['jobs', 'heap KiB', 'directory MiB', 'startup CPU ms'];
    process.stdout.write(`${table(head, cells, 0)}\n\nFor one replica. ${hardware()}\n`);
  }
  if (rowCount < MIN_JUDGED_ROWS) return;
  for (const [key, maxGrowth] of MAX_GROWTH) {
    const most = (from: number, to: number): number =>
      Math.max(...rows.slice(rowCount * from, rowCount * to).map((row) => row[key]));
    if (most(0.75, 1) <= maxGrowth * most(0.25, 0.75)) continue;
    process.stderr.write(`grew: ${key}\n`);
    process.exitCode = 1;
  }
}
