/**
 * `npm run bench -- compare REV`: compares this checkout with another revision, in turn, round by round, under the same
 * load. Look at CPU per operation first: on a machine that also does other work, it varies least.
 *
 * REV is checked out and built in a temporary directory, unless it names the directory of a checkout that is built
 * already. It is measured with the benchmark and the client library of this checkout, so that only the nodes differ.
 * With `--whole`, its own benchmark measures it.
 */
import { execFileSync, spawn } from 'node:child_process';
import { existsSync, rmSync, symlinkSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { Arguments } from './support/arguments.ts';
import { Cluster, COMMAND } from './support/cluster.ts';
import { DiskCounters } from './support/probes/disk-counters.ts';
import { type Operation, OPERATIONS } from './support/load/load-job.ts';
import { Loaders } from './support/load/loaders.ts';
import { measure, type Point } from './support/load/measure.ts';
import { medians } from './support/report/medians.ts';
import { METHOD_OPTIONS, SteadyState } from './support/method/steady-state.ts';
import { POINT_SPEED } from './support/method/point-speed.ts';
import { type PairedPoints, verdictTable } from './support/method/verdict.ts';
import { throughputTable } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';

const USAGE = `
npm run bench -- compare REV [options]

  REV                  a revision, or the directory of a checkout that is built
  --ops=push --conc=1,256,1000,10000 --conns=1 --values=64   the load, as in npm run bench
  --rates=             calls a second, made whether or not earlier ones have ended; the verdict is then about p50
  --secs=5 --warm=1    seconds of a measured window, and of the load before it
  --heat=10            minimum seconds of warm-up for each cluster, which lasts until the rate stops rising; 0: none
  --rounds=10          interleaved rounds
  --clusters=10        pairs of clusters that share the rounds. Two clusters of the same code differ by 8 %,
                       so the confidence interval narrows only with more pairs
  --log-ahead=256      MiB of room that the nodes make ready ahead of their logs
  --whole              REV's own benchmark and client library measure it
  --data=DIR           where the nodes' data goes
  --json               a line of JSON for each point in place of the table
`;

const [rev, ...rest] = process.argv.slice(2);
if (rev === undefined || rev.startsWith('-')) {
  process.stderr.write(USAGE.trimStart());
  process.exit(rev === '--help' ? 0 : 2);
}
process.argv.splice(2, process.argv.length, ...rest);
const args = new Arguments(USAGE, {
  ops: 'push',
  conc: '1,256,1000,10000',
  conns: '1',
  values: '64',
  rates: '',
  ...METHOD_OPTIONS,
  warm: '1',
  rounds: '10',
  clusters: '10',
  'log-ahead': '256',
  whole: '',
  data: '',
  json: '',
});

const unknown = args.list('ops').find((name) => !(OPERATIONS as readonly string[]).includes(name));
if (unknown !== undefined) {
  process.stderr.write(`--ops: no operation "${unknown}"\n`);
  process.exit(2);
}

const OURS = 'now';
const method = new SteadyState(args);
/** The checkout in which this file was built: dist/bench is two directories below it. */
const root = fileURLToPath(new URL('../../', import.meta.url));
const directory = scratchDirectory(args.text('data'));
const isBuilt = existsSync(path.join(rev, 'dist', 'bin', 'cordwood.js'));
const commit = isBuilt
  ? path.basename(path.resolve(rev))
  : git('rev-parse', '--short', `${rev}^{commit}`).trim();
const tree = isBuilt ? path.resolve(rev) : path.join(directory, 'tree');
const shapes = args.numbers('conc', 1).flatMap((outstanding) =>
  args
    .numbers('conns', 1)
    .filter((connections) => connections <= outstanding)
    .flatMap((connections) =>
      args.numbers('values', 12).map((valueBytes) => ({ outstanding, connections, valueBytes })),
    ),
);
const rates = args.text('rates') === '' ? [0] : args.numbers('rates', 1);
const loads = (args.list('ops') as Operation[]).flatMap((operation) =>
  shapes.flatMap((shape) => rates.map((ratePerS) => ({ operation, ratePerS, ...shape }))),
);
const warmS = args.number('warm');
const logAheadMb = args.number('log-ahead');
const { rounds } = method;
const pairs = Math.min(rounds, args.number('clusters', 1));
const points: Point[] = [];
/** For each load, the results of each pair of clusters. */
const results = loads.map((): PairedPoints[] => []);

if (!isBuilt) {
  process.stderr.write(`building ${commit}\n`);
  process.on('exit', removeTree);
  build();
}
if (args.flag('whole')) await runWhole();
else await runNodes();
for (const [i, own] of results.entries())
  for (const [name, side] of [
    [commit, 'theirs'],
    [OURS, 'ours'],
  ] as const)
    method.checkDrift(
      { load: nameOf(loads[i]!), ...POINT_SPEED },
      name,
      own.flatMap((pair) => pair[side]),
    );
if (!args.flag('json'))
  process.stdout.write(
    `${throughputTable(medians(points))}\n\n${verdictTable(results)}\n\n${method.summary()}\n`,
  );

function nameOf({ operation, outstanding, ratePerS }: (typeof loads)[number]): string {
  return `${operation}, ${ratePerS > 0 ? `${ratePerS}/s` : `${outstanding} outstanding`}`;
}

function build(): void {
  git('worktree', 'add', '--detach', tree, commit);
  const packages = path.join(root, 'node_modules');
  if (existsSync(packages) && sameFile('package-lock.json'))
    symlinkSync(packages, path.join(tree, 'node_modules'));
  else run('npm', ['ci', '--ignore-scripts', '--no-audit', '--no-fund']);
  run('npm', ['run', 'build', '--silent']);
}

async function runNodes(): Promise<void> {
  await using loaders = new Loaders(1);
  for (let pair = 0; pair < pairs; pair++) {
    const from = Math.floor((pair * rounds) / pairs);
    const to = Math.floor(((pair + 1) * rounds) / pairs);
    await runPair(`pair-${pair}`, loaders, from, to);
  }
}

/**
 * Measures the rounds `from` to `to` on new clusters. The result of V8's optimisations and the location of memory are
 * random, and stay the same for the life of a process. If the same clusters were used for all rounds, even many rounds
 * could not distinguish these effects from a real difference.
 */
async function runPair(name: string, loaders: Loaders, from: number, to: number): Promise<void> {
  const disk = new DiskCounters(directory);
  await using theirs = await Cluster.start({
    nodes: 3,
    directory: path.join(directory, name, 'theirs'),
    command: path.join(tree, 'dist', 'bin', 'cordwood.js'),
    logAheadMb,
  });
  await using ours = await Cluster.start({
    nodes: 3,
    directory: path.join(directory, name, 'ours'),
    command: COMMAND,
    logAheadMb,
  });
  const systems = [
    { name: commit, cluster: theirs },
    { name: OURS, cluster: ours },
  ] as const;
  let turn = 0;
  for (const [i, load] of loads.entries()) {
    const samples = await method.sample(
      {
        load: `${nameOf(load)}, ${name}`,
        systems,
        ...POINT_SPEED,
        async measure({ name: peer, cluster }, measureS) {
          await disk.settled();
          const spec = { ...load, warmS, measureS };
          return { ...(await measure(cluster, loaders, disk, `compare-${turn++}`, spec)), peer };
        },
        onSample: add,
      },
      from,
      to,
    );
    results[i]!.push({ theirs: samples.get(systems[0])!, ours: samples.get(systems[1])! });
  }
}

/** Each round starts new clusters, so it is an independent observation. */
async function runWhole(): Promise<void> {
  const flags = (['ops', 'conc', 'conns', 'values', 'rates', 'secs', 'warm', 'heat'] as const).map(
    (name) => `--${name}=${args.text(name)}`,
  );
  const runOnce = async (peer: string, checkout: string): Promise<Point[]> => {
    process.stderr.write(`measuring ${peer}\n`);
    const program = path.join(checkout, 'dist', 'bench', 'throughput.js');
    const lines = (await output(program, [...flags, '--rounds=1', '--json'])).split('\n');
    const found = lines
      .filter((line) => line.startsWith('{'))
      .map((line): Point => ({ ...(JSON.parse(line) as Point), peer }));
    for (const point of found) add(point);
    return found;
  };
  for (let round = 0; round < rounds; round++) {
    const theirs = await runOnce(commit, tree);
    const ours = await runOnce(OURS, root);
    for (const [i, load] of loads.entries()) {
      const matches = (point: Point): boolean =>
        point.op === load.operation &&
        point.concurrency === load.outstanding &&
        point.connections === load.connections &&
        point.value_bytes === load.valueBytes &&
        (point.rate ?? 0) === load.ratePerS;
      results[i]!.push({ theirs: theirs.filter(matches), ours: ours.filter(matches) });
    }
  }
}

function add(point: Point): void {
  points.push(point);
  if (args.flag('json')) process.stdout.write(`${JSON.stringify(point)}\n`);
  for (const fault of point.faults)
    process.stderr.write(`${point.peer}, ${point.concurrency} outstanding: ${fault}\n`);
  if (point.faults.length > 0) process.exitCode = 1;
}

function output(program: string, flags: readonly string[]): Promise<string> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [program, ...flags], { stdio: ['ignore', 'pipe', 'inherit'] });
    let text = '';
    child.stdout.on('data', (chunk: Buffer) => (text += chunk.toString()));
    child.once('error', reject);
    child.once('exit', () => resolve(text));
  });
}

function sameFile(name: string): boolean {
  try {
    git('diff', '--quiet', commit, '--', name);
    return true;
  } catch {
    return false;
  }
}

function git(...command: string[]): string {
  return execFileSync('git', command, { cwd: root, encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] });
}

function run(command: string, flags: readonly string[]): void {
  try {
    execFileSync(command, flags, { cwd: tree, stdio: ['ignore', 'pipe', 'pipe'] });
  } catch (error) {
    const { stdout, stderr } = error as { stdout?: Buffer; stderr?: Buffer };
    process.stderr.write(
      `${command} ${flags.join(' ')} failed for ${commit}:\n${stdout?.toString()}${stderr?.toString()}`,
    );
    process.exit(1);
  }
}

function removeTree(): void {
  try {
    git('worktree', 'remove', '--force', tree);
  } catch {
    rmSync(tree, { recursive: true, force: true });
  }
}
