import type { ForkOptions } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { withHugePages } from '../../../bin/node/huge-pages.ts';
import { Histogram } from '../../../bin/bench/histogram.ts';
import type { Credentials } from '../credentials.ts';
import type { Ledger, LoadJob, LoadResult } from './load-job.ts';
import type { Calls } from './load-process.ts';
import { ChildProgram } from '../child-program.ts';

const PROGRAM = fileURLToPath(new URL('load-process.js', import.meta.url));
/** Lower than the window of a session, see `Limits.maxSessionWindow`. */
const MAX_OUTSTANDING = 60_000;
/**
 * Each call lives until it is answered. With V8's young generation of 16 MB and ten thousand calls in flight, most of
 * them are copied while they wait, which takes a third of all CPU time of the load.
 */
const LOAD_FLAGS: readonly string[] = ['--max-semi-space-size=64'];

/** Returns how a load process is started. A plain one has the defaults of Node, as most users' programs do. */
export function loadSettings(isPlain: boolean, execArgv: readonly string[] = []): ForkOptions {
  if (isPlain) return { execArgv: [...execArgv] };
  return { execArgv: [...LOAD_FLAGS, ...execArgv], env: withHugePages(process.env) };
}

/** The combined results of several load processes. */
export interface CombinedResult {
  readonly operationsPerS: number;
  readonly operations: number;
  readonly drift: number;
  readonly latencies: Histogram;
  readonly cpuMs: number;
  readonly peakRssBytes: number;
  readonly missed: number;
  readonly ledgers: readonly Ledger[];
  readonly error: string;
}

export interface CombinedEvents {
  /** Called when all processes have begun to measure. */
  begin(): void;
  /** Called when one of them has ended measuring. */
  end(): void;
}

/** The processes that make the load. They are used for many points, so that their code is as warm as a user's. */
export class Loaders implements AsyncDisposable {
  readonly #processes: ChildProgram<Calls>[];
  #lastWorker = 0;

  constructor(count: number, execArgv: readonly string[] = [], isPlain = false) {
    this.#processes = Array.from(
      { length: count },
      () => new ChildProgram(PROGRAM, loadSettings(isPlain, execArgv)),
    );
  }

  /** Opens `connections` connections in all, spread over the processes. */
  async connect(
    addresses: readonly string[],
    connections: number,
    credentials: Credentials = {},
  ): Promise<void> {
    const shares = spread(connections, this.#processes.length);
    await Promise.all(
      this.#processes.map((process, i) =>
        process.call('connect', {
          // A new number each time, so that values of different points differ, too.
          worker: ++this.#lastWorker,
          addresses,
          credentials,
          connections: Math.max(1, shares[i]!),
          maxOutstanding: MAX_OUTSTANDING,
        }),
      ),
    );
  }

  async run(job: LoadJob, events: CombinedEvents): Promise<CombinedResult> {
    const users = spread(job.outstanding, this.#processes.length);
    const used = this.#processes.filter((_, i) => users[i]! > 0);
    let begun = 0;
    let ended = 0;
    const results = await Promise.all(
      used.map((process, i) => {
        process.onEdge = (edge) => {
          if (edge === 'begin' && ++begun === used.length) events.begin();
          if (edge === 'end' && ++ended === 1) events.end();
        };
        const share = { ...job, outstanding: users[i]!, ratePerS: job.ratePerS / used.length };
        return process.call('load', share);
      }),
    );
    return combine(results);
  }

  async end(): Promise<void> {
    await Promise.all(
      this.#processes.map(async (process) => {
        if (process.isConnected) await process.call('close');
        await process.end();
      }),
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.end();
  }
}

function combine(results: readonly LoadResult[]): CombinedResult {
  const latencies = new Histogram();
  for (const { latencies: counts, maxMs } of results) latencies.merge(new Histogram(counts, maxMs));
  const sum = (of: (result: LoadResult) => number): number =>
    results.reduce((total, result) => total + of(result), 0);
  return {
    operationsPerS: sum(({ operations, elapsedMs }) => (operations / elapsedMs) * 1000),
    operations: sum(({ operations }) => operations),
    drift: sum(({ drift }) => drift) / results.length,
    latencies,
    cpuMs: sum(({ cpuMs }) => cpuMs),
    peakRssBytes: Math.max(...results.map(({ peakRssBytes }) => peakRssBytes)),
    missed: sum(({ missed }) => missed),
    ledgers: results.map(({ ledger }) => ledger),
    error: results.find(({ error }) => error !== '')?.error ?? '',
  };
}

/** Divides `total` into `parts` whole numbers that are as equal as possible. */
function spread(total: number, parts: number): number[] {
  return Array.from({ length: parts }, (_, i) => Math.floor((total + parts - 1 - i) / parts));
}
