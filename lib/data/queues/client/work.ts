import { AsyncResource } from 'node:async_hooks';
import { performance } from 'node:perf_hooks';
import { clearTimeout, setTimeout } from 'node:timers';
import { setTimeout as sleep } from 'node:timers/promises';
import { badArgument, CordwoodError } from '../../../../protocol/errors.ts';
import { MAX_JOBS_AT_ONCE } from '../operations.ts';
import { assertOptions } from '../../../client/calls/check-call.ts';
import { isRetryable } from '../../../client/retry.ts';
import { describeFailure, isUnrecoverable, reasonOf } from './failure.ts';
import { checkWhole, giveBack, JobFeed, type JobSource, PAUSE_MS } from './job-feed.ts';
import type { JobsOptions } from './job-types.ts';
import { type Job, timeLimitError } from './job.ts';
import { tracedAttempt } from './tracing.ts';
import { isTracing } from '../../../util/open-telemetry.ts';

export interface WorkOptions<Value = unknown> extends JobsOptions {
  /** Called with errors that handlers throw, and with errors of the queue. Default: a warning of the process. */
  readonly onError?: ((error: unknown, job: Job<Value>) => void) | undefined;
}

export interface BatchWorkOptions<Value = unknown> extends WorkOptions<Value> {
  /** The most jobs in one batch. Default 100. `concurrency` counts batches. */
  readonly batchSize?: number | undefined;
}

type OnError<Value> = NonNullable<WorkOptions<Value>['onError']>;

/** See `JobQueue.work`. */
export async function work<Value>(
  source: JobSource<Value>,
  handler: (job: Job<Value>) => unknown,
  options: WorkOptions<Value>,
): Promise<void> {
  checkArguments(handler, options);
  const { onError = warn, ...others } = options;
  const feed = new JobFeed(source, others);
  await runSlots(feed, onError, {
    next: () => feed.next(),
    handle: (jobs) => handler(jobs[0]!),
    resultOf: (result) => result,
  });
}

/** See `JobQueue.workInBatches`. */
export async function workInBatches<Value>(
  source: JobSource<Value>,
  handler: (jobs: Job<Value>[]) => unknown,
  options: BatchWorkOptions<Value>,
): Promise<void> {
  checkArguments(handler, options);
  const { batchSize = 100, onError = warn, ...others } = options;
  checkWhole('batchSize', batchSize, 1, MAX_JOBS_AT_ONCE);
  const feed = new JobFeed(source, others);
  await runSlots(feed, onError, {
    next: () => feed.nextBatch(batchSize),
    // The handler may sort or empty its array.
    handle: (jobs) => handler([...jobs]),
    resultOf: (results, index): unknown => (Array.isArray(results) ? results[index] : undefined),
  });
}

function checkArguments(handler: unknown, options: object): void {
  assertOptions(options);
  // Each job would fail until the queue gives it up.
  if (typeof handler !== 'function') throw badArgument(new TypeError('the handler must be a function'));
}

/** What a worker does in each of its slots. A single job is a batch of one. */
interface Routine<Value> {
  readonly next: () => Promise<Job<Value>[]>;
  readonly handle: (jobs: readonly Job<Value>[]) => unknown;
  /** Returns the result of one job, given what the handler has returned. */
  readonly resultOf: (returned: unknown, index: number) => unknown;
}

async function runSlots<Value>(
  feed: JobFeed<Value>,
  onError: OnError<Value>,
  routine: Routine<Value>,
): Promise<void> {
  const slots = Array.from({ length: feed.concurrency }, () =>
    runSlot(routine, onError, feed).catch((error: unknown) => {
      // The other handlers finish their jobs before the error reaches the caller.
      feed.stop();
      throw error;
    }),
  );
  const ends = await Promise.allSettled(slots);
  feed.stop();
  for (const end of ends) if (end.status === 'rejected') throw end.reason;
}

async function runSlot<Value>(
  { next, handle, resultOf }: Routine<Value>,
  onError: OnError<Value>,
  feed: JobFeed<Value>,
): Promise<void> {
  for (let jobs = await next(); jobs.length > 0;) {
    let returned: unknown;
    try {
      returned = await withinTimeLimit(
        jobs,
        inCleanContext(isTracing() ? (all) => tracedAttempt(handle, all) : handle, jobs),
      );
    } catch (error) {
      await settleAll(jobs, (job) => reportFailure(job, error, onError));
      jobs = await next();
      continue;
    }
    // The next take travels with the acks, so a busy slot waits for one commit for each job instead of two.
    const following = next();
    following.catch(ignore);
    try {
      await settleAll(jobs, (job, index) => reportSuccess(job, resultOf(returned, index), onError));
    } catch (error) {
      // An `onError` that throws ends this worker, which must not keep any job.
      feed.stop();
      await following.then(giveBack, ignore);
      throw error;
    }
    jobs = await following;
  }
}

function ignore(): void {}

/** Calls `report` for all jobs at once. Rejects with the first error, when all have ended. */
function settleAll<Value>(
  jobs: readonly Job<Value>[],
  report: (job: Job<Value>, index: number) => Promise<void>,
): Promise<unknown> {
  if (jobs.length === 1) return report(jobs[0]!, 0);
  const reports = jobs.map(report);
  return Promise.allSettled(reports).then(() => Promise.all(reports));
}

