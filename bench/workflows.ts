/**
 * `npm run bench -- workflows`: runs of ten steps on Cordwood and on DBOS, each step synced before the next begins. Both
 * are up, and are measured in turn. With `--parts`, also what a long journal and many waiting runs cost Cordwood.
 */
import { createRequire } from 'node:module';
import path from 'node:path';
import { Client } from '../lib/index.ts';
import { type Absent, present } from './peers/contestant.ts';
import { NOT_INSTALLED, npmPeer } from './peers/npm-peer.ts';
import { startPostgres } from './peers/stores/postgres.ts';
import { Arguments } from './support/arguments.ts';
import { Cluster } from './support/cluster.ts';
import { sumCpuMs, treeCpuMs, usageOf } from './support/probes/process-usage.ts';
import { closedLoop, LOOP_SPEED, type LoopSample } from './support/method/closed-loop.ts';
import { METHOD_OPTIONS, METHOD_USAGE, SteadyState } from './support/method/steady-state.ts';
import { median } from './support/report/medians.ts';
import { comparisonTable, fixed, grouped, hardware } from './support/report/report.ts';
import { scratchDirectory } from './support/scratch-directory.ts';

const USAGE = `
npm run bench -- workflows [options]

  --parts=speed        speed: beside DBOS; long: the steps of one long run; waiting: the memory of waiting runs
  --runs=100           runs at a time, for the steps a second
${METHOD_USAGE}
  --steps=10000        steps of the long run
  --waiting=1000000    runs that wait, on one node
  --memory=512         MiB that this node may use
  --log-ahead=256      MiB that the nodes preallocate for their logs
  --data=DIR           where all data goes

DBOS takes part if PostgreSQL is installed, and only after: npm ci --prefix bench/peers
`;

const args = new Arguments(USAGE, {
  parts: 'speed',
  runs: '100',
  ...METHOD_OPTIONS,
  steps: '10000',
  waiting: '1000000',
  memory: '512',
  'log-ahead': '256',
  data: '',
});
const STEPS = Array.from({ length: 10 }, (_, i) => `step ${i}`);
const RESULT = 'x'.repeat(64);
const RUNS = args.number('runs', 1);
const directory = scratchDirectory(args.text('data'));

interface Engine {
  readonly name: string;
  /** Starts a run, and resolves to the number of its steps when it is done. */
  run(id: string): Promise<number>;
  /** That of its servers. */
  cpuMs(): number;
  stop(): Promise<void>;
}

interface RunSample extends LoopSample {
  /** For one step. */
  readonly cpuMs: number;
}

interface Dbos {
  setConfig(config: object): void;
  registerWorkflow(code: () => Promise<number>, config: object): () => Promise<number>;
  runStep(work: () => Promise<string>, config: object): Promise<string>;
  launch(): Promise<void>;
  shutdown(): Promise<void>;
}

let lastId = 0;

const PARTS: Readonly<Record<string, () => Promise<void>>> = { speed, long, waiting };
if (args.text('parts') !== 'speed') process.stdout.write(`${hardware()}\n`);
for (const part of args.text('parts').split(',')) {
  if (!Object.hasOwn(PARTS, part)) throw new Error(`there is no part "${part}"`);
  await PARTS[part]!();
}

async function speed(): Promise<void> {
  const method = new SteadyState(args);
  const engines: Engine[] = [];
  try {
    for (const start of [dbos, cordwood]) {
      const engine = present(await start());
      if (engine !== null) engines.push(engine);
    }
    const compare = (callers: number): Promise<Map<Engine, RunSample[]>> =>
      method.compare<Engine, RunSample>({
        load: `${callers} at once`,
        systems: engines,
        measure: (engine, seconds) => measure(engine, callers, seconds),
        ...LOOP_SPEED,
      });
    const many = comparisonTable(await compare(RUNS), [
      { title: `steps/s, ${RUNS} runs at once`, of: ({ ratePerS }) => ratePerS },
      { title: 'CPU ms for a step', of: ({ cpuMs }) => cpuMs, format: fixed(3) },
    ]);
    const one = comparisonTable(await compare(1), [
      { title: 'ms for a single run', of: ({ p50Ms }) => p50Ms, format: fixed(1) },
    ]);
    process.stdout.write(`${many}\n\n${one}\n\n${method.summary()}\n`);
  } finally {
    for (const engine of engines) await engine.stop();
  }
}

async function measure(engine: Engine, callers: number, seconds: number): Promise<RunSample> {
  const cpuMs = (): number => engine.cpuMs() + ownCpuMs();
  const cpuBefore = cpuMs();
  const run = async (): Promise<void> => {
    if ((await engine.run(String(++lastId))) !== STEPS.length)
      throw new Error(`${engine.name} has lost a step`);
  };
  const sample = await closedLoop(callers, seconds, run, STEPS.length);
  return { ...sample, cpuMs: (cpuMs() - cpuBefore) / sample.operations };
}

function ownCpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

async function connect(name: string, nodes: number, nodeArgs: string[] = []): Promise<[Cluster, Client]> {
  const options = {
    nodes,
    directory: path.join(directory, name),
    logAheadMb: args.number('log-ahead'),
    args: nodeArgs,
  };
  const cluster = await Cluster.start(options);
  return [cluster, await Client.connect({ addresses: cluster.addresses, timeoutMs: 60_000 })];
}

