/**
 * `npm run bench -- bullmq`: the same program of BullMQ on its Redis store, its PostgreSQL store and Cordwood. Every store
 * syncs each write before it answers. All are up, and are measured in turn.
 */
import { mkdirSync } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import {
  type BackendFactory,
  createPostgresBackend,
  type PgPool,
  Queue,
  QueueEvents,
  runMigrations,
  Worker,
} from 'bullmq';
import { BullPart, createCordwoodBackend } from '../lib/data/bullmq/public.ts';
import { Client, combine, RaftNode } from '../lib/index.ts';
import { type Absent, present } from './peers/contestant.ts';
import { NOT_INSTALLED, npmPeer } from './peers/npm-peer.ts';
import { installed, PeerProcess } from './peers/peer-process.ts';
import { startPostgres } from './peers/stores/postgres.ts';
import { Arguments } from './support/arguments.ts';
import { Cluster } from './support/cluster.ts';
import { freePorts } from '../bin/bench/free-ports.ts';
import { median } from './support/report/medians.ts';
import { sumCpuMs, usageOf } from './support/probes/process-usage.ts';
import { grouped, hardware } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';

const USAGE = `
npm run bench -- bullmq [options]

  --stores=redis,postgres,embedded,one,three
                       embedded: a node in the program's process; one, three: nodes of \`cordwood start\`
  --calls=100          jobs under way at a time, in the columns that have more than one
  --bulk=500           jobs in each addBulk
  --value=100          bytes of a job's data
  --idle=0             other queues, each with a worker and a reader of events that have nothing to do
  --secs=1             seconds for each figure
  --rounds=5           turns; the tables show medians
  --heat=3             turns before those, in which V8 compiles the code
  --log-ahead=256      MiB of room that nodes of \`cordwood start\` make ready ahead of their logs
  --data=DIR           where all data goes
  --json               before the tables, a line of JSON for each figure

Redis and PostgreSQL take part if they are installed, PostgreSQL only after: npm ci --prefix bench/peers
`;

const args = new Arguments(USAGE, {
  stores: 'redis,postgres,embedded,one,three',
  calls: '100',
  bulk: '500',
  value: '100',
  idle: '0',
  secs: '1',
  rounds: '5',
  heat: '3',
  'log-ahead': '256',
  data: '',
  json: '',
});

interface Store {
  readonly name: string;
  readonly connection: unknown;
  /** Undefined: Redis. */
  readonly factory?: unknown;
  /** The processes of its servers; null if they are not known. */
  readonly pids: readonly number[] | null;
  stop(): Promise<void>;
}

interface Figure {
  readonly perSecond: number;
  /** Of the program and the servers together. */
  readonly cpuUs: number;
}

const CALLS = args.number('calls', 1);
const COLUMNS = [
  'add, 1',
  'process, 1',
  `add, ${CALLS}`,
  `process, ${CALLS}`,
  `addBulk of ${args.number('bulk', 1)}`,
];
const DATA = { text: '-'.repeat(args.number('value')) };
const directory = scratchDirectory(args.text('data'));
const STARTS: Readonly<Record<string, () => Promise<Store | Absent>>> = {
  redis,
  postgres,
  embedded,
  one: () => cluster('Cordwood, one node', 1),
  three: () => cluster('Cordwood, three nodes', 3),
};

const rounds = new Map<Store, Figure[][]>();
const idlers: { close(): Promise<void> }[] = [];
try {
  for (const name of args.list('stores')) {
    if (!Object.hasOwn(STARTS, name)) throw new Error(`--stores has no "${name}"`);
    const store = present(await STARTS[name]!());
    if (store === null) continue;
    rounds.set(store, []);
    for (let n = 0; n < args.number('idle'); n++) idlers.push(...(await openIdle(store, `idle-${n}`)));
  }
  for (let round = -args.number('heat'); round < args.number('rounds', 1); round++) {
    for (const [store, figures] of rounds) {
      const measured = await measureAll(store);
      if (round < 0) continue;
      figures.push(measured);
      if (args.flag('json'))
        for (const [at, column] of COLUMNS.entries())
          process.stdout.write(`${JSON.stringify({ store: store.name, column, ...measured[at] })}\n`);
    }
  }
  process.stdout.write(`${hardware()}\n\nJobs each second, and compared with the first store:\n\n`);
  const [first] = rounds.keys();
  printTable((store, column) => {
    const perSecond = medianOf(store, column, 'perSecond');
    return `${grouped(perSecond)} (${(perSecond / medianOf(first!, column, 'perSecond')).toFixed(2)}x)`;
  });
  process.stdout.write('\nMicroseconds of CPU for each job, in the program and the servers:\n\n');
  printTable((store, column) => (store.pids === null ? '–' : medianOf(store, column, 'cpuUs').toFixed(1)));
} finally {
  await Promise.all(idlers.map((idler) => idler.close()));
  for (const store of rounds.keys()) await store.stop();
}

async function openIdle({ connection, factory }: Store, name: string): Promise<[Worker, QueueEvents]> {
  const options = { connection: connection as never };
  const worker = new Worker(name, async () => 0, options, factory as never);
  const events = new QueueEvents(name, options, factory as never);
  await Promise.all([worker.waitUntilReady(), events.waitUntilReady()]);
  return [worker, events];
}

function medianOf(store: Store, column: number, name: keyof Figure): number {
  return median(rounds.get(store)!.map((figures) => figures[column]![name]));
}

