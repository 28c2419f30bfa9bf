import { randomBytes } from 'node:crypto';
import { type Command, Option } from 'commander';
import { clusterOptions, namespaceOption } from '../../lib/command-line/cluster-options.ts';
import { MAX_LOCAL_NODES } from '../../lib/command-line/addresses.ts';
import { UsageError } from '../../lib/command-line/exit-codes.ts';
import { integer, time } from '../../lib/command-line/numbers.ts';
import type { RunOptions } from '../bench/bench-run.ts';
import { MIN_VALUE_BYTES } from '../bench/numbered-values.ts';
import type { BenchPlan } from '../bench/report.ts';

interface BenchOptions extends RunOptions {
  readonly workload: BenchPlan['workload'];
  readonly duration: number;
  readonly warmUp?: number;
  readonly concurrency?: number;
  readonly connections: number;
  readonly valueSize: number;
  readonly rate?: number;
  readonly prefix: string;
}

const DEFAULT_CONCURRENCY = 64;
/** The default limit of a client's requests in flight. */
const MAX_CONCURRENCY = 32_768;
/** Leaves room for the other fields in a request of 4 MiB. */
const MAX_VALUE_BYTES = 4_000_000;
const MAX_BYTES_IN_FLIGHT = 64 << 20;
const MAX_SECONDS = 7 * 24 * 3600;

export function register(program: Command): void {
  const command = program
    .command('bench')
    .summary("measure a cluster's throughput and latency")
    .description(
      'Measures the throughput and latency of a cluster over the binary protocol, and verifies that no acknowledged ' +
        'write was lost. The benchmark uses one stack, map or queue with a unique name, keeps its size bounded, and ' +
        'removes it at the end, also after Ctrl-C. On a production cluster, limit the load with --rate.',
    )
    .addOption(
      new Option('-w, --workload <name>', 'the operations to measure')
        .choices(['push-pop', 'put', 'get', 'jobs'])
        .default('push-pop'),
    )
    .option(
      '-d, --duration <time>',
      'how long to measure',
      time('--duration', { min: 0.1, max: MAX_SECONDS, unit: 's' }),
      10,
    )
    .option(
      '--warm-up <time>',
      'how long to run before measuring (default: 30 % of the duration, at most 3s)',
      time('--warm-up', { min: 0, max: MAX_SECONDS, unit: 's' }),
    )
    .option(
      '-c, --concurrency <n>',
      `maximum number of operations in flight (default: ${DEFAULT_CONCURRENCY}, or a tenth of --rate if that is more)`,
      integer('--concurrency', 1, MAX_CONCURRENCY),
    )
    .option(
      '--connections <n>',
      'number of connections that share the operations',
      integer('--connections', 1, 1000),
      1,
    )
    .option(
      '--value-size <bytes>',
      'size of each value',
      integer('--value-size', MIN_VALUE_BYTES, MAX_VALUE_BYTES, '', 'bytes'),
      64,
    )
    .option(
      '-r, --rate <n>',
      'send this many operations per second, and count latency from the intended send time (default: as fast as possible)',
      integer('--rate', 1, 1_000_000_000, '', 'operations per second'),
    )
    .option(
      '--prefix <text>',
      'start of the unique name, for a token that is restricted to a prefix',
      'bench-',
    )
    .addOption(
      new Option('--local', 'start a temporary cluster in $TMPDIR, and remove it afterwards').conflicts([
        'addr',
        'ca',
        'certs',
        'tokenFile',
      ]),
    )
    .option('--nodes <n>', 'number of nodes for --local', integer('--nodes', 1, MAX_LOCAL_NODES), 3)
    .option('-q, --quiet', 'do not show progress');
  namespaceOption(clusterOptions(command))
    .addHelpText(
      'after',
      `
Workloads:
  push-pop  alternate pushes and pops on a stack; each counts as one operation
  put       conditional puts into a map of up to 100,000 keys
  get       linearizable reads from a map
  jobs      push, take and acknowledge a job; together they are one operation

Examples:
  cordwood bench --local
  cordwood bench --workload jobs --rate 500 --duration 1m

The exit status is 1 if verification finds a lost, duplicated or corrupt value.`,
    )
    .action(async (options: BenchOptions) => {
      if (options.local !== true && command.getOptionValueSource('nodes') === 'cli')
        throw new UsageError('--nodes sets the size of a temporary cluster: add --local, or omit --nodes');
      const plan = planOf(options);
      const { BenchRun } = await import('../bench/bench-run.ts');
      process.exitCode = await new BenchRun(plan, options).execute();
    });
}

function planOf(options: BenchOptions): BenchPlan {
  const { workload, connections, valueSize, duration, rate = null } = options;
  const limit = Math.min(MAX_CONCURRENCY, Math.floor(MAX_BYTES_IN_FLIGHT / valueSize));
  const concurrency =
    options.concurrency ??
    Math.min(limit, Math.max(DEFAULT_CONCURRENCY, connections, Math.ceil((rate ?? 0) / 10)));
  if (concurrency > limit)
    throw new UsageError(
      `at most ${MAX_BYTES_IN_FLIGHT >> 20} MiB can be in flight: lower --concurrency to ${limit}, or lower --value-size`,
    );
  if (connections > concurrency)
    throw new UsageError(
      `--connections ${connections} exceeds the concurrency of ${concurrency}: lower --connections, or raise --concurrency`,
    );
  return {
    workload,
    name: `${options.prefix}${randomBytes(6).toString('hex')}`,
    concurrency,
    connections,
    valueBytes: valueSize,
    rate,
    warmUpMs: Math.round(1000 * (options.warmUp ?? Math.min(3, 0.3 * duration))),
    durationMs: Math.round(1000 * duration),
  };
}
