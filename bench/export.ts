/** `npm run bench -- export`: the rate and the memory of `cordwood import` and `cordwood export`, as the data grows. */
import { execFile } from 'node:child_process';
import { appendFileSync, rmSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { Arguments } from './support/arguments.ts';
import { Cluster, COMMAND } from './support/cluster.ts';
import { grouped, hardware, table } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';

const USAGE = `
npm run bench -- export [options]

  --types=map,stack,job,counter   the lines of the file
  --sizes-mb=100,1000  sizes of the file; times are compared with that of the first
  --value-bytes=100    size of a value
  --nodes=3            nodes of the cluster
  --data=DIR           where all data goes
`;
const args = new Arguments(USAGE, {
  types: 'map,stack,job,counter',
  'sizes-mb': '100,1000',
  'value-bytes': '100',
  nodes: '3',
  data: '',
});
/** Makes a command print its resource usage as the last line of stderr. */
const PROBE =
  'data:text/javascript,process.on("exit",()=>console.error(JSON.stringify(process.resourceUsage())))';

const directory = scratchDirectory(args.text('data'));
const file = path.join(directory, 'data.jsonl');
const rows: string[][] = [];
for (const type of args.list('types')) {
  const firstSeconds: Record<string, number> = {};
  for (const size of args.list('sizes-mb')) {
    const lines = writeLines(type, Number(size) * 1e6);
    const nodes = path.join(directory, 'nodes');
    const cluster = await Cluster.start({ nodes: args.number('nodes', 1), directory: nodes });
    try {
      await cluster.leader();
      for (const command of ['import', 'export']) {
        const began = performance.now();
        const words = [
          '--import',
          PROBE,
          COMMAND,
          command,
          file,
          '--json',
          '--addr',
          cluster.addresses.join(','),
        ];
        const { stderr, stdout } = await promisify(execFile)(process.execPath, words);
        const seconds = (performance.now() - began) / 1000;
        if ((JSON.parse(stdout) as { lines: number }).lines < lines)
          throw new Error(`${command} has missed lines: ${stdout}`);
        const usage = JSON.parse(stderr.trim().split('\n').at(-1)!) as NodeJS.ResourceUsage;
        rows.push([
          `${command}, ${type}, ${size} MB`,
          grouped(lines / seconds),
          seconds.toFixed(1),
          (seconds / (firstSeconds[command] ??= seconds)).toFixed(1),
          ((usage.userCPUTime + usage.systemCPUTime) / lines).toFixed(1),
          grouped((usage.maxRSS * 1024) / 1e6),
        ]);
        rmSync(file);
      }
    } finally {
      await cluster.kill();
      rmSync(nodes, { recursive: true });
    }
  }
}
const columns = ['', 'values/s', 'seconds', 'times the first', 'CPU µs/value', 'peak MB'];
process.stdout.write(
  `${table(columns, rows)}\n\nRequired: 50,000 values/s, 12 times as long for 10 times the size, 512 MB.\n${hardware()}\n`,
);

function writeLines(type: string, bytes: number): number {
  const valueBytes = args.number('value-bytes', 1);
  let lines = 0;
  for (let written = 0; written < bytes;) {
    let text = '';
    while (text.length < 64 << 10) {
      const key = String(lines++).padStart(10, '0');
      const fields =
        type === 'counter'
          ? { name: key, value: lines }
          : { name: 'data', value: String(lines).padEnd(valueBytes, 'x') };
      text += `${JSON.stringify({ type, namespace: 'default', ...fields, key: type === 'map' ? key : undefined, id: type === 'job' ? lines : undefined })}\n`;
    }
    appendFileSync(file, text);
    written += text.length;
  }
  return lines;
}
