/**
 * `npm run bench -- dapr`: how many values a Dapr state store sets and gets each second, compared with a Redis that syncs
 * its log. Both get the requests of a sidecar, but without one: Cordwood gets gRPC on a Unix socket, and Redis its own
 * commands.
 */
import { credentials, Metadata, Client as GrpcClient, type MethodDefinition } from '@grpc/grpc-js';
import { existsSync } from 'node:fs';
import path from 'node:path';
import { loadGrpc } from '../lib/extensions/dapr/grpc.ts';
import { present } from './peers/contestant.ts';
import { PeerProcess } from './peers/peer-process.ts';
import { startRedisState, type StateSystem } from './peers/stores/redis-state.ts';
import { Arguments } from './support/arguments.ts';
import { Cluster } from './support/cluster.ts';
import { closedLoop, LOOP_SPEED } from './support/method/closed-loop.ts';
import { METHOD_OPTIONS, METHOD_USAGE, SteadyState } from './support/method/steady-state.ts';
import { comparisonTable } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';
import { until } from './support/until.ts';

const USAGE = `
npm run bench -- dapr [options]

  --calls=1,64         calls under way at a time
  --value=100          bytes of a value
  --keys=10000         number of keys
${METHOD_USAGE}
  --log-ahead=512      MiB of room that the nodes make ready ahead of their logs
  --data=DIR           where all data goes
`;

const args = new Arguments(USAGE, {
  calls: '1,64',
  value: '100',
  keys: '10000',
  ...METHOD_OPTIONS,
  'log-ahead': '512',
  data: '',
});
const COMMAND = path.resolve(import.meta.dirname, '../bin/cordwood.js');
const directory = scratchDirectory(args.text('data'));
const systems: StateSystem[] = [];
const method = new SteadyState(args);
try {
  systems.push(await ours());
  const redis = present(await startRedisState(path.join(directory, 'redis')));
  if (redis !== null) systems.push(redis);
  const value = 'x'.repeat(args.number('value'));
  const keys = args.number('keys', 1);
  const randomKey = (): string => `app||${Math.floor(Math.random() * keys)}`;
  const operations = {
    set: (system: StateSystem) => system.set(randomKey(), value),
    get: (system: StateSystem) => system.get(randomKey()),
  };
  for (const calls of args.numbers('calls', 1))
    for (const [name, call] of Object.entries(operations)) {
      const load = `${name}/s, ${calls} at a time`;
      const samples = await method.compare({
        load,
        systems,
        measure: (system, seconds) => closedLoop(calls, seconds, () => call(system)),
        ...LOOP_SPEED,
      });
      process.stdout.write(`${comparisonTable(samples, [{ title: load, of: LOOP_SPEED.speedOf }])}\n\n`);
    }
  process.stdout.write(`${method.summary()}\n`);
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
