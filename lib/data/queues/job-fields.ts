import { MAX_ADMIN_WAIT_MS } from '../../../protocol/constants.ts';
import {
  type Field,
  flag,
  integer,
  list,
  optional,
  pageFields,
  record,
  text,
  time,
  value,
} from '../../../protocol/operations/fields.ts';
import { QueueLevel } from './levels.ts';
import {
  MAX_DELAY_MS,
  MAX_JOB_KEY_BYTES,
  MAX_JOB_RATE,
  MAX_JOBS_AT_ONCE,
  MAX_LEASE_MS,
  MAX_PRIORITY,
  MAX_QUEUE_NAME_BYTES,
  MAX_TRIES,
  MAX_WORKER_BYTES,
} from './limits.ts';
import { lastRun } from './schedule-operations.ts';

/* The fields of the operations on jobs. */

/** The states of a job. It is `done` only as long as its result is kept. */
export const JOB_STATES = ['waiting', 'delayed', 'taken', 'failed', 'done'] as const;

export const id: Field = integer('id', { min: 1, help: 'job ID' });
export const token: Field = integer('token', { help: 'lease token, which take prints after the job ID' });
export const key: Field = text('key', { max: MAX_JOB_KEY_BYTES, help: 'key of the job' });
export const group: Field = text('group', { max: MAX_JOB_KEY_BYTES, help: 'name of the group' });
export const delayMs: Field = optional(
  time('delayMs', { max: MAX_DELAY_MS, isRounded: true, help: 'delay before the job can be taken' }),
);
export const runAtMs: Field = optional(
  integer('runAtMs', {
    max: 2 ** 43,
    since: QueueLevel.debounce,
    isDate: true,
    word: 'run-at',
    help: 'earliest time at which the job can be taken: 2030-01-31T09:00Z, or milliseconds since 1970',
  }),
);
export const debounce: Field = optional(
  flag('debounce', {
    since: QueueLevel.debounce,
    help: 'replace the job with the same key; if that job is running, run the new one after it',
  }),
);
export const traceparent: Field = optional(
  text('traceparent', {
    max: 55,
    names: 'none',
    since: QueueLevel.debounce,
    help: 'the W3C trace context that workers get with the job',
  }),
);
export const lease = (help: string): Field => optional(time('leaseMs', { min: 1, max: MAX_LEASE_MS, help }));
export const takenFor: Field = lease("lease duration; default: the queue's setting");
const span = (field: string, min: number, help: string): Field =>
  optional(time(field, { min, max: MAX_LEASE_MS, help }));
export const most = (field: string, max: number, help: string): Field =>
  optional(integer(field, { max, help: `${help}; 0: no limit` }));
const maxTries = optional(
  integer('maxTries', { min: 1, max: MAX_TRIES, help: 'maximum number of attempts per job' }),
);
const backoffMs = span(
  'backoffMs',
  0,
  'retry delay after the first failure; doubles with each further failure',
);
const jitterPercent = optional(
  integer('jitterPercent', {
    max: 100,
    help: 'shorten each retry delay by a random fraction, up to this value',
  }),
);
export const waitMs: Field = optional(
  time('waitMs', { max: MAX_ADMIN_WAIT_MS, help: 'how long to wait for a job' }),
);
export const waitForEnd: Field = {
  ...waitMs,
  help: 'how long to wait until the job is done or has failed permanently',
};
export const limit: Field = optional(integer('limit', { min: 1, max: MAX_JOBS_AT_ONCE }));
const namePage = pageFields('name', MAX_QUEUE_NAME_BYTES);
export const prefix: Field = namePage[0];
export const after: Field = namePage[1];
export const pageLimit: Field = namePage[2];
export const jobPage: readonly Field[] = [
  optional(integer('after', { help: 'list only jobs after this ID' })),
  { ...pageLimit, help: 'list at most this many jobs' },
];
export const state: Field = text('state', { max: 16, choices: JOB_STATES, help: JOB_STATES.join(', ') });

/** What a push can say about its jobs. */
export const JOB_OPTIONS: readonly Field[] = [
  optional({
    ...group,
    help: "the job's group, such as a customer; groups are served in turn and have their own limits",
  }),
  optional(
    integer('priority', {
      min: -MAX_PRIORITY,
      max: MAX_PRIORITY,
      help: 'jobs with a higher priority are taken first; default 0',
    }),
  ),
  maxTries,
  backoffMs,
  span('timeLimitMs', 1, 'time limit per attempt; an attempt that exceeds it fails'),
  span('keepResultMs', 1, "how long to keep the job's result"),
].map((field) => ({ ...field, since: QueueLevel.groups }));

