/** `npm run bench -- zones`: what callers wait for when an app's three replicas are in three zones. */
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { present } from '../peers/contestant.ts';
import { startRabbitMq } from '../peers/queues/rabbitmq.ts';
import { EtcdCluster } from '../peers/stores/etcd-cluster.ts';
import { Arguments } from '../support/arguments.ts';
import { freePorts } from '../../bin/bench/free-ports.ts';
import { METHOD_OPTIONS, METHOD_USAGE, SteadyState } from '../support/method/steady-state.ts';
import { median } from '../support/report/medians.ts';
import { fixed, grouped, spread, table } from '../support/report/report.ts';
import { scratchDirectory } from '../support/scratch-directory.ts';
import { until } from '../support/until.ts';
import type { Calls, ZoneOperation } from './app.ts';
import { enterNamespace, makeZones, measureTripMs } from './network.ts';
import { ChildProgram } from '../support/child-program.ts';

const USAGE = `
npm run bench -- zones [options]

  --trip-ms=1              added to a round trip between two nodes
  --sync-ms=1              added to each sync
  --ops=job,put            also get, a linearizable read
  --callers=all            leader: only the replica next to the leader makes calls, and latencies are in round trips
  --rates=200              calls a second of all replicas together; they arrive at random
  --beside=rabbitmq,etcd   RabbitMQ takes part with jobs, and etcd with puts and gets
${METHOD_USAGE}
  --data=DIR               where all data goes

Each replica of the app makes calls and has a worker. It embeds its node of Cordwood, and reaches the node of another
system in its own zone without delay. A job is timed from its push to its handler, on whichever replica that runs.

To measure pipelining between distant regions, where a call needs at least one round trip:

  npm run bench -- zones --callers=leader --ops=put,get --trip-ms=70 --sync-ms=0 --rates=500 --beside=etcd

One process then makes all calls, so it reaches etcd through node:http2, which needs less CPU time than grpc-js.
If "sent a second" is clearly below the rate, the caller was short of CPU time, and the row does not measure the network.

It needs Linux, iproute2 and a C compiler, and runs in a network namespace of its own. The others take part if they are
installed (Debian: rabbitmq-server, etcd-server; npm ci --prefix bench/peers). RABBITMQ_SERVER names another build.
`;

const args = new Arguments(USAGE, {
  'trip-ms': '1',
  'sync-ms': '1',
  ops: 'job,put',
  callers: 'all',
  rates: '200',
  beside: 'rabbitmq,etcd',
  ...METHOD_OPTIONS,
  data: '',
});
const ZONES = 3;
const OPERATIONS: readonly ZoneOperation[] = ['job', 'put', 'get'];
const HEAT_RATE = 1000;
const RESUME_TRIPS = 20;
const LEADER_TIMEOUT_MS = 30_000;
const DRAIN_TIMEOUT_MS = 60_000;
const APP = fileURLToPath(new URL('app.js', import.meta.url));

type App = ChildProgram<Calls>;

interface Contender {
  readonly name: string;
  readonly op: ZoneOperation;
  readonly apps: readonly App[];
  /** Resolves to the replica in the leader's zone. RabbitMQ does not support this. */
  readonly leader?: () => Promise<App>;
}

interface Sample {
  /** Of all calls, sorted. */
  readonly latenciesMs: readonly number[];
  readonly sentPerS: number;
}

for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.once(signal, () => process.exit(130));
const starters: Readonly<Record<string, () => Promise<Contender[]>>> = {
  rabbitmq: startWithRabbitMq,
  etcd: startWithEtcd,
  none: () => Promise.resolve([]),
};
checkNames('beside', args.list('beside'), Object.keys(starters));
checkNames('ops', args.list('ops'), OPERATIONS);
checkNames('callers', [args.text('callers')], ['all', 'leader']);
const isAtLeader = args.text('callers') === 'leader';
if (isAtLeader && args.list('beside').includes('rabbitmq'))
  throw new RangeError('--callers=leader does not support RabbitMQ; add --beside=etcd or --beside=none');

const method = new SteadyState(args);
await enterNamespace();
const directory = scratchDirectory(args.text('data'));
const placement = makeZones(directory, args.number('trip-ms'), args.number('sync-ms'));
const tripMs = await measureTripMs();
const all = (await Promise.all([startEmbedded(), ...args.list('beside').map((name) => starters[name]!())]))
  .flat()
  .filter(({ op }) => args.list('ops').includes(op));
for (const { op, apps } of all) if (op === 'get') await apps[0]!.call('storeReadValue');
// At the measured rates, V8 would take minutes to compile the code.
for (const contender of all) await measure(contender, HEAT_RATE, args.number('heat'));
const rows: string[][] = [];
for (const op of args.list('ops'))
  for (const rate of args.numbers('rates', 1))
    rows.push(
      ...(await compare(
        all.filter((one) => one.op === op),
        rate,
      )),
    );
const head = [
  '',
  '',
  'a second',
  ...(isAtLeader ? ['sent a second', 'p50 round trips'] : ['p50 ms']),
  'p99',
  "Cordwood's p50 against it",
];
const report = `${table(head, rows, 2)}\n\nA round trip took ${tripMs.toFixed(2)} ms.\n${method.summary()}\n`;
// The exit ends all servers.
process.stdout.write(report, () => process.exit());

