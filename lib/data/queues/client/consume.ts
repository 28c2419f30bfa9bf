import { performance } from 'node:perf_hooks';
import { leavable } from '../../../client/leavable.ts';
import { giveBack, JobFeed } from './worker/job-feed.ts';
import { beginAlone, EXCLUSIVE_MS, suspectsOf } from './worker/suspects.ts';
import type { JobSource } from './job-source.ts';
import type { JobsOptions } from './job-types.ts';
import type { Job } from './job.ts';

/** See `JobQueue.consume`. */
export function consume<Value>(
  source: JobSource<Value>,
  options: JobsOptions,
): AsyncGenerator<Job<Value>, void, undefined> {
  const leaving = new AbortController();
  return leavable(jobsUntilLeft(source, options, leaving.signal), leaving);
}

async function* jobsUntilLeft<Value>(
  source: JobSource<Value>,
  options: JobsOptions,
  left: AbortSignal,
): AsyncGenerator<Job<Value>, void, undefined> {
  let next: { resolve(job?: Job<Value>): void; reject(error: unknown): void };
  const feed = new JobFeed(source, options, {
    taker: { name: suspectsOf(source.calls).workerName, byHand: true },
    onJobs: ([job]) => next.resolve(job),
    onStopped: () => next.resolve(),
    onError: (error) => next.reject(error),
  });
  const { concurrency, stopped } = feed;
  left.addEventListener('abort', () => feed.stop());
  stopped.addEventListener('abort', () => feed.onOver?.());
  const isolate = isolator(feed);
  try {
    for (;;) {
      while (feed.held >= concurrency && !stopped.aborted)
        await new Promise<void>((resolve) => (feed.onOver = resolve));
      const job = await new Promise<Job<Value> | undefined>((resolve, reject) => {
        next = { resolve, reject };
        feed.fill(1);
      });
      if (job === undefined) return;
      const isSuspect = job.atOnce === 0;
      if (isSuspect) await isolate(job);
      if (isSuspect && job.end !== null) continue;
      // If the program left the loop while this job was being taken, nobody would settle the job.
      if (left.aborted || (isSuspect && stopped.aborted)) {
        await giveBack([job]);
        return;
      }
      job.hasStarted = true;
      yield job;
    }
  } finally {
    feed.stop();
  }
}

/**
 * Returns a function that resolves when a job that must run alone may begin. Other suspects do not wait,
 * because a program may collect several jobs before it settles any, and one killed process must not stall it.
 * They have to run alone only after further crashes. A program that has kept such a job unsettled for
 * `EXCLUSIVE_MS` cannot isolate jobs, and is no longer delayed.
 */
function isolator<Value>({ stopped, suspects }: JobFeed<Value>): (job: Job<Value>) => Promise<void> {
  let last: { readonly job: Job<Value>; readonly sinceMs: number } | undefined;
  const collects = (): boolean => last?.job.end === null && performance.now() - last.sinceMs >= EXCLUSIVE_MS;
  return async (job) => {
    const isMoot = (): boolean => stopped.aborted || job.end !== null;
    if (!collects()) await suspects.admit([job], () => isMoot() || collects());
    if (isMoot()) return;
    if (!collects()) last = { job, sinceMs: performance.now() };
    await beginAlone(job, stopped);
    if (job.timeLimitMs > 0) job.lease.limitTo(job.timeLimitMs);
  };
}
