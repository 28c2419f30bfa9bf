/**
 * `npm run bench -- crowd`: whether idle things make work more expensive. A producer and a worker pass one job at a time through a
 * node that also has N idle things of one kind. With each job, a key is put and a lock is acquired and released. The node's CPU
 * for all that should be the same for all N.
 */
import path from 'node:path';
import { setMaxListeners } from 'node:events';
import { Client } from '../../lib/client/index.ts';
import { Arguments } from '../support/arguments.ts';
import { Cluster } from '../support/cluster.ts';
import { median } from '../support/report/medians.ts';
import { sumCpuMs, usageOf } from '../support/probes/process-usage.ts';
import { grouped, hardware, table } from '../support/report/report.ts';
import { scratchDirectory } from '../support/scratch-directory.ts';

interface Crowd {
  readonly client: Client;
  readonly connect: () => Promise<Client>;
  /** Aborts when the measurement is over. */
  readonly signal: AbortSignal;
}

const DAY_MS = 86_400_000;
const ignore = (): void => undefined;
/** Each adds the idle thing number `n`. */
const KINDS: Readonly<Record<string, (crowd: Crowd, n: number) => unknown>> = {
  queues: ({ client }, n) => client.queue(`idle-${n}`).push(n, { delayMs: DAY_MS }),
  workers: ({ client, signal }, n) =>
    void client.queue(`idle-${n}`).work(ignore, { concurrency: 10, signal }),
  'workers-of-the-queue': ({ client, signal }) => void client.queue('busy').work(ignore, { signal }),
  results: async ({ client, signal }, n) => {
    const queue = client.queue(`idle-${n}`);
    queue.result(await queue.push(n, { keepResultMs: DAY_MS }), { signal }).catch(ignore);
  },
  schedules: ({ client }, n) =>
    client.queue(`idle-${n}`).schedule('s', n % 2 === 0 ? { cron: '0 0 29 2 *' } : { everyMs: DAY_MS }, n),
  connections: async ({ connect }, n) => (await connect()).counter(`idle-${n}`).add(1),
  pops: ({ client, signal }, n) => void client.pop(`idle-${n}`, { waitMs: DAY_MS, signal }).catch(ignore),
  watchers: ({ client, signal }, n) =>
    void client.map(`idle-${n}`).watch('', { signal }).next().catch(ignore),
  'watchers-of-the-map': ({ client, signal }, n) =>
    void client.map('busy').watch(`idle-${n}`, { signal }).next().catch(ignore),
  'lock-waiters': async ({ client, signal }, n) => {
    const lock = client.lock(`idle-${n}`);
    await lock.acquire({ ttlMs: DAY_MS });
    lock.acquire({ ttlMs: DAY_MS, signal }).catch(ignore);
  },
  'results-of-the-queue': async ({ client, signal }, n) => {
    const queue = client.queue('busy');
    queue.result(await queue.push(n, { delayMs: DAY_MS, keepResultMs: DAY_MS }), { signal }).catch(ignore);
  },
};

const USAGE = `
npm run bench -- crowd [options]

  --kinds=${Object.keys(KINDS).join(',')}
  --counts=0,300,3000  idle things, ascending
  --jobs=1000          jobs in a round
  --rounds=3           the table shows medians
  --data=DIR           where the node's data goes
`;

const args = new Arguments(USAGE, {
  kinds: Object.keys(KINDS).join(','),
  counts: '0,300,3000',
  jobs: '1000',
  rounds: '3',
  data: '',
});
const ADDED_AT_ONCE = 100;
const WARM_ROUNDS = 3;
const directory = scratchDirectory(args.text('data'));
const counts = args.numbers('counts');
const jobs = args.number('jobs', 1);
const rows: string[][] = [];
for (const kind of args.list('kinds')) {
  if (!(kind in KINDS)) throw new RangeError(`--kinds names ${kind}, which is unknown`);
  rows.push([kind, ...(await measure(kind)).map(grouped)]);
}
process.stdout.write(
  `${table(['µs of CPU for a job beside', ...counts.map(grouped)], rows)}\n\n${hardware()}\n`,
);

/** Returns the node's CPU time for a job, in microseconds, at each of `counts`. */
async function measure(kind: string): Promise<number[]> {
  await using cluster = await Cluster.start({ nodes: 1, directory: path.join(directory, kind) });
  const clients: Client[] = [];
  const connect = async (): Promise<Client> => {
    const client = await Client.connect({ addresses: cluster.addresses, timeoutMs: 30_000 });
    clients.push(client);
    return client;
  };
  const stop = new AbortController();
  const { signal } = stop;
  setMaxListeners(0, signal);
  const crowd = { client: await connect(), connect, signal };
  const producer = await connect();
  const [queue, map, lock] = [producer.queue('busy'), producer.map('busy'), producer.lock('busy')];
  void (await connect()).queue('busy').work(ignore, { signal });
  const round = async (): Promise<number> => {
    const beforeMs = sumCpuMs(usageOf(cluster.pids));
    for (let i = 0; i < jobs; i++) {
      const [held] = await Promise.all([lock.acquire(), map.put('key', i)]);
      await Promise.all([held.release(), queue.run(i, { keepResultMs: 1000 })]);
    }
    return ((sumCpuMs(usageOf(cluster.pids)) - beforeMs) * 1000) / jobs;
  };
  for (let i = 0; i < WARM_ROUNDS; i++) await round();
  const figures: number[] = [];
  let added = 0;
  for (const count of counts) {
    while (added < count)
      await Promise.all(
        Array.from({ length: Math.min(ADDED_AT_ONCE, count - added) }, () => KINDS[kind]!(crowd, added++)),
      );
    // The waits that were just begun arrive during this one.
    await round();
    const rounds: number[] = [];
    for (let i = 0; i < args.number('rounds', 1); i++) rounds.push(await round());
    figures.push(median(rounds));
  }
  stop.abort();
  await Promise.all(clients.map((client) => client.close()));
  return figures;
}
