/** `npm run bench -- resp`: pushes of `redis-benchmark`, beside the binary protocol and a Redis that syncs its log. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { Client } from '../lib/client/index.ts';
import { installed, PeerProcess } from './peers/peer-process.ts';
import { Arguments } from './support/arguments.ts';
import { Cluster } from './support/cluster.ts';
import { DiskCounters } from './support/probes/disk-counters.ts';
import { freePorts } from '../bin/bench/free-ports.ts';
import { Loaders } from './support/load/loaders.ts';
import { heat, measure } from './support/load/measure.ts';
import { median } from './support/report/medians.ts';
import { hardware, table } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';

const USAGE = `
npm run bench -- resp [options]

  --loads=1x1,1x256,16x64,4x1000   connections x pipelined commands of each
  --secs=2               about how long each figure is measured
  --rounds=5             turns; the table shows medians
  --nodes=3              nodes of the cluster
  --profile=DIR          CPU profiles of the nodes
  --log-ahead=512        MiB that the nodes preallocate for their logs
  --data=DIR             where the data goes
`;

const args = new Arguments(USAGE, {
  loads: '1x1,1x256,16x64,4x1000',
  secs: '2',
  rounds: '5',
  nodes: '3',
  profile: '',
  'log-ahead': '512',
  data: '',
});
const VALUE_BYTES = 64;

const [benchmark, redisServer] = [installed('redis-benchmark'), installed('redis-server')];
if (benchmark === null || redisServer === null)
  throw new Error('install redis-server and redis-benchmark first');
const directory = scratchDirectory(args.text('data'));
const disk = new DiskCounters(directory);
const profileDirectory = args.text('profile') || undefined;
await using cluster = await Cluster.start({
  nodes: args.number('nodes', 1),
  directory,
  logAheadMb: args.number('log-ahead'),
  profileDirectory,
});
await using loaders = new Loaders(1, []);
await using client = await Client.connect({ addresses: cluster.addresses });
const [redisPort] = (await freePorts(1)) as [number];
const synced = ['--save', '', '--appendonly', 'yes', '--appendfsync', 'always'];
const redis = new PeerProcess(
  redisServer,
  ['--port', String(redisPort), '--bind', '127.0.0.1', '--dir', directory, ...synced],
  directory,
);
try {
  await redis.listens(redisPort);
  await heat(cluster, loaders, 3);
  const rows: string[][] = [];
  for (const load of args.list('loads')) rows.push([load, ...(await compare(load))]);
  const heads = ['load', 'binary', 'RESP', 'Redis', 'RESP/binary', 'RESP/Redis'];
  process.stdout.write(`${table(heads, rows)}\n\n${hardware()}\n`);
} finally {
  await redis.kill();
}

async function compare(load: string): Promise<string[]> {
  const [connections, pipelined] = load.split('x').map(Number) as [number, number];
  const outstanding = connections * pipelined;
  const measureS = args.number('secs');
  const spec = {
    operation: 'push',
    outstanding,
    connections,
    valueBytes: VALUE_BYTES,
    ratePerS: 0,
    warmS: 0.3,
    measureS,
  } as const;
  const figures: [number[], number[], number[]] = [[], [], []];
  // The first round only warms up.
  for (let round = 0; round <= args.number('rounds', 1); round++) {
    const own = (await measure(cluster, loaders, disk, 'bench', spec)).ops_per_s;
    const options = [
      '-c',
      connections,
      '-P',
      pipelined,
      '-n',
      Math.ceil(own * measureS),
      '-d',
      VALUE_BYTES,
    ].map(String);
    const resp = await pushesPerSecond((await cluster.leader()).address.split(':')[1]!, options);
    await client.drop('mylist');
    const ofRedis = await pushesPerSecond(String(redisPort), options);
    await promisify(execFile)(benchmark!, ['-p', String(redisPort), '-c', '1', '-n', '1', 'del', 'mylist']);
    if (round > 0) [own, resp, ofRedis].forEach((figure, i) => figures[i]!.push(figure));
  }
  const [own, resp, ofRedis] = figures.map(median) as [number, number, number];
  return [
    ...[own, resp, ofRedis].map((figure) => figure.toFixed(0)),
    (resp / own).toFixed(2),
    (resp / ofRedis).toFixed(2),
  ];
}

async function pushesPerSecond(port: string, options: readonly string[]): Promise<number> {
  const { stdout } = await promisify(execFile)(benchmark!, ['-p', port, '-t', 'lpush', '--csv', ...options]);
  return Number(/"LPUSH","([\d.]+)"/.exec(stdout)![1]);
}
