/** `npm run bench -- web`: an ordinary web app on three embedded nodes, beside the same app on one default Redis. */
import path from 'node:path';
import { NOT_INSTALLED, npmPeer } from './peers/npm-peer.ts';
import { installed, ON_ONE_HOST, PeerProcess } from './peers/peer-process.ts';
import { Arguments } from './support/arguments.ts';
import { freePorts } from '../bin/bench/free-ports.ts';
import { LOOP_SPEED } from './support/method/closed-loop.ts';
import { METHOD_OPTIONS, METHOD_USAGE, SteadyState } from './support/method/steady-state.ts';
import { comparisonTable, fixed } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';
import { compareBroadcasts } from './web/broadcasts.ts';
import type { Location, Wiring } from './web/replica.ts';
import { WebApp, type WebSample } from './web/web-app.ts';
import { enterNamespace, makeZones, measureTripMs } from './zones/network.ts';

const WIRINGS: readonly Wiring[] = [
  'redis',
  'default',
  'recommended',
  'stale-sessions',
  'bare-read',
  'memory',
];
const USAGE = `
npm run bench -- web [options]

  --parts=requests,broadcasts
  --wirings=${WIRINGS.join()}
                         the stores of the requests; "memory" is unshared, and shows the upper limit;
                         "bare-read" adds only the messages of a linearizable read to it, always without a delay
  --conc=48,1            requests in flight
  --trip-ms=0            added to each round trip between two nodes, and between a replica and Redis. This needs
                         what \`zones\` needs, and applies to the requests only
${METHOD_USAGE}
  --warm=1               seconds of load before each window of requests
  --profile=DIR          CPU profiles of the replicas
  --data=DIR             where the data goes
`;

const args = new Arguments(USAGE, {
  parts: 'requests,broadcasts',
  wirings: WIRINGS.join(),
  conc: '48,1',
  'trip-ms': '0',
  ...METHOD_OPTIONS,
  warm: '1',
  profile: '',
  data: '',
});
const method = new SteadyState(args);
const tripMs = args.number('trip-ms');
const parts = chosen('parts', ['requests', 'broadcasts']);
const wirings = chosen('wirings', WIRINGS);
if (tripMs > 0 && parts.includes('broadcasts')) {
  process.stderr.write('--trip-ms needs --parts=requests\n');
  process.exit(2);
}
if (tripMs > 0) await enterNamespace();
const directory = scratchDirectory(args.text('data'));
const { peerHost } = tripMs > 0 ? makeZones(directory, tripMs, 0) : ON_ONE_HOST;

const redis = wirings.includes('redis') ? await startRedis() : undefined;
try {
  if (parts.includes('requests')) process.stdout.write(`${await compareRequests()}\n\n`);
  if (parts.includes('broadcasts')) {
    const broadcasts = await compareBroadcasts({
      wirings,
      redisUrl: redis?.url,
      directory,
      method,
      profile: args.text('profile'),
    });
    process.stdout.write(`${broadcasts}\n\n`);
  }
  if (tripMs > 0) process.stdout.write(`A round trip took ${(await measureTripMs()).toFixed(2)} ms.\n`);
} finally {
  await redis?.server.kill();
}
// The exit also ends the process that delays packets.
process.stdout.write(`${method.summary()}\n`, () => process.exit());

function chosen<Name extends string>(option: 'parts' | 'wirings', known: readonly Name[]): Name[] {
  const names = args.list(option) as Name[];
  if (names.every((name) => known.includes(name))) return names;
  process.stderr.write(`--${option} takes any of ${known.join()}\n`);
  process.exit(2);
}

async function startRedis(): Promise<{ server: PeerProcess; url: string } | undefined> {
  const program = installed('redis-server');
  if (program === null || npmPeer('connect-redis') === null) {
    const reason = program === null ? 'redis-server is not installed' : `its clients are ${NOT_INSTALLED}`;
    process.stdout.write(`Redis is skipped: ${reason}\n`);
    return undefined;
  }
  const [port] = (await freePorts(1)) as [number];
  // Delayed packets arrive from another loopback address, which protected mode would refuse.
  const flags = [
    '--port',
    String(port),
    '--bind',
    '127.0.0.1',
    ...(tripMs > 0 ? ['--protected-mode', 'no'] : []),
  ];
  const server = new PeerProcess(program, flags, directory);
  await server.listens(port);
  return { server, url: `redis://${peerHost}:${port}` };
}

async function compareRequests(): Promise<string> {
  const profile = args.text('profile');
  const apps: WebApp[] = [];
  try {
    for (const wiring of wirings) {
      if (wiring === 'redis' && redis === undefined) continue;
      const flags = profile === '' ? [] : ['--cpu-prof', `--cpu-prof-dir=${path.join(profile, wiring)}`];
      const app = new WebApp(
        wiring,
        await locationsOf(wiring),
        flags,
        wiring === 'redis' ? [redis!.server.pid] : [],
      );
      apps.push(app);
      await app.logIn();
    }
    const tables: string[] = [];
    for (const concurrency of args.numbers('conc', 1)) {
      const samples = await method.compare<WebApp, WebSample>({
        load: `${concurrency} in flight`,
        systems: apps,
        resume: (app) => app.load(concurrency, args.number('warm')),
        measure: (app, seconds) => app.load(concurrency, seconds),
        ...LOOP_SPEED,
      });
      tables.push(
        comparisonTable(samples, [
          { title: `requests/s, ${concurrency} in flight`, of: ({ ratePerS }) => ratePerS },
          { title: 'p50 ms', of: ({ p50Ms }) => p50Ms, format: fixed(2) },
          { title: "servers' CPU µs", of: ({ cpuUs }) => cpuUs },
        ]),
      );
    }
    return tables.join('\n\n');
  } finally {
    await Promise.all(apps.map((app) => app.stop()));
  }
}

/** Returns where each of the three replicas keeps its data. */
async function locationsOf(wiring: Wiring): Promise<Location[]> {
  const ports = await freePorts(3);
  const dataDir = path.join(directory, wiring);
  if (wiring === 'redis') return ports.map(() => ({ url: redis!.url }));
  if (wiring === 'bare-read')
    return ports.map((_, i) => ({ bare: { leaderPort: ports[0]!, isLeader: i === 0 } }));
  if (tripMs === 0) return ports.map(() => ({ node: { autopilot: true, voters: 3, dataDir } }));
  const cluster = ports.map((port) => `${peerHost}:${port}`);
  return ports.map((port, i) => ({
    node: { id: i + 1, cluster, peerListen: `127.0.0.1:${port}`, dataDir: `${dataDir}-${i + 1}` },
  }));
}
