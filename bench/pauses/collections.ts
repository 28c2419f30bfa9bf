/**
 * `npm run bench -- pauses collections`: how long a large state of collections blocks its node. Commands change random entries:
 * alone, while a snapshot is written, and while the node restarts from that snapshot and the log after it.
 */
import { spawnSync } from 'node:child_process';
import { subscribe } from 'node:diagnostics_channel';
import { setTimeout as delay } from 'node:timers/promises';
import { Client, collection, defineMachine, RaftNode } from '../../lib/index.ts';
import { Arguments } from '../support/arguments.ts';
import { freePorts } from '../../bin/bench/free-ports.ts';
import { round } from '../support/load/measure.ts';
import { watchPauses } from '../support/probes/pause-watch.ts';
import { Progress } from '../support/report/progress.ts';
import { hardware, table } from '../support/report/report.ts';
import { runAsNode } from '../support/run-as-node.ts';
import { scratchDirectory } from '../support/scratch-directory.ts';

const USAGE = `
npm run bench -- pauses collections [options]

  --mb=100,1000     sizes of the state
  --values=200      bytes of a value
  --conc=64         commands under way at any time
  --secs=5          how long they run without a snapshot
  --limit=50        milliseconds; if a pause is longer, the status is 1
  --data=DIR        where the node's data goes
  --json            a line of JSON for each size in place of the table
  --start=DIR --port=N   only start a node on this data, and print its longest pause
`;

runAsNode();
const defaults = {
  mb: '100,1000',
  values: '200',
  conc: '64',
  secs: '5',
  limit: '50',
  data: '',
  json: '',
  start: '',
  port: '0',
};
const args = new Arguments(USAGE, defaults);
const FILL_BYTES = 1 << 20;
const FILL_MB_PER_S = 100;
/** A node answers its first read when it has applied its log. */
const START_TIMEOUT_MS = 120_000;

interface Row {
  readonly state_mb: number;
  readonly keys: number;
  readonly memory_mb: number;
  /** The longest pause in ms: during commands alone, during a snapshot, and during a start from it. */
  readonly commands_ms: number;
  readonly snapshot_ms: number;
  readonly restart_ms: number;
  readonly commands_per_s: number;
  readonly beside_snapshot_per_s: number;
}

const valueBytes = args.number('values', 1);
const sizes = args.numbers('mb', 1);
const progress = new Progress(
  sizes.reduce((sum, mb) => sum + (3 * mb) / FILL_MB_PER_S + args.number('secs', 1), 0),
);
let longestMs = 0;
watchPauses((ms) => (longestMs = Math.max(longestMs, ms)));
let onTaken: () => void = () => undefined;
subscribe('cordwood:snapshot:taken', () => onTaken());

const machine = () =>
  defineMachine({
    name: 'large-state',
    collections: { items: collection<Uint8Array>() },
    commands: {
      fill({ items }, { from, count, value }: { from: number; count: number; value: Uint8Array }) {
        for (let i = from; i < from + count; i++) items.set(`item ${i}`, value);
      },
      put({ items }, { key, value }: { key: string; value: Uint8Array }) {
        items.set(key, value);
      },
    },
    queries: { size: ({ items }) => items.size },
  });

if (args.text('start') !== '') {
  process.stdout.write(JSON.stringify(await startOn(args.text('start'), args.number('port', 1))));
  process.exit();
}
const rows: Row[] = [];
for (const mb of sizes) rows.push(await measure(mb));
progress.end();
report();

