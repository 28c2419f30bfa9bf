/** `npm run bench -- published`: measures the comparisons of docs/performance.md except outages, and prints the tables. */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { Arguments } from './support/arguments.ts';

/** The arguments of `npm run bench` for each comparison. None of them changes the method's defaults. */
const COMPARISONS: Readonly<Record<string, string>> = {
  stacks: 'peers --peers=ioredis --ops=mixed --loads=16x1,1000x1 --log-ahead=0 --plain-client',
  objects: 'objects',
  'default-jobs': 'jobs --conc=100 --rates= --log-ahead=0',
  'default-puts': 'peers --peers=etcd --ops=put --loads=1000x1 --log-ahead=0 --plain-client',
  'large-values':
    'peers --peers=ioredis --ops=mixed --loads=16x1 --values=262144 --log-ahead=0 --plain-client',
  pushes: 'peers --peers=redis --loads=1x1,1000x1 --log-ahead=0 --plain-client',
  interfaces: 'interfaces',
  distance: 'zones --callers=leader --ops=put,get --trip-ms=70 --sync-ms=0 --rates=500 --beside=etcd',
  // At this rate, etcd and its caller need more than two cores, so their latency would not measure pipelining.
  'distance-busy': 'zones --callers=leader --ops=put,get --trip-ms=70 --sync-ms=0 --rates=5000 --beside=none',
  jobs: 'jobs --log-ahead=256',
  puts: 'peers --peers=etcd --ops=put --loads=1x1,1000x1 --log-ahead=256',
  embedded: 'embedded --machine=count --ops=many --conc=1000,10000 --beside=libraft --log-ahead=256',
  snapshots: 'latency --rate=4000 --systems=cordwood,redis',
  zones: 'zones',
  web: 'web --parts=requests --wirings=redis,default,recommended,bare-read --heat=30',
  'web-delay': 'web --parts=requests --wirings=redis,recommended --conc=1 --trip-ms=1',
  bullmq: 'bullmq --stores=redis,postgres,three',
  transactions: 'transactions',
  workflows: 'workflows',
  failover: 'failover --faults=kill',
  footprint: 'footprint --idle=0',
};

const USAGE = `
npm run bench -- published [options]

  --only=NAME,...      any of: ${Object.keys(COMPARISONS).join(', ')}
  --chart=FILE         also draws the comparison of jobs as an SVG file, such as docs/performance.svg
  --data=DIR           where all data goes

All comparisons together take over an hour, and need an otherwise idle machine. A system that is not installed is left
out, with a line that says so.
`;

const args = new Arguments(USAGE, { only: Object.keys(COMPARISONS).join(), chart: '', data: '' });
const unknown = args.list('only').find((name) => !Object.hasOwn(COMPARISONS, name));
if (unknown !== undefined) {
  process.stderr.write(`--only: no comparison "${unknown}"\n`);
  process.exit(2);
}
if (args.text('chart') !== '' && !args.list('only').includes('jobs')) {
  process.stderr.write('--chart draws the comparison "jobs", which --only excludes\n');
  process.exit(2);
}
const main = fileURLToPath(new URL('main.js', import.meta.url));
for (const name of args.list('only')) {
  process.stdout.write(`\n== ${name}: npm run bench -- ${COMPARISONS[name]}\n\n`);
  const words = [main, ...COMPARISONS[name]!.split(' '), `--data=${args.text('data')}`];
  if (name === 'jobs') words.push(`--chart=${args.text('chart')}`);
  const { status, signal } = spawnSync(process.execPath, words, { stdio: 'inherit' });
  if (status !== 0) process.exitCode = 1;
  if (signal !== null) break;
}
