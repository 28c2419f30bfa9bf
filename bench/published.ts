/** `npm run bench -- published`: measures the comparisons of docs/performance.md, and prints the tables. */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { FAULTS } from './outages/faults.ts';
import { Arguments } from './support/arguments.ts';

const VALKEYS = 'peers --peers=ioredis,ioredis+wait --ops=mixed --log-ahead=0 --plain-client';
const SECURED = 'peers --peers=ioredis+wait+tls,cordwood+tls --ops=mixed --log-ahead=0 --plain-client';
const FAULTS_BUT_LOSS = Object.keys(FAULTS).filter((name) => name !== 'loss');

/**
 * The arguments of `npm run bench` for each comparison. None of them shortens the method's warm-up, windows or rounds, and
 * none tunes a node or a client.
 */
const COMPARISONS: Readonly<Record<string, string>> = {
  stacks: `${VALKEYS} --loads=1x1,16x1,1000x1`,
  'first-seconds': 'first-seconds',
  objects: 'objects',
  workers: 'workers',
  'large-values': `${VALKEYS} --loads=16x1 --values=262144`,
  tls: `${SECURED} --loads=1x1,16x1,1000x1`,
  'tls-2kb': `${SECURED} --loads=1000x1 --values=2000`,
  interfaces: 'interfaces',
  jobs: 'jobs --log-ahead=0',
  puts: 'peers --peers=etcd --ops=put --loads=1x1,1000x1 --log-ahead=0 --plain-client',
  pushes: 'peers --peers=redis --loads=1000x1 --log-ahead=0 --plain-client',
  embedded: 'embedded --machine=count --ops=many --conc=1000 --beside=libraft --log-ahead=0 --plain-client',
  web: 'web --parts=requests --wirings=redis,default,recommended --heat=30',
  'web-delay': 'web --parts=requests --wirings=redis,recommended --conc=1 --trip-ms=1',
  bullmq: 'bullmq --stores=redis,three --log-ahead=0',
  transactions: 'transactions --log-ahead=0',
  workflows: 'workflows --log-ahead=0',
  zones: 'zones',
  distance: 'zones --callers=leader --ops=put,get --trip-ms=70 --sync-ms=0 --rates=500 --beside=etcd',
  failover: 'failover --faults=kill',
  outages: `failover outages --faults=${FAULTS_BUT_LOSS.join()}`,
  // The effect of packet loss varies most between trials.
  'packet-loss': 'failover outages --faults=loss --rounds=12',
  footprint: 'footprint --idle=0',
};

const USAGE = `
npm run bench -- published [options]

  --only=NAME,...      any of: ${Object.keys(COMPARISONS).join(', ')}
  --chart=FILE         also draws the comparison of jobs as an SVG file, such as docs/performance.svg
  --data=DIR           where all data goes

All comparisons together take about 105 minutes, and need an otherwise idle machine. A system that is not installed is left
out, with a line that says so. \`outages\` and \`packet-loss\` need etcd.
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
  const words = [main, ...COMPARISONS[name]!.split(' ')];
  // The hosts of the outages keep their data in memory.
  if (!words.includes('outages')) words.push(`--data=${args.text('data')}`);
  if (name === 'jobs') words.push(`--chart=${args.text('chart')}`);
  const { status, signal } = spawnSync(process.execPath, words, { stdio: 'inherit' });
  if (status !== 0) process.exitCode = 1;
  if (signal !== null) break;
}