function checkNames(option: string, names: readonly string[], known: readonly string[]): void {
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined) throw new RangeError(`--${option} names ${unknown}, which is unknown`);
}

/** Returns a row for each contender. The first is Cordwood. */
async function compare(contenders: readonly Contender[], rate: number): Promise<string[][]> {
  const at =
    (share: number) =>
    ({ latenciesMs }: Sample): number =>
      latenciesMs[Math.floor(latenciesMs.length * share)]! / (isAtLeader ? tripMs : 1);
  const turns = await method.compare({
    load: `${contenders[0]!.op}, ${rate}/s`,
    systems: contenders,
    // TCP shrinks its congestion window while another system is measured, and needs several round trips to reopen it.
    resume: (contender) => measure(contender, rate, (RESUME_TRIPS * tripMs) / 1000),
    measure: (contender, seconds) => measure(contender, rate, seconds),
    speedOf: (sample) => 1 / at(0.5)(sample),
  });
  const figures = (contender: Contender, share: number): number[] => turns.get(contender)!.map(at(share));
  return contenders.map((one) => [
    one.op,
    one.name,
    grouped(rate),
    ...(isAtLeader ? [grouped(median(turns.get(one)!.map(({ sentPerS }) => sentPerS)))] : []),
    ...[0.5, 0.99].map((share) => spread(figures(one, share), fixed(2))),
    (median(figures(contenders[0]!, 0.5)) / median(figures(one, 0.5))).toFixed(2),
  ]);
}

async function measure(
  { name, op, apps, leader }: Contender,
  rate: number,
  seconds: number,
): Promise<Sample> {
  const callers = isAtLeader ? [await leader!()] : apps;
  const beganMs = performance.now();
  const counts = await Promise.all(
    callers.map((app) => app.call('load', op, rate / callers.length, seconds)),
  );
  const count = counts.reduce((sum, one) => sum + one);
  const sentPerS = (1000 * count) / (performance.now() - beganMs);
  let latenciesMs: number[] = [];
  const isComplete = async (): Promise<true | undefined> => {
    for (const app of apps) latenciesMs = latenciesMs.concat(await app.call('takeLatencies'));
    return latenciesMs.length === count || undefined;
  };
  await until(isComplete, DRAIN_TIMEOUT_MS, `${name} has lost or repeated a ${op}`);
  if (isAtLeader && (await leader!()) !== callers[0])
    process.stderr.write(`The leader of ${name} changed during a window (${op}, ${rate}/s).\n`);
  return { latenciesMs: latenciesMs.sort((a, b) => a - b), sentPerS };
}

async function startEmbedded(): Promise<Contender[]> {
  const ports = await freePorts(ZONES);
  const cluster = ports.map((port) => `${placement.peerHost}:${port}`);
  // The log syncs as part of its writes, which the launcher of the other systems would not delay.
  const slowDisk = new URL(`../support/slow-disk.js?ms=${args.number('sync-ms')}`, import.meta.url);
  const embed = (app: App, zone: number): Promise<void> => {
    const dataDir = path.join(directory, `cordwood-${zone}`);
    return app.call('embed', { id: zone + 1, cluster, peerListen: `127.0.0.1:${ports[zone]}`, dataDir });
  };
  const apps = await startApps(embed, ['--import', slowDisk.href]);
  const leading = async (): Promise<App | undefined> => {
    for (const app of apps) if (await app.call('isLeader')) return app;
    return undefined;
  };
  const leader = (): Promise<App> => until(leading, LEADER_TIMEOUT_MS, 'Cordwood has no leader');
  return OPERATIONS.map((op) => ({ name: 'Cordwood', op, apps, leader }));
}

async function startWithRabbitMq(): Promise<Contender[]> {
  const broker = present(await startRabbitMq(path.join(directory, 'rabbitmq'), placement));
  if (broker === null) return [];
  const apps = await startApps((app, zone) => app.call('useRabbitMq', broker.ports[zone]!));
  return [{ name: 'RabbitMQ', op: 'job', apps }];
}

async function startWithEtcd(): Promise<Contender[]> {
  const cluster = present(await EtcdCluster.start(path.join(directory, 'etcd'), [], placement));
  if (cluster === null) return [];
  await cluster.leader();
  const apps = await startApps((app, zone) =>
    app.call('useEtcd', cluster.addresses[zone]!, isAtLeader ? 'http2' : 'grpc-js'),
  );
  const leader = async (): Promise<App> => apps[cluster.members.indexOf(await cluster.leader())]!;
  return (['put', 'get'] as const).map((op) => ({ name: 'etcd', op, apps, leader }));
}

async function startApps(
  prepare: (app: App, zone: number) => Promise<void>,
  execArgv: string[] = [],
): Promise<App[]> {
  const apps = Array.from({ length: ZONES }, (): App => new ChildProgram(APP, { execArgv }));
  for (const app of apps) void app.exited.then(() => process.exit(1));
  await Promise.all(apps.map(prepare));
  return apps;
}