function printTable(cell: (store: Store, column: number) => string): void {
  process.stdout.write(`| store | ${COLUMNS.join(' | ')} |\n|---|${'---|'.repeat(COLUMNS.length)}\n`);
  for (const store of rounds.keys())
    process.stdout.write(
      `| ${store.name} | ${COLUMNS.map((_, column) => cell(store, column)).join(' | ')} |\n`,
    );
}

/** Returns a figure for each of `COLUMNS`, and leaves the store empty. */
async function measureAll(store: Store): Promise<Figure[]> {
  const queue = new Queue(
    'bench',
    { connection: store.connection as never },
    store.factory as BackendFactory as never,
  );
  await queue.getVersion();
  const figures: Figure[] = [];
  for (const calls of [1, CALLS]) {
    figures.push(
      await measure(store, (endMs) => repeat(calls, endMs, () => queue.add('job', DATA).then(() => 1))),
    );
    figures.push(await measureWorker(store, calls, await queue.getWaitingCount()));
  }
  const bulk = Array.from({ length: args.number('bulk', 1) }, () => ({ name: 'job', data: DATA }));
  figures.push(
    await measure(store, (endMs) => repeat(1, endMs, async () => (await queue.addBulk(bulk)).length)),
  );
  await queue.obliterate({ force: true });
  await queue.close();
  return figures;
}

/** Lets a worker run until the time is over or no job is left. */
async function measureWorker(store: Store, concurrency: number, waiting: number): Promise<Figure> {
  const options = { connection: store.connection as never, concurrency, autorun: false };
  const worker = new Worker('bench', async () => 'done', options, store.factory as BackendFactory as never);
  await worker.waitUntilReady();
  const figure = await measure(store, (endMs) => {
    return new Promise((resolve, reject) => {
      let jobs = 0;
      worker.on('completed', () => {
        if (++jobs === waiting || performance.now() >= endMs) resolve(jobs);
      });
      worker.on('error', reject);
      worker.run().catch(reject);
    });
  });
  await worker.close();
  return figure;
}

/** `run` resolves to the number of jobs that it has handled by about `endMs`. */
async function measure(store: Store, run: (endMs: number) => Promise<number>): Promise<Figure> {
  const cpuUs = (): number => {
    const { user, system } = process.cpuUsage();
    return user + system + 1000 * sumCpuMs(usageOf(store.pids ?? []));
  };
  const startUs = cpuUs();
  const startMs = performance.now();
  const jobs = await run(startMs + args.number('secs', 0.01) * 1000);
  return { perSecond: (jobs / (performance.now() - startMs)) * 1000, cpuUs: (cpuUs() - startUs) / jobs };
}

async function repeat(callers: number, endMs: number, call: () => Promise<number>): Promise<number> {
  let jobs = 0;
  const caller = async (): Promise<void> => {
    do jobs = (await call()) + jobs;
    while (performance.now() < endMs);
  };
  await Promise.all(Array.from({ length: callers }, caller));
  return jobs;
}

async function redis(): Promise<Store | Absent> {
  const name = 'Redis, appendfsync always';
  const program = installed('redis-server');
  if (program === null) return { name, why: 'no redis-server on the PATH (Debian: redis-server)' };
  const [port] = await freePorts(1);
  const data = path.join(directory, 'redis');
  mkdirSync(data);
  const flags = ['--port', String(port), '--bind', '127.0.0.1', '--dir', data, '--save', ''];
  const server = new PeerProcess(program, [...flags, '--appendonly', 'yes', '--appendfsync', 'always'], data);
  await server.listens(port!);
  return { name, connection: { host: '127.0.0.1', port }, pids: [server.pid], stop: () => server.kill() };
}

async function postgres(): Promise<Store | Absent> {
  const name = 'PostgreSQL';
  const file = npmPeer('pg/package.json');
  if (file === null) return { name, why: `its client is ${NOT_INSTALLED}` };
  const server = await startPostgres(path.join(directory, 'postgres'));
  if (server === null) return { name, why: 'no initdb on the PATH (Debian: postgresql)' };
  const { Pool } = createRequire(file)('pg') as { Pool: new (options: object) => PgPool };
  const pool = new Pool({ connectionString: server.url, options: '-c search_path=bullmq' });
  const migrating = await pool.connect();
  await runMigrations(migrating);
  migrating.release();
  return {
    name,
    connection: pool,
    factory: createPostgresBackend,
    pids: null,
    stop: async () => {
      await pool.end();
      await server.stop();
    },
  };
}

async function embedded(): Promise<Store> {
  const machine = combine({ name: 'jobs', parts: [new BullPart()] });
  const dataDir = path.join(directory, 'embedded');
  const node = await RaftNode.start({ id: 1, cluster: ['127.0.0.1:0'], dataDir, machine });
  await node.ready();
  const client = Client.local(node, { timeoutMs: 30_000 });
  return {
    name: 'Cordwood, a node in the process',
    connection: client,
    factory: createCordwoodBackend,
    pids: [],
    stop: async () => {
      await client.close();
      await node.close();
    },
  };
}

async function cluster(name: string, nodes: number): Promise<Store> {
  const logAheadMb = args.number('log-ahead');
  const started = await Cluster.start({
    nodes,
    directory: path.join(directory, `nodes-${nodes}`),
    logAheadMb,
  });
  return {
    name,
    connection: { addresses: started.addresses, timeoutMs: 30_000 },
    factory: createCordwoodBackend,
    pids: started.nodes.map(({ pid }) => pid),
    stop: () => started.stop(),
  };
}
