import { MAX_ADMIN_WAIT_MS } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import {
  data,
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
  values,
} from '../../../protocol/operations/fields.ts';
import {
  inPieces,
  type Operations,
  operations,
  read,
  type Result,
  write,
} from '../../../protocol/operations/operation.ts';
import { AS_JSON, details, name } from './common-fields.ts';
import {
  MAX_DELAY_MS,
  MAX_JOB_KEY_BYTES,
  MAX_JOB_RATE,
  MAX_JOBS_AT_ONCE,
  MAX_LEASE_MS,
  MAX_PRIORITY,
  MAX_PROGRESS_BYTES,
  MAX_QUEUE_NAME_BYTES,
  MAX_REASON_BYTES,
  MAX_TRIES,
  MOVED_AT_ONCE,
} from './limits.ts';
import { lastRun, scheduleOperations } from './schedule-operations.ts';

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
  pause: 87,
  resume: 88,
  takeMany: 89,
  ackMany: 90,
  info: 91,
  queues: 92,
  failed: 93,
  schedules: 94,
  job: 95,
  jobs: 96,
  groups: 97,
  cancelled: 98,
  expect: 99,
} as const;
export type QueueOp = (typeof QueueOp)[keyof typeof QueueOp];

/**
 * The first byte of a `take` whose answer may go on after `keepResultMs`: the header of an array with a 16-bit length.
 * Programs unpack the answer by its length, so it must not grow unasked. A field could not ask: earlier versions would
 * refuse it, and a worker's first take would end an upgrade. They all accept this header.
 */
export const DETAILED_TAKE = 0xdc;

/** All ops from 70 to 99 belong to the queues. */
export const QUEUE_OPS = [70, 99] as const;

/** The states of a job. It is `done` only as long as its result is kept. */
export const JOB_STATES = ['waiting', 'delayed', 'taken', 'failed', 'done'] as const;

const id = integer('id', { min: 1, help: 'id of the job' });
const token = integer('token', { help: 'what take printed after the id' });
const key = text('key', { max: MAX_JOB_KEY_BYTES, help: 'key of the job' });
const group = text('group', { max: MAX_JOB_KEY_BYTES, help: 'name of the group' });
const delayMs = optional(
  time('delayMs', { max: MAX_DELAY_MS, isRounded: true, help: 'the job can be taken after this time' }),
);
const runAtMs = optional(
  integer('runAtMs', {
    max: 2 ** 43,
    since: 3,
    isDate: true,
    word: 'run-at',
    help: 'the job can be taken from this time on: 2030-01-31T09:00Z, or milliseconds since 1970',
  }),
);
const debounce = optional(
  flag('debounce', {
    since: 3,
    help: 'replace the job with the same key; if a worker has it, run once more after it',
  }),
);
const traceparent = optional(
  text('traceparent', {
    max: 55,
    names: 'none',
    since: 3,
    help: 'the W3C trace context that workers get with the job',
  }),
);
const lease = (help: string): Field => optional(time('leaseMs', { min: 1, max: MAX_LEASE_MS, help }));
const takenFor = lease("the job is yours for this time; default: the queue's setting");
const span = (field: string, min: number, help: string): Field =>
  optional(time(field, { min, max: MAX_LEASE_MS, help }));
const most = (field: string, max: number, help: string): Field =>
  optional(integer(field, { max, help: `${help}; 0: no limit` }));
const maxTries = optional(integer('maxTries', { min: 1, max: MAX_TRIES, help: 'how often a job is tried' }));
const backoffMs = span('backoffMs', 0, 'pause after the first failure; it doubles');
const waitMs = optional(
  time('waitMs', { max: MAX_ADMIN_WAIT_MS, unit: 's', help: 'how long to wait for a job' }),
);
const patience = { ...waitMs, help: 'how long to wait until the job is done or has failed permanently' };
const limit = optional(integer('limit', { min: 1, max: MAX_JOBS_AT_ONCE }));
const [prefix, after, pageLimit] = pageFields('name', MAX_QUEUE_NAME_BYTES);
const jobPage = [
  optional(integer('after', { help: 'list only jobs after this id' })),
  { ...pageLimit, help: 'list at most this many jobs' },
];
const state = text('state', { max: 16, choices: JOB_STATES, help: JOB_STATES.join(', ') });

