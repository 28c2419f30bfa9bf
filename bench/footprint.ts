/** `npm run bench -- footprint`: what the library costs the program that loads it. Each figure is from a new process. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { Arguments } from './support/arguments.ts';
import { hardware, spread, table } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';

const USAGE = `
npm run bench -- footprint [options]

  --against=DIR   another built checkout, which is measured in turn
  --rounds=7      the table shows medians
  --idle=60       seconds for which the log of an idle app is watched; 0: not at all
  --data=DIR      where the nodes' data goes
`;

const args = new Arguments(USAGE, { against: '', rounds: '7', idle: '60', data: '' });
const directory = scratchDirectory(args.text('data'));
const own = path.resolve(import.meta.dirname, '..');
const load = (...file: string[]): string =>
  `await import(${JSON.stringify(pathToFileURL(path.resolve(...file)).href)})`;
const loadPackage = (name: string): string => load(createRequire(import.meta.url).resolve(name));

/** Runs a program that ends by calling `report` with its figures. */
function run(code: string): number[] {
  const cwd = mkdtempSync(path.join(directory, 'run-'));
  const head = `const cpuMs = () => { const { user, system } = process.cpuUsage(); return (user + system) / 1000; };
    const report = (...figures) => process.stdout.write(JSON.stringify(figures), () => process.exit());`;
  writeFileSync(path.join(cwd, 'program.mjs'), head + code);
  return JSON.parse(execFileSync(process.execPath, ['program.mjs'], { cwd, encoding: 'utf8' })) as number[];
}

const importing = (loading: string): string => `const [cpu, time] = [cpuMs(), performance.now()];
  ${loading};
  report(cpuMs() - cpu, performance.now() - time, process.memoryUsage.rss() / 2 ** 20);`;
const starting = (dist: string): string => `const { Client, RaftNode } = ${load(dist, 'lib/index.js')};
  const node = await RaftNode.start({ autopilot: true, voters: 1, dataDir: 'data' });
  const client = Client.local(node);
  await client.map('a').put('b', 1);`;

const programs = new Map([['import ioredis', importing(loadPackage('ioredis'))]]);
const builds = new Map([['', own]]);
if (args.text('against') !== '') builds.set(' (other)', path.resolve(args.text('against'), 'dist'));
for (const [label, dist] of builds) {
  programs.set(`import cordwood/client${label}`, importing(load(dist, 'lib/client/index.js')));
  programs.set(
    `start to first write${label}`,
    `${starting(dist)} report(cpuMs(), performance.now(), process.memoryUsage.rss() / 2 ** 20);`,
  );
}
const rounds = Array.from({ length: args.number('rounds', 1) }, () => [...programs.values()].map(run));
const rows = [...programs.keys()].map((name, row) => [
  name,
  ...[0, 1, 2].map((column) => spread(rounds.map((round) => round[row]![column]!))),
]);
process.stdout.write(`${table(['', 'CPU ms', 'elapsed ms', 'resident MB'], rows, 1)}\n\n${hardware()}\n`);

const seconds = args.number('idle');
if (seconds > 0) {
  // The other adapters do nothing between calls.
  const [entries] = run(`${starting(own)}
    const { setTimeout: sleep } = await import('node:timers/promises');
    const [{ default: bullmq }, { Server }] = [${loadPackage('bullmq')}, ${loadPackage('socket.io')}];
    bullmq.setDefaultBackendFactory((${load(own, 'lib/bullmq.js')}).createCordwoodBackend);
    for (let i = 0; i < 18; i++) new bullmq.Worker('q' + i, async () => {}, { connection: client });
    new bullmq.QueueEvents('q0', { connection: client });
    client.queue('own').work(() => {});
    client.workflow('flow', async () => {}).work();
    for (let i = 0; i < 3; i++) new Server({ adapter: (${load(own, 'lib/socket-io.js')}).createAdapter(client) });
    await sleep(${Math.min(seconds, 15) * 1000});
    const before = node.status().commitIndex;
    await sleep(${seconds * 1000});
    report(node.status().commitIndex - before);`);
  process.stdout.write(
    `An idle app with BullMQ, a queue, a workflow and Socket.IO: ${entries} log entries in ${seconds} s\n`,
  );
}
