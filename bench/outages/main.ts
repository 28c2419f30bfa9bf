/** `npm run bench -- failover outages`: how long writes stop while one of three hosts has a bad link or disk. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { installed } from '../peers/peer-process.ts';
import { Arguments } from '../support/arguments.ts';
import { median } from '../support/report/medians.ts';
import { Progress } from '../support/report/progress.ts';
import { grouped, hardware } from '../support/report/report.ts';
import { FAULTS } from './faults.ts';
import { lackForHosts, UNSHARE } from './hosts.ts';
import type { Measurement, Trial } from './trial.ts';

const USAGE = `
npm run bench -- failover outages [options]

  --faults=${Object.keys(FAULTS).join()}
  --rounds=3      trials of each fault, each on a new cluster
  --secs=15       how long a fault lasts
  --warm=11       seconds of load before it; a new leader does not hand over for 10
  --parallel=4    trials at a time; their clusters are nearly idle
  --beside=etcd   the system to compare with; empty for none
  --json          a line of JSON for each measurement in place of the table
`;
const TRIAL = fileURLToPath(new URL('trial.js', import.meta.url));

const args = new Arguments(USAGE, {
  faults: Object.keys(FAULTS).join(),
  rounds: '3',
  secs: '15',
  warm: '11',
  parallel: '4',
  beside: 'etcd',
  json: '',
});
const faults = args.list('faults');
const others = args.list('beside');
for (const name of faults) if (!Object.hasOwn(FAULTS, name)) refuse(`--faults: no fault "${name}"`);
for (const name of others) {
  if (name !== 'etcd') refuse(`--beside: no system "${name}"`);
  if (installed(name) === null)
    refuse('no etcd on the PATH: install it (Debian: etcd-server), or use --beside=');
}
const lack = lackForHosts();
if (lack !== null) refuse(`this benchmark needs ${lack}`);

const times = { warmMs: 1000 * args.number('warm'), faultMs: 1000 * args.number('secs', 1) };
const round = faults.flatMap((fault) =>
  ['cordwood', ...others].map((system): Trial => ({ system, fault, ...times })),
);
const trials = Array.from({ length: args.number('rounds', 1) }, () => round).flat();
const parallel = args.number('parallel', 1);
const waveSecs = (times.warmMs + times.faultMs) / 1000 + 6;
const progress = new Progress(Math.ceil(trials.length / parallel) * waveSecs);
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130));
const measurements: Measurement[] = [];
// Trials start together, so that no cluster is measured while another one uses the CPUs to start.
while (trials.length > 0) {
  const wave = trials.splice(0, parallel);
  progress.step([...new Set(wave.map(({ fault }) => fault))].join(', '), waveSecs);
  measurements.push(...(await Promise.all(wave.map(run))).flat());
}
progress.end();
process.stdout.write(
  `${(args.flag('json') ? measurements.map((each) => JSON.stringify(each)) : report()).join('\n')}\n`,
);

function refuse(why: string): never {
  process.stderr.write(`${why}\n`);
  process.exit(2);
}

/** A trial that fails makes the benchmark fail, but the others are still reported. */
async function run(trial: Trial): Promise<Measurement[]> {
  const running = promisify(execFile)('unshare', [
    ...UNSHARE,
    process.execPath,
    TRIAL,
    JSON.stringify(trial),
  ]);
  const kill = (): void => void running.child.kill('SIGKILL');
  process.once('exit', kill);
  try {
    return JSON.parse((await running).stdout) as Measurement[];
  } catch (error) {
    process.stderr.write(`${(error as Error).message}\n`);
    process.exitCode = 1;
    return [];
  } finally {
    process.off('exit', kill);
  }
}

function report(): string[] {
  const clients = [...new Set(measurements.map(({ client }) => client))];
  const rows = faults.map((fault) => [
    FAULTS[fault]!.title,
    ...clients.map((client) =>
      cellOf(measurements.filter((each) => each.fault === fault && each.client === client)),
    ),
  ]);
  const verified = measurements.reduce((sum, each) => sum + each.verified, 0);
  const lagMs = Math.max(...measurements.map((each) => each.lagMs));
  return [
    `| fault | ${clients.join(' | ')} |`,
    `|${'---|'.repeat(clients.length + 1)}`,
    ...rows.map((cells) => `| ${cells.join(' | ')} |`),
    '',
    'The longest time without an acknowledged write, as median (range), and the p50 latency during the fault. HTTP: the worse follower.',
    `${grouped(verified)} acknowledged writes checked. Timers were at most ${Math.round(lagMs)} ms late. ${hardware()}`,
  ];
}

function cellOf(rounds: readonly Measurement[]): string {
  if (rounds.length < args.number('rounds')) return 'a trial failed';
  if (rounds.every(({ hasResumed, gapMs }) => !hasResumed && gapMs > times.faultMs / 2))
    return 'until the fault ends';
  const gaps = rounds.map(({ gapMs }) => gapMs / 1000);
  const [middle, least, most] = [median(gaps), Math.min(...gaps), Math.max(...gaps)].map((secs) =>
    secs.toFixed(1),
  );
  const p50Ms = median(rounds.map((each) => each.p50Ms ?? Infinity));
  return `${middle} s (${least} to ${most}); ${Number.isFinite(p50Ms) ? `${grouped(Math.round(p50Ms))} ms` : 'most writes fail'}`;
}
