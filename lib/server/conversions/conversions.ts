import { performance } from 'node:perf_hooks';
import { setImmediate } from 'node:timers';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { SLICE_BYTES } from '../../operations/encoded-list.ts';
import { Fifo } from '../../util/fifo.ts';

/** Small results are converted at once until they add up to this size in one iteration of the event loop. */
const IMMEDIATE_BYTES = 128 << 10;
/** How long all other conversions together run in one iteration. */
const TURN_MS = 5;

/** A conversion yields between its slices. If it yields a promise, it continues when that has settled. */
export type Steps<Output = void> = Generator<Promise<unknown> | undefined, Output, unknown>;

interface Job {
  readonly steps: Steps<unknown>;
  readonly resolve: (output: never) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Schedules the conversion of results into replies, for all connections of a server. A result is either converted at once
 * (`admitsNow`), or in slices (`run`). `RequestMemory` reserves the memory for that.
 */
export class Conversions {
  /** The jobs that can continue. They take turns, a slice each. */
  readonly #ready = new Fifo<Job>();
  readonly #ofWrites = new Set<Promise<unknown>>();
  #immediateBytes = 0;
  #isScheduled = false;

  /** Counts a result of this size. Returns false if it must not be converted without a pause. */
  admitsNow(bytes: number): boolean {
    if (bytes === 0) return true;
    if (bytes > SLICE_BYTES || this.#immediateBytes > IMMEDIATE_BYTES) return false;
    this.#immediateBytes += bytes;
    // Resetting the count in every iteration would cost each small request a callback.
    if (this.#immediateBytes > IMMEDIATE_BYTES / 8) this.#schedule();
    return true;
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
