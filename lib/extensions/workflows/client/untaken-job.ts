import type { QueryOptions } from '../../../client/options.ts';
import type { PartCalls } from '../../../client/part-calls.ts';
import { JobQueue } from '../../../data/queues/client/job-queue.ts';
import type { JobDetails } from '../../../data/queues/client/job-types.ts';
import type { RunJob } from '../layout.ts';

/*
 * If a run has the worker's version, the worker stores nothing before the first step, so only the attempts of the run's job show that
 * the step may have had an effect. A wake-up replaces that job and its attempts. The new job's value therefore says what was known:
 * see `RunJob`.
 */

/** Resolves to the jobs of a run, in any state. */
export async function jobsOfRun(
  calls: PartCalls,
  queue: string,
  id: string,
  query?: QueryOptions,
): Promise<JobDetails<RunJob>[]> {
  const jobs: JobDetails<RunJob>[] = [];
  for await (const job of new JobQueue<RunJob>(calls, queue).find({ key: id }, query)) jobs.push(job);
  return jobs;
}

/** Whether a job proves that no worker has taken its run, apart from the caller's `ownAttempts`. */
export function isUntaken(
  { value, attempts, omittedAttempts }: JobDetails<RunJob>,
  hasMessages: boolean,
  ownAttempts = 0,
): boolean {
  if (value === null || attempts.length + omittedAttempts > ownAttempts) return false;
  if (value.untaken !== undefined) return value.untaken === true;
  // Without that field, a wake-up has the same value as a first job, and only a message in the inbox tells
  // them apart.
  return value.isParked === true || !hasMessages;
}

/** Returns a run's unfinished job, or undefined unless there is exactly one. */
export function onlyJob(jobs: readonly JobDetails<RunJob>[]): JobDetails<RunJob> | undefined {
  const unfinished = jobs.filter(({ state }) => state !== 'done');
  return unfinished.length === 1 ? unfinished[0] : undefined;
}
