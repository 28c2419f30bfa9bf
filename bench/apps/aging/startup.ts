/** `npm run bench -- restart aged`: the startup CPU time of an application that has finished many jobs, against a new one. */
import { Arguments } from '../../support/arguments.ts';
import { median } from '../../support/report/medians.ts';
import { Progress } from '../../support/report/progress.ts';
import { grouped, hardware, table } from '../../support/report/report.ts';
import { scratchDirectory } from '../../support/scratch-directory.ts';
import { startApp } from './app-process.ts';

const USAGE = `
npm run bench -- restart aged [options]

  --jobs=2600000  jobs that one embedded node finishes before a clean shutdown
  --kills=5       how often it is then killed, each time after up to a tenth as many further jobs
  --data=DIR      where the node's data goes
  --json          a line of JSON in place of the table

It measures the CPU time of all threads, from the start of the process to the first linearizable read.
`;

const args = new Arguments(USAGE, { jobs: '2600000', kills: '5', data: '', json: '' });
const jobs = args.number('jobs', 1);
const kills = args.number('kills', 1);
const directory = scratchDirectory(args.text('data'));
const progress = new Progress(2 * kills);
const newMs: number[] = [];
const killedMs: number[] = [];
let app = await startApp(`${directory}/aged`, 1);
progress.step(`${grouped(jobs)} jobs`, kills);
const closedMs = await restartAfter(jobs, 'close');
for (let i = 1; i <= kills; i++) {
  progress.step(`kill ${i}`, 1);
  const fresh = await startApp(`${directory}/new-${i}`, 1);
  newMs.push(fresh.startupMs);
  await fresh.kill();
  killedMs.push(await restartAfter((jobs * i) / kills / 10, 'kill'));
}
await app.kill();
progress.end();

const figures = { new: median(newMs), closed: closedMs, killed: Math.max(...killedMs) };
const cells = Object.entries(figures).map(([name, ms]) => [
  name,
  grouped(Math.round(ms)),
  (ms / figures.new).toFixed(2),
]);
process.stdout.write(
  args.flag('json')
    ? `${JSON.stringify({ jobs, cpu_ms: figures })}\n`
    : `${table(['node', 'startup CPU ms', 'ratio'], cells, 1)}\n\nThe worst of ${kills} kills. ${hardware()}\n`,
);

async function restartAfter(count: number, ending: 'close' | 'kill'): Promise<number> {
  await app.call('serve');
  await app.call('jobs', Math.ceil(count));
  if (ending === 'close') await app.call('close');
  await app.kill();
  app = await startApp(`${directory}/aged`, 1);
  return app.startupMs;
}
