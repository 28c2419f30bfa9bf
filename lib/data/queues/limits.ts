export const MAX_QUEUE_NAME_BYTES = 255;
/** Maximum length of a job's key and of the name of a group or schedule. */
export const MAX_JOB_KEY_BYTES = 255;
/** Maximum length of the stored reason for a job's failure. The rest is cut off. */
export const MAX_REASON_BYTES = 4096;
/** Maximum size of a job's progress, as msgpack. */
export const MAX_PROGRESS_BYTES = 4096;
/** Priorities range from minus this number to this number. */
export const MAX_PRIORITY = 1000;
/** Maximum of the limits for jobs at a time and for jobs a minute. */
export const MAX_JOB_RATE = 1_000_000_000;
/** How long a result is kept if neither its job nor the queue says so: an hour. */
export const DEFAULT_KEEP_RESULT_MS = 3_600_000;
/** Maximum number of jobs that one command pushes, takes, retries or discards. */
export const MAX_JOBS_AT_ONCE = 10_000;
/** `takeMany` adds no further job to an answer of this size. It affects results, so it must never change. */
export const MAX_BATCH_BYTES: number = 256 * 1024;
/** The longest delay of a job, in milliseconds: some 35 years. */
export const MAX_DELAY_MS: number = 2 ** 40;
/** The longest lease, in milliseconds: a week. */
export const MAX_LEASE_MS: number = 7 * 24 * 60 * 60 * 1000;
export const MAX_TRIES = 0x7fff;
/** How many failed jobs a command retries or discards if it names no limit. */
export const MOVED_AT_ONCE = 1000;
/** Maximum length of the name with which a worker takes jobs. */
export const MAX_WORKER_BYTES = 100;
/** Maximum size of the lines that one command logs, and of those that one attempt keeps. */
export const MAX_LOG_BYTES = 4096;
/** Maximum size of the record of a job's attempts. It affects results, so it must never change. */
export const MAX_ATTEMPTS_BYTES: number = 16 * 1024;

/** The shortest pause of a job that is postponed for the nth time, whatever its backoff is. It must never change. */
export function leastPauseMs(times: number): number {
  return Math.min(100 * 2 ** times, 30_000);
}

/** A job or workflow step becomes a finding after this many interrupted runs. Replicated state depends on it, so it must never change. */
export const RETURNING_INTERRUPTIONS = 4;