async function measure(mb: number): Promise<Row> {
  const [port] = await freePorts(1);
  const options = { id: 1, cluster: [`127.0.0.1:${port}`], dataDir: scratchDirectory(args.text('data')) };
  const node = await RaftNode.start({ ...options, machine: machine(), snapshotLogBytes: 1e12 });
  const client = Client.local(node);
  const keys = Math.round((mb * 1e6) / (valueBytes + 12));
  progress.step(`${mb} MB: filling`, mb / FILL_MB_PER_S);
  const count = Math.ceil(FILL_BYTES / valueBytes);
  const value = new Uint8Array(valueBytes).fill(7);
  for (let from = 0; from < keys; from += count)
    await client.for(machine).send('fill', { from, count: Math.min(count, keys - from), value });

  progress.step(`${mb} MB: commands`, args.number('secs'));
  const alone = await beside(client, keys, () => delay(args.number('secs') * 1000));
  progress.step(`${mb} MB: snapshot`, mb / FILL_MB_PER_S);
  const snapshot = await beside(client, keys, async () => {
    const taken = new Promise<void>((resolve) => (onTaken = resolve));
    node.snapshot();
    await taken;
    // The memory for the snapshot is released after it.
    await delay(200);
  });
  const memory = process.memoryUsage().arrayBuffers;
  await client.close();
  await node.close();

  progress.step(`${mb} MB: starting again`, mb / FILL_MB_PER_S);
  const { size, pauseMs: restartMs } = startAgain(options.dataDir, port!);
  if (size !== keys) throw new Error(`${size} keys came back of ${keys}`);
  return {
    state_mb: mb,
    keys,
    memory_mb: Math.round(memory / 1e6),
    commands_ms: round(alone.pauseMs, 1),
    snapshot_ms: round(snapshot.pauseMs, 1),
    restart_ms: round(restartMs, 1),
    commands_per_s: alone.perSecond,
    beside_snapshot_per_s: snapshot.perSecond,
  };
}

interface Started {
  readonly size: number;
  readonly pauseMs: number;
}

/** Starts the node in a new process, where V8 has not compiled any code yet: there, the same work takes much longer. */
function startAgain(directory: string, port: number): Started {
  const argv = [...process.execArgv, process.argv[1]!, `--start=${directory}`, `--port=${port}`];
  const { status, stdout } = spawnSync(process.execPath, argv, { stdio: ['ignore', 'pipe', 'inherit'] });
  if (status !== 0) throw new Error(`the node did not start again: status ${status}`);
  return JSON.parse(stdout.toString()) as Started;
}

async function startOn(dataDir: string, port: number): Promise<Started> {
  longestMs = 0;
  const node = await RaftNode.start({ id: 1, cluster: [`127.0.0.1:${port}`], dataDir, machine: machine() });
  const client = Client.local(node, { timeoutMs: START_TIMEOUT_MS });
  const size = await client.for(machine).ask('size');
  const pauseMs = longestMs;
  await client.close();
  await node.close();
  return { size, pauseMs };
}

/** Runs commands that change random entries until `work` has ended. */
async function beside(
  client: Client,
  keys: number,
  work: () => Promise<unknown>,
): Promise<{ pauseMs: number; perSecond: number }> {
  const value = new Uint8Array(valueBytes).fill(8);
  let ended = false;
  let commands = 0;
  const calls = client.for(machine);
  const slots = Array.from({ length: args.number('conc', 1) }, async () => {
    for (; !ended; commands++)
      await calls.send('put', { key: `item ${Math.floor(Math.random() * keys)}`, value });
  });
  await delay(500);
  longestMs = 0;
  commands = 0;
  const startedMs = performance.now();
  await work();
  const result = {
    pauseMs: longestMs,
    perSecond: Math.round((commands / (performance.now() - startedMs)) * 1000),
  };
  ended = true;
  await Promise.all(slots);
  return result;
}

function report(): void {
  if (args.flag('json')) process.stdout.write(rows.map((row) => `${JSON.stringify(row)}\n`).join(''));
  else {
    const names = Object.keys(rows[0]!).map((name) => name.replaceAll('_', ' '));
    const cells = rows.map((row) => Object.values(row).map(String));
    process.stdout.write(`${hardware()}\n\n${table(names, cells)}\n`);
  }
  const limit = args.number('limit');
  if (rows.some((row) => Math.max(row.commands_ms, row.snapshot_ms, row.restart_ms) > limit)) {
    process.stderr.write(`a pause is longer than ${limit} ms\n`);
    process.exitCode = 1;
  }
}