/** What a push can say about its jobs. */
const JOB_OPTIONS: readonly Field[] = [
  optional({ ...group, help: 'groups, such as customers, take turns and have limits of their own' }),
  optional(
    integer('priority', {
      min: -MAX_PRIORITY,
      max: MAX_PRIORITY,
      help: 'higher ones are taken first; default 0',
    }),
  ),
  maxTries,
  backoffMs,
  span('timeLimitMs', 1, 'an attempt that takes longer has failed'),
  span('keepResultMs', 1, 'keep the result of the job for this time'),
].map((field) => ({ ...field, since: 2 }));

/** The settings of a queue, in the order in which they are sent. */
export const QUEUE_SETTINGS: readonly Field[] = [
  lease('how long workers have a job'),
  maxTries,
  backoffMs,
  span('maxBackoffMs', 0, 'the longest pause'),
  most('maxJobs', 0xffffffff, 'the most jobs that the queue keeps'),
  most('maxTaken', 0xffff, 'the most jobs that workers have at a time'),
  most('perMinute', MAX_JOB_RATE, 'the most attempts that begin in any minute'),
  most('groupMaxTaken', MAX_JOB_RATE, 'like --max-taken, for each group'),
  most('groupPerMinute', MAX_JOB_RATE, 'like --per-minute, for each group'),
  span('timeLimitMs', 0, 'an attempt that takes longer has failed; 0: no limit'),
  span('keepResultMs', 0, 'keep the result of every job for this time'),
];
/** Number of settings in the first version. */
export const FIRST_SETTINGS = 5;

