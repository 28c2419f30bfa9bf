import { AsyncResource } from 'node:async_hooks';
import { performance } from 'node:perf_hooks';
import { clearTimeout, setTimeout } from 'node:timers';
import { CordwoodError } from '../../../../protocol/errors.ts';
import { isTracing } from '../../../util/open-telemetry.ts';
import { giveBack, JobFeed } from './job-feed.ts';
import type { JobSource } from './job-source.ts';
import type { JobsOptions } from './job-types.ts';
import { type Job, timeLimitError } from './job.ts';
import { type OnError, reportFailure, reportSuccess } from './report-outcome.ts';
import { MAX_SHARED_ACKS } from './shared-acks.ts';
import { tracedAttempt } from './tracing.ts';

/** What a worker does in each of its slots. A single job is a batch of one. */
export interface Routine<Value> {
  readonly batchSize?: number;
  readonly handle: (jobs: readonly Job<Value>[]) => unknown;
  /** Returns the result of one job, given what the handler has returned. */
  readonly resultOf: (returned: unknown, index: number) => unknown;
  readonly onError: OnError<Value>;
}

/**
 * Further handlers start in the next turn of the event loop. By then the acks of these have left, so the cluster works while
 * the client does. With a thousand at once, each would wait for the other.
 */
const STARTS_PER_TURN = 500;

/** The async context in which this module was loaded, and so that of no request. */
const CLEAN = new AsyncResource('CordwoodWorker');

/**
 * Runs a handler for each job, and reports how it has ended. Slots are only counted: with an async function for each, a job
 * would keep a dozen promises alive, and the garbage collector would take a third of the CPU.
 */
export class Worker<Value> {
  readonly #source: JobSource<Value>;
  readonly #routine: Routine<Value>;
  readonly #feed: JobFeed<Value>;
  readonly #onEnd: () => void;
  /** Slots that have not stopped, and reports that are under way. */
  #pending: number;
  /** What ends this worker, once the other handlers have finished their jobs. */
  #failure: { readonly error: unknown } | null = null;
  /** The jobs of the slots whose handlers have not started yet, oldest first. */
  readonly #unstarted: (readonly Job<Value>[])[] = [];
  /** The jobs whose acks will share a command, and what their handlers have returned. */
  #done: Job<Value>[] = [];
  #results: unknown[] = [];

  /** Resolves when the worker has stopped, and all its jobs are over. */
  static async run<Value>(
    source: JobSource<Value>,
    options: JobsOptions,
    routine: Routine<Value>,
  ): Promise<void> {
    const worker = await new Promise<Worker<Value>>((resolve) => {
      const started: Worker<Value> = new Worker(source, options, routine, () => resolve(started));
    });
    worker.#feed.stop();
    if (worker.#failure !== null) throw worker.#failure.error;
  }

  private constructor(
    source: JobSource<Value>,
    options: JobsOptions,
    routine: Routine<Value>,
    onEnd: () => void,
  ) {
    this.#source = source;
    this.#routine = routine;
    this.#onEnd = onEnd;
    this.#feed = new JobFeed(source, options, {
      batchSize: routine.batchSize,
      beforeTake: () => this.#sendAcks(),
      onJobs: (jobs) => CLEAN.runInAsyncScope(newContext).runInAsyncScope(() => this.#startAll(jobs)),
      onStopped: (slots) => this.#count(-slots),
      onError: (error, slots) => {
        this.#fail(error);
        this.#count(-slots);
      },
    });
    this.#pending = this.#feed.concurrency;
    this.#feed.fill(this.#pending);
  }

