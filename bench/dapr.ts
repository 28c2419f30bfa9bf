/**
 * `npm run bench -- dapr`: how many values a Dapr state store sets and gets each second, compared with a Redis that syncs
 * its log. Both get the requests of a sidecar, but without one: Cordwood gets gRPC on a Unix socket, and Redis its own
 * commands.
 */
import { credentials, Metadata, Client as GrpcClient, type MethodDefinition } from '@grpc/grpc-js';
import { existsSync } from 'node:fs';
import path from 'node:path';
import { loadGrpc } from '../lib/dapr/grpc.ts';
import { present } from './peers/contestant.ts';
import { PeerProcess } from './peers/peer-process.ts';
import { startRedisState, type StateSystem } from './peers/stores/redis-state.ts';
import { Arguments } from './support/arguments.ts';
import { Cluster } from './support/cluster.ts';
import { median } from './support/report/medians.ts';
import { grouped, hardware } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';
import { until } from './support/until.ts';

const USAGE = `
npm run bench -- dapr [options]

  --calls=1,64         calls under way at a time
  --value=100          bytes of a value
  --keys=10000         number of keys
  --secs=3             seconds for each figure
  --rounds=3           turns; the table shows medians
  --log-ahead=512      MiB of room that the nodes make ready ahead of their logs
  --data=DIR           where all data goes
`;

const args = new Arguments(USAGE, {
  calls: '1,64',
  value: '100',
  keys: '10000',
  secs: '3',
  rounds: '3',
  'log-ahead': '512',
  data: '',
});
const COMMAND = path.resolve(import.meta.dirname, '../bin/cordwood.js');
const directory = scratchDirectory(args.text('data'));
const systems: StateSystem[] = [];
const figures = new Map<string, { readonly set: number[]; readonly get: number[] }>();
try {
  systems.push(await ours());
  const redis = present(await startRedisState(path.join(directory, 'redis')));
  if (redis !== null) systems.push(redis);
  const value = 'x'.repeat(args.number('value'));
  for (let round = 0; round <= args.number('rounds', 1); round++) {
    for (const calls of args.numbers('calls', 1)) {
      for (const system of systems) {
        const set = await rate(calls, (key) => system.set(key, value));
        const get = await rate(calls, (key) => system.get(key));
        // The first round is only a warm-up.
        if (round === 0) continue;
        const row = `| ${system.name} | ${calls} |`;
        const own = figures.get(row) ?? { set: [], get: [] };
        figures.set(row, own);
        own.set.push(set);
        own.get.push(get);
      }
    }
  }
  process.stdout.write(
    `${hardware()}\n\n| state store | calls at a time | set/s | get/s |\n|---|---|---|---|\n`,
  );
  for (const [row, { set, get }] of figures)
    process.stdout.write(`${row} ${grouped(median(set))} | ${grouped(median(get))} |\n`);
} finally {
  for (const system of systems) await system.stop();
}

async function ours(): Promise<StateSystem> {
  const cluster = await Cluster.start({
    nodes: 3,
    directory: path.join(directory, 'cordwood'),
    logAheadMb: args.number('log-ahead'),
  });
  // Not under `--data`, whose path may be too long for a socket.
  const socket = path.join(scratchDirectory(''), 'cordwood.sock');
  const component = new PeerProcess(
    process.execPath,
    [COMMAND, 'dapr', '--addr', cluster.addresses.join(','), '--socket', socket],
    directory,
  );
  await until(() => Promise.resolve(existsSync(socket) || undefined), 20_000, 'the component does not start');
  const { services } = await loadGrpc();
  const client = new GrpcClient(`unix:${socket}`, credentials.createInsecure());
  const metadata = new Metadata();
  metadata.set('x-component-instance', 'bench');
  const call = (method: string, request: object): Promise<unknown> => {
    const {
      path: name,
      requestSerialize,
      responseDeserialize,
    } = services.StateStore[method] as MethodDefinition<object, object>;
    return new Promise((resolve, reject) => {
      const callback = (error: Error | null, answer?: object): void => {
        if (error === null) resolve(answer);
        else reject(error);
      };
      client.makeUnaryRequest(name, requestSerialize, responseDeserialize, request, metadata, callback);
    });
  };
  return {
    name: 'Cordwood, three nodes',
    set: (key, value) => call('Set', { key, value: Buffer.from(value) }),
    get: (key) => call('Get', { key }),
    stop: async () => {
      client.close();
      await component.kill();
      await cluster.stop();
    },
  };
}

/** Measures calls per second, with a random key for each. */
async function rate(atATime: number, call: (key: string) => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  const endMs = startMs + args.number('secs', 0.01) * 1000;
  const keys = args.number('keys', 1);
  let calls = 0;
  const repeat = async (): Promise<void> => {
    for (; performance.now() < endMs; calls++) await call(`app||${Math.floor(Math.random() * keys)}`);
  };
  await Promise.all(Array.from({ length: atATime }, repeat));
  return (calls / (performance.now() - startMs)) * 1000;
}
