import { type Client, CordwoodError } from '../../../lib/client/index.ts';
import { Histogram } from '../report/histogram.ts';
import { LoadCalls } from './load-calls.ts';
import { type Ledger, type LoadJob, type LoadResult, MANY } from './load-job.ts';
import { NumberSet, numberOf, ValueMaker, workerOf } from './values.ts';
import { KEYS } from './verify-puts.ts';
import { mergedCounter } from './verify-merged.ts';

export interface LoadEvents {
  /** Called when the measured time begins, and when it ends. */
  begin(): void;
  end(): void;
}

/** A timer of a millisecond may fire this late without any problem. */
const TIMER_SLACK_MS = 1.5;
/** Pause between a failed call and the next try in the same slot. */
const PAUSE_MS = 2;
/** A measurement without any result is extended to this length at most. */
const FIRST_RESULT_MS = 30_000;

/**
 * Loads a cluster with calls of `clients` for a while and records each value. All values are distinct.
 *
 * In a closed loop, each of `outstanding` slots is a user who makes the next call when the last one has ended. At a
 * fixed rate, latency is measured from the time when a call was due, so that a stall shows in every call that it
 * delays.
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
  const finished = job.ratePerS > 0 ? load.runOpen() : load.runClosed();
  await delay(job.warmMs);
  events.begin();
  const cpu = process.cpuUsage();
  const startedMs = performance.now();
  load.measuring = true;
  await delay(job.measureMs);
  // On a slow host, no call may end within a short measurement, which would then have neither a rate nor a latency.
  while (load.operations === 0 && load.error === '' && performance.now() - startedMs < FIRST_RESULT_MS)
    await delay(PAUSE_MS);
  load.measuring = false;
  const elapsedMs = performance.now() - startedMs;
  const { user, system } = process.cpuUsage(cpu);
  events.end();
  load.stopped = true;
  await finished;
  watching.abort();
  await watched;
  return {
    operations: load.operations,
    elapsedMs,
    latencies: load.latencies.counts,
    maxMs: load.latencies.maxMs,
    cpuMs: (user + system) / 1000,
    peakRssBytes: process.resourceUsage().maxRSS * 1024,
    missed: load.missed,
    ledger: load.ledger(),
    error: load.error,
  };
}

class Load {
  readonly latencies = new Histogram();
  measuring = false;
  stopped = false;
  operations = 0;
  missed = 0;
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
  #underWay = 0;
  /** See `#turnNow`. */
  #nowMs = 0;
  #nowIsOld = true;
  readonly #ageNow = (): void => {
    this.#nowIsOld = true;
  };

  constructor(clients: readonly Client[], worker: number, job: LoadJob) {
    this.#clients = clients;
    this.#job = job;
    this.#worker = worker;
    this.#calls = new LoadCalls(clients, worker, job);
    this.#values = new ValueMaker(worker, job.valueBytes);
    this.#givenMs = job.operation === 'watch' ? new Float64Array(KEYS) : null;
  }

  async runClosed(): Promise<void> {
    const { operation, outstanding } = this.#job;
    const many = operation === 'many' ? Math.min(MANY, Math.ceil(outstanding / this.#clients.length)) : 1;
    const slots: Promise<void>[] = [];
    for (let i = 0; i * many < outstanding; i++) {
      const client = this.#clients[i % this.#clients.length]!;
      slots.push(operation === 'many' ? this.#manySlot(client, many) : this.#slot(client, i));
    }
    await Promise.all(slots);
  }

  /** Calls are made in bursts, once a millisecond. */
  async runOpen(): Promise<void> {
    const { ratePerS, outstanding } = this.#job;
    let onIdle: (() => void) | null = null;
    const ended = (): void => {
      if (--this.#underWay === 0) onIdle?.();
    };
    const startedMs = performance.now();
    let made = 0;
    for (let tick = 1; !this.stopped; tick++) {
      const dueMs = startedMs + tick;
      const earlyMs = dueMs - performance.now();
      if (earlyMs > 0) await delay(earlyMs);
      const sinceMs = Math.min(performance.now(), dueMs + TIMER_SLACK_MS);
      for (const target = Math.floor((tick * ratePerS) / 1000); made < target; made++) {
        if (this.#underWay >= outstanding) {
          this.missed++;
          continue;
        }
        this.#underWay++;
        void this.#single(this.#clients[made % this.#clients.length]!, made, sinceMs).then(ended);
      }
    }
    if (this.#underWay > 0) await new Promise<void>((resolve) => (onIdle = resolve));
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
        if (!this.measuring || change.type !== 'put') continue;
        this.#count(this.#turnNow() - this.#givenMs![numberOf(change.value) % KEYS]!);
      }
    } catch (error) {
      if (!signal.aborted) this.#failed(false, error);
    }
  }

  async #slot(client: Client, slot: number): Promise<void> {
    let sinceMs = this.#turnNow();
    for (let turn = slot; !this.stopped; turn++) {
      const gives = this.#calls.givesAt(turn);
      const number = gives ? this.#values.next() : 0;
      if (this.#givenMs !== null) this.#givenMs[number % KEYS] = sinceMs;
      try {
        this.#ended(gives, number, await this.#calls.make(client, turn, this.#values.bytes, number, slot));
      } catch (error) {
        this.#failed(gives, error);
        await delay(PAUSE_MS);
        sinceMs = this.#turnNow();
        continue;
      }
      const nowMs = this.#turnNow();
      if (this.measuring && this.#givenMs === null) this.#count(nowMs - sinceMs);
      sinceMs = nowMs;
    }
  }

  /** A user who repeatedly sends `count` values at once. */
  async #manySlot(client: Client, count: number): Promise<void> {
    const pushes = Array.from(
      { length: count },
      () => [this.#job.stack, this.#values.bytes.slice()] as const,
    );
    let sinceMs = this.#turnNow();
    while (!this.stopped) {
      let last = 0;
      for (const [, value] of pushes) last = this.#values.next(value);
      const first = last - count + 1;
      try {
        await client.pushMany(pushes);
        for (let number = first; number <= last; number++) this.#pushed.add(number);
      } catch (error) {
        if (!CordwoodError.is(error) || error.results === undefined) throw error;
        for (const [i, result] of error.results.entries()) {
          if (result.status === 'fulfilled') this.#pushed.add(first + i);
          else this.#failed(true, result.reason);
        }
        await delay(PAUSE_MS);
      }
      const nowMs = this.#turnNow();
      if (this.measuring) this.#count(nowMs - sinceMs, count);
      sinceMs = nowMs;
    }
  }

  async #single(client: Client, turn: number, sinceMs: number): Promise<void> {
    const gives = this.#calls.givesAt(turn);
    const number = gives ? this.#values.next() : 0;
    if (this.#givenMs !== null) this.#givenMs[number % KEYS] = sinceMs;
    try {
      this.#ended(gives, number, await this.#calls.make(client, turn, this.#values.bytes, number, turn));
      if (this.measuring && this.#givenMs === null) this.#count(this.#turnNow() - sinceMs);
    } catch (error) {
      this.#failed(gives, error);
    }
  }

  /**
   * Returns the time, which is read only once in a turn of the event loop, as in the loads of the other systems.
   * Answers that arrive together have arrived at the same time, and reading the clock for each would take a twentieth
   * of a client's CPU.
   */
  #turnNow(): number {
    if (this.#nowIsOld) {
      this.#nowIsOld = false;
      this.#nowMs = performance.now();
      setImmediate(this.#ageNow);
    }
    return this.#nowMs;
  }

  #ended(gives: boolean, number: number, value: unknown): void {
    if (gives) this.#pushed.add(number);
    else if (this.#calls.takes) this.#take(value);
    else if (this.#job.operation !== 'lock' && this.#job.operation !== 'job') this.#check(value);
  }

  #failed(gives: boolean, error: unknown): void {
    if (!CordwoodError.is(error)) throw error;
    this.error = `${error.code}: ${error.message}`;
    if (error.outcome !== 'unknown') this.#refused++;
    else if (gives) this.#unknownPushes++;
    else if (this.#calls.takes) this.#unknownPops++;
  }

  #count(ms: number, operations = 1): void {
    this.operations += operations;
    this.latencies.record(ms);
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
