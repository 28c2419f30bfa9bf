/** `npm run bench -- web`: an ordinary web app on three embedded nodes, beside the same app on one default Redis. */
import path from 'node:path';
import { NOT_INSTALLED, npmPeer } from './peers/npm-peer.ts';
import { installed, PeerProcess } from './peers/peer-process.ts';
import { Arguments } from './support/arguments.ts';
import { freePorts } from '../bin/bench/free-ports.ts';
import { median } from './support/report/medians.ts';
import { grouped, hardware, table } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';
import { compareBroadcasts } from './web/broadcasts.ts';
import type { Wiring } from './web/replica.ts';
import { type LoadResult, WebApp } from './web/web-app.ts';

const WIRINGS: readonly Wiring[] = ['redis', 'default', 'recommended', 'stale-sessions', 'memory'];
const USAGE = `
npm run bench -- web [options]

  --parts=requests,broadcasts
  --wirings=${WIRINGS.join()}
                         the stores of the requests; "memory" is unshared, and shows the upper limit
  --secs=0.7             how long each figure is measured
  --rounds=5             interleaved rounds; the tables show medians, and ratios to Redis
  --heat=10              seconds of warm-up for each wiring
  --profile=DIR          CPU profiles of the replicas
  --data=DIR             where the data goes
`;

const args = new Arguments(USAGE, {
  parts: 'requests,broadcasts',
  wirings: WIRINGS.join(),
  secs: '0.7',
  rounds: '5',
  heat: '10',
  profile: '',
  data: '',
});
const CONCURRENCY = 48;
const parts = chosen('parts', ['requests', 'broadcasts']);
const wirings = chosen('wirings', WIRINGS);
const directory = scratchDirectory(args.text('data'));

const redis = wirings.includes('redis') ? await startRedis() : undefined;
try {
  if (parts.includes('requests')) process.stdout.write(`${await compareRequests()}\n\n`);
  if (parts.includes('broadcasts')) {
    const broadcasts = await compareBroadcasts({
      wirings,
      redisUrl: redis?.url,
      directory,
      rounds: args.number('rounds', 1),
      seconds: args.number('secs'),
      // A broadcast runs far less code than a request.
      warmUpSeconds: args.number('heat') / 3,
      profile: args.text('profile'),
    });
    process.stdout.write(`${broadcasts}\n\n`);
  }
  process.stdout.write(`${hardware()}\n`);
} finally {
  await redis?.server.kill();
}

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
  const server = new PeerProcess(program, ['--port', String(port), '--bind', '127.0.0.1'], directory);
  await server.listens(port);
  return { server, url: `redis://127.0.0.1:${port}` };
}

async function compareRequests(): Promise<string> {
  const profile = args.text('profile');
  const apps: WebApp[] = [];
  try {
    for (const wiring of wirings) {
      const location = wiring === 'redis' ? redis?.url : path.join(directory, wiring);
      if (location === undefined) continue;
      const flags = profile === '' ? [] : ['--cpu-prof', `--cpu-prof-dir=${path.join(profile, wiring)}`];
      const app = new WebApp(wiring, location, flags);
      apps.push(app);
      await app.logIn();
      await app.load(16, args.number('heat'));
    }
    const rates = await measure(apps, CONCURRENCY, 'requestsPerS');
    const latencies = await measure(apps, 1, 'p50Ms');
    return table(
      ['wiring', `requests/s, ${CONCURRENCY} at once`, 'ratio', 'p50 ms, one at a time', 'ratio'],
      apps.map(({ wiring }) => [
        wiring,
        grouped(rates.get(wiring)!),
        ratioOf(rates, wiring),
        latencies.get(wiring)!.toFixed(2),
        ratioOf(latencies, wiring),
      ]),
    );
  } finally {
    await Promise.all(apps.map((app) => app.stop()));
  }
}

async function measure(
  apps: readonly WebApp[],
  concurrency: number,
  figure: keyof LoadResult,
): Promise<Map<string, number>> {
  const rounds = apps.map((): number[] => []);
  for (let round = 0; round < args.number('rounds', 1); round++)
    for (const [i, app] of apps.entries())
      rounds[i]!.push((await app.load(concurrency, args.number('secs')))[figure]);
  return new Map(apps.map(({ wiring }, i) => [wiring, median(rounds[i]!)]));
}

function ratioOf(figures: ReadonlyMap<string, number>, wiring: string): string {
  return figures.has('redis') ? (figures.get(wiring)! / figures.get('redis')!).toFixed(2) : '';
}
