/**
 * `npm run bench -- large-state`: a node gets twenty times as much data as it has memory, in each data type. Every figure
 * is printed beside its mark, and every value is checked when it comes back. Needs Linux.
 */
import { execFileSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { Arguments } from '../support/arguments.ts';
import type { Point } from '../support/load/measure.ts';
import { medians } from '../support/report/medians.ts';
import { grouped, hardware } from '../support/report/report.ts';
import { scratchDirectory } from '../support/scratch-directory.ts';
import { KINDS } from './kinds.ts';
import { type Figure, STEPS } from './steps.ts';
import { MIB, Subject } from './subject.ts';

const USAGE = `
npm run bench -- large-state [options]

  --mb=10240        MiB of values in each data type. The disk needs three times that
  --jobs=N          small jobs. Default: 100 million for 10 GiB, and fewer in proportion
  --memory-mb=512   the node's limit
  --kinds=${Object.keys(KINDS).join()}
  --steps=${Object.keys(STEPS).join()}
  --secs=8          how long random gets and puts are measured
  --sample-mb=256   how much of a backlog is timed against one in memory
  --against=3158201a   the revision with which data that fits is compared, as in the benchmark compare; empty: none
  --cgroup=DIR      where the node's memory cgroup is made. Default: below that of this process, if allowed; off: none
  --data=DIR        where the data goes
  --keep            leave the data in DIR, and continue with what is there: the steps can be run one at a time

The status is 1 if a mark is missed.
`;

const FULL_MB = 10_240;
const FULL_JOBS = 100_000_000;
const COMPARE = fileURLToPath(new URL('../compare.js', import.meta.url));
const FITTING_LOADS = ['--ops=push,put,get,lock,job', '--conc=1,1000', '--secs=1', '--warm=0.5'];

const args = new Arguments(USAGE, {
  mb: `${FULL_MB}`,
  jobs: '',
  'memory-mb': '512',
  kinds: Object.keys(KINDS).join(),
  steps: Object.keys(STEPS).join(),
  secs: '8',
  'sample-mb': '256',
  against: '3158201a',
  cgroup: '',
  data: '',
  keep: '',
});
for (const [option, known] of [
  ['kinds', KINDS],
  ['steps', STEPS],
] as const) {
  const unknown = args.list(option).find((name) => !Object.hasOwn(known, name));
  if (unknown !== undefined) throw new Error(`--${option} has no "${unknown}"`);
}
if (args.flag('keep') && args.text('data') === '') throw new Error('--keep needs --data');

const mb = args.number('mb', 1);
const limits = {
  memoryMb: args.number('memory-mb', 1),
  cgroup: args.text('cgroup') === 'off' ? null : args.text('cgroup'),
};
const root = args.flag('keep') ? path.resolve(args.text('data')) : scratchDirectory(args.text('data'));

process.stdout.write(`${hardware()}\n`);
for (const name of args.list('kinds')) {
  await measure(name);
  if (!args.flag('keep')) rmSync(path.join(root, name), { recursive: true });
}
if (args.text('against') !== '') compare(args.text('against'));

async function measure(name: string): Promise<void> {
  const kind = KINDS[name]!;
  const jobs = args.text('jobs') === '' ? (FULL_JOBS * mb) / FULL_MB : args.number('jobs', 1);
  const count = Math.ceil(name === 'small-jobs' ? jobs : (mb * MIB) / kind.itemBytes);
  const sample = count * Math.min(args.number('sample-mb', 1) / mb, 1 / 4);
  await using subject = await Subject.open(kind, path.join(root, name), limits);
  process.stdout.write(`\n${name}, ${subject.node.isInCgroup ? 'in a' : 'without a'} cgroup\n`);
  for (const step of args.list('steps')) {
    // A restart is to replay the log that the last run has left.
    if (!subject.isUp && step !== 'restart') await subject.start();
    for await (const figure of STEPS[step]!(subject, {
      ...limits,
      count,
      sample,
      secs: args.number('secs', 0.1),
    }))
      report(figure);
  }
  report({ name: 'resident memory, MiB', value: subject.node.peakMb(), atMost: limits.memoryMb });
}

/** Reports the ratio for each load of `compare`, and their geometric mean. */
function compare(revision: string): void {
  process.stdout.write(`\ndata that fits, three nodes, against ${revision}\n`);
  const lines = execFileSync(process.execPath, [COMPARE, revision, ...FITTING_LOADS, '--json'], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const points = medians(
    lines
      .toString()
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as Point),
  );
  const ratios = points
    .filter(({ peer }) => peer === 'now')
    .map(({ op, concurrency, ops_per_s }) => {
      const old = points.find(
        (one) => one.peer !== 'now' && one.op === op && one.concurrency === concurrency,
      )!;
      return { name: `  ${op}, ${concurrency} in flight`, value: ops_per_s / old.ops_per_s };
    });
  ratios.forEach(report);
  const value = ratios.reduce((product, each) => product * each.value, 1) ** (1 / ratios.length);
  report({ name: 'throughput', value, atLeast: 0.97 });
}

function report({ name, value, atLeast, atMost }: Figure): void {
  const shown = (n: number): string => (n >= 100 ? grouped(n) : `${Number(n.toPrecision(3))}`);
  const mark =
    atLeast === undefined
      ? atMost === undefined
        ? ''
        : `at most ${shown(atMost)}`
      : `at least ${shown(atLeast)}`;
  const holds = value >= (atLeast ?? -Infinity) && value <= (atMost ?? Infinity);
  if (!holds) process.exitCode = 1;
  process.stdout.write(
    `${`  ${name.padEnd(42)}${shown(value).padStart(12)}  ${mark}`.trimEnd()}${holds ? '' : '  MISSED'}\n`,
  );
}
