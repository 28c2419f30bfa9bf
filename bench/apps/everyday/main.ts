/** `npm run bench -- everyday`: what Cordwood costs at moderate rates, and what callers notice of starts and restarts. */
import { execFile, fork } from 'node:child_process';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { Arguments } from '../../support/arguments.ts';
import { type Checkout, loadCheckout, nameOfCheckout } from '../../support/checkout.ts';
import type { Point } from '../../support/load/measure.ts';
import { median, medians } from '../../support/report/medians.ts';
import { grouped, hardware, table } from '../../support/report/report.ts';
import { scratchDirectory } from '../../support/scratch-directory.ts';
import { coldStart, rollingRestart } from './restarts.ts';

const USAGE = `
npm run bench -- everyday [options]

  --parts=jobs,puts,tail,cold,warmed,rolling,peak,bullmq
      jobs      200 jobs a second: CPU, syncs and latency, beside RabbitMQ
      puts      10,000 puts of 1 kB a second: CPU and latency
      tail      the same beside a Redis that syncs, while another process takes half a core
      cold      the same on nodes that have just become ready
      warmed    the same with --warm-up (only this checkout)
      rolling   a rolling restart under 2,000 jobs a second
      peak      jobs a second with 1, 100 and 1,000 in flight, beside RabbitMQ
      bullmq    BullMQ with one job at a time, beside Redis (only this checkout)
  --beside=DIR   a built checkout that takes turns with this one
  --rounds=5     turns; the table shows medians
  --scale=1      less than 1 shrinks the measurements, only to see that they work
  --data=DIR     where all data goes

Each part takes one to three minutes. RabbitMQ and Redis take part if they are installed (Debian: rabbitmq-server,
redis-server), and their clients: npm ci --prefix bench/peers
`;

const args = new Arguments(USAGE, {
  parts: 'jobs,puts,tail,cold,warmed,rolling,peak,bullmq',
  beside: '',
  rounds: '5',
  scale: '1',
  data: '',
});
const OURS = 'Cordwood';
const others = args.list('beside');
const names = [OURS, ...others.map(nameOfCheckout)];
const rounds = args.number('rounds', 1);
const scale = args.number('scale', 0.01);
const directory = scratchDirectory(args.text('data'));
const rows: string[][] = [];
const PARTS: Readonly<Record<string, () => Promise<void>>> = {
  jobs,
  puts,
  tail,
  cold: () => cold('new nodes', [], others),
  warmed: () => cold('nodes with --warm-up', ['--warm-up'], []),
  rolling,
  peak,
  bullmq,
};

/** A figure of the system with this name; undefined if it has not taken part. */
type FigureOf = (name: string) => number | undefined;

interface PutTurn {
  readonly peer: string;
  /** p50, p99, p99.9 and the longest. */
  readonly figures: readonly number[];
  readonly cpuUs: number;
}

const unknown = args.list('parts').find((part) => !Object.hasOwn(PARTS, part));
if (unknown !== undefined) {
  process.stderr.write(`--parts: no part "${unknown}"\n`);
  process.exit(2);
}
for (const part of args.list('parts')) await PARTS[part]!();
process.stdout.write(`${table(['what', ...names, 'other system'], rows)}\n\n${hardware()}\n`);

async function jobs(): Promise<void> {
  const points = await jobPoints(['--conc=', '--rates=200', `--secs=${3 * scale}`, `--heat=${15 * scale}`]);
  const figures = {
    'CPU of the nodes, µs': 'servers_cpu_us_per_op',
    'CPU of the client, µs': 'client_cpu_us_per_op',
    'syncs of the device': 'flush_per_op',
    'p50, ms': 'p50_ms',
    'p99, ms': 'p99_ms',
  } as const;
  for (const [what, key] of Object.entries(figures))
    addRow(
      `200 jobs/s: ${what}`,
      (name) => points.find(({ peer }) => peer === name)?.[key] ?? undefined,
      'RabbitMQ',
    );
}

async function peak(): Promise<void> {
  const points = await jobPoints(['--rates=', `--secs=${scale}`, '--warm=0.3', `--heat=${12 * scale}`]);
  for (const count of new Set(points.map(({ concurrency }) => concurrency)))
    addRow(
      `jobs/s, ${grouped(count)} in flight`,
      (name) => points.find(({ peer, concurrency }) => peer === name && concurrency === count)?.ops_per_s,
      'RabbitMQ',
    );
}

async function puts(): Promise<void> {
  const of = await putFigures(others, 8);
  addRow(
    '10,000 puts/s: CPU of the nodes, µs',
    of(({ cpuUs }) => cpuUs),
  );
  addRow(
    '10,000 puts/s: p50, ms',
    of(({ figures }) => figures[0]!),
  );
  addRow(
    '10,000 puts/s: p99, ms',
    of(({ figures }) => figures[1]!),
  );
}