/** What a push can say about the pauses between attempts, besides `backoffMs`. */
export const BACKOFF_OPTIONS: readonly Field[] = [
  span('maxBackoffMs', 0, 'maximum retry delay'),
  jitterPercent,
].map((field) => ({ ...field, since: QueueLevel.attempts }));
export const maxWaitMs: Field = optional(
  time('maxWaitMs', {
    max: MAX_DELAY_MS,
    since: QueueLevel.attempts,
    help: 'with --debounce: maximum delay, measured from the first push that this job replaces',
  }),
);
export const maxRuns: Field = optional(
  integer('maxRuns', {
    min: 1,
    max: MAX_TRIES,
    since: QueueLevel.runs,
    help: 'maximum number of times the job is started, for any reason; 1: at most once',
  }),
);
export const worker: Field = optional(
  text('worker', {
    max: MAX_WORKER_BYTES,
    names: 'none',
    since: QueueLevel.attempts,
    help: 'worker name, unique to each process start; a named worker must enforce time limits itself',
  }),
);

/** The settings of a queue, in the order in which they are sent. */
export const QUEUE_SETTINGS: readonly Field[] = [
  lease('default lease duration of a taken job'),
  maxTries,
  backoffMs,
  span('maxBackoffMs', 0, 'maximum retry delay'),
  most('maxJobs', 0xffffffff, 'maximum number of jobs in the queue'),
  most('maxTaken', 0xffff, 'maximum number of jobs that are taken at the same time'),
  most('perMinute', MAX_JOB_RATE, 'maximum number of attempts started in any minute'),
  most('groupMaxTaken', MAX_JOB_RATE, 'like --max-taken, for each group'),
  most('groupPerMinute', MAX_JOB_RATE, 'like --per-minute, for each group'),
  span('timeLimitMs', 0, 'time limit per attempt; an attempt that exceeds it fails; 0: no limit'),
  span('keepResultMs', 0, "how long to keep each job's result"),
  jitterPercent,
  most('maxFailed', 0xffffffff, 'maximum number of failed jobs to keep; the oldest are removed'),
  optional(time('keepFailedMs', { max: MAX_DELAY_MS, help: 'remove failed jobs after this time; 0: never' })),
  most('maxRuns', MAX_TRIES, 'maximum number of times a job is started, for any reason'),
];
/** Number of settings at the first level. */
export const FIRST_SETTINGS = 5;
/** Number of settings before the level `attempts`. */
export const EARLIER_SETTINGS = 11;
/** Number of settings before the level `runs`. */
export const SETTINGS_BEFORE_RUNS = 14;

export const counts: readonly Field[] = ['waiting', 'delayed', 'taken', 'failed'].map((field) =>
  integer(field),
);
/** A worker sends the reason of a failure with the lines of its stack after it. */
export const reason: Field = text('reason', {
  split: {
    adds: [optional(text('stack'))],
    by: (sent) => {
      const at = sent.indexOf('\n    at ');
      return at === -1 ? { reason: sent } : { reason: sent.slice(0, at), stack: sent.slice(at + 1) };
    },
  },
});
export const job: readonly Field[] = [
  id,
  state,
  integer('tries'),
  integer('version'),
  ...['pushedMs', 'untilMs', 'failedMs'].map((field) => optional(integer(field))),
  optional(key),
  optional(group),
  integer('priority', { min: -MAX_PRIORITY }),
  optional(reason),
  ...['progress', 'value', 'result'].map((field) => ({ ...value(), name: field })),
];
export const takenJob: readonly Field[] = [
  id,
  token,
  integer('tries'),
  time('leaseMs'),
  value(),
  optional(group),
  optional(time('timeLimitMs')),
  optional(time('keepResultMs')),
  optional(integer('maxTries')),
  optional(integer('dueMs')),
  optional(text('traceparent')),
  optional(integer('atOnce')),
  optional(flag('hasKey')),
  optional(flag('isLastRun')),
];
export const result: Field = optional(
  value({ since: QueueLevel.groups, word: 'result', json: 'result', help: 'the result of the job' }),
);
export const count: Field = integer('count', {
  min: 1,
  max: MAX_JOBS_AT_ONCE,
  help: 'take up to this many jobs',
});
/** What `details` adds to a queue. */
export const queueDetails: readonly Field[] = [
  flag('paused'),
  integer('oldestWaitingMs'),
  integer('lastTakenMs'),
  record(
    'totals',
    ['pushed', 'done', 'failedTries', 'failed', 'cancelled'].map((field) => integer(field)),
  ),
  list('schedules', [text('name'), integer('nextMs'), text('rule'), ...lastRun]),
].map((field) => optional(field));
export const notFound = 'there is no queue {name}';
