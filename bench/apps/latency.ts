/**
 * `npm run bench -- latency`: the tail of the latency of puts at a fixed rate, timed from when each was due. Cordwood runs
 * with snapshots and without, beside one Redis that syncs its log. All are up, and are measured in turn.
 */
import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import { type Absent, present } from '../peers/contestant.ts';
import { NOT_INSTALLED, npmPeer } from '../peers/npm-peer.ts';
import { NO_REDIS, startSyncedRedis } from '../peers/stores/redis-server.ts';
import { Arguments } from '../support/arguments.ts';
import { loadCheckout, nameOfCheckout } from '../support/checkout.ts';
import { Cluster } from '../support/cluster.ts';
import { DiskCounters } from '../support/probes/disk-counters.ts';
import { sumCpuMs, usageOf } from '../support/probes/process-usage.ts';
import { Histogram } from '../../bin/bench/histogram.ts';
import { METHOD_OPTIONS, SteadyState } from '../support/method/steady-state.ts';
import { fixed, grouped, spread, table } from '../support/report/report.ts';
import { scratchDirectory } from '../support/scratch-directory.ts';
import { until } from '../support/until.ts';
import { atRandom, paced } from './paced.ts';

const USAGE = `
npm run bench -- latency [options]

  --rate=10000         puts a second; several rates are separated by commas
  --random             they arrive at random, and are timed from the call; otherwise evenly, and from when they were due
  --keys=200000        keys that they go round; all are written once before
  --value=1000         bytes of a value
  --secs=45            seconds of a window; fewer than 5 make the run a smoke test
  --heat=10            minimum seconds of warm-up, which lasts until the latency stops falling; 0: none
  --rounds=5           interleaved rounds; fewer make the run a smoke test
  --systems=cordwood,no-snapshots,redis   who takes part; also the directory of a built checkout
  --data=DIR           where all data goes
  --json               a line of JSON for each turn, with the servers' CPU for a put, and the longest latency of each second

Large snapshots are rarer than windows, so the median of the windows can omit them. A second table therefore has the
percentiles of all windows together, and the number of windows in which the leader completed a snapshot.

Redis takes part if it is installed (Debian: redis-server), and its client: npm ci --prefix bench/peers
`;

const args = new Arguments(USAGE, {
  rate: '10000',
  random: '',
  keys: '200000',
  value: '1000',
  ...METHOD_OPTIONS,
  secs: '45',
  systems: 'cordwood,no-snapshots,redis',
  data: '',
  json: '',
});
const SHARES = [0.5, 0.99, 0.999, 1];
/** A prime, so that consecutive puts go to distant keys, and all keys have their turn. */
const STRIDE = 7919;
const FILL_AT_ONCE = 100;
const DRAIN_TIMEOUT_MS = 60_000;
/** More log than any run writes. */
const NEVER_MB = 1_000_000;

interface Store {
  readonly name: string;
  readonly pids: readonly number[];
  put(key: string, value: Buffer): Promise<unknown>;
  /** A number that changes with each snapshot. For Redis, it counts rewrites of the log, and is 0 before version 7. */
  lastSnapshot(): Promise<number>;
  stop(): Promise<void>;
}

/** The part of ioredis that is used. */
type Redis = new (
  port: number,
  host: string,
  options: object,
) => {
  set(key: string, value: Buffer): Promise<unknown>;
  info(section: string): Promise<string>;
  disconnect(): void;
};

const method = new SteadyState(args);
const directory = scratchDirectory(args.text('data'));
const disk = new DiskCounters(directory);
const rates = args.numbers('rate', 1);
const keys = args.number('keys', 1);
const value = Buffer.alloc(args.number('value'), 'x');
const starters: Readonly<Record<string, (name: string) => Promise<Store | Absent>>> = {
  cordwood: (name) => startCordwood(name, []),
  'no-snapshots': (name) => startCordwood(name, ['--snapshot-log-mb', String(NEVER_MB)]),
  redis: startRedis,
};
const stores: Store[] = [];
let puts = 0;
try {
  for (const name of args.list('systems')) {
    if (!(name in starters) && !existsSync(name))
      throw new RangeError(`--systems names ${name}, which is unknown`);
    const store = present(await (starters[name]?.(name) ?? startCordwood(nameOfCheckout(name), [], name)));
    if (store === null) continue;
    stores.push(store);
    for (let done = 0; done < keys; done += FILL_AT_ONCE)
      await Promise.all(Array.from({ length: FILL_AT_ONCE }, () => put(store)));
  }
  for (const rate of rates) await compare(rate);
} finally {
  for (const store of stores) await store.stop();
}
if (!args.flag('json')) process.stdout.write(`${method.summary()}\n`);

