/**
 * `npm run bench -- jobs`: jobs that are pushed, delivered to a worker and acknowledged, beside three nodes of RabbitMQ with a
 * quorum queue, or beside BullMQ on a Redis that syncs its log. All systems are up, and are measured in turn. Latency runs from the push to the start of the handler.
 */
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { LoadTimer, Meter, present } from '../peers/contestant.ts';
import type { JobBroker } from '../peers/queues/job-broker.ts';
import { startBullMq } from '../peers/queues/bullmq.ts';
import { startRabbitMq } from '../peers/queues/rabbitmq.ts';
import { Arguments } from '../support/arguments.ts';
import { throughputChart } from '../support/report/chart.ts';
import { loadCheckout, nameOfCheckout } from '../support/checkout.ts';
import { Cluster } from '../support/cluster.ts';
import { DiskCounters } from '../support/probes/disk-counters.ts';
import type { Point } from '../support/load/measure.ts';
import { METHOD_OPTIONS, METHOD_USAGE, SteadyState } from '../support/method/steady-state.ts';
import { POINT_SPEED } from '../support/method/point-speed.ts';
import { medians } from '../support/report/medians.ts';
import { ratioTable, throughputTable } from '../support/report/report.ts';
import { scratchDirectory } from '../support/scratch-directory.ts';
import { until } from '../support/until.ts';
import { NumberSet } from '../support/load/values.ts';
import { paced } from './paced.ts';

const USAGE = `
npm run bench -- jobs [options]

  --conc=1,100,1000    jobs between push and handler: each handler pushes the next job
  --rates=200          jobs a second for a worker with 100 slots, which is idle in between
  --conns=1            1: producer and worker share a client; 2: each has its own, as with RabbitMQ
  --value=200          bytes of a job
  --groups=0           Cordwood's jobs belong to this many groups
${METHOD_USAGE}
  --warm=0.5           seconds of load before each window
  --beside=rabbitmq    who takes turns with it: rabbitmq, bullmq, the directory of a built checkout, or none
  --log-ahead=512      MiB of room that the nodes make ready ahead of their logs
  --chart=FILE         draw throughput and latency as SVG
  --profile=DIR        write CPU profiles of the nodes
  --data=DIR           where all data goes
  --json               a line of JSON for each point in place of the table

RabbitMQ takes part if it is installed (Debian: rabbitmq-server), and its client: npm ci --prefix bench/peers
`;

const args = new Arguments(USAGE, {
  conc: '1,100,1000',
  // The earlier name of `conc`.
  calls: '',
  groups: '0',
  rates: '200',
  conns: '1',
  value: '200',
  ...METHOD_OPTIONS,
  warm: '0.5',
  beside: 'rabbitmq',
  'log-ahead': '512',
  chart: '',
  profile: '',
  data: '',
  json: '',
});
const OURS = 'Cordwood';
const PEERS = new Map([
  ['rabbitmq', startRabbitMq],
  ['bullmq', startBullMq],
]);
const PACED_SLOTS = 100;
const DRAIN_TIMEOUT_MS = 60_000;

interface Load {
  readonly outstanding: number;
  /** 0: a closed loop. */
  readonly ratePerS: number;
}

const method = new SteadyState(args);
const directory = scratchDirectory(args.text('data'));
const disk = new DiskCounters(directory);
const valueBytes = args.number('value', 12);
const connections = args.number('conns', 1);
const loads: Load[] = [
  ...args
    .numbers(args.text('calls') === '' ? 'conc' : 'calls', 1)
    .map((outstanding) => ({ outstanding, ratePerS: 0 })),
  ...args.numbers('rates', 1).map((ratePerS) => ({ outstanding: PACED_SLOTS, ratePerS })),
];
const brokers: JobBroker[] = [];
const points: Point[] = [];
try {
  brokers.push(await startCordwood(OURS, null));
  for (const name of args.list('beside').filter((one) => one !== 'none')) {
    const start = PEERS.get(name);
    const other =
      start === undefined
        ? await startCordwood(nameOfCheckout(name), name)
        : present(await start(path.join(directory, name)));
    if (other !== null) brokers.push(other);
  }
  for (const load of loads)
    await method.compare({
      load: load.ratePerS > 0 ? `${load.ratePerS} jobs/s` : `${load.outstanding} in flight`,
      systems: brokers,
      ...POINT_SPEED,
      async measure(broker, seconds) {
        await disk.settled();
        return measure(broker, load, args.number('warm'), seconds);
      },
      onSample(point) {
        points.push(point);
        if (args.flag('json')) process.stdout.write(`${JSON.stringify(point)}\n`);
      },
    });
} finally {
  for (const broker of brokers) await broker.stop();
}
const shown = medians(points);
if (!args.flag('json'))
  process.stdout.write(`${throughputTable(shown)}\n\n${ratioTable(points, OURS)}\n\n${method.summary()}\n`);
