import { CordwoodError } from '../../../protocol/errors.ts';
import {
  data,
  type Field,
  flag,
  integer,
  list,
  optional,
  record,
  text,
  time,
  value,
  values,
} from '../../../protocol/operations/fields.ts';
import {
  type Operations,
  operations,
  read,
  type Result,
  write,
} from '../../../protocol/operations/operation.ts';
import { AS_JSON, details, name } from './common-fields.ts';
import {
  after,
  BACKOFF_OPTIONS,
  count,
  counts,
  debounce,
  delayMs,
  FIRST_SETTINGS,
  group,
  id,
  job,
  JOB_OPTIONS,
  key,
  lease,
  maxRuns,
  maxWaitMs,
  most,
  notFound,
  pageLimit,
  waitForEnd,
  prefix,
  QUEUE_SETTINGS,
  queueDetails,
  reason,
  result,
  runAtMs,
  takenFor,
  takenJob,
  token,
  traceparent,
  waitMs,
  worker,
} from './job-fields.ts';
import { QueueLevel } from './levels.ts';
import {
  MAX_JOB_RATE,
  MAX_JOBS_AT_ONCE,
  MAX_LOG_BYTES,
  MAX_PROGRESS_BYTES,
  MAX_REASON_BYTES,
  MAX_TRIES,
} from './limits.ts';
import { type OnCallOperation, onCallOperations } from './on-call-operations.ts';
import { QueueOp } from './op-numbers.ts';
import { scheduleOperations } from './schedule-operations.ts';

export { FIRST_SETTINGS, JOB_STATES, QUEUE_SETTINGS } from './job-fields.ts';
export { DETAILED_TAKE, QUEUE_OPS, QueueOp } from './op-numbers.ts';

const since = QueueLevel.attempts;
/** Selects the forms `takeFailed` and `ackFailed`. */
const ofFailed = flag('ofFailed', { since });
/** For `cordwood restore`: the job has failed permanently already. */
const AS_FAILED = [
  integer('failedTries', { max: MAX_TRIES, since }),
  text('reason', { min: 0, max: MAX_REASON_BYTES, since }),
].map((field) => optional(field));
/**
 * For `cordwood restore`: the time for which a schedule added the job, and whether it was retried while
 * another job had its key.
 */
const AS_BEFORE = [integer('dueMs', { max: 2 ** 43, since }), flag('waitsForKey', { since })].map((field) =>
  optional(field),
);
/**
 * For `cordwood restore`: job IDs skip ahead as in a restored cluster, because the namespace may have issued
 * higher IDs before a drop.
 */
const skipsIds = optional(flag('skipsIds', { since }));
/** For `cordwood restore`: the identity and history of the job. See `OriginalJob`. */
/** Such a pause changes only a running queue, and such a resume ends only such a pause. */
const ofRestore = optional(flag('ofRestore', { since: QueueLevel.conditions }));
const original = optional(data('original', { names: 'none', since: QueueLevel.originals }));
const ofRuns = (field: string, help: string): Field =>
  optional(flag(field, { since: QueueLevel.runs, help }));
const isFailing = ofRuns('isFailing', "the job's last attempt has failed, but the handler is still running");
const inAdvance = ofRuns(
  'inAdvance',
  "marks a prefetch that may wait at the leader; it is never given a job's last attempt or run",
);
const pairs = values({ min: 2, max: 2 * MAX_JOBS_AT_ONCE, isSecret: true });
const lines = text('lines', {
  max: MAX_LOG_BYTES,
  names: 'none',
  since,
  help: 'the text, which may have several lines',
});
const progress = value({ max: MAX_PROGRESS_BYTES, word: 'progress', json: 'progress' });
const longer = lease('new lease duration, measured from now; default: the previous duration');
const ofGroup = optional({ ...group, since, help: 'only this group' });
const queuePage = [flag('more'), list('queues', [text('name'), ...counts, ...queueDetails])];
/** How HTTP and the line protocol answer a worker's report about its job. */
const AT_WORKERS = { http: { isJson: true }, line: { shows: 'id', text: 'ok' } } as const;

/**
 * A condition on a job reveals the job's state, so it needs a permission that names one of these operations.
 * The permission for `info` includes only the condition on the queue's size.
 */
const expectedId = {
  ...id,
  needsAbove: [
    {
      above: 0,
      anyOf: [
        'expect',
        'job',
        'jobs',
        'take',
        'takeMany',
        'ack',
        'ackMany',
        'extend',
        'progress',
        'giveBack',
        'fail',
        'cancel',
      ] satisfies (keyof typeof QueueOp)[],
    },
  ],
};

