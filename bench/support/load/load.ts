import { type Client, CordwoodError } from '../../../lib/client.ts';
import { LoadGenerator, type LoadTarget } from '../../../bin/bench/load-generator.ts';
import { driftDuring } from '../method/drift.ts';
import { LoadCalls } from './load-calls.ts';
import { type Ledger, type LoadJob, type LoadResult, MANY, type Operation } from './load-job.ts';
import { NumberSet, numberOf, ValueMaker, workerOf } from './values.ts';
import { KEYS } from './verify-puts.ts';
import { mergedCounter } from './verify-merged.ts';

export interface LoadEvents {
  /** Called when the measured time begins, and when it ends. */
  begin(): void;
  end(): void;
}

/** Their calls return no value of the load. */
const WITHOUT_RESULT: ReadonlySet<Operation> = new Set(['lock', 'job', 'transaction']);
const POLL_MS = 2;
/** A measurement without any result is extended to this length at most. */
const FIRST_RESULT_MS = 30_000;

/**
 * Runs the load generator of `cordwood bench` against `clients`, and records every value for later verification. All
 * values are distinct.
 */
export async function runLoad(
  clients: readonly Client[],
  worker: number,
  job: LoadJob,
  events: LoadEvents,
): Promise<LoadResult> {
  // A node creates its journal at the first change, which must not be measured.
  if (job.operation === 'merged')
    await Promise.all(clients.map((client) => mergedCounter(client, 'bench-warm').add(1)));
  const load = new Load(clients, worker, job);
  const watching = new AbortController();
  const watched = job.operation === 'watch' ? load.watch(watching.signal) : null;
  const { generator } = load;
  const timing = await timeLoad(generator, job, events, () => load.error !== '');
  watching.abort();
  await watched;
  return {
    operations: generator.operations,
    ...timing,
    latencies: generator.latencies.counts,
    maxMs: generator.latencies.maxMs,
    peakRssBytes: process.resourceUsage().maxRSS * 1024,
    missed: generator.missed,
    ledger: load.ledger(),
    error: load.error,
  };
}

/** Runs a generator through its warm-up and its measured time, and waits for the calls that are still in flight. */
export async function timeLoad(
  generator: LoadGenerator,
  job: Pick<LoadJob, 'warmMs' | 'measureMs'>,
  events: LoadEvents,
  hasFailed: () => boolean = () => false,
): Promise<Pick<LoadResult, 'elapsedMs' | 'drift' | 'cpuMs'>> {
  const finished = generator.run();
  await delay(job.warmMs);
  events.begin();
  const cpu = process.cpuUsage();
  const startedMs = performance.now();
  generator.isMeasuring = true;
  const drift = await driftDuring(job.measureMs, () => generator.operations);
  // On a slow host, no call may end within a short measurement, which would then have neither a rate nor a latency.
  while (generator.operations === 0 && !hasFailed() && performance.now() - startedMs < FIRST_RESULT_MS)
    await delay(POLL_MS);
  generator.isMeasuring = false;
  const elapsedMs = performance.now() - startedMs;
  const { user, system } = process.cpuUsage(cpu);
  events.end();
  generator.stop();
  await finished;
  return { elapsedMs, drift, cpuMs: (user + system) / 1000 };
}

class Load implements LoadTarget {
  readonly generator: LoadGenerator;
  error = '';
  readonly #clients: readonly Client[];
  readonly #job: LoadJob;
  readonly #worker: number;
  readonly #calls: LoadCalls;
  readonly #values: ValueMaker;
  /** When each of the latest values was sent, if a watcher waits for them. */
  readonly #givenMs: Float64Array | null;
  readonly #pushed = new NumberSet();
  readonly #popped = new Map<number, NumberSet>();
  readonly #faults: string[] = [];
  #unknownPushes = 0;
  #unknownPops = 0;
  #refused = 0;
  /** For each slot, the sequence number of its next call. */
  readonly #turns: number[];
  /** For each slot, the number of the last value in its current call, or -1 if that call adds no value. */
  readonly #numbers: number[];
  /** For each slot, the reusable arguments of `pushMany`. Null unless the operation is `many`. */
  readonly #batches: (readonly [string, Uint8Array])[][] | null;

