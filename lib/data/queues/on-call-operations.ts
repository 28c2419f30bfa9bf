import {
  type Field,
  flag,
  integer,
  list,
  optional,
  text,
  value,
} from '../../../protocol/operations/fields.ts';
import { type Declared, inPieces, read, write } from '../../../protocol/operations/operation.ts';
import { AS_JSON, details, name } from './common-fields.ts';
import { group, id, job, jobPage, key, limit, notFound, waitForEnd, reason, state } from './job-fields.ts';
import { describeJob } from './job-text.ts';
import { QueueLevel } from './levels.ts';
import { MAX_REASON_BYTES, MOVED_AT_ONCE } from './limits.ts';
import { findJobs, moveMatching, summarizeReasons } from './on-call-runs.ts';
import { QueueOp } from './op-numbers.ts';

/** How an attempt has ended. Snapshots store the index. Only `failed` and `lost` count towards `maxTries`. */
export const ATTEMPT_OUTCOMES = ['running', 'done', 'failed', 'lost', 'excused', 'givenBack'] as const;

const inspectedJob = [
  ...job,
  optional(integer('dueMs')),
  list('attempts', [
    text('outcome', { choices: ATTEMPT_OUTCOMES }),
    optional(integer('startedMs')),
    optional(integer('durationMs')),
    optional(text('worker')),
    optional(text('reason')),
    list('lines', text('line', { min: 0 })),
  ]),
  integer('omittedAttempts'),
];

const REASON = [
  text('pattern', { min: 0 }),
  integer('jobs'),
  text('reason', { min: 0 }),
  integer('lastFailedMs'),
  integer('lastId'),
];

const ofId = optional({ ...id, narrows: true });
const ofGroup = optional({ ...group, narrows: true, help: 'only jobs of this group' });
/** What narrows a command or a query to some jobs. */
const FILTER: readonly Field[] = [
  ofGroup,
  optional(
    text('reason', {
      max: MAX_REASON_BYTES,
      narrows: true,
      help: 'only jobs whose last failure has this text in its reason',
    }),
  ),
  optional(
    text('pattern', {
      min: 0,
      names: 'none',
      max: MAX_REASON_BYTES,
      narrows: true,
      help: 'only jobs whose failure reason matches this pattern from `queue reasons`',
    }),
  ),
];
/** A step looks at a limited number of jobs from this id on, and answers where the next one begins. */
const from = optional(integer('from'));
const onlyRetries = optional(
  flag('onlyRetries', { narrows: true, help: 'only jobs that are waiting for a retry' }),
);
const sinceAttempts = (field: Field): Field => ({ ...field, since: QueueLevel.attempts });
/** A step skips the jobs that have failed after this time. */
const failedUntilMs = optional(integer('failedUntilMs', { since: QueueLevel.conditions }));
const ifState = optional({ ...state, name: 'ifState', since: QueueLevel.conditions });
const MOVE = [name, optional(id), limit, ...[from, ...FILTER].map(sinceAttempts)];
const DISCARD = [...MOVE, failedUntilMs, ifState];
const RETRY = [...MOVE, ...[optional(flag('ofDelayed')), onlyRetries].map(sinceAttempts), failedUntilMs];
const JOBS = [name, optional(state), ...jobPage, from, optional(key), ...FILTER];
const FAILED = [name, ...jobPage, from, ofGroup, optional(flag('byStatus'))];
const step = { since: QueueLevel.attempts, makesRoom: true, answers: [integer('moved'), from] };
const forAllFailed = inPieces((_, moved) => moved < MOVED_AT_ONCE);

export type OnCallOperation =
  | 'inspect'
  | 'find'
  | 'findStep'
  | 'reasons'
  | 'reasonsStep'
  | 'retryStep'
  | 'discardStep'
  | 'promote';

/** The part of the table `Queues` with which people look for jobs, and retry or remove them. */
export const onCallOperations: Readonly<
  Record<OnCallOperation | 'jobs' | 'failed' | 'retry' | 'discard', Declared>
