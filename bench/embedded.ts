/**
 * `npm run bench -- embedded`: the cost for an application with an embedded node. Three processes have a node each, and a
 * client without a connection makes the load inside the leader's process. Other libraries are measured in the same way,
 * in turn.
 */
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { type Contestant, present } from './peers/contestant.ts';
import { startHashicorp } from './peers/raft/hashicorp.ts';
import { startLibraft } from './peers/raft/libraft.ts';
import { Arguments } from './support/arguments.ts';
import { DiskCounters } from './support/probes/disk-counters.ts';
import type { Calls } from './support/embedded-node.ts';
import type { Operation } from './support/load/load-job.ts';
import { freePorts } from '../bin/bench/free-ports.ts';
import { Histogram } from '../bin/bench/histogram.ts';
import { loadSettings } from './support/load/loaders.ts';
import { type Point, type PointSpec, round } from './support/load/measure.ts';
import { medians } from './support/report/medians.ts';
import { resetPeak, sumCpuMs, usageOf } from './support/probes/process-usage.ts';
import { METHOD_OPTIONS, METHOD_USAGE, SteadyState } from './support/method/steady-state.ts';
import { POINT_SPEED } from './support/method/point-speed.ts';
import { ratioTable, throughputTable } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';
import { roomAhead } from './support/room-ahead.ts';
import { until } from './support/until.ts';
import { ChildProgram } from './support/child-program.ts';

const USAGE = `
npm run bench -- embedded [options]

  --machine=stacks         or count: cordwood/engine with a machine that only counts, as that of Raft in C does
  --ops=push,many          a call for each command, or one for up to 1,000 (\`pushMany\`, \`sendMany\`)
  --conc=1,256,1000,10000  pushes under way at any time
  --values=64              bytes of a value
${METHOD_USAGE}
  --warm=1                 seconds of load before each window
  --nodes=3                processes
  --log-ahead=512          MiB of room made ready ahead of each node's log before anything is measured
  --plain-client           runs Cordwood's processes with the default memory settings of Node
  --beside=libraft,hashicorp   who takes turns with it, as far as they are installed; none: nobody
  --data=DIR               where the nodes' data goes
  --json                   a line of JSON for each point in place of the table
`;

const args = new Arguments(USAGE, {
  machine: 'stacks',
  ops: 'push,many',
  conc: '1,256,1000,10000',
  values: '64',
  ...METHOD_OPTIONS,
  warm: '1',
  nodes: '3',
  'log-ahead': '512',
  'plain-client': '',
  beside: 'libraft,hashicorp',
  data: '',
  json: '',
  'peer-name': '',
});
const PROGRAM = fileURLToPath(new URL('support/embedded-node.js', import.meta.url));
const START_TIMEOUT_MS = 20_000;
const OURS = 'cordwood-embedded';
const asJson = args.flag('json') || args.text('peer-name') !== '';

type Member = ChildProgram<Calls>;

if (!['stacks', 'count'].includes(args.text('machine'))) throw new RangeError('--machine is stacks or count');
const directory = scratchDirectory(args.text('data'));
const disk = new DiskCounters(directory);
const nodes = args.number('nodes', 1);
const ports = await freePorts(nodes);
const cluster = ports.map((port) => `127.0.0.1:${port}`);
const settings = loadSettings(args.flag('plain-client'), process.execArgv);
const members = cluster.map((): Member => new ChildProgram(PROGRAM, settings));
const points: Point[] = [];
const loads = args
  .list('ops')
  .flatMap((operation: string) =>
    args
      .numbers('values', 12)
      .flatMap((valueBytes) =>
        args
          .numbers('conc', 1)
          .map((outstanding) => ({ operation: operation as Operation, valueBytes, outstanding })),
      ),
  );
const method = new SteadyState(args);
const others = await beside();
const aheadMb = args.number('log-ahead');
await Promise.all(
  members.map((member, i) => {
    const dataDir = path.join(directory, `node-${i + 1}`);
    const options = { id: i + 1, cluster, dataDir, logAheadBytes: aheadMb * 2 ** 20 };
    return member.call('start', options, args.text('machine') === 'count');
  }),
);
for (let id = 1; id <= nodes; id++) await roomAhead(path.join(directory, `node-${id}`), aheadMb);
let worker = 0;
const ours: Pick<Contestant, 'name' | 'measure'> = {
  name: OURS,
  measure: async (spec) => measureOne(await leading(), spec),
};
for (const load of loads)
  await method.compare({
    load: `${load.operation}, ${load.outstanding} outstanding`,
    systems: [ours, ...others],
    ...POINT_SPEED,
    async measure(system, measureS) {
      await disk.settled();
      return system.measure({ ...load, connections: 0, ratePerS: 0, warmS: args.number('warm'), measureS });
    },
    onSample(point) {
      points.push(point);
      if (asJson) process.stdout.write(`${JSON.stringify(point)}\n`);
    },
  });