if (args.text('chart') !== '') writeFileSync(args.text('chart'), throughputChart(shown));
for (const { peer, faults } of shown) for (const fault of faults) process.stderr.write(`${peer}: ${fault}\n`);
if (shown.some(({ faults }) => faults.length > 0)) process.exitCode = 1;

/** Starts three nodes, and connects to them with the client of the same checkout; null: this one. */
async function startCordwood(name: string, checkout: string | null): Promise<JobBroker> {
  const built = await loadCheckout(checkout);
  const cluster = await Cluster.start({
    nodes: 3,
    directory: path.join(directory, name),
    command: built.command,
    logAheadMb: args.number('log-ahead'),
    profileDirectory: (checkout === null && args.text('profile')) || undefined,
  });
  const producer = await built.connect(cluster.addresses);
  const worker = connections === 1 ? producer : await built.connect(cluster.addresses);
  const queue = producer.queue('bench');
  const groups = args.number('groups');
  let pushed = 0;
  const options = () => (groups === 0 ? undefined : { group: `group-${pushed++ % groups}` });
  return {
    name,
    pids: cluster.pids,
    push: (value, onError) => void queue.push(value, options()).catch(onError),
    work: (concurrency, handler) => {
      const stop = new AbortController();
      const working = worker
        .queue<Buffer>('bench')
        .work(({ value }) => handler(value), { concurrency, signal: stop.signal });
      return Promise.resolve(() => (stop.abort(), working));
    },
    stop: async () => {
      await Promise.all([producer.close(), worker.close()]);
      await cluster.stop();
    },
  };
}

async function measure(broker: JobBroker, load: Load, warmS: number, measureS: number): Promise<Point> {
  const { outstanding, ratePerS } = load;
  const timer = new LoadTimer();
  const meter = new Meter(disk, broker.pids);
  const faults = new Set<string>();
  const onError = (error: unknown): void => void faults.add(`a push failed: ${String(error)}`);
  const jobs = { pushed: 0, isRunning: ratePerS === 0 };
  const handled = new NumberSet();
  const push = (nowMs: number): void => {
    const value = Buffer.allocUnsafe(valueBytes).fill(0x78);
    value.writeDoubleLE(nowMs, 0);
    value.writeUInt32LE(jobs.pushed++, 8);
    broker.push(value, onError);
  };
  const stop = await broker.work(outstanding, (value) => {
    const nowMs = performance.now();
    timer.record(nowMs - value.readDoubleLE(0));
    if (!handled.add(value.readUInt32LE(8))) faults.add('a job was delivered twice');
    if (jobs.isRunning) push(nowMs);
  });
  // The time of the push itself: the timer's millisecond would be as long as what is measured.
  const pushing = paced(ratePerS, warmS + measureS, () => push(performance.now()));
  if (jobs.isRunning) for (let i = 0; i < outstanding; i++) push(performance.now());
  const figures = await timer.measure(meter, warmS, measureS);
  jobs.isRunning = false;
  await pushing;
  await until(
    () => handled.size === jobs.pushed || undefined,
    DRAIN_TIMEOUT_MS,
    `${broker.name} has lost jobs`,
  );
  await stop();
  const spec = { operation: 'job', ...load, connections, valueBytes, warmS, measureS } as const;
  const point = meter.point(broker.name, spec, figures);
  return { ...point, ...(ratePerS > 0 && { rate: ratePerS }), verified: handled.size, faults: [...faults] };
}
