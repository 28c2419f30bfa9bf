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
      // The program that left while this job was on its way would never settle it.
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
 * Returns a function that resolves when a job which must run alone may begin. Other suspects do not wait here, and get to
 * that point after a few more crashes: a program may collect jobs before it settles any, and one killed process must not
 * stall it. Such a program cannot run a job alone at all, so it is no longer held up once that has shown.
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
