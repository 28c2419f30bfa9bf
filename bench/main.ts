/** `npm run bench -- NAME [options]`: runs one of the benchmarks. Without a name, that is `throughput`. */
import { spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { BENCHMARKS } from './benchmarks.ts';

const USAGE = `npm run bench -- NAME [options]

${Object.entries(BENCHMARKS)
  .map(([name, { measures }]) => `  ${name.padEnd(20)} ${measures}`)
  .join('\n')}

NAME --help shows its options. NAME --short runs it for a moment, only to see that it works.
`;

const given = process.argv.slice(2);
if (given[0] === '--help') {
  process.stdout.write(USAGE);
  process.exit(0);
}
const words = (given[0] ?? '-').startsWith('-') ? ['throughput', ...given] : given;
const length = Object.hasOwn(BENCHMARKS, words.slice(0, 2).join(' ')) ? 2 : 1;
const name = words.slice(0, length).join(' ');
if (!Object.hasOwn(BENCHMARKS, name)) {
  process.stderr.write(`There is no benchmark "${words[0]}".\n\n${USAGE}`);
  process.exit(2);
}
const { program, short, nodeFlags = [] } = BENCHMARKS[name]!;
const args = words.slice(length).flatMap((word) => (word === '--short' ? short.split(' ') : word));
const file = fileURLToPath(new URL(`${program}.js`, import.meta.url));
const child = spawn(process.execPath, [...nodeFlags, file, ...args], { stdio: 'inherit' });
// The benchmark ends its nodes and removes their data before it exits.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => child.kill(signal));
child.on('exit', (status) => process.exit(status ?? 1));
