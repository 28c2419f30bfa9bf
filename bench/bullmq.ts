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
import { BullPart, createCordwoodBackend } from '../lib/extensions/bullmq/public.ts';
import { Client, combine, RaftNode } from '../lib/index.ts';
import { type Absent, present } from './peers/contestant.ts';
import { NOT_INSTALLED, npmPeer } from './peers/npm-peer.ts';
import { installed, PeerProcess } from './peers/peer-process.ts';
import { startPostgres } from './peers/stores/postgres.ts';
import { Arguments } from './support/arguments.ts';
import { Cluster } from './support/cluster.ts';
import { freePorts } from '../bin/bench/free-ports.ts';
import { closedLoop, type LoopSample } from './support/method/closed-loop.ts';
import { METHOD_OPTIONS, METHOD_USAGE, SteadyState } from './support/method/steady-state.ts';
import { sumCpuMs, usageOf } from './support/probes/process-usage.ts';
import { comparisonTable, fixed } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';

const USAGE = `
npm run bench -- bullmq [options]

  --stores=redis,postgres,embedded,one,three
                       embedded: a node in the program's process; one, three: nodes of \`cordwood start\`
  --calls=100          jobs under way at a time, in the columns that have more than one
  --bulk=500           jobs in each addBulk
  --value=100          bytes of a job's data
  --idle=0             other queues, each with a worker and a reader of events that have nothing to do
${METHOD_USAGE}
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
  ...METHOD_OPTIONS,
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
  readonly drift: number | undefined;
  /** Of the program and the servers together; NaN if the processes of the servers are not known. */
  readonly cpuUs: number;
}

const CALLS = args.number('calls', 1);
const BULK = args.number('bulk', 1);
/** A worker starts with this many times the jobs that it is expected to process in its window. */
const BACKLOG_MARGIN = 1.5;
const DATA = { text: '-'.repeat(args.number('value')) };
const directory = scratchDirectory(args.text('data'));
const STARTS: Readonly<Record<string, () => Promise<Store | Absent>>> = {
  redis,
  postgres,
  embedded,
  one: () => cluster('Cordwood, one node', 1),
  three: () => cluster('Cordwood, three nodes', 3),
};

const LOADS: Readonly<Record<string, (store: Store, queue: Queue, seconds: number) => Promise<Figure>>> = {
  ...Object.fromEntries(
    [1, CALLS].flatMap((calls) => [
      [
        `add, ${calls}`,
        (store: Store, queue: Queue, seconds: number) =>
          measure(store, () => closedLoop(calls, seconds, () => queue.add('job', DATA))),
      ],
      [
        `process, ${calls}`,
        (store: Store, queue: Queue, seconds: number) => measureWorker(store, queue, calls, seconds),
      ],
    ]),
  ),
  [`addBulk of ${BULK}`]: (store, queue, seconds) =>
    measure(store, () => closedLoop(1, seconds, () => addBulk(queue), BULK)),
};

const method = new SteadyState(args);
const stores: Store[] = [];
/** The latest rate of a worker, by store and concurrency. */
const workerRates = new Map<string, number>();
const idlers: { close(): Promise<void> }[] = [];
try {
  for (const name of args.list('stores')) {
    if (!Object.hasOwn(STARTS, name)) throw new Error(`--stores has no "${name}"`);
    const store = present(await STARTS[name]!());
    if (store === null) continue;
    stores.push(store);
    for (let n = 0; n < args.number('idle'); n++) idlers.push(...(await openIdle(store, `idle-${n}`)));
  }
  for (const [column, load] of Object.entries(LOADS)) {
    const samples = await method.compare({
      load: column,
      systems: stores,
      measure: (store, seconds) => withQueue(store, (queue) => load(store, queue, seconds)),
      speedOf: ({ perSecond }) => perSecond,
      driftOf: ({ drift }) => drift,
      onSample(figure, { name }) {
        if (args.flag('json'))
          process.stdout.write(`${JSON.stringify({ store: name, column, ...figure })}\n`);
      },
    });
    const figures = comparisonTable(samples, [
      { title: `${column}: jobs/s`, of: ({ perSecond }) => perSecond },
      { title: 'CPU µs for a job', of: ({ cpuUs }) => cpuUs, format: fixed(1) },
    ]);
    process.stdout.write(`${figures}\n\n`);
  }
  process.stdout.write(`The CPU time includes the program and the servers.\n${method.summary()}\n`);
} finally {
  await Promise.all(idlers.map((idler) => idler.close()));
  for (const store of stores) await store.stop();
}

async function openIdle({ connection, factory }: Store, name: string): Promise<[Worker, QueueEvents]> {
  const options = { connection: connection as never };
  const worker = new Worker(name, async () => 0, options, factory as never);
  const events = new QueueEvents(name, options, factory as never);
  await Promise.all([worker.waitUntilReady(), events.waitUntilReady()]);
  return [worker, events];
}

/** Measures on an empty queue, and leaves the store empty. */
async function withQueue(store: Store, use: (queue: Queue) => Promise<Figure>): Promise<Figure> {
  const queue = new Queue(
    'bench',
    { connection: store.connection as never },
    store.factory as BackendFactory as never,
  );
  await queue.getVersion();
  const figure = await use(queue);
  await queue.obliterate({ force: true });
  await queue.close();
  return figure;
}

function addBulk(queue: Queue): Promise<unknown> {
  return queue.addBulk(Array.from({ length: BULK }, () => ({ name: 'job', data: DATA })));
}

/** Lets a worker run for a whole window. If its backlog runs out, the window is repeated with a larger one. */
async function measureWorker(
  store: Store,
  queue: Queue,
  concurrency: number,
  seconds: number,
): Promise<Figure> {
  const key = `${store.name} ${concurrency}`;
  for (;;) {
    const bulks = Math.ceil((BACKLOG_MARGIN * (workerRates.get(key) ?? 1) * seconds) / BULK);
    for (let i = 0; i < bulks; i++) await addBulk(queue);
    const options = { connection: store.connection as never, concurrency, autorun: false };
    const worker = new Worker('bench', async () => 'done', options, store.factory as BackendFactory as never);
    await worker.waitUntilReady();
    let isWholeWindow = false as boolean;
    const figure = await measure(store, () => {
      const startMs = performance.now();
      return new Promise((resolve, reject) => {
        let operations = 0;
        worker.on('completed', () => {
          const elapsedS = (performance.now() - startMs) / 1000;
          isWholeWindow = elapsedS >= seconds;
          if (++operations === bulks * BULK || isWholeWindow)
            resolve({ operations, ratePerS: operations / elapsedS });
        });
        worker.on('error', reject);
        worker.run().catch(reject);
      });
    });
    const isValid = isWholeWindow;
    await worker.close();
    workerRates.set(key, figure.perSecond);
    if (isValid) return figure;
  }
}

async function measure(
  store: Store,
  run: () => Promise<Pick<LoopSample, 'operations' | 'ratePerS'> & { readonly drift?: number }>,
): Promise<Figure> {
  const cpuUs = (): number => {
    const { user, system } = process.cpuUsage();
    return store.pids === null ? NaN : user + system + 1000 * sumCpuMs(usageOf(store.pids));
  };
  const startUs = cpuUs();
  const { operations, ratePerS, drift } = await run();
  return { perSecond: ratePerS, drift, cpuUs: (cpuUs() - startUs) / operations };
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
