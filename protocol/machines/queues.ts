/* Numbers of the queues, as listed in PROTOCOL.md. */

/** Operations on queues. The body of a command or query is a msgpack array that begins with one of these. */
export const QueueOp = {
  push: 70,
  pushMany: 71,
  take: 72,
  ack: 73,
  extend: 74,
  giveBack: 75,
  fail: 76,
  retry: 77,
  discard: 78,
  set: 79,
  schedule: 80,
  unschedule: 81,
  drop: 82,
  /** Sent by the leader when a cron schedule is due. */
  advance: 83,
  progress: 84,
  cancel: 85,
  setGroup: 86,
  info: 91,
  queues: 92,
  failed: 93,
  schedules: 94,
  job: 95,
  jobs: 96,
  groups: 97,
} as const;
export type QueueOp = (typeof QueueOp)[keyof typeof QueueOp];

/** All ops from 70 to 99 belong to the queues. */
export const QUEUE_OPS = [70, 99] as const;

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
/** The states of a job. It is `done` only as long as its result is kept. */
export const JOB_STATES = ['waiting', 'delayed', 'taken', 'failed', 'done'] as const;
/** Maximum number of jobs that one command pushes, retries or discards. */
export const MAX_JOBS_AT_ONCE = 10_000;
/** The longest delay of a job, in milliseconds: some 35 years. */
export const MAX_DELAY_MS: number = 2 ** 40;
/** The longest lease, in milliseconds: a week. */
export const MAX_LEASE_MS: number = 7 * 24 * 60 * 60 * 1000;
