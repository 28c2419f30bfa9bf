/**
 * `npm run bench`: how many pushes per second a durable cluster commits, how long they take, and how much CPU time they
 * need.
 *
 * It uses real node processes on this machine's disk and real load processes with the client library. All values are
 * distinct, and a final check finds every acknowledged one exactly once.
 */
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { fitsFloor, startFloor } from './floor/floor.ts';
import { Arguments } from './support/arguments.ts';
import { Cluster } from './support/cluster.ts';
import { throughputChart } from './support/report/chart.ts';
import { DiskCounters } from './support/probes/disk-counters.ts';
import { type Operation, OPERATIONS } from './support/load/load-job.ts';
import { Loaders } from './support/load/loaders.ts';
import { heat, measure, type Point, type PointSpec } from './support/load/measure.ts';
import { medians } from './support/report/medians.ts';
import { Progress } from './support/report/progress.ts';
import {
  hardware,
  ratioTable,
  summaryTable,
  THROUGHPUT_LEGEND,
  throughputTable,
} from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';

const USAGE = `
npm run bench -- throughput [options]

  --ops=push             push, pop, mixed (half and half), top (linearizable),
                         many (pushes handed over together, up to 1,000 at a time),
                         put (into a map of 100,000 keys), get (linearizable),
                         watch (puts; counts the changes that reach a watcher),
                         lock (acquired and released), job (pushed, taken, acknowledged),
                         transaction (one read and two puts),
                         merged (add to a merged counter)
  --conc=1,64,1000,10000 calls under way at any time
  --conns=1              connections they are spread over
  --values=64            bytes of a value
  --rates=               calls a second, made whether or not earlier ones have ended (open loop)
  --secs=3 --warm=1      seconds measured, and before that
  --heat=3               seconds of load before all that, so that the code is as fast as it gets
  --nodes=3              nodes of the cluster
  --log-ahead=512        MiB of room made ready ahead of each node's log before anything is measured
  --procs=1              processes that make the load
  --rounds=1             passes over all of it; the table shows medians
  --ceiling              beside it, interleaved, the floor: no elections, sessions or names (push and mixed)
  --chart=FILE           an SVG chart of throughput and latency
  --data=DIR             where the nodes' data goes; it must lie on a real disk (default: temporary files)
  --client-tls           beside it, interleaved, the same load over TLS, and the ratios
  --peer-tls             the nodes encrypt their connections with each other
  --slow-disk=0          milliseconds added to each fsync
  --node-flags=          flags for the nodes' Node, as in --node-flags=--trace-gc
  --load-flags=          the same for the load, as in --load-flags=--max-semi-space-size=64
  --profile=DIR          CPU profiles of nodes and load
  --details              also show CPU, disk and memory usage
  --json                 a line of JSON for each point in place of the table
`;

const args = new Arguments(USAGE, {
  ops: 'push',
  conc: '1,64,1000,10000',
  conns: '1',
  values: '64',
  rates: '',
  secs: '3',
  warm: '1',
  heat: '3',
  nodes: '3',
  'log-ahead': '512',
  procs: '1',
  rounds: '1',
  ceiling: '',
  chart: '',
  data: '',
  'client-tls': '',
  'peer-tls': '',
  'slow-disk': '0',
  'node-flags': '',
  'load-flags': '',
  profile: '',
  details: '',
  json: '',
  'peer-name': '',
});

/** The name of the points over TLS. */
const ENCRYPTED = 'TLS';
const peer = args.text('peer-name') || 'cordwood';
const asJson = args.flag('json') || args.text('peer-name') !== '';
const profile = args.text('profile');
const nodes = args.number('nodes', 1);
const rounds = args.number('rounds', 1);
const specs = matrix();

