import { leavable } from '../../../client/leavable.ts';
import { JobFeed } from './worker/job-feed.ts';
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
    onJobs: ([job]) => next.resolve(job),
    onStopped: () => next.resolve(),
    onError: (error) => next.reject(error),
  });
  const { concurrency, stopped } = feed;
  left.addEventListener('abort', () => feed.stop());
  stopped.addEventListener('abort', () => feed.onOver?.());
  try {
    for (let isFirst = true; ; isFirst = false) {
      while (feed.held >= concurrency && !stopped.aborted)
        await new Promise<void>((resolve) => (feed.onOver = resolve));
      const job = await new Promise<Job<Value> | undefined>((resolve, reject) => {
        next = { resolve, reject };
        if (isFirst) feed.open(1);
        else feed.fill(1);
      });
      if (job === undefined) return;
      // The program that left while this job was on its way would never settle it.
      if (left.aborted) {
        await job.giveBack();
        return;
      }
      yield job;
    }
  } finally {
    feed.stop();
  }
}
