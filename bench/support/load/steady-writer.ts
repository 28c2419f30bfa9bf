import { CordwoodError } from '../../../lib/client.ts';
import type { Ledger } from './load-job.ts';
import { NumberSet, ValueMaker } from './values.ts';

/**
 * Pushes one value each `everyMs`, whatever happens to earlier ones, and records when each was sent and acknowledged.
 * This shows the effect of a fault on users.
 */
export class SteadyWriter {
  readonly #write: (value: Uint8Array) => Promise<unknown>;
  readonly #everyMs: number;
  readonly #values: ValueMaker;
  readonly #pushed = new NumberSet();
  readonly #madeMs: number[] = [];
  readonly #ackedMs: number[] = [];
  #unknown = 0;
  #refused = 0;
  #stopped = false;
  #running: Promise<void> | null = null;
  #underWay = 0;
  #onIdle: (() => void) | null = null;
  readonly #waiting: (() => void)[] = [];

  /** `write` has copied the value when it returns; its promise resolves with the acknowledgement. */
  constructor(
    write: (value: Uint8Array) => Promise<unknown>,
    worker: number,
    everyMs: number,
    valueBytes: number,
  ) {
    this.#write = write;
    this.#everyMs = everyMs;
    this.#values = new ValueMaker(worker, valueBytes);
  }

  start(): void {
    this.#stopped = false;
    this.#running = this.#run();
  }

  /** Stops pushing, which can be started again, and waits for the pushes in flight. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#running;
    if (this.#underWay > 0) await new Promise<void>((resolve) => (this.#onIdle = resolve));
  }

  /** Resolves with the next acknowledgement of a push made from now on, to the milliseconds until then. */
  async nextAck(timeoutMs: number): Promise<number> {
    const first = this.#values.made;
    const sinceMs = performance.now();
    const deadlineMs = sinceMs + timeoutMs;
    while (performance.now() < deadlineMs) {
      let soonest = Infinity;
      for (let number = first; number < this.#values.made; number++) {
        soonest = Math.min(soonest, this.#ackedMs[number] ?? Infinity);
      }
      if (soonest !== Infinity) return soonest - sinceMs;
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
    throw new Error(`no push was acknowledged within ${timeoutMs} ms`);
  }

  /** Returns the longest time between two successive acknowledgements within a period. */
  longestGapMs(fromMs: number, toMs: number): number {
    const acks = this.#ackedMs.filter((ms) => ms >= fromMs && ms <= toMs).sort((a, b) => a - b);
    let longest = 0;
    let last = fromMs;
    for (const ms of [...acks, toMs]) {
      longest = Math.max(longest, ms - last);
      last = ms;
    }
    return longest;
  }

  get unknown(): number {
    return this.#unknown;
  }

  get refused(): number {
    return this.#refused;
  }

  ledger(worker: number): Ledger {
    return {
      worker,
      made: this.#values.made,
      pushed: this.#pushed,
      unknownPushes: this.#unknown,
      unknownPops: 0,
      refused: this.#refused,
      popped: [],
      faults: [],
    };
  }

  async #run(): Promise<void> {
    const startedMs = performance.now();
    for (let tick = 0; !this.#stopped; tick++) {
      const earlyMs = startedMs + tick * this.#everyMs - performance.now();
      if (earlyMs > 0) await new Promise((resolve) => setTimeout(resolve, earlyMs));
      void this.#push();
    }
  }

  async #push(): Promise<void> {
    const number = this.#values.next();
    this.#madeMs[number] = performance.now();
    this.#underWay++;
    try {
      await this.#write(this.#values.bytes);
      this.#ackedMs[number] = performance.now();
      this.#pushed.add(number);
    } catch (error) {
      if (!CordwoodError.is(error)) throw error;
      if (error.outcome === 'unknown') this.#unknown++;
      else this.#refused++;
    }
    for (const resolve of this.#waiting.splice(0)) resolve();
    if (--this.#underWay === 0) this.#onIdle?.();
  }
}