const directory = scratchDirectory(args.text('data'));
const disk = new DiskCounters(directory);
const points = await run();
const shown = medians(points);
if (!asJson) {
  const ratios = ratioTable(points, args.flag('client-tls') ? ENCRYPTED : peer);
  const results = args.flag('details')
    ? `${throughputTable(shown)}\n\n${THROUGHPUT_LEGEND}`
    : summaryTable(shown);
  process.stdout.write(`${results}\n${ratios === '' ? '' : `\n${ratios}\n`}\n${hardware()}\n`);
  if (args.flag('details') && disk.device === null)
    process.stdout.write(`No disk figures: ${disk.problem}.\n`);
}
if (args.text('chart') !== '') writeFileSync(args.text('chart'), throughputChart(shown));
if (points.some(({ faults }) => faults.length > 0)) process.exitCode = 1;

async function run(): Promise<Point[]> {
  const points: Point[] = [];
  const seconds = specs.reduce((sum, spec) => sum + secondsOf(spec) * (hasCeiling(spec) ? 2 : 1), 0);
  const progress = new Progress(args.number('heat') + seconds * rounds);
  const add = (point: Point): void => {
    points.push(point);
    if (asJson) process.stdout.write(`${JSON.stringify(point)}\n`);
    for (const fault of point.faults) progress.say(`${point.op}, ${point.concurrency} in flight: ${fault}`);
  };
  progress.step('starting the cluster', 0);
  await using cluster = await Cluster.start({
    nodes,
    directory,
    profileDirectory: profile === '' ? undefined : profile,
    nodeFlags: args.list('node-flags'),
    slowDiskMs: args.number('slow-disk'),
    logAheadMb: args.number('log-ahead'),
    peerTls: args.flag('peer-tls'),
    clientTls: args.flag('client-tls'),
  });
  await using loaders = new Loaders(args.number('procs', 1), [
    ...args.list('load-flags'),
    ...(profile === '' ? [] : ['--cpu-prof', '--cpu-prof-dir', `${profile}/load`]),
  ]);
  await using floor = args.flag('ceiling')
    ? await startFloor(path.join(directory, 'floor'), disk, false)
    : null;
  progress.step('warming up', args.number('heat'));
  await heat(cluster, loaders, args.number('heat'));
  for (let i = 0; i < rounds * specs.length; i++) {
    const spec = specs[i % specs.length]!;
    if (floor !== null && fitsFloor(spec)) {
      progress.step(`floor: ${spec.operation}, ${spec.outstanding} in flight`, secondsOf(spec));
      add((await floor.measure(spec))!);
    }
    const way = spec.isEncrypted === true ? ' over TLS' : '';
    progress.step(`${spec.operation}, ${spec.outstanding} in flight${way}`, secondsOf(spec));
    const point = await measure(cluster, loaders, disk, `bench-${i}`, spec);
    add({ ...point, peer: spec.isEncrypted === true ? ENCRYPTED : peer });
  }
  if (profile !== '') progress.say(`the leader is node ${(await cluster.leader()).id}`);
  progress.end();
  return points;
}

function secondsOf({ warmS, measureS }: PointSpec): number {
  return warmS + measureS;
}

function hasCeiling(spec: PointSpec): boolean {
  return args.flag('ceiling') && fitsFloor(spec);
}

function matrix(): PointSpec[] {
  const specs: PointSpec[] = [];
  const rates = args.numbers('rates', 1);
  for (const operation of args.list('ops')) {
    if (!(OPERATIONS as readonly string[]).includes(operation)) {
      process.stderr.write(`--ops: no operation "${operation}"\n`);
      process.exit(2);
    }
    for (const valueBytes of args.numbers('values', 12)) {
      for (const connections of args.numbers('conns', 1)) {
        for (const outstanding of args.numbers('conc', 1)) {
          if (connections > outstanding) continue;
          for (const ratePerS of rates.length === 0 ? [0] : rates) {
            const spec: PointSpec = {
              operation: operation as Operation,
              outstanding,
              connections,
              valueBytes,
              ratePerS,
              warmS: args.number('warm'),
              measureS: args.number('secs', 0.01),
            };
            specs.push(spec);
            if (args.flag('client-tls')) specs.push({ ...spec, isEncrypted: true });
          }
        }
      }
    }
  }
  return specs;
}