> = {
  jobs: read([name, optional(state, 'waiting'), ...JOBS.slice(2)], {
    summary: 'list the jobs in a state',
    help: 'Lists the jobs in a state, the oldest first.',
    takes: [name, optional(state, 'waiting'), ...jobPage],
    answers: [flag('more'), list('jobs', job)],
    notFound,
    text: '{id}\t{tries}\t{value}',
    http: 'GET /v1/queues/:name/jobs',
    command: 'queue jobs <name> [state]',
  }),
  inspect: read([name, id, waitForEnd, optional(integer('seen')), { ...details, fallback: true }], {
    op: QueueOp.job,
    summary: 'print a job with its attempts',
    help: 'Prints a job with the start time, worker, duration, failure reason and log lines of each attempt.',
    takes: [name, id],
    answers: inspectedJob,
    text: describeJob,
    http: 'GET /v1/queues/:name/jobs/:id/attempts',
    command: 'queue inspect <name> <id>',
    at: AS_JSON,
  }),
  find: read([name, ...jobPage], {
    summary: 'find jobs by key, group, state or reason',
    help: 'Prints the jobs that match the given key, group, state or failure reason, with their attempts, oldest first.',
    takes: [name, optional(key), ...FILTER, optional(state), ...jobPage],
    answers: [flag('more'), list('jobs', inspectedJob)],
    includes: ['jobs'],
    notFound,
    run: findJobs,
    text: describeJob,
    http: 'GET /v1/queues/:name/find',
    command: 'queue find <name> [key]',
  }),
  findStep: read(JOBS, {
    op: QueueOp.jobs,
    summary: 'search one batch of jobs; used internally by `find`',
    answers: [list('jobs', inspectedJob), from],
  }),
  failed: read(FAILED, {
    summary: 'list the jobs that failed permanently',
    takes: [name, ...jobPage],
    answers: [flag('more'), list('jobs', [id, integer('tries'), integer('failedMs'), reason, value()])],
    text: '{id}\t{tries}\t{reason}\t{value}',
    http: 'GET /v1/queues/:name/failed',
    command: 'queue failed <name>',
  }),
  reasons: read([name, ofGroup], {
    summary: 'count the failed jobs by their reasons',
    help:
      'Counts the failed jobs by failure reason, most common first. Variable parts ' +
      'of a reason, such as addresses and numbers, are shown as "…".',
    answers: list('reasons', REASON),
    yields: [list('reasons', REASON), integer('otherJobs')],
    includes: ['failed'],
    lists: 'reasons',
    notFound,
    run: summarizeReasons,
    text: '{jobs}\t{reason}',
    http: 'GET /v1/queues/:name/failed/reasons',
    command: 'queue reasons <name>',
  }),
  reasonsStep: read(FAILED, {
    op: QueueOp.failed,
    summary: 'count one batch of failed jobs; used internally by `reasons`',
    answers: [list('reasons', REASON), from],
  }),
  retry: write(RETRY, {
    summary: 'retry failed jobs',
    help:
      'Retries permanently failed jobs: one job, those that match a group or reason, or all of them. Prints ' +
      'the number of jobs retried. A job that a debounced push has superseded is removed instead. ' +
      'A retried job starts with new attempt and run counts, and waits for any other job that has its key.',
    makesRoom: true,
    takes: [name, ofId, ...FILTER],
    answers: integer('retried'),
    run: moveMatching('retryStep', forAllFailed),
    http: 'POST /v1/queues/:name/failed/retry',
    command: 'queue retry <name> [id]',
    at: { ...AS_JSON, command: { shows: 'jobs=retried retried' } },
  }),
  retryStep: write(RETRY, {
    ...step,
    op: QueueOp.retry,
    summary: 'retry or promote one batch of jobs; used internally by `retry` and `promote`',
  }),
  promote: write([name, ofId, ...FILTER, onlyRetries], {
    summary: 'run delayed jobs now',
    help:
      'Makes delayed jobs available immediately: one job, those that match a group or ' +
      'reason, or all of them. Prints the number of jobs promoted.',
    since: QueueLevel.attempts,
    makesRoom: true,
    answers: integer('promoted'),
    includes: ['retry'],
    run: (operation, fields, send) =>
      moveMatching('retryStep')(operation, { ...fields, ofDelayed: true }, send),
    http: 'POST /v1/queues/:name/delayed/promote',
    command: 'queue promote <name> [id]',
    at: AS_JSON,
  }),
  discard: write(DISCARD, {
    summary: 'remove jobs',
    help:
      'Removes one failed, waiting or delayed job, the failed jobs that match a group or reason, ' +
      'or all failed jobs. Prints the number of jobs removed.',
    makesRoom: true,
    takes: [name, ofId, ...FILTER],
    answers: integer('discarded'),
    run: moveMatching('discardStep', forAllFailed),
    http: ['DELETE /v1/queues/:name/jobs/:id', 'DELETE /v1/queues/:name/failed'],
    command: 'queue discard <name> [id]',
    at: { ...AS_JSON, command: { shows: 'jobs=discarded discarded' } },
  }),
  discardStep: write(DISCARD, {
    ...step,
    op: QueueOp.discard,
    summary: 'remove one batch of failed jobs; used internally by `discard`',
  }),
};
