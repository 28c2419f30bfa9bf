/** `npm run bench -- zones`: what callers wait for when an app's three replicas are in three zones. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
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
import type { Calls } from './app.ts';
import { enterNamespace, makeZones, measureTripMs } from './network.ts';

const USAGE = `
npm run bench -- zones [options]

  --trip-ms=1              added to a round trip between two nodes
  --sync-ms=1              added to each sync
  --rates=200              calls a second of all replicas together; they arrive at random
  --beside=rabbitmq,etcd   RabbitMQ takes part with jobs, and etcd with puts
${METHOD_USAGE}
  --data=DIR               where all data goes

Each replica of the app makes calls and has a worker. It embeds its node of Cordwood, and reaches the node of another
system in its own zone without delay. A job is timed from its push to its handler, on whichever replica that runs.

It needs Linux, iproute2 and a C compiler, and runs in a network namespace of its own. The others take part if they are
installed (Debian: rabbitmq-server, etcd-server; npm ci --prefix bench/peers). RABBITMQ_SERVER names another build.
`;

const args = new Arguments(USAGE, {
  'trip-ms': '1',
  'sync-ms': '1',
  rates: '200',
  beside: 'rabbitmq,etcd',
  ...METHOD_OPTIONS,
  data: '',
});
const ZONES = 3;
const HEAT_RATE = 1000;
const DRAIN_TIMEOUT_MS = 60_000;
const APP = fileURLToPath(new URL('app.js', import.meta.url));

interface Contender {
  readonly name: string;
  readonly op: 'job' | 'put';
  readonly apps: readonly ChildProcess[];
}

for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.once(signal, () => process.exit(130));
const starters: Readonly<Record<string, () => Promise<Contender[]>>> = {
  rabbitmq: startWithRabbitMq,
  etcd: startWithEtcd,
  none: () => Promise.resolve([]),
};
const unknown = args.list('beside').find((name) => !Object.hasOwn(starters, name));
if (unknown !== undefined) throw new RangeError(`--beside names ${unknown}, which is unknown`);

const method = new SteadyState(args);
await enterNamespace();
const directory = scratchDirectory(args.text('data'));
const placement = makeZones(directory, args.number('trip-ms'), args.number('sync-ms'));
const tripMs = await measureTripMs();
const all = (
  await Promise.all([startEmbedded(), ...args.list('beside').map((name) => starters[name]!())])
).flat();
// At the measured rates, V8 would take minutes to compile the code.
for (const contender of all) await measure(contender, HEAT_RATE, args.number('heat'));
const rows: string[][] = [];
for (const op of ['job', 'put'])
  for (const rate of args.numbers('rates', 1))
    rows.push(
      ...(await compare(
        all.filter((one) => one.op === op),
        rate,
      )),
    );
const head = ['', '', 'a second', 'p50 ms', 'p99', "Cordwood's p50 against it"];
const report = `${table(head, rows, 2)}\n\nA round trip took ${tripMs.toFixed(2)} ms.\n${method.summary()}\n`;
// The exit ends all servers.
process.stdout.write(report, () => process.exit());

/** Returns a row for each contender. The first is Cordwood. */
async function compare(contenders: readonly Contender[], rate: number): Promise<string[][]> {
  const at =
    (share: number) =>
    (sorted: number[]): number =>
      sorted[Math.floor(sorted.length * share)]!;
  const turns = await method.compare({
    load: `${contenders[0]!.op}, ${rate}/s`,
    systems: contenders,
    measure: (contender, seconds) => measure(contender, rate, seconds),
    speedOf: (sorted) => 1 / at(0.5)(sorted),
  });
  const figures = (contender: Contender, share: number): number[] => turns.get(contender)!.map(at(share));
  return contenders.map((one) => [
    one.op,
    one.name,
    grouped(rate),
    ...[0.5, 0.99].map((share) => spread(figures(one, share), fixed(2))),
    (median(figures(contenders[0]!, 0.5)) / median(figures(one, 0.5))).toFixed(2),
  ]);
}

/** Resolves to the latencies of all calls, sorted. */
async function measure({ name, op, apps }: Contender, rate: number, seconds: number): Promise<number[]> {
  const counts = await Promise.all(apps.map((app) => call(app, 'load', op, rate / ZONES, seconds)));
  const count = counts.reduce((sum, one) => sum + one);
  let latenciesMs: number[] = [];
  const isComplete = async (): Promise<true | undefined> => {
    for (const app of apps) latenciesMs = latenciesMs.concat(await call(app, 'takeLatencies'));
    return latenciesMs.length === count || undefined;
  };
  await until(isComplete, DRAIN_TIMEOUT_MS, `${name} has lost or repeated a ${op}`);
  return latenciesMs.sort((a, b) => a - b);
}

async function startEmbedded(): Promise<Contender[]> {
  const ports = await freePorts(ZONES);
  const cluster = ports.map((port) => `${placement.peerHost}:${port}`);
  // The log syncs as part of its writes, which the launcher of the other systems would not delay.
  const slowDisk = new URL(`../support/slow-disk.js?ms=${args.number('sync-ms')}`, import.meta.url);
  const embed = (app: ChildProcess, zone: number): Promise<void> => {
    const dataDir = path.join(directory, `cordwood-${zone}`);
    return call(app, 'embed', { id: zone + 1, cluster, peerListen: `127.0.0.1:${ports[zone]}`, dataDir });
  };
  const apps = await startApps(embed, ['--import', slowDisk.href]);
  return (['job', 'put'] as const).map((op) => ({ name: 'Cordwood', op, apps }));
}

async function startWithRabbitMq(): Promise<Contender[]> {
  const broker = present(await startRabbitMq(path.join(directory, 'rabbitmq'), placement));
  if (broker === null) return [];
  const apps = await startApps((app, zone) => call(app, 'useRabbitMq', broker.ports[zone]!));
  return [{ name: 'RabbitMQ', op: 'job', apps }];
}

async function startWithEtcd(): Promise<Contender[]> {
  const cluster = present(await EtcdCluster.start(path.join(directory, 'etcd'), [], placement));
  if (cluster === null) return [];
  await cluster.leader();
  const apps = await startApps((app, zone) => call(app, 'useEtcd', cluster.addresses[zone]!));
  return [{ name: 'etcd', op: 'put', apps }];
}

async function startApps(
  prepare: (app: ChildProcess, zone: number) => Promise<void>,
  execArgv: string[] = [],
): Promise<ChildProcess[]> {
  const apps = Array.from({ length: ZONES }, () =>
    fork(APP, { execArgv }).once('exit', () => process.exit(1)),
  );
  // They must be gone before their directory is removed.
  process.prependOnceListener('exit', () => {
    for (const app of apps) app.kill('SIGKILL');
  });
  await Promise.all(apps.map(prepare));
  return apps;
}

async function call<Name extends keyof Calls>(
  app: ChildProcess,
  name: Name,
  ...given: Parameters<Calls[Name]>
): Promise<Awaited<ReturnType<Calls[Name]>>> {
  app.send({ name, args: given });
  const [{ result }] = (await once(app, 'message')) as [{ result: Awaited<ReturnType<Calls[Name]>> }];
  return result;
}
