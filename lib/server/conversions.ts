import { performance } from 'node:perf_hooks';
import { setImmediate } from 'node:timers';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { SLICE_BYTES } from '../operations/encoded-list.ts';
import { Fifo } from '../util/fifo.ts';
import type { ServerLimits } from './limits.ts';

/** Small results are converted at once until they add up to this size in one iteration of the event loop. */
const IMMEDIATE_BYTES = 128 << 10;
/** How long all other conversions together run in one iteration. */
const TURN_MS = 5;
/** The memory that is reserved for each byte of a result: the byte itself, and about the longest text that it can become. */
const MEMORY_PER_BYTE = 8;
/** Results up to this size, such as pages, have memory of their own, so that they do not wait behind whole ranges. */
const MAX_PAGE_BYTES = 1.25 * 2 ** 20;

/** A conversion yields between its slices. If it yields a promise, it continues when that has settled. */
export type Steps<Output = void> = Generator<Promise<unknown> | undefined, Output, unknown>;

/** Gives reserved memory back. Idempotent. */
export type Release = () => void;

interface Job {
  readonly steps: Steps<unknown>;
  readonly resolve: (output: never) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Schedules the conversion of results into replies, for all connections of a server. A result is either converted at once
 * (`admitsNow`), or it gets memory (`tryReserve`, `reserve`) and is then converted in slices (`run`).
 *
 * The size of a result is known only when it exists. So a read that finds no memory drops its result, waits, and reads
 * again. A write keeps its result while it waits, because that may be the only copy of a value.
 */
export class Conversions {
  readonly #pages: MemoryPool;
  readonly #wholes: MemoryPool;
  readonly #joinedPages: MemoryPool;
  /** The jobs that can continue. They take turns, a slice each. */
  readonly #ready = new Fifo<Job>();
  readonly #ofWrites = new Set<Promise<unknown>>();
  #immediateBytes = 0;
  #isScheduled = false;

  constructor({ maxTotalOutputBytes }: Pick<ServerLimits, 'maxTotalOutputBytes'>) {
    const maxBytes = Math.min(maxTotalOutputBytes / 4, 128 << 20);
    this.#pages = new MemoryPool(maxBytes);
    this.#wholes = new MemoryPool(maxBytes);
    this.#joinedPages = new MemoryPool(maxBytes);
  }

  /** Counts a result of this size. Returns false if it must not be converted without a pause. */
  admitsNow(bytes: number): boolean {
    if (bytes === 0) return true;
    if (bytes > SLICE_BYTES || this.#immediateBytes > IMMEDIATE_BYTES) return false;
    this.#immediateBytes += bytes;
    // Resetting the count in every iteration would cost each small request a callback.
    if (this.#immediateBytes > IMMEDIATE_BYTES / 8) this.#schedule();
    return true;
  }

  /** Reserves the memory for converting a result of this size. Returns null if it has to wait. */
  tryReserve(bytes: number): Release | null {
    return bytes <= SLICE_BYTES ? nothing : this.#poolOf(bytes).tryTake(MEMORY_PER_BYTE * bytes);
  }

  /** Like `tryReserve`, but waits. The caller must hold no other reservation, or two callers could wait for each other. */
  async reserve(bytes: number): Promise<Release> {
    return this.tryReserve(bytes) ?? this.#poolOf(bytes).take(MEMORY_PER_BYTE * bytes);
  }

  /**
   * Reserves memory for a reply that is put together from several pages. The caller may hold a reservation from `reserve`, as a
   * repeated read does: this memory has its own pool, whose holders wait for no other.
   */
  async reserveForPages(bytes: number): Promise<Release> {
    return this.#joinedPages.tryTake(bytes) ?? this.#joinedPages.take(bytes);
  }

  run<Output>(steps: Steps<Output>): Promise<Output> {
    return new Promise((resolve, reject) => this.#continue({ steps, resolve, reject }));
  }

  /** Lets `drain` wait for the reply to a write, and returns it. */
  ofWrite<Reply>(reply: Promise<Reply>): Promise<Reply> {
    const forget = (): void => void this.#ofWrites.delete(reply);
    this.#ofWrites.add(reply);
    reply.then(forget, forget);
    return reply;
  }

  /** Resolves when the results of all writes have been converted. A server that closed earlier would lose popped values. */
  async drain(): Promise<void> {
    // A result that has just arrived is still on its way here, and a converted one on its way to the socket.
    await nextIteration();
    while (this.#ofWrites.size > 0) await Promise.allSettled(this.#ofWrites).then(() => nextIteration());
  }

  #poolOf(bytes: number): MemoryPool {
    return bytes <= MAX_PAGE_BYTES ? this.#pages : this.#wholes;
  }

  #continue(job: Job): void {
    this.#ready.push(job);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(this.#turn);
  }

  readonly #turn = (): void => {
    this.#isScheduled = false;
    this.#immediateBytes = 0;
    const untilMs = performance.now() + TURN_MS;
    while (this.#ready.length > 0 && performance.now() < untilMs) this.#step(this.#ready.shift()!);
    if (this.#ready.length > 0) this.#schedule();
  };

  #step(job: Job): void {
    try {
      const { done, value } = job.steps.next();
      if (done === true) job.resolve(value as never);
      else if (value === undefined) this.#ready.push(job);
      else value.then(() => this.#continue(job), job.reject);
    } catch (error) {
      job.reject(error);
    }
  }
}

const nothing = (): void => undefined;

/** Hands out memory in the order of the requests. A request that exceeds the limit is served alone. */
class MemoryPool {
  readonly #maxBytes: number;
  readonly #waiting = new Fifo<{ readonly bytes: number; readonly resolve: (release: Release) => void }>();
  #bytes = 0;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  tryTake(bytes: number): Release | null {
    return this.#waiting.length === 0 && this.#fits(bytes) ? this.#grant(bytes) : null;
  }

  /** Call it only if `tryTake` has failed. */
  take(bytes: number): Promise<Release> {
    return new Promise((resolve) => this.#waiting.push({ bytes, resolve }));
  }

  #fits(bytes: number): boolean {
    return this.#bytes === 0 || this.#bytes + bytes <= this.#maxBytes;
  }

  #grant(bytes: number): Release {
    this.#bytes += bytes;
    return () => {
      this.#bytes -= bytes;
      bytes = 0;
      while (this.#waiting.length > 0 && this.#fits(this.#waiting.first!.bytes)) {
        const next = this.#waiting.shift()!;
        next.resolve(this.#grant(next.bytes));
      }
    };
  }
}
