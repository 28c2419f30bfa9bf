/**
 * `npm run bench -- peers`: compares Cordwood with other systems that store pushed values durably, in one run. All systems
 * are up, and each point is measured on one after the other, round by round. A system that is not installed is skipped,
 * with a line that says so.
 */
import path from 'node:path';
import { startFloor } from './floor/floor.ts';
import { startAntietcd } from './peers/stores/antietcd.ts';
import { type Absent, type Contestant, present } from './peers/contestant.ts';
import { startEtcd } from './peers/stores/etcd.ts';
import { startIoredis } from './peers/stores/ioredis.ts';
import { startRedis } from './peers/stores/redis.ts';
import { startZookeeper } from './peers/stores/zookeeper.ts';
import { Arguments } from './support/arguments.ts';
import { Cluster } from './support/cluster.ts';
import { DiskCounters } from './support/probes/disk-counters.ts';
import type { Operation } from './support/load/load-job.ts';
import { Loaders } from './support/load/loaders.ts';
import { measure, type Point, type PointSpec } from './support/load/measure.ts';
import { medians } from './support/report/medians.ts';
import { METHOD_OPTIONS, METHOD_USAGE, SteadyState } from './support/method/steady-state.ts';
import { POINT_SPEED } from './support/method/point-speed.ts';
import { ratioTable, throughputTable } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';

const USAGE = `
npm run bench -- peers [options]

  --peers=etcd,redis,redis+wait,zookeeper,floor   who takes part beside Cordwood; only when named:
                       ioredis (Redis or Valkey through ioredis with auto-pipelining; push, mixed and top),
                       ioredis+wait (the same with two replicas, and WAIT 1 after each pipeline),
                       ioredis+wait+tls (the same with TLS and a password),
                       cordwood+tls (Cordwood with TLS on all connections, and a token; the ratios refer to it),
                       antietcd, antietcd+interval (npm ci --prefix bench/peers)
  --loads=1x1,256x1,256x16,256x256,1000x1,10000x1   calls under way x connections
  --ops=push           push; many (Cordwood's pushes are handed over together);
                       top (etcd: linearizable get; Redis: LINDEX);
                       beside etcd alone: put, get;
                       beside ioredis, cordwood+tls and floor alone: mixed (pushes and pops in turn)
  --values=64          bytes of a value
${METHOD_USAGE}
  --warm=1             seconds of load before each window
  --log-ahead=512      MiB of room that Cordwood's nodes make ready ahead of their logs; 0: their default
  --plain-client       runs the clients of Cordwood, ioredis and the floor with the default memory settings of Node
  --data=DIR           where all data goes
  --json               a line of JSON for each point in place of the tables
`;

const args = new Arguments(USAGE, {
  peers: 'etcd,redis,redis+wait,zookeeper,floor',
  loads: '1x1,256x1,256x16,256x256,1000x1,10000x1',
  ops: 'push',
  values: '64',
  ...METHOD_OPTIONS,
  warm: '1',
  'log-ahead': '512',
  'plain-client': '',
  data: '',
  json: '',
});
const OURS = 'cordwood';
const OURS_SECURED = 'cordwood+tls';

const method = new SteadyState(args);
const directory = scratchDirectory(args.text('data'));
const disk = new DiskCounters(directory);
const specs: PointSpec[] = args.list('ops').flatMap((operation) =>
  args.numbers('values', 12).flatMap((valueBytes) =>
    args.list('loads').map((load) => {
      const [outstanding, connections] = load.split('x').map(Number);
      return {
        operation: operation as Operation,
        outstanding: outstanding ?? 1,
        connections: connections ?? 1,
        valueBytes,
        ratePerS: 0,
        warmS: args.number('warm'),
        measureS: method.seconds,
      };
    }),
  ),
);
const contestants: Contestant[] = [];
const points: Point[] = [];
try {
  for (const name of args.list('peers')) {
    const contestant = present(await invite(name));
    if (contestant !== null) contestants.push(contestant);
  }
  contestants.push(await ours(OURS));
  for (const spec of specs)
    await method.compare({
      load: `${spec.operation}, ${spec.outstanding} outstanding on ${spec.connections}`,
      systems: contestants,
      ...POINT_SPEED,
      async measure(contestant, measureS) {
        // The loads for the other systems always send everything together that is ready.
        const operation =
          spec.operation === 'many' && !contestant.name.startsWith(OURS) ? 'push' : spec.operation;
        await disk.settled();
        const found = await contestant.measure({ ...spec, operation, measureS });
        for (const fault of found?.faults ?? []) {
          process.stderr.write(`${contestant.name}: ${fault}\n`);
          process.exitCode = 1;
        }
        return found && { ...found, op: spec.operation };
      },
      onSample(point: Point) {
        points.push(point);
        if (args.flag('json')) process.stdout.write(`${JSON.stringify(point)}\n`);
      },
    });
} finally {
  await Promise.all(contestants.map((contestant) => contestant.stop()));
}
if (!args.flag('json')) {
  const shown = medians(points);
  const terms = contestants.map(({ name, terms }) => `${name}: ${terms}`).join('\n');
  const ratios = ratioTable(points, args.list('peers').includes(OURS_SECURED) ? OURS_SECURED : OURS);
  process.stdout.write(`${throughputTable(shown)}\n\n${ratios}\n\n${terms}\n\n${method.summary()}\n`);
}

function invite(name: string): Promise<Contestant | Absent> {
  switch (name) {
    case 'etcd':
      return startEtcd(path.join(directory, 'etcd'), disk);
    case 'redis':
      return startRedis(directory, disk, false);
    case 'redis+wait':
      return startRedis(directory, disk, true);
    case 'ioredis':
    case 'ioredis+wait':
      return startIoredis(path.join(directory, name), args.flag('plain-client'), name === 'ioredis+wait');
    case 'ioredis+wait+tls':
      return startIoredis(path.join(directory, name), args.flag('plain-client'), true, true);
    case OURS_SECURED:
      return ours(name);
    case 'zookeeper':
      return startZookeeper(path.join(directory, 'zookeeper'), disk);
    case 'antietcd':
      return startAntietcd(path.join(directory, name), disk, false);
    case 'antietcd+interval':
      return startAntietcd(path.join(directory, name), disk, true);
    case 'floor':
      return startFloor(path.join(directory, name), disk, args.flag('plain-client'));
    default:
      return Promise.resolve({ name, why: 'nobody here knows it' });
  }
}

async function ours(name: string): Promise<Contestant> {
  const isSecured = name === OURS_SECURED;
  const cluster = await Cluster.start({
    nodes: 3,
    directory: path.join(directory, name),
    isSecured,
    logAheadMb: args.number('log-ahead'),
  });
  const loaders = new Loaders(1, [], args.flag('plain-client'));
  let turn = 0;
  return {
    name,
    terms: isSecured
      ? 'the same as cordwood, with TLS between all processes, and a token'
      : '3 nodes, fsync on two before each acknowledgement, its own client library, each push exactly once',
    measure: async (spec) => ({
      ...(await measure(cluster, loaders, disk, `peers-${turn++}`, spec)),
      peer: name,
    }),
    stop: async () => {
      await loaders.end();
      await cluster.stop();
    },
  };
}