export const Queues: Operations<
  | keyof typeof QueueOp
  | OnCallOperation
  | 'result'
  | 'log'
  | 'takeFailed'
  | 'ackFailed'
  | 'expectJob'
  | 'stats'
> = operations(
  {
    name: 'queue',
    keeps: 'queues',
    numbers: QueueOp,
    refusals: {
      jobCancelled: 'job {0} was cancelled',
      noJob: 'there is no job {0}: it was cancelled or discarded, or it is done and its result is not kept',
      resultWanted:
        'job {0} is not acknowledged yet: its result is required, so repeat the ack with the result',
      superseded: 'job {0} is not retried: a debounced push has replaced it with a newer job, so discard it',
      stateChanged: 'job {0} was not discarded, because its state has just changed: look at it again',
      notDelayed: 'there is no delayed job {0}',
      waitsForKey: 'job {0} waits until another job with its key has ended',
      noJobWithKey: 'no job with this key is waiting, delayed or taken',
    },
    group: {
      word: 'queue',
      summary: 'push jobs to queues, take them and work on them',
      help:
        'Job queues. A worker takes a job under a time-limited lease, and acknowledges the job ' +
        'when it is done. If the lease expires first, the job can be taken again.',
    },
  },
  {
    push: write(
      [
        name,
        value(),
        delayMs,
        optional(key),
        ...JOB_OPTIONS,
        runAtMs,
        debounce,
        traceparent,
        ...BACKOFF_OPTIONS,
        maxWaitMs,
        ...AS_FAILED,
        ...AS_BEFORE,
        maxRuns,
        original,
      ],
      {
        inTransactions: true,
        summary: 'add jobs',
        limitPasses: true,
        help: 'Appends jobs to the queue atomically, and prints their IDs. Creates the queue if it does not exist.',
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
          ...BACKOFF_OPTIONS,
          maxWaitMs,
          maxRuns,
        ],
        variants: { pushMany: (fields) => 'values' in fields },
        answers: id,
        http: 'POST /v1/queues/:name/push',
        wholeBody: 'any',
        command: 'queue push <name> <value...>',
        line: 'enqueue <name> <value>',
      },
    ),
    pushMany: write(
      [
        name,
        values({ min: 1, max: MAX_JOBS_AT_ONCE }),
        delayMs,
        ...JOB_OPTIONS,
        runAtMs,
        traceparent,
        ...BACKOFF_OPTIONS,
        maxRuns,
      ],
      {
        inTransactions: true,
        summary: 'add several jobs',
        limitPasses: true,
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
    take: write([name, takenFor, worker, optional(flag('byHand', { since })), inAdvance], {
      summary: 'take the next job',
      help: 'Takes the next job, and prints its ID, token, attempts and value.',
      makesRoom: true,
      takes: [name, waitMs, takenFor, optional(count)],
      variants: { takeMany: (fields) => 'count' in fields },
      answers: takenJob,
      removes: 'job',
      includes: ['giveBack', 'cancelled'],
      empty: 'no job waits in the queue {name}, or the queue is paused',
      text: '{id}\t{token}\t{tries}\t{value}',
      http: 'POST /v1/queues/:name/take',
      command: 'queue take <name>',
      line: 'take <name>',
      at: AS_JSON,
    }),
    takeMany: write([name, count, takenFor, worker, optional(ofFailed), inAdvance], {
      summary: 'take several jobs',
      since: QueueLevel.debounce,
      makesRoom: true,
      takes: [name, count, waitMs, takenFor],
      answers: list('jobs', takenJob),
      lists: 'jobs',
      removes: 'job',
      empty: 'no job waits in the queue {name}, or the queue is paused',
      text: '{id}\t{token}\t{tries}\t{value}',
    }),
    ack: write(
      [
        name,
        id,
        token,
        result,
        optional(text('reason', { max: MAX_REASON_BYTES, since: QueueLevel.debounce })),
        optional(flag('hasResult', { since: QueueLevel.debounce })),
      ],
      {
        inTransactions: true,
        summary: 'acknowledge a job as done',
        takes: [name, id, token, result],
        includes: ['ackMany'],
        limitPasses: true,
        help: 'Acknowledges a job as done, so that it is not taken again. The result is stored for clients that wait for it.',
        makesRoom: true,
        shows: 'id',
        text: 'done',
        http: 'POST /v1/queues/:name/jobs/:id/:action=ack',
        command: 'queue ack <name> <id> <token> [value]',
        line: 'ack <name> <id> <token>',
        at: AT_WORKERS,
      },
    ),
    ackMany: write([name, pairs, optional(ofFailed)], {
      summary: 'acknowledge several jobs without results, each by its ID and token; sent by workers',
      since: QueueLevel.debounce,
      makesRoom: true,
      answers: list('left', integer('place')),
    }),
    takeFailed: write([name, count, takenFor, worker, optional(ofFailed, true)], {
      op: QueueOp.takeMany,
      summary: 'take failed jobs that have not been reported to onFailed yet; sent by workers',
      since,
      makesRoom: true,
      takes: [name, count, waitMs, takenFor],
      answers: list('jobs', [
        id,
        token,
        integer('tries'),
        integer('failedMs'),
        reason,
        value(),
        optional(key),
        optional(group),
        optional(integer('dueMs')),
        optional(text('traceparent')),
      ]),
      empty: 'no failure in the queue {name} waits to be reported',
    }),
    ackFailed: write([name, pairs, optional(ofFailed, true)], {
      op: QueueOp.ackMany,
      summary: 'confirm that failures were reported, each by job ID and token; sent by workers',
      since,
      makesRoom: true,
      takes: [name, pairs],
      answers: list('left', integer('place')),
    }),
    extend: write([name, id, token, longer, optional(flag('begins', { since })), isFailing], {
      takes: [name, id, token, longer],
      summary: 'extend the lease of a job',
      makesRoom: true,
      answers: time('leaseMs'),
      shows: 'id leaseMs',
      text: 'yours for {leaseMs} ms',
      http: 'POST /v1/queues/:name/jobs/:id/:action=extend',
      command: 'queue extend <name> <id> <token>',
      renews: true,
      at: { ...AS_JSON, command: { shows: 'id nextMs=leaseMs leaseMs' } },
    }),
    progress: write([name, id, token, progress, optional(lines)], {
      takes: [name, id, token, progress],
      summary: 'report the progress of a job',
      help: 'Reports the progress of a job. Exit status 1 if the job was cancelled or your lease has ended.',
      since: QueueLevel.groups,
      makesRoom: true,
      shows: 'id',
      text: 'reported',
      http: 'POST /v1/queues/:name/jobs/:id/:action=progress',
      command: 'queue progress <name> <id> <token> <value>',
    }),
    log: write([name, id, token, optional(progress), lines], {
      op: QueueOp.progress,
      summary: 'append log lines to a running attempt',
      since,
      takes: [name, id, token, lines],
      shows: 'id',
      text: 'logged',
      http: 'POST /v1/queues/:name/jobs/:id/:action=log',
      command: 'queue log <name> <id> <token> <lines>',
    }),
    giveBack: write(
      [
        name,
        id,
        token,
        delayMs,
        optional(
          text('reason', {
            max: MAX_REASON_BYTES,
            since,
            help: "reason to record in the job's attempt history",
          }),
        ),
        ofRuns('unstarted', 'the job was never started, so this take does not count towards --max-runs'),
        ofRuns(
          'postponed',
          'a transient error interrupted the job: retry it after a delay that grows each time',
        ),
        optional(
          integer('together', {
            min: 1,
            max: MAX_JOBS_AT_ONCE,
            since: QueueLevel.runs,
            help: 'size of the interrupted batch; its jobs are retried in smaller batches',
          }),
        ),
      ],
      {
        summary: 'return a job to the queue without using an attempt',
        makesRoom: true,
        shows: 'id',
        text: 'given back',
        http: 'POST /v1/queues/:name/jobs/:id/:action=back',
        command: 'queue back <name> <id> <token>',
        line: 'back <name> <id> <token>',
        at: AT_WORKERS,
      },
    ),
    fail: write(
      [
        name,
        id,
        token,
        optional(text('reason', { min: 0, max: MAX_REASON_BYTES, help: 'why the job failed' })),
        optional(
          flag('final', { since: QueueLevel.debounce, help: 'fail the job permanently, without a retry' }),
        ),
        optional(
          integer('together', {
            min: 1,
            max: MAX_JOBS_AT_ONCE,
            since,
            help: 'size of the failed batch; its jobs use no attempt, and are retried in smaller batches',
          }),
        ),
      ],
      {
        summary: 'report that a job has failed',
        help:
          'Reports that an attempt has failed. The job is retried after a ' +
          'delay, or fails permanently if it has no attempts left.',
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
      inTransactions: true,
      inTransactionsSince: 3,
      help: 'Cancels the job with the given key or ID, and prints its ID. If the job is running, its worker is told to stop.',
      since: QueueLevel.groups,
      makesRoom: true,
      answers: id,
      http: 'POST /v1/queues/:name/cancel',
      command: 'queue cancel <name> [key]',
    }),
    cancelled: read([name, waitMs, optional(integer('seen'))], {
      summary: 'list the cancelled jobs that workers still hold; sent by workers',
      answers: [integer('version'), list('ids', id)],
    }),
    pause: write([name, ofGroup, ofRestore], {
      takes: [name, ofGroup],
      summary: 'pause a queue or a group',
      help: 'Stops delivering jobs to workers until the queue is resumed. Running jobs continue, and jobs can still be added.',
      since: QueueLevel.debounce,
      confirms: 'paused',
      shows: 'name paused',
      http: 'POST /v1/queues/:name/pause',
      command: 'queue pause <name>',
      at: AS_JSON,
    }),
    resume: write([name, ofGroup, ofRestore], {
      takes: [name, ofGroup],
      summary: 'resume a paused queue or group',
      since: QueueLevel.debounce,
      makesRoom: true,
      confirms: 'resumed',
      notFound,
      shows: 'name resumed',
      http: 'POST /v1/queues/:name/resume',
      command: 'queue resume <name>',
      at: AS_JSON,
    }),
    job: read([name, id, waitForEnd, optional(integer('seen')), details], {
      summary: 'print a job',
      help: 'Prints the ID, state, attempts and value of a job; with --json also its progress, result and last failure.',
      takes: [name, id, waitForEnd],
      answers: job,
      text: '{id}\t{state}\t{tries}\t{value}',
      http: 'GET /v1/queues/:name/jobs/:id',
      command: 'queue job <name> <id>',
      at: AS_JSON,
    }),
    result: read([name, id, waitForEnd], {
      summary: 'print the result of a job',
      help: 'Prints the result of a job. Exit status 1 if the job is not done, has failed, or no result is kept.',
      answers: value(),
      empty: 'job {id} is not done yet',
      includes: ['job'],
      http: 'GET /v1/queues/:name/jobs/:id/result',
      command: 'queue result <name> <id>',
    }),
    queues: read([after, pageLimit, prefix, details], {
      summary: 'list the queues',
      help:
        'Lists the queues, including BullMQ queues. The last four columns need ' +
        '--details, which with --json also adds totals and schedules.',
      answers: queuePage,
      text: '{waiting}\t{delayed}\t{taken}\t{failed}\t{name}\t{oldestWaitingMs}\t{paused}\t{workers}\t{trouble}',
      http: 'GET /v1/queues',
      command: 'queue list [prefix]',
    }),
    expect: read([name, integer('size'), optional({ ...expectedId, since }), optional({ ...token, since })], {
      summary: 'check the total number of waiting, delayed and taken jobs',
      takes: [name, integer('size')],
      inTransactions: true,
    }),
    expectJob: read([name, optional(integer('size'), 0), expectedId, token], {
      op: QueueOp.expect,
      summary: "check that a worker still holds a job's lease, and return the cluster's time",
      since,
      takes: [name, id, token],
      answers: integer('nowMs'),
      inTransactions: true,
    }),
    info: read([name, details], {
      takes: [name],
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
    stats: read([name, optional(details, true)], {
      op: QueueOp.info,
      summary: 'list one queue with its details',
      since,
      takes: [name],
      answers: queuePage,
    }),
    set: write([name, data('settings', { names: 'none' }), skipsIds], {
      summary: 'change the settings',
      help: 'Changes the settings of a queue. Omitted settings keep their values.',
      takes: [name, ...QUEUE_SETTINGS],
      run: async (set, fields, send) => {
        const settings = QUEUE_SETTINGS.map((setting) => fields[setting.name] ?? null);
        // Trailing unset settings are omitted: a retry with an idempotency key must have the same bytes,
        // however many settings its client knows.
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
        most('maxTaken', MAX_JOB_RATE, "maximum number of the group's jobs that are taken at the same time"),
        most('perMinute', MAX_JOB_RATE, "maximum number of the group's attempts started in any minute"),
      ],
      {
        summary: 'set the limits of one group',
        help: "Replaces the limits of one group. An omitted limit defaults to the queue's per-group setting.",
        since: QueueLevel.groups,
        limitPasses: true,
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
          optional(flag('paused')),
        ]),
      ],
      notFound,
      text: '{waiting}\t{taken}\t{name}',
      http: 'GET /v1/queues/:name/groups',
      command: 'queue groups <name> [prefix]',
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
    ...onCallOperations,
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