async function tail(): Promise<void> {
  const neighbour = fork(fileURLToPath(new URL('half-core.js', import.meta.url)));
  try {
    const of = await putFigures([...others, 'redis'], 7);
    addRow(
      '10,000 puts/s, half a core taken: p99.9, ms',
      of(({ figures }) => figures[2]!),
      'redis',
    );
  } finally {
    neighbour.kill();
  }
}

async function cold(nodes: string, flags: readonly string[], beside: readonly string[]): Promise<void> {
  const turns = await inTurns(beside, (checkout, data) => coldStart(checkout, data, scale, flags));
  const what = `10,000 puts/s on ${nodes}: longest wait`;
  addRow(`${what} in 3 s, ms`, (name) => medianOf(turns.get(name), ({ coldMs }) => coldMs));
  addRow(`${what} against a warm second`, (name) =>
    medianOf(turns.get(name), ({ coldMs, warmMs }) => coldMs / warmMs),
  );
}

async function rolling(): Promise<void> {
  const turns = await inTurns(others, (checkout, data) => rollingRestart(checkout, data, scale));
  addRow('rolling restart, 2,000 jobs/s: longest wait, ms', (name) => medianOf(turns.get(name), (ms) => ms));
}

async function bullmq(): Promise<void> {
  const turns = await linesOf<{ store: string; column: string; perSecond: number }>('../../bullmq', [
    '--stores=redis,three',
    `--secs=${0.4 * scale}`,
  ]);
  for (const column of [...new Set(turns.map((turn) => turn.column))].slice(0, 2)) {
    const of = (store: string): number | undefined =>
      medianOf(
        turns.filter((turn) => turn.store.split(',')[0] === store && turn.column === column),
        ({ perSecond }) => perSecond,
      );
    addRow(`BullMQ, jobs/s: ${column}`, of, 'Redis');
  }
}

async function jobPoints(flags: readonly string[]): Promise<Point[]> {
  const beside = `--beside=${['rabbitmq', ...others].join(',')}`;
  return medians(
    await linesOf<Point>('../jobs', [...flags, beside, `--log-ahead=${Math.floor(256 * scale)}`]),
  );
}

async function putFigures(
  beside: readonly string[],
  seconds: number,
): Promise<(figure: (turn: PutTurn) => number) => FigureOf> {
  const turns = await linesOf<PutTurn>('../latency', [
    `--systems=${['cordwood', ...beside].join(',')}`,
    `--secs=${seconds * scale}`,
    `--keys=${Math.ceil(200_000 * scale)}`,
  ]);
  return (figure) => (name) =>
    medianOf(
      turns.filter(({ peer }) => peer === (name === OURS ? 'cordwood' : name)),
      figure,
    );
}

/** Runs another benchmark, and returns its lines of JSON. */
async function linesOf<Line>(program: string, flags: readonly string[]): Promise<Line[]> {
  const file = fileURLToPath(new URL(`${program}.js`, import.meta.url));
  const all = [file, ...flags, `--rounds=${rounds}`, `--data=${directory}`, '--json'];
  const running = promisify(execFile)(process.execPath, all);
  // It would keep its servers running.
  process.once('exit', () => running.child.kill());
  const { stdout, stderr } = await running;
  process.stderr.write(stderr);
  return stdout
    .split('\n')
    .filter((line) => line.startsWith('{'))
    .map((line) => JSON.parse(line) as Line);
}

/** Measures each checkout once in each round. Returns the results by name. */
async function inTurns<T>(
  beside: readonly string[],
  measure: (checkout: Checkout, data: string) => Promise<T>,
): Promise<Map<string, T[]>> {
  const checkouts = [...(await Promise.all([null, ...beside].map(loadCheckout))).entries()];
  const turns = new Map(names.map((name): [string, T[]] => [name, []]));
  for (let round = 0; round < rounds; round++)
    for (const [at, checkout] of round % 2 === 0 ? checkouts : checkouts.toReversed())
      turns.get(names[at]!)!.push(await measure(checkout, path.join(directory, 'nodes')));
  return turns;
}

function medianOf<T>(turns: readonly T[] | undefined, figure: (turn: T) => number): number | undefined {
  return turns === undefined || turns.length === 0 ? undefined : median(turns.map(figure));
}

/** With `peer`, each figure is followed by its ratio to that system's. */
function addRow(what: string, of: FigureOf, peer?: string): void {
  const theirs = peer === undefined ? undefined : of(peer);
  const shown = (figure: number): string => (figure >= 100 ? grouped(figure) : figure.toFixed(2));
  const cells = names.map(of).map((figure) => {
    if (figure === undefined) return '';
    return theirs === undefined ? shown(figure) : `${shown(figure)} (${(figure / theirs).toFixed(2)}x)`;
  });
  rows.push([what, ...cells, theirs === undefined ? '' : `${peer} ${shown(theirs)}`]);
}