async function cordwood(): Promise<Engine> {
  const [cluster, client] = await connect('speed', 3);
  const workflow = client.workflow('ten', async (run) => {
    let done = 0;
    for (const name of STEPS) done += Number((await run.step(name, () => RESULT)) === RESULT);
    return done;
  });
  const working = workflow.work({ concurrency: RUNS });
  return {
    name: 'Cordwood, three nodes',
    run: async (id) => workflow.result(await workflow.start(null, { id })),
    cpuMs: () => sumCpuMs(usageOf(cluster.pids)),
    async stop() {
      await client.close();
      await working;
      await cluster.stop();
    },
  };
}

/** Its runs are called directly, in the process that starts them. That is its fastest way: it skips its queues. */
async function dbos(): Promise<Engine | Absent> {
  const name = 'DBOS, one PostgreSQL';
  const file = npmPeer('@dbos-inc/dbos-sdk/package.json');
  if (file === null) return { name, why: `it is ${NOT_INSTALLED}` };
  const server = await startPostgres(path.join(directory, 'postgres'));
  if (server === null) return { name, why: 'no initdb on the PATH (Debian: postgresql)' };
  const { DBOS } = createRequire(file)('@dbos-inc/dbos-sdk') as { DBOS: Dbos };
  DBOS.setConfig({ name: 'bench', systemDatabaseUrl: server.url, runAdminServer: false, logLevel: 'error' });
  const run = DBOS.registerWorkflow(
    async () => {
      let done = 0;
      for (const step of STEPS)
        done += Number((await DBOS.runStep(async () => RESULT, { name: step })) === RESULT);
      return done;
    },
    { name: 'ten' },
  );
  await DBOS.launch();
  return {
    name,
    run: () => run(),
    cpuMs: () => treeCpuMs(server.pid),
    async stop() {
      await DBOS.shutdown();
      await server.stop();
    },
  };
}

/** The first run warms the code up. */
async function long(): Promise<void> {
  const steps = args.number('steps', 20);
  const [cluster, client] = await connect('long', 3);
  try {
    const workflow = client.workflow('long', async (run) => {
      const times: number[] = [];
      for (let i = 0; i < steps; i++) times.push(await run.step(`step ${i}`, () => performance.now()));
      return times.slice(1).map((ms, i) => ms - times[i]!);
    });
    const working = workflow.work();
    await workflow.result(await workflow.start(null));
    const gaps = await workflow.result(await workflow.start(null));
    const part = Math.ceil(steps / 50);
    const [first, last] = [gaps.slice(0, part), gaps.slice(-part)].map((some) => median(some).toFixed(2));
    process.stdout.write(
      `\nOf ${grouped(steps)} steps, the first ${part} take ${first} ms each, and the last ${last} ms.\n`,
    );
    await client.close();
    await working;
  } finally {
    await cluster.stop();
  }
}

async function waiting(): Promise<void> {
  const count = args.number('waiting', 1);
  const [cluster, client] = await connect('waiting', 1, ['--max-memory-mb', args.text('memory')]);
  try {
    const workflow = client.workflow('waiting', async (run) => {
      await run.step('charge', () => RESULT);
      return run.waitFor('packed', { timeoutMs: 86_400_000 });
    });
    const working = workflow.work({ concurrency: 1000 });
    const unparked = async (): Promise<number> => {
      const status = await workflow.queue.status();
      return status === undefined ? 0 : status.waiting + status.taken;
    };
    const [beganMs, emptyBytes] = [performance.now(), usageOf(cluster.pids)[0]!.peakRssBytes];
    for (let started = 0; started < count;) {
      const batch = Math.min(1000, count - started);
      await Promise.all(
        Array.from({ length: batch }, () => workflow.start(RESULT, { id: `order-${started++}` })),
      );
      while ((await unparked()) > (started < count ? 2000 : 0))
        await new Promise((resolve) => setTimeout(resolve, 10));
    }
    const seconds = Math.ceil((performance.now() - beganMs) / 1000);
    const cpuMs = (sumCpuMs(usageOf(cluster.pids)) + ownCpuMs()) / count;
    const parked = (await workflow.queue.status())!.delayed;
    for (const id of ['order-0', `order-${count - 1}`].slice(0, count)) {
      await workflow.send(id, 'packed', id);
      if (parked !== count || (await workflow.result(id)) !== id) throw new Error('a waiting run was lost');
    }
    const [node, worker] = [usageOf(cluster.pids)[0]!.peakRssBytes, process.memoryUsage().heapUsed].map(
      (bytes) => Math.ceil(bytes / 2 ** 20),
    );
    process.stdout.write(
      `\n${grouped(count)} runs wait. The node had up to ${node} MiB, and the worker's heap has ${worker} MiB.\n` +
        `The empty node had ${Math.ceil(emptyBytes / 2 ** 20)} MiB. Loading took ${seconds} s, and ${cpuMs.toFixed(2)} ms of CPU for a run.\n`,
    );
    await client.close();
    await working;
  } finally {
    await cluster.stop();
  }
}