/** The async context in which this module was loaded, and so that of no request. */
const CLEAN = new AsyncResource('CordwoodWorker');

/**
 * Otherwise a job would see the `AsyncLocalStorage` of the request that started the worker, and what the job before it has
 * set with `enterWith`. That changes the current resource, so each job needs its own.
 */
function inCleanContext<Argument>(handle: (argument: Argument) => unknown, argument: Argument): unknown {
  const own = CLEAN.runInAsyncScope(() => new AsyncResource('CordwoodJob'));
  return own.runInAsyncScope(handle, undefined, argument);
}

/** Nothing can stop a handler, so one that is past its time limit is left behind: it must not keep its slot forever. */
function withinTimeLimit(jobs: readonly Job[], running: unknown): unknown {
  const limitMs = jobs.reduce((first, job) => Math.min(first, job.limitMs), Infinity);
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

/** Settles a job whose handler has returned. */
async function reportSuccess<Value>(
  job: Job<Value>,
  result: unknown,
  onError: OnError<Value>,
): Promise<void> {
  const { end } = job;
  if (end === 'settled') return;
  // A handler that watches the signal may have returned before its work was done. Any other has finished it, even if its
  // lease has ended meanwhile.
  const mayHaveStopped = job.wasAsked && (end === 'lost' || job.isInterrupted);
  if (mayHaveStopped || end === 'cancelled' || end === 'timedOut')
    return reportFailure(job, job.signal.reason, onError);
  let fault: unknown;
  try {
    await settle(job, 'NOT_FOUND', async () => {
      try {
        if (fault === undefined) await job.finishIfWanted(result);
      } catch (error) {
        if (result === undefined || !isAboutResult(error)) throw error;
        fault = error ?? String(error);
      }
      if (fault === undefined) return;
      // The work is done, and must not run again because of what it has returned.
      await job.finishWithout(reasonOf(describeFailure(fault).slice(0, MAX_FAULT_LENGTH) || 'no reason'));
    });
  } catch (error) {
    return reportFailure(job, error, onError, true);
  }
  if (fault === undefined) return;
  const message = `job ${job.id} is done, but its result could not be kept: ${describeFailure(fault)}`;
  onError(
    new CordwoodError(CordwoodError.is(fault) ? fault.code : 'BAD_OPTION', message, { cause: fault }),
    job,
  );
}

const MAX_FAULT_LENGTH = 200;
const ABOUT_RESULT = new Set([
  'TOO_LARGE',
  'LIMIT',
  'MEMORY_FULL',
  'DISK_FULL',
  'BAD_COMMAND',
  'BAD_OPTION',
  'UNSUPPORTED',
]);

/** Whether an ack without the result may succeed. Encoding it can throw anything, for example in a getter. */
function isAboutResult(error: unknown): boolean {
  return !CordwoodError.is(error) || ABOUT_RESULT.has(error.code);
}

/** Reports that a handler has thrown, or that its job could not be acknowledged, and stops renewing the job. */
async function reportFailure<Value>(
  job: Job<Value>,
  error: unknown,
  onError: OnError<Value>,
  isOfAck = false,
): Promise<void> {
  // It was told to stop, which is no failure. Giving a cancelled job back removes it, and frees its place at once.
  if (!isOfAck && (job.end === 'cancelled' || (job.isInterrupted && !isUnrecoverable(error))))
    return giveBack([job]);
  try {
    onError(error, job);
  } finally {
    await fail(job, error, onError);
  }
}

async function fail<Value>(job: Job<Value>, error: unknown, onError: OnError<Value>): Promise<void> {
  // A cluster that is being upgraded may not know final failures yet.
  const send = (): Promise<unknown> =>
    job.fail(error ?? String(error)).catch((cause: unknown) => {
      if (!CordwoodError.is(cause) || !['UNSUPPORTED', 'BAD_COMMAND'].includes(cause.code)) throw cause;
      return job.fail(error, { final: false });
    });
  try {
    if (job.end === null) await settle(job, 'CONFLICT', send);
    // This frees the job's place before its lease ends. The cluster may have done that already.
    else if (job.end === 'timedOut') await send().catch(ignore);
  } catch (cause) {
    onError(cause, job);
  } finally {
    // The cluster took neither answer, for example because this worker has lost its permission. If its lease were renewed
    // anyway, nobody would ever get the job again.
    job.lose();
  }
}

function warn(error: unknown, { id, tries }: Job): void {
  process.emitWarning(`attempt ${tries} of job ${id} has failed: ${describeFailure(error)}`, {
    code: 'CORDWOOD_JOB_FAILED',
    detail: 'Give work() an onError to handle such errors yourself.',
  });
}

/**
 * Settles a job that its handler has not settled itself. It tries again as long as this worker has the job. `settled` is
 * the error for a job that is already settled. After an attempt with an unknown outcome, it shows that the try was
 * carried out.
 */
async function settle(
  job: Job,
  settled: 'NOT_FOUND' | 'CONFLICT',
  send: () => Promise<unknown>,
): Promise<void> {
  for (let mayBeSettled = false; ;) {
    try {
      await send();
      return;
    } catch (error) {
      if (mayBeSettled && CordwoodError.is(error) && error.code === settled) return;
      if (!isRetryable(error) || job.end !== null) throw error;
      mayBeSettled ||= CordwoodError.is(error) && error.outcome === 'unknown';
      await sleep(PAUSE_MS);
    }
  }
}