async function compare(rate: number): Promise<void> {
  const load = `${grouped(rate)} puts/s`;
  const turns = await method.compare({
    load,
    systems: stores,
    async measure(store, seconds) {
      await disk.settled();
      const before = { snapshot: await store.lastSnapshot(), puts, cpuMs: sumCpuMs(usageOf(store.pids)) };
      const { latencies, longestMs } = await measure(store, rate, seconds);
      const cpuUs = (1000 * (sumCpuMs(usageOf(store.pids)) - before.cpuMs)) / (puts - before.puts);
      const hasSnapshot = (await store.lastSnapshot()) !== before.snapshot;
      const figures = SHARES.map((share) => latencies.percentile(share));
      return { peer: store.name, rate, figures, cpuUs, longestMs, hasSnapshot, latencies };
    },
    speedOf: ({ figures }) => 1 / figures[0]!,
    onSample({ latencies: _, ...turn }) {
      if (args.flag('json')) process.stdout.write(`${JSON.stringify(turn)}\n`);
    },
  });
  if (args.flag('json')) return;
  const rows = [...turns].map(([{ name }, own]) => [
    name,
    ...SHARES.map((_, i) =>
      spread(
        own.map(({ figures }) => figures[i]!),
        fixed(2),
      ),
    ),
  ]);
  const totals = [...turns].map(([{ name }, own]) => {
    const all = new Histogram();
    for (const { latencies } of own) all.merge(latencies);
    const snapshots = own.filter(({ hasSnapshot }) => hasSnapshot).length;
    return [name, ...SHARES.map((share) => fixed(2)(all.percentile(share))), String(snapshots)];
  });
  const titles = ['p50 ms', 'p99', 'p99.9', 'longest'];
  process.stdout.write(`${table([load, ...titles], rows)}\n\n`);
  process.stdout.write(`${table(['all windows together', ...titles, 'with a snapshot'], totals)}\n\n`);
}

function put(store: Store): Promise<unknown> {
  return store.put(`key-${(puts++ * STRIDE) % keys}`, value);
}

async function measure(
  store: Store,
  rate: number,
  seconds: number,
): Promise<{ latencies: Histogram; longestMs: number[] }> {
  const latencies = new Histogram();
  const longestMs = Array.from({ length: Math.ceil(seconds) }, () => 0);
  let underWay = 0;
  await (args.flag('random') ? atRandom : paced)(rate, seconds, (dueMs, number) => {
    underWay++;
    // A put that fails ends the benchmark.
    void put(store).then(() => {
      const tookMs = performance.now() - dueMs;
      const second = Math.floor(number / rate);
      latencies.record(tookMs);
      longestMs[second] = Math.max(longestMs[second]!, Math.round(tookMs));
      underWay--;
    });
  });
  await until(() => underWay === 0 || undefined, DRAIN_TIMEOUT_MS, `${store.name} does not answer`);
  return { latencies, longestMs };
}

async function startCordwood(
  name: string,
  flags: readonly string[],
  checkout: string | null = null,
): Promise<Store> {
  const built = await loadCheckout(checkout);
  const cluster = await Cluster.start({
    nodes: 3,
    directory: path.join(directory, name),
    command: built.command,
    args: flags,
  });
  const client = await built.connect(cluster.addresses);
  const map = client.map('bench');
  return {
    name,
    pids: cluster.pids,
    put: (key, bytes) => map.put(key, bytes),
    lastSnapshot: async () => (await client.status()).snapshotIndex,
    stop: async () => {
      await client.close();
      await cluster.stop();
    },
  };
}

/** One server with an append-only file and fsync always, which it rewrites when it has doubled. */
async function startRedis(name: string): Promise<Store | Absent> {
  const file = npmPeer('ioredis/package.json');
  if (file === null) return { name, why: NOT_INSTALLED };
  const started = await startSyncedRedis(path.join(directory, name));
  if (started === null) return { name, why: NO_REDIS };
  const { server, port } = started;
  const redis = new (createRequire(file)('ioredis') as Redis)(port, '127.0.0.1', {
    enableAutoPipelining: true,
  });
  return {
    name,
    pids: [server.pid],
    put: (key, bytes) => redis.set(key, bytes),
    lastSnapshot: async () => Number(/aof_rewrites:(\d+)/.exec(await redis.info('persistence'))?.[1] ?? 0),
    stop: async () => {
      redis.disconnect();
      await server.kill();
    },
  };
}