  constructor(clients: readonly Client[], worker: number, job: LoadJob) {
    this.#clients = clients;
    this.#job = job;
    this.#worker = worker;
    this.#calls = new LoadCalls(clients, worker, job);
    this.#values = new ValueMaker(worker, job.valueBytes);
    this.#givenMs = job.operation === 'watch' ? new Float64Array(KEYS) : null;
    const isBatched = job.operation === 'many';
    const batchSize = isBatched ? Math.min(MANY, Math.ceil(job.outstanding / clients.length)) : 1;
    const slots = Math.ceil(job.outstanding / batchSize);
    this.#turns = Array.from({ length: slots }, (_, slot) => slot);
    this.#numbers = this.#turns.map(() => -1);
    this.#batches = isBatched
      ? this.#turns.map(() =>
          Array.from({ length: batchSize }, () => [job.stack, this.#values.bytes.slice()] as const),
        )
      : null;
    this.generator = new LoadGenerator(this, slots, job.ratePerS / batchSize);
  }

  ledger(): Ledger {
    return {
      worker: this.#worker,
      made: this.#values.made,
      pushed: this.#pushed,
      unknownPushes: this.#unknownPushes,
      unknownPops: this.#unknownPops,
      refused: this.#refused,
      popped: [...this.#popped],
      faults: this.#faults,
    };
  }

  /** Counts the changes that reach a watcher, and measures the time since their values were sent. */
  async watch(signal: AbortSignal): Promise<void> {
    const map = this.#clients[0]!.map<Uint8Array>(this.#job.stack);
    let revision = 0;
    try {
      for await (const change of map.watch('', { signal })) {
        if (change.revision <= revision) this.#faults.push('a watcher got changes in a wrong order');
        revision = change.revision;
        if (change.type === 'put') this.generator.record(this.#givenMs![numberOf(change.value) % KEYS]!, 1);
      }
    } catch (error) {
      if (!signal.aborted) this.#failed(false, error);
    }
  }

  send(slot: number, startMs: number): Promise<unknown> {
    const client = this.#clients[slot % this.#clients.length]!;
    if (this.#batches !== null) {
      for (const [, value] of this.#batches[slot]!) this.#numbers[slot] = this.#values.next(value);
      return client.pushMany(this.#batches[slot]!);
    }
    const turn = this.#turns[slot]!++;
    const number = (this.#numbers[slot] = this.#calls.givesAt(turn) ? this.#values.next() : -1);
    if (this.#givenMs !== null) this.#givenMs[number % KEYS] = startMs;
    return this.#calls.make(client, turn, this.#values.bytes, number, slot);
  }

  onSuccess(slot: number, value: unknown): number {
    const last = this.#numbers[slot]!;
    const count = this.#batches?.[slot]!.length ?? 1;
    if (last >= 0) for (let i = 0; i < count; i++) this.#pushed.add(last - i);
    else if (this.#calls.takes) this.#take(value);
    else if (!WITHOUT_RESULT.has(this.#job.operation)) this.#check(value);
    // A watched put is counted when it reaches the watcher.
    return this.#givenMs === null ? count : 0;
  }

  onFailure(slot: number, error: CordwoodError): void {
    const last = this.#numbers[slot]!;
    const { results = [{ status: 'rejected', reason: error }] } = error;
    for (const [i, result] of results.entries()) {
      if (result.status === 'fulfilled') this.#pushed.add(last - results.length + 1 + i);
      else this.#failed(last >= 0, result.reason);
    }
  }

  #failed(gives: boolean, error: unknown): void {
    if (!CordwoodError.is(error)) throw error;
    this.error = `${error.code}: ${error.message}`;
    if (error.outcome !== 'unknown') this.#refused++;
    else if (gives) this.#unknownPushes++;
    else if (this.#calls.takes) this.#unknownPops++;
  }

  #check(value: unknown): number {
    if (value instanceof Uint8Array && value.length === this.#job.valueBytes) {
      const number = numberOf(value);
      if (number >= 0) return number;
    }
    this.#faults.push('an answer is no value that was pushed');
    return -1;
  }

  #take(value: unknown): void {
    // The stack is empty, which is correct for pops that overtake pushes.
    if (value === undefined) return;
    const number = this.#check(value);
    if (number < 0) return;
    const worker = workerOf(value as Uint8Array);
    let numbers = this.#popped.get(worker);
    if (numbers === undefined) this.#popped.set(worker, (numbers = new NumberSet()));
    if (!numbers.add(number)) this.#faults.push(`value ${worker}/${number} was popped twice`);
  }
}

function delay(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