  #startAll(jobs: readonly Job<Value>[]): void {
    const { batchSize = 1 } = this.#routine;
    const isBehind = this.#unstarted.length > 0;
    for (let at = 0; at < jobs.length; at += batchSize)
      this.#unstarted.push(batchSize === 1 ? [jobs[at]!] : jobs.slice(at, at + batchSize));
    if (!isBehind) this.#startSome();
  }

  readonly #startSome = (): void => {
    for (const jobs of this.#unstarted.splice(0, STARTS_PER_TURN)) this.#start(jobs);
    if (this.#unstarted.length > 0) this.#source.afterSending(this.#startSome);
  };

  #start(jobs: readonly Job<Value>[]): void {
    if (this.#failure !== null || this.#feed.isClosing) {
      this.#fillAfter(giveBack(jobs));
      return;
    }
    try {
      // Otherwise a job would see the `AsyncLocalStorage` of the request that started the worker, and what the job before it
      // has set with `enterWith`. That changes the current resource, so each job needs its own.
      const running = newContext().runInAsyncScope(this.#handle, undefined, jobs);
      if (!isThenable(running)) this.#succeeded(jobs, running);
      else
        withinTimeLimit(jobs, Promise.resolve(running)).then(
          (returned) => this.#succeeded(jobs, returned),
          (error: unknown) => this.#failed(jobs, error),
        );
    } catch (error) {
      this.#failed(jobs, error);
    }
  }

  readonly #handle = (jobs: readonly Job<Value>[]): unknown => {
    const { handle } = this.#routine;
    return isTracing() ? tracedAttempt(handle, jobs) : handle(jobs);
  };

  #succeeded(jobs: readonly Job<Value>[], returned: unknown): void {
    const { resultOf, onError } = this.#routine;
    // The next take travels with the acks, so a busy slot waits for one commit for each job instead of two.
    this.#feed.fill(1);
    for (let i = 0; i < jobs.length; i++) {
      const job = jobs[i]!;
      if (!job.needsOnlyAck) this.#track(reportSuccess(job, resultOf(returned, i), onError));
      else {
        this.#results.push(resultOf(returned, i));
        if (this.#done.push(job) === MAX_SHARED_ACKS) this.#sendAcks();
      }
    }
  }

  #failed(jobs: readonly Job<Value>[], error: unknown): void {
    const reports = jobs.map((job) => reportFailure(job, error, this.#routine.onError));
    for (const report of reports) this.#track(report);
    this.#fillAfter(Promise.allSettled(reports));
  }

  #fillAfter(report: Promise<unknown>): void {
    void report.then(() => this.#feed.fill(1));
  }

  #sendAcks(): void {
    const [jobs, results] = [this.#done, this.#results];
    if (jobs.length === 0) return;
    this.#done = [];
    this.#results = [];
    this.#track(this.#acknowledge(jobs, results));
  }

  /** Whatever the shared command does not settle takes the way of a single job, which finds out why. */
  async #acknowledge(jobs: readonly Job<Value>[], results: readonly unknown[]): Promise<void> {
    let isSettled: ((place: number) => boolean) | undefined;
    let mayBeSettled = false;
    try {
      if (jobs.length > 1) isSettled = await this.#source.acks.send(jobs);
    } catch (error) {
      mayBeSettled = CordwoodError.is(error) && error.outcome === 'unknown';
    }
    for (let i = 0; i < jobs.length; i++) {
      if (isSettled?.(i) === true) jobs[i]!.markSettled();
      else this.#track(reportSuccess(jobs[i]!, results[i], this.#routine.onError, mayBeSettled));
    }
  }

  #track(report: Promise<void>): void {
    this.#count(1);
    report.then(
      () => this.#count(-1),
      (error: unknown) => {
        this.#fail(error);
        this.#count(-1);
      },
    );
  }

  #fail(error: unknown): void {
    this.#failure ??= { error };
    this.#feed.stop();
  }

  #count(change: number): void {
    if ((this.#pending += change) === 0) this.#onEnd();
  }
}

function newContext(): AsyncResource {
  return new AsyncResource('CordwoodJob');
}

function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as PromiseLike<unknown> | null | undefined)?.then === 'function';
}

/** Nothing can stop a handler, so one that is past its time limit is left behind: it must not keep its slot forever. */
function withinTimeLimit(jobs: readonly Job[], running: Promise<unknown>): Promise<unknown> {
  let limitMs = Infinity;
  for (const job of jobs) limitMs = Math.min(limitMs, job.limitMs);
  if (limitMs === Infinity) return running;
  let timer: NodeJS.Timeout | undefined;
  const timeUp = new Promise((_, reject) => {
    const expire = (): void => {
      const error = timeLimitError();
      reject(error);
      for (const job of jobs) job.lose('timedOut', error);
    };
    timer = setTimeout(expire, Math.max(1, limitMs - performance.now() + 1)).unref();
  });
  return Promise.race([running, timeUp]).finally(() => clearTimeout(timer));
}
