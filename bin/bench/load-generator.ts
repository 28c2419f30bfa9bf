import { setTimeout as sleep } from 'node:timers/promises';
import { CordwoodError } from '../../protocol/errors.ts';
import { Histogram } from './histogram.ts';

/** The operations of a load. A slot is one simulated caller, and has at most one operation in flight. */
export interface LoadTarget {
  /** Starts the slot's next operation, whose latency counts from `startMs`. */
  send(slot: number, startMs: number): Promise<unknown>;
  /** Returns the number of operations to count for this response. An exception ends the load. */
  onSuccess(slot: number, response: unknown): number;
  /** An exception ends the load. */
  onFailure(slot: number, error: CordwoodError): void;
}

/** Prevents a busy loop if operations fail immediately. */
const RETRY_DELAY_MS = 10;
/** The waiting times of missed operations, which may be billions, are recorded in this many groups. */
const MISSED_GROUPS = 10_000;
const USES_PER_CLOCK_READING = 256;

/**
 * Schedules and times operations, in constant memory.
 *
 * Without a rate, each slot starts its next operation when the previous one ends (a closed loop). With a rate, every
 * operation has an intended send time, from which its latency counts even if it has to wait for a free slot. A stall
 * therefore shows in every operation that it delays, which avoids coordinated omission.
 */
export class LoadGenerator {
  /** `operations`, `latencies` and `failed` change only while this is true. */
  isMeasuring = false;
  /** The first response after this time stops the load, even if a saturated event loop delays the caller's timer. */
  deadlineMs: number = Infinity;
  operations = 0;
  readonly latencies: Histogram = new Histogram();
  /** Operations that ended with an error. */
  failed = 0;
  /** Operations that were due, but still waiting for a free slot, when the load stopped. */
  missed = 0;
  /** The longest time in which operations were attempted and none succeeded. Includes the warm-up. */
  longestGapMs = 0;
  /** The time from the intended send time to the error. */
  readonly #failedLatencies = new Histogram();
  readonly #target: LoadTarget;
  readonly #slots: number;
  /** The time between two intended send times, or 0 in a closed loop. */
  readonly #intervalMs: number;
  /** A ring of `#idleCount` slots from `#idleHead`. FIFO order ensures that a low rate still uses every connection. */
  readonly #idleSlots: number[];
  #idleHead = 0;
  #idleCount: number;
  #startMs = 0;
  #sent = 0;
  /** The start of the current gap. Infinity while all slots are idle after a success. */
  #gapStartMs = Infinity;
  #isStopped = false;
  #failure: Error | null = null;
  #timer: NodeJS.Timeout | undefined;
  #onDrained = (): void => {};
  #nowMs = 0;
  /** Calls of `#now` since the current batch of responses began. */
  #clockUses = 0;

  /** @param ratePerS operations per second, or 0 for a closed loop */
  constructor(target: LoadTarget, slots: number, ratePerS: number) {
    this.#target = target;
    this.#slots = this.#idleCount = slots;
    this.#intervalMs = ratePerS > 0 ? 1000 / ratePerS : 0;
    this.#idleSlots = Array.from({ length: slots }, (_, slot) => slot);
  }

  /** Generates load until `stop` is called or the target throws. Settles only when no operation is in flight. */
  async run(): Promise<void> {
    if (this.#isStopped) return;
    this.#startMs = this.#now();
    await new Promise<void>((resolve) => {
      this.#onDrained = resolve;
      if (this.#intervalMs > 0) this.#timer = setInterval(() => this.#startIdleSlots(), 1);
      this.#startIdleSlots();
    });
    this.#endGap(performance.now());
    if (this.#failure !== null) throw this.#failure;
  }

  stop(): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    clearInterval(this.#timer);
    if (this.#intervalMs > 0 && this.#idleCount === 0)
      this.missed = Math.max(0, Math.floor((this.#now() - this.#nextDueMs()) / this.#intervalMs));
    if (this.#idleCount === this.#slots) this.#onDrained();
  }

  /** Counts operations that started at `startMs` and have just completed. */
  record(startMs: number, operations: number): void {
    if (!this.isMeasuring || operations === 0) return;
    this.operations += operations;
    this.latencies.record(this.#now() - startMs);
  }

  /**
   * Returns the latencies to report. With a rate, they cover every operation that was due: a failed one counts until its
   * error, and a missed one until the load stopped. Otherwise an outage that lasts until the end would leave no trace.
   */
  reportedLatencies(): Histogram {
    if (this.#intervalMs === 0) return this.latencies;
    const all = new Histogram();
    all.merge(this.latencies);
    all.merge(this.#failedLatencies);
    const groupSize = Math.ceil(this.missed / MISSED_GROUPS);
    for (let left = this.isMeasuring ? this.missed : 0; left > 0; left -= groupSize)
      all.record(left * this.#intervalMs, Math.min(left, groupSize));
    return all;
  }

  #recordFailure(startMs: number): void {
    if (!this.isMeasuring) return;
    this.failed++;
    this.#failedLatencies.record(this.#now() - startMs);
  }

  #nextDueMs(): number {
    return this.#intervalMs === 0 ? this.#now() : this.#startMs + this.#sent * this.#intervalMs;
  }

  #isDue(): boolean {
    return !this.#isStopped && this.#nextDueMs() <= this.#now();
  }

  #startIdleSlots(): void {
    while (this.#idleCount > 0 && this.#isDue()) {
      const slot = this.#idleSlots[this.#idleHead]!;
      this.#idleHead = (this.#idleHead + 1) % this.#slots;
      this.#idleCount--;
      void this.#runSlot(slot);
    }
  }

  /** Executes operations for as long as one is due. */
  async #runSlot(slot: number): Promise<void> {
    let hasSucceeded = false;
    this.#gapStartMs = Math.min(this.#gapStartMs, this.#now());
    try {
      while (this.#isDue()) {
        const startMs = this.#nextDueMs();
        this.#sent++;
        hasSucceeded = false;
        let response: unknown;
        try {
          response = await this.#target.send(slot, startMs);
        } catch (error) {
          if (!CordwoodError.is(error)) throw error;
          this.#recordFailure(startMs);
          this.#target.onFailure(slot, error);
          await sleep(RETRY_DELAY_MS);
          continue;
        }
        hasSucceeded = true;
        this.#endGap(this.#now());
        this.record(startMs, this.#target.onSuccess(slot, response));
        if (this.#nowMs >= this.deadlineMs) this.stop();
      }
    } catch (error) {
      this.#failure ??= error as Error;
      this.stop();
    }
    this.#idleSlots[(this.#idleHead + this.#idleCount) % this.#slots] = slot;
    if (++this.#idleCount < this.#slots) return;
    if (hasSucceeded) this.#gapStartMs = Infinity;
    if (this.#isStopped) this.#onDrained();
  }

  #endGap(nowMs: number): void {
    this.longestGapMs = Math.max(this.longestGapMs, nowMs - this.#gapStartMs);
    this.#gapStartMs = nowMs;
  }

  /**
   * Returns the time. Responses that arrive together share a reading of the clock, because reading it for every response
   * would take 5 % of a client's CPU time. One turn of the event loop is too coarse: under load, it can last for seconds.
   */
  #now(): number {
    if (this.#clockUses === 0) process.nextTick(this.#expireClock);
    if (this.#clockUses++ % USES_PER_CLOCK_READING === 0) this.#nowMs = performance.now();
    return this.#nowMs;
  }

  readonly #expireClock = (): void => {
    this.#clockUses = 0;
  };
}
