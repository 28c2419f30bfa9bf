import type { QueryOptions } from '../../../client/options.ts';
import type { PartCalls } from '../../../client/part-calls.ts';
import { JobQueue } from '../../queues/client/job-queue.ts';
import type { JobDetails } from '../../queues/client/job-types.ts';
import type { RunJob } from '../layout.ts';

/*
 * A worker stores nothing before a run's first step, so only the attempts of the run's job show that the step may have had
 * an effect. A wake-up replaces that job and its attempts. The new job's value therefore says what was known: see `Untaken`.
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
  { id, value, attempts, omittedAttempts }: JobDetails<RunJob>,
  hasMessages: boolean,
  ownAttempts = 0,
): boolean {
  if (value === null || attempts.length + omittedAttempts > ownAttempts) return false;
  if (value.untaken !== undefined) return [true, 'noVersion', id].includes(value.untaken);
  // Before version 0.7.0, a wake-up had the same value as a first job, and only its message reveals it.
  return value.isParked === true || !hasMessages;
}

/** Returns a run's only job if that `isUntaken`. */
export function untakenJob(
  jobs: readonly JobDetails<RunJob>[],
  hasMessages: boolean,
): JobDetails<RunJob> | undefined {
  const unfinished = jobs.filter(({ state }) => state !== 'done');
  return unfinished.length === 1 && isUntaken(unfinished[0]!, hasMessages) ? unfinished[0] : undefined;
}

/**
 * Returns `untaken` for a wake-up that replaces `jobs`. A worker may take the job and give it back before the wake-up commits,
 * and no condition detects that, so the run keeps its version. A run that was started without a version has none to keep: it would
 * take the oldest code path, even without a deployment. A worker that has a version stores it before it begins such a run.
 */
export function untakenAfterWake(jobs: readonly JobDetails<RunJob>[]): number | false {
  const job = untakenJob(jobs, true);
  const untaken = job?.value?.untaken;
  return job !== undefined && (untaken === 'noVersion' || untaken === job.id) && job.id;
}