await Promise.all(others.map((other) => other.stop()));
await Promise.all(members.map((member) => member.call('close').then(() => member.end())));
if (!asJson) {
  const shown = medians(points);
  const terms = others.map(({ name, terms }) => `${name}: ${terms}\n`).join('');
  const ratios = others.length === 0 ? '' : `${ratioTable(points, OURS)}\n\n${terms}\n`;
  process.stdout.write(
    `${throughputTable(shown)}\n\n${ratios}The leader's CPU includes the load's.\n${method.summary()}\n`,
  );
}
if (points.some(({ faults }) => faults.length > 0)) process.exitCode = 1;

async function beside(): Promise<Contestant[]> {
  if (args.text('peer-name') !== '') return [];
  const known = { libraft: startLibraft, hashicorp: startHashicorp };
  const contestants: Contestant[] = [];
  for (const name of args.list('beside')) {
    if (name === 'none') continue;
    if (!(name in known)) throw new RangeError(`--beside names ${name}, which nobody here knows`);
    const contestant = present(await known[name as keyof typeof known](path.join(directory, name), disk));
    if (contestant !== null) contestants.push(contestant);
  }
  return contestants;
}

function leading(): Promise<Member> {
  const leads = (): Promise<boolean[]> => Promise.all(members.map((member) => member.call('leads')));
  return until(async () => members[(await leads()).indexOf(true)], START_TIMEOUT_MS, 'no leader');
}

async function measureOne(leader: Member, spec: PointSpec): Promise<Point> {
  const { operation, valueBytes, outstanding } = spec;
  const pids = members.map(({ pid }) => pid);
  const at = members.indexOf(leader);
  let before = usageOf(pids);
  let after = before;
  let counts = disk.read();
  let countsAfter = counts;
  leader.onEdge = (edge) => {
    if (edge === 'begin') {
      resetPeak(pids);
      before = usageOf(pids);
      counts = disk.read();
    } else {
      after = usageOf(pids);
      countsAfter = disk.read();
    }
  };
  const { result, size } = await leader.call('load', ++worker, {
    operation,
    stack: `embedded-${worker}`,
    outstanding,
    valueBytes,
    ratePerS: 0,
    warmMs: spec.warmS * 1000,
    measureMs: spec.measureS * 1000,
  });
  const latencies = new Histogram(result.latencies, result.maxMs);
  const perOp = (value: number, digits: number): number =>
    round(value / Math.max(1, result.operations), digits);
  const { pushed, unknownPushes, refused } = result.ledger;
  const lost = size < pushed.size || size > pushed.size + unknownPushes;
  return {
    peer: args.text('peer-name') || OURS,
    op: operation,
    nodes,
    concurrency: outstanding,
    connections: 0,
    value_bytes: valueBytes,
    ops_per_s: Math.round((result.operations / result.elapsedMs) * 1000),
    drift: round(result.drift, 3),
    p50_ms: round(latencies.percentile(0.5), 3),
    p99_ms: round(latencies.percentile(0.99), 3),
    p999_ms: round(latencies.percentile(0.999), 3),
    max_ms: round(latencies.maxMs, 3),
    servers_cpu_us_per_op: perOp((sumCpuMs(after) - sumCpuMs(before)) * 1000, 2),
    leader_cpu_us_per_op: perOp((after[at]!.cpuMs - before[at]!.cpuMs) * 1000, 2),
    client_cpu_us_per_op: 0,
    device_bytes_per_op:
      counts === null || countsAfter === null
        ? null
        : perOp(countsAfter.writtenBytes - counts.writtenBytes, 0),
    flush_per_op:
      counts === null || countsAfter === null ? null : perOp(countsAfter.flushes - counts.flushes, 4),
    peak_rss_mb: Math.round(Math.max(...after.map(({ peakRssBytes }) => peakRssBytes)) / 2 ** 20),
    client_peak_rss_mb: 0,
    verified: lost ? 0 : pushed.size,
    failed: refused + unknownPushes,
    missed: 0,
    faults: lost ? [`${pushed.size} pushes were acknowledged, ${size} values are there`] : [],
  };
}