const counts = ['waiting', 'delayed', 'taken', 'failed'].map((field) => integer(field));
/** A worker sends the reason of a failure with the lines of its stack after it. */
const reason = text('reason', {
  split: {
    adds: [optional(text('stack'))],
    by: (sent) => {
      const at = sent.indexOf('\n    at ');
      return at === -1 ? { reason: sent } : { reason: sent.slice(0, at), stack: sent.slice(at + 1) };
    },
  },
});
const job = [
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
const takenJob = [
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
];
const result = optional(value({ since: 2, word: 'result', json: 'result', help: 'the result of the job' }));
const count = integer('count', { min: 1, max: MAX_JOBS_AT_ONCE, help: 'take up to this many jobs' });
/** What `details` adds to a queue. */
const queueDetails = [
  flag('paused'),
  integer('oldestWaitingMs'),
  integer('lastTakenMs'),
  record(
    'totals',
    ['pushed', 'done', 'failedTries', 'failed', 'cancelled'].map((field) => integer(field)),
  ),
  list('schedules', [text('name'), integer('nextMs'), text('rule'), ...lastRun]),
].map((field) => optional(field));
const forAllFailed = inPieces((_, moved) => moved < MOVED_AT_ONCE);
const notFound = 'there is no queue {name}';
/** APIs differ in what version 0.1.0 answered about a worker's job. */
const AT_WORKERS = { http: { isJson: true }, line: { shows: 'id', text: 'ok' } } as const;

export const Queues: Operations<keyof typeof QueueOp | 'result'> = operations(
  {
    name: 'queue',
    keeps: 'queues',
    numbers: QueueOp,
    refusals: {
      jobCancelled: 'job {0} was cancelled',
      noJob: 'there is no job {0}: it was cancelled or discarded, or it is done and no result of it is kept',
      resultWanted: 'job {0} is not acknowledged yet: somebody waits for its result, so send that',
      noJobWithKey: 'no job with this key is waiting, delayed or taken',
    },
    group: {
      word: 'queue',
      summary: 'push jobs to queues, take them and work on them',
      help:
        'Queues of jobs. A worker takes a job for a limited time, its lease, and acknowledges it when it is done. ' +
        'Otherwise the job is taken again.',
    },
  },
  {
    push: write([name, value(), delayMs, optional(key), ...JOB_OPTIONS, runAtMs, debounce, traceparent], {
      inTransactions: true,
      summary: 'add jobs',
      help: 'Adds jobs at the end, all or none, and prints their ids. Creates the queue if there is none.',
      takes: [
        name,
        value(),
        optional(values()),
        delayMs,
        optional({
          ...key,
          word: 'unique',
          help: 'add nothing while a job with this key is waiting, delayed or taken',
        }),
        ...JOB_OPTIONS,
        runAtMs,
        debounce,
        traceparent,
      ],
      variants: { pushMany: (fields) => 'values' in fields },
      answers: id,
      http: 'POST /v1/queues/:name/push',
      wholeBody: 'any',
      command: 'queue push <name> <value...>',
      line: 'enqueue <name> <value>',
    }),
    pushMany: write(
      [name, values({ min: 1, max: MAX_JOBS_AT_ONCE }), delayMs, ...JOB_OPTIONS, runAtMs, traceparent],
      {
        inTransactions: true,
        summary: 'add several jobs',
        answers: id,
        run: async (pushMany, fields, send) => {
          const first = (await send(pushMany, fields))!['id'] as number;
          const ids = Array.from({ length: countOf(fields['values'] as Uint8Array) }, (_, i) => first + i);
          return { ids, jobs: ids.map((one) => ({ id: one })) };
        },
        yields: list('ids', id),
        lists: 'jobs',
        shows: 'ids',
      },
    ),
    take: write([name, takenFor], {
      summary: 'take the next job',
      help: 'Takes the next job, and prints its id, token, attempts and value.',
      makesRoom: true,
      takes: [name, waitMs, takenFor, optional(count)],
      variants: { takeMany: (fields) => 'count' in fields },
      answers: takenJob,
      removes: 'job',
      includes: ['giveBack', 'cancelled'],
      empty: 'no job waits in the queue {name}',
      text: '{id}\t{token}\t{tries}\t{value}',
      http: 'POST /v1/queues/:name/take',
      command: 'queue take <name>',
      line: 'take <name>',
      at: AS_JSON,
    }),
    takeMany: write([name, count, takenFor], {
      summary: 'take several jobs',
      since: 3,
      makesRoom: true,
      takes: [name, count, waitMs, takenFor],
      answers: list('jobs', takenJob),
      lists: 'jobs',
      removes: 'job',
      empty: 'no job waits in the queue {name}',
      text: '{id}\t{token}\t{tries}\t{value}',
    }),
    ack: write(
      [
        name,
        id,
        token,
        result,
        optional(text('reason', { max: MAX_REASON_BYTES, since: 3 })),
        optional(flag('hasResult', { since: 3 })),
      ],
      {
        inTransactions: true,
        summary: 'say that a job is done',
        takes: [name, id, token, result],
        includes: ['ackMany'],
        help: 'Says that a job is done, so that it is not taken again. Its result is kept for those who wait for it.',
        makesRoom: true,
        shows: 'id',
        text: 'done',
        http: 'POST /v1/queues/:name/jobs/:id/:action=ack',
        command: 'queue ack <name> <id> <token> [value]',
        line: 'ack <name> <id> <token>',
        at: AT_WORKERS,
      },
    ),
    ackMany: write([name, values({ min: 2, max: 2 * MAX_JOBS_AT_ONCE })], {
      summary: 'acknowledge several jobs without results, each by its id and token; sent by workers',
      since: 3,
      makesRoom: true,
      answers: list('left', integer('place')),
    }),
    extend: write([name, id, token, lease('for this time from now; default: as long as before')], {
      summary: 'keep a job for longer',
      makesRoom: true,
      answers: time('leaseMs'),
      shows: 'id leaseMs',
      text: 'yours for {leaseMs} ms',
      http: 'POST /v1/queues/:name/jobs/:id/:action=extend',
      command: 'queue extend <name> <id> <token>',
      renews: true,
      at: { ...AS_JSON, command: { shows: 'id nextMs=leaseMs leaseMs' } },
    }),
    progress: write(
      [name, id, token, value({ max: MAX_PROGRESS_BYTES, word: 'progress', json: 'progress' })],
      {
        summary: 'report how far a job has got',
        help: 'Reports how far a job has got. Exit status 1 if it was cancelled or is no longer yours.',
        since: 2,
        makesRoom: true,
        shows: 'id',
        text: 'reported',
        http: 'POST /v1/queues/:name/jobs/:id/:action=progress',
        command: 'queue progress <name> <id> <token> <value>',
      },
    ),
    giveBack: write([name, id, token, delayMs], {
      summary: 'give a job back untried',
      makesRoom: true,
      shows: 'id',
      text: 'given back',
      http: 'POST /v1/queues/:name/jobs/:id/:action=back',
      command: 'queue back <name> <id> <token>',
      line: 'back <name> <id> <token>',
      at: AT_WORKERS,
    }),
    fail: write(
      [
        name,
        id,
        token,
        optional(text('reason', { min: 0, max: MAX_REASON_BYTES, help: 'why the job failed' })),
        optional(flag('final', { since: 3, help: 'do not try the job again' })),
      ],
      {
        summary: 'say that a job has failed',
        help: 'Says that a job has failed. It is tried again after a pause, or joins the failed jobs.',
        makesRoom: true,
        answers: time('retryMs', { isNullable: true }),
        shows: 'id retryMs',
        text: ({ retryMs }) => (retryMs === null ? 'failed permanently' : `again in ${retryMs as number} ms`),
        http: 'POST /v1/queues/:name/jobs/:id/:action=fail',
        command: 'queue fail <name> <id> <token>',
        line: 'fail <name> <id> <token> [reason...]',
        at: { ...AT_WORKERS, command: { shows: 'id nextMs=retryMs retryMs' } },
      },
    ),
    cancel: write([name, optional(key), optional(id)], {
      summary: 'cancel a job',
      help: 'Cancels the job with a key or an id, and prints its id. A worker that has it is told to stop.',
      since: 2,
      makesRoom: true,
      answers: id,
      http: 'POST /v1/queues/:name/cancel',
      command: 'queue cancel <name> [key]',
    }),
    cancelled: read([name, waitMs, optional(integer('seen'))], {
      summary: 'list the cancelled jobs that workers still have; sent by workers',
      answers: [integer('version'), list('ids', id)],
    }),
    pause: write([name], {
      summary: 'pause a queue',
      help: 'Gives no more jobs to workers until the queue is resumed. They finish those that they have, and jobs can still be added.',
      since: 3,
      confirms: 'paused',
      shows: 'name paused',
      http: 'POST /v1/queues/:name/pause',
      command: 'queue pause <name>',
      at: AS_JSON,
    }),
    resume: write([name], {
      summary: 'resume a paused queue',
      since: 3,
      makesRoom: true,
      confirms: 'resumed',
      notFound,
      shows: 'name resumed',
      http: 'POST /v1/queues/:name/resume',
      command: 'queue resume <name>',
      at: AS_JSON,
    }),
    job: read([name, id, patience, optional(integer('seen'))], {
      summary: 'print a job',
      help: 'Prints id, state, attempts and value of a job; with --json also its progress, result and last failure.',
      takes: [name, id, patience],
      answers: job,
      text: '{id}\t{state}\t{tries}\t{value}',
      http: 'GET /v1/queues/:name/jobs/:id',
      command: 'queue job <name> <id>',
      at: AS_JSON,
    }),
    result: read([name, id, patience], {
      summary: 'print the result of a job',
      help: 'Prints the result of a job. Exit status 1 if the job is not done, has failed, or no result is kept.',
      answers: value(),
      empty: 'job {id} is not done yet',
      includes: ['job'],
      http: 'GET /v1/queues/:name/jobs/:id/result',
      command: 'queue result <name> <id>',
    }),
    jobs: read([name, optional(state, 'waiting'), ...jobPage], {
      summary: 'list the jobs in a state',
      help: 'Lists the jobs in a state, the oldest first.',
      answers: [flag('more'), list('jobs', job)],
      notFound,
      text: '{id}\t{tries}\t{value}',
      http: 'GET /v1/queues/:name/jobs',
      command: 'queue jobs <name> [state]',
    }),
    queues: read([after, pageLimit, prefix, details], {
      summary: 'list the queues',
      help: 'Lists the queues, also those of BullMQ. The last four columns need --details, which with --json also adds totals and schedules.',
      answers: [flag('more'), list('queues', [text('name'), ...counts, ...queueDetails])],
      text: '{waiting}\t{delayed}\t{taken}\t{failed}\t{name}\t{oldestWaitingMs}\t{paused}\t{workers}\t{trouble}',
      http: 'GET /v1/queues',
      command: 'queue list [prefix]',
    }),
    expect: read([name, integer('size')], {
      summary: 'check that so many jobs are waiting, delayed or taken',
      inTransactions: true,
    }),
    info: read([name], {
      summary: 'count the jobs, and print the settings',
      includes: ['expect'],
      help: 'Prints how many jobs are in each state, and the settings.',
      answers: [record('', counts), record('settings', QUEUE_SETTINGS)],
      notFound,
      shows: 'name waiting delayed taken failed settings',
      text: ({ waiting, delayed, taken, failed, settings }) =>
        Object.entries({ waiting, delayed, taken, failed, ...(settings as Result) })
          .map(([field, number]) => `${field}\t${number as number}`)
          .join('\n'),
      http: 'GET /v1/queues/:name',
      command: 'queue status <name>',
      line: 'jobs <name>',
      at: { ...AS_JSON, line: { reply: (result) => JSON.stringify({ name: result['name'], ...result }) } },
    }),
    set: write([name, data('settings', { names: 'none' })], {
      summary: 'change the settings',
      help: 'Changes settings. Those that are left out stay as they are.',
      takes: [name, ...QUEUE_SETTINGS],
      run: async (set, fields, send) => {
        const settings = QUEUE_SETTINGS.map((setting) => fields[setting.name] ?? null);
        // Nodes of earlier versions accept only the first ones.
        while (settings.length > FIRST_SETTINGS && settings.at(-1) === null) settings.pop();
        return send(set, { name: fields['name'], settings });
      },
      shows: ['name', ...QUEUE_SETTINGS.map((setting) => setting.name)].join(' '),
      text: 'set',
      http: 'PUT /v1/queues/:name',
      command: 'queue set <name>',
      at: AS_JSON,
    }),
    setGroup: write(
      [
        name,
        group,
        most('maxTaken', MAX_JOB_RATE, 'the most jobs of the group that workers have at a time'),
        most('perMinute', MAX_JOB_RATE, 'the most attempts of the group that begin in any minute'),
      ],
      {
        summary: 'give a group limits of its own',
        help: "Replaces the limits of one group. For a limit that is left out, the queue's setting for groups holds.",
        since: 2,
        shows: 'group maxTaken perMinute',
        text: 'set',
        http: 'PUT /v1/queues/:name/groups/:group',
        command: 'queue set-group <name> <group>',
      },
    ),
    groups: read([name, after, pageLimit, prefix], {
      summary: 'list the groups',
      answers: [
        flag('more'),
        list('groups', [
          text('name'),
          ...['waiting', 'taken', 'jobs', 'started', 'maxTaken', 'perMinute'].map((field) => integer(field)),
        ]),
      ],
      notFound,
      text: '{waiting}\t{taken}\t{name}',
      http: 'GET /v1/queues/:name/groups',
      command: 'queue groups <name> [prefix]',
    }),
    failed: read([name, ...jobPage], {
      summary: 'list the jobs that failed permanently',
      answers: [flag('more'), list('jobs', [id, integer('tries'), integer('failedMs'), reason, value()])],
      text: '{id}\t{tries}\t{reason}\t{value}',
      http: 'GET /v1/queues/:name/failed',
      command: 'queue failed <name>',
    }),
    retry: write([name, optional(id), limit], {
      summary: 'retry failed jobs',
      help: 'Retries a job that failed permanently, or all of them. Prints how many.',
      makesRoom: true,
      takes: [name, optional(id)],
      answers: integer('retried'),
      run: forAllFailed,
      http: 'POST /v1/queues/:name/failed/retry',
      command: 'queue retry <name> [id]',
      at: { ...AS_JSON, command: { shows: 'jobs=retried retried' } },
    }),
    discard: write([name, optional(id), limit], {
      summary: 'remove jobs',
      help: 'Removes a job that failed, waits or is delayed; without an id, all that failed. Prints how many.',
      makesRoom: true,
      takes: [name, optional(id)],
      answers: integer('discarded'),
      run: forAllFailed,
      http: ['DELETE /v1/queues/:name/jobs/:id', 'DELETE /v1/queues/:name/failed'],
      command: 'queue discard <name> [id]',
      at: { ...AS_JSON, command: { shows: 'jobs=discarded discarded' } },
    }),
    drop: write([name], {
      summary: 'remove a queue with all its jobs',
      help: 'Removes a queue with all its jobs, schedules and settings.',
      makesRoom: true,
      confirms: 'dropped',
      notFound,
      shows: 'name dropped',
      http: 'DELETE /v1/queues/:name',
      command: 'queue drop <name>',
      at: AS_JSON,
    }),
    ...scheduleOperations,
  },
);

/** Number of values in a msgpack array. */
function countOf(array: Uint8Array): number {
  const view = new DataView(array.buffer, array.byteOffset, array.length);
  return array[0]! < 0xa0 ? array[0]! & 0x0f : array[0] === 0xdc ? view.getUint16(1) : view.getUint32(1);
}

/** Returns the error for those who wait for the result of a job that has failed permanently. */
export function jobFailed(job: { readonly id?: unknown; readonly reason?: unknown }): CordwoodError {
  return new CordwoodError(
    'JOB_FAILED',
    `job ${job.id as number} has failed: ${(job.reason ?? '') as string}`,
  );
}

/** Returns the error for those who wait for the result of a job whose worker could not store it. */
export function resultLost(job: { readonly id?: unknown; readonly reason?: unknown }): CordwoodError {
  const message = `job ${job.id as number} is done, but its result could not be kept: ${job.reason as string}`;
  return new CordwoodError('NOT_FOUND', message);
}
