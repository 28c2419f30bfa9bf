import type { JobCursor } from './job-cursor.ts';
import { JOB_BYTES, type JobStore } from './job-store.ts';
import type { QueueCommand } from './queue-command.ts';
import { State } from './queue-head.ts';

/* What a command that has been read does to the size of the queues. The cursor is only read into. */

/** Whether a `schedule` replaces one that exists. */
export function hasSchedule({ name, schedule }: QueueCommand, jobs: JobStore, job: JobCursor): boolean {
  return jobs.findQueue(job, name) && jobs.scheduleIds.idOf(job.key.queue, schedule) > 0;
}

/** Whether a push only finds the job that has its key, or replaces its value with one that is no larger. */
export function addsNoData(
  { name, key, debounce, value }: QueueCommand,
  jobs: JobStore,
  job: JobCursor,
): boolean {
  if (!key.isGiven || !jobs.findQueue(job, name)) return false;
  job.key.id = jobs.keys.idOf(job.key.queue, key);
  if (!jobs.readAny(job) || job.extras.isCancelled || jobs.runCounts.isFailing(job.key)) return false;
  if (debounce.number === 0) return true;
  jobs.readBody(job);
  // A job that a worker has is not replaced, but gets a successor.
  return job.state !== State.taken && value.end - value.start <= job.body.position - job.valueAt;
}

export function growthOfAck({ id, name, value }: QueueCommand, jobs: JobStore, job: JobCursor): number {
  const hasQueue = jobs.findQueue(job, name);
  job.key.id = id.number;
  // An ack of a missing job fails its transaction, and the worker must get that error instead of waiting for
  // space.
  if (!hasQueue || !jobs.readAny(job)) return -Infinity;
  return value.end - value.start - bytesOfJob(jobs, job);
}

export function growthOfCancel({ id, key, name }: QueueCommand, jobs: JobStore, job: JobCursor): number {
  if (!jobs.findQueue(job, name)) return 0;
  job.key.id = key.isGiven ? jobs.keys.idOf(job.key.queue, key) : id.number;
  return jobs.readAny(job) ? -bytesOfJob(jobs, job) : 0;
}

function bytesOfJob(jobs: JobStore, job: JobCursor): number {
  jobs.readBody(job);
  return JOB_BYTES + job.body.position;
}
