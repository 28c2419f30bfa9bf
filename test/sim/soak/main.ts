/**
 * The simulator, for as long as one likes and on all cores:
 *
 *   npm run soak -- --minutes 10 [--from 100000] [--kind cluster] [--jobs 2]
 *   npm run soak -- --kind cluster --seed 480 --trace [--faults 3,7]
 *   npm run soak -- --kind pairs --workload cron --event 'leader frozen'
 */
import { once } from 'node:events';
import { availableParallelism } from 'node:os';
import { Worker } from 'node:worker_threads';
import { shrink } from '../support/shrink.ts';
import { programOptions } from '../../support/program-options.ts';
import { type Chunk, type ChunkResult, type Failure, kinds, pairOf, pairsOf } from './kinds.ts';
import { modulePath } from '../../support/module-path.ts';

const SHRINK_MS = 60_000;
const PROGRESS_MS = 10_000;
/** A run that needs more of either is in an endless loop. */
const MAX_HEAP_MIB = 1024;
const MAX_CHUNK_MS = 20 * 60_000;

const DEFAULT_MINUTES = 5;
const names = Object.keys(kinds);

const USAGE = `npm run soak -- [--minutes N] [--from SEED] [--kind ${names.join('|')}] [--jobs N]
npm run soak -- --kind KIND --seed SEED [--faults N,N...] [--trace]
npm run soak -- --kind pairs [--workload TEXT] [--event TEXT] [--seed SEED] ...

Without --minutes, each pair of a workload and an event runs once, and the other kinds for ${DEFAULT_MINUTES} minutes.
`;

const { values } = programOptions(USAGE, {
  minutes: { type: 'string' },
  workload: { type: 'string' },
  event: { type: 'string' },
  from: { type: 'string' },
  kind: { type: 'string' },
  jobs: { type: 'string' },
  seed: { type: 'string' },
  faults: { type: 'string' },
  trace: { type: 'boolean', default: false },
});

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}

function fail(message: string): never {
  process.stderr.write(`soak: ${message}\n`);
  process.exit(2);
}

function shrinks(kind: string): boolean {
  return kinds[kind]!.shrinks === true;
}

function number(name: string, text: string): number {
  const value = Number(text);
  return text !== '' && Number.isFinite(value) && value >= 0
    ? value
    : fail(`--${name}: not a number: ${text}`);
}

const wanted = names.filter((kind) => values.kind === undefined || values.kind === kind);
if (wanted.length === 0) fail(`--kind: ${names.join(' or ')}`);
const filter = { workload: values.workload, event: values.event };
if ((filter.workload ?? filter.event) !== undefined) {
  if (values.kind !== 'pairs') fail('--workload and --event: only with --kind pairs');
  if ((await pairsOf(filter)).length === 0) fail('--workload and --event: no pair has such names');
}
process.exitCode = values.seed === undefined ? await soak(wanted) : await replay(wanted[0]!);

/** Repeats one run. */
async function replay(kind: string): Promise<number> {
  const seed = number('seed', values.seed!);
  if (values.faults !== undefined && !shrinks(kind))
    fail(`--faults: only with --kind ${names.filter(shrinks).join(' or ')}`);
  const faults = values.faults?.split(',').map((text) => number('faults', text));
  try {
    const virtualMs = await kinds[kind]!.run(seed, {
      ...filter,
      trace: values.trace ? say : undefined,
      faults: faults && new Set(faults),
    });
    say(`${kind} seed ${seed}: nothing wrong in ${(virtualMs / 1000).toFixed(1)} s`);
    return 0;
  } catch (error) {
    say(`${kind} ${(error as Error).message}`);
    const { cause } = error as Error;
    if (cause instanceof Error) say(cause.stack ?? '');
    return 1;
  }
}

async function soak(chosen: readonly string[]): Promise<number> {
  const startMs = performance.now();
  const { minutes: given } = values;
  const endMs = startMs + (given === undefined ? DEFAULT_MINUTES : number('minutes', given)) * 60_000;
  const round = given === undefined && chosen.includes('pairs') ? (await pairsOf(filter)).length : null;
  const from = values.from === undefined ? Date.now() % 2_000_000_000 : number('from', values.from);
  const jobs = values.jobs === undefined ? availableParallelism() : Math.max(1, number('jobs', values.jobs));
  const next = new Map(chosen.map((kind) => [kind, from]));
  const finished = new Map(chosen.map((kind) => [kind, 0]));
  const failures: Failure[] = [];
  let virtualMs = 0;
  let chunks = 0;

  const report = (): void => {
    const minutes = (performance.now() - startMs) / 60_000;
    const hours = virtualMs / 3_600_000;
    const seeds = [...finished].map(([kind, count]) => `${count} ${kind}`).join(', ');
    const speed = (hours / minutes).toFixed(2);
    say(
      `${minutes.toFixed(1)} min: ${seeds} seeds, ${hours.toFixed(2)} simulated hours, ${speed} a minute, ` +
        `${failures.length} failed`,
    );
  };
  const done = ({ kind, count, virtualMs: ms, failures: failed }: ChunkResult): void => {
    finished.set(kind, finished.get(kind)! + count);
    virtualMs += ms;
    for (const failure of failed)
      void replayOf(failure).then((command) => say(`FAILED ${kind} ${failure.message}\n  ${command}`));
    failures.push(...failed);
  };
  /** How many more seeds of a kind are to be run. */
  const leftOf = (kind: string): number => {
    if (kind === 'pairs' && round !== null) return from + round - next.get(kind)!;
    return performance.now() < endMs ? Infinity : 0;
  };
  const nextChunk = (): Chunk | null => {
    const open = chosen.filter((kind) => leftOf(kind) > 0);
    if (open.length === 0) return null;
    const kind = open[chunks++ % open.length]!;
    const first = next.get(kind)!;
    const count = Math.min(kinds[kind]!.chunk, leftOf(kind));
    next.set(kind, first + count);
    return { kind, first, count, filter };
  };
  const work = async (): Promise<void> => {
    const running = new Float64Array(new SharedArrayBuffer(8));
    const options = { workerData: running, resourceLimits: { maxOldGenerationSizeMb: MAX_HEAP_MIB } };
    let worker: Worker | null = null;
    for (let chunk = nextChunk(); chunk !== null; chunk = nextChunk()) {
      worker ??= new Worker(modulePath('test/sim/soak/worker.ts'), options);
      running[0] = chunk.first;
      worker.postMessage(chunk);
      try {
        const [result] = await once(worker, 'message', { signal: AbortSignal.timeout(MAX_CHUNK_MS) });
        done(result as ChunkResult);
      } catch (error) {
        await worker.terminate();
        worker = null;
        const seed = running[0];
        const message = `seed ${seed} did not end: ${(error as Error).message}`;
        const failure = { kind: chunk.kind, seed, message, faults: 0 };
        done({ ...chunk, count: seed - chunk.first + 1, virtualMs: 0, failures: [failure] });
      }
    }
    await worker?.terminate();
  };

  say(`seeds from ${from} on, ${jobs} at a time`);
  const progress = setInterval(report, PROGRESS_MS);
  await Promise.all(Array.from({ length: jobs }, work));
  clearInterval(progress);
  report();
  for (const failure of failures.filter(({ faults, kind }) => shrinks(kind) && faults > 0).slice(0, 3))
    await explain(failure);
  return failures.length === 0 ? 0 : 1;
}

/** What a failure needs, and the command that shows it. */
async function explain(failure: Failure): Promise<void> {
  const { kind, seed, faults, message } = failure;
  const endMs = performance.now() + SHRINK_MS;
  const attempt = (chosen: ReadonlySet<number>): Promise<Error | null> =>
    kinds[kind]!.run(seed, { faults: chosen }).then(
      () => null,
      (error: unknown) => error as Error,
    );
  const left = await shrink(attempt, faults, new Error(message), () => performance.now() >= endMs);
  say(`${kind} seed ${seed}: ${left.faults.length} of ${faults} faults are needed (${left.runs} runs)`);
  say(`  ${left.error.message}\n  ${await replayOf(failure, left.faults)}`);
}

async function replayOf({ kind, seed }: Failure, faults?: readonly number[]): Promise<string> {
  if (kind === 'pairs') {
    // By name, because a new workload changes which pair a seed selects.
    const { workload, event } = await pairOf(seed, filter);
    return `npm run soak -- --kind pairs --workload "${workload.name}" --event "${event.name}" --seed ${seed} --trace`;
  }
  const only = faults === undefined ? '' : ` --faults ${faults.length === 0 ? 0 : faults.join(',')}`;
  return `npm run soak -- --kind ${kind} --seed ${seed}${only} --trace`;
}
