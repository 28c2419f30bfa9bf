import {
  data,
  type Field,
  integer,
  list,
  optional,
  text,
  time,
  value,
} from '../../../protocol/operations/fields.ts';
import { type Declared, read, type Result, write } from '../../../protocol/operations/operation.ts';
import { AS_JSON, details, name } from './common-fields.ts';
import { QueueLevel } from './levels.ts';
import { MAX_DELAY_MS, MAX_JOB_KEY_BYTES } from './limits.ts';

/** How the last attempt of a schedule's job has ended. */
export const RUN_OUTCOMES = ['done', 'failed', 'cancelled'] as const;

const scheduleName = text('schedule', { max: MAX_JOB_KEY_BYTES, word: 'name', help: 'name of the schedule' });
const rule = data('rule', { names: 'none' });
const maxIdleMs = optional(
  time('maxIdleMs', {
    min: 1,
    max: MAX_DELAY_MS,
    since: QueueLevel.debounce,
    help: 'remove the schedule if no worker takes its job for this long; also remove the queue if it has no other work',
  }),
);
/** For restores: an interval counts from this time, and not from now. */
const fromMs = optional(integer('fromMs', { max: 2 ** 43, since: QueueLevel.attempts }));
/** What `details` adds to a schedule. */
export const lastRun: readonly Field[] = [
  optional(integer('lastDueMs')),
  optional(integer('lastEndedMs')),
  optional(text('lastOutcome', { choices: RUN_OUTCOMES })),
  optional(integer('failures')),
];

/** The part of the table `Queues` that is about schedules. */
export const scheduleOperations: Readonly<
  Record<'schedule' | 'unschedule' | 'schedules' | 'advance', Declared>
> = {
  schedule: write([name, scheduleName, rule, value(), maxIdleMs, fromMs], {
    summary: 'add a job on a recurring schedule',
    help: 'Adds a job on a recurring schedule. Prints when the next job is due.',
    takes: [
      name,
      scheduleName,
      value(),
      optional(time('everyMs', { min: 1, max: MAX_DELAY_MS, help: 'interval between jobs' })),
      optional(
        text('cron', {
          help: "cron expression (minute, hour, day, month, day of the week), such as '0 6 * * mon'",
        }),
      ),
      optional(text('tz', { help: 'time zone of --cron, such as Europe/Berlin; default: UTC' })),
      maxIdleMs,
    ],
    answers: integer('nextMs', { isNullable: true }),
    yields: [integer('nextMs')],
    shows: 'name=schedule nextMs',
    text: ({ nextMs }) => new Date(nextMs as number).toISOString(),
    http: 'PUT /v1/queues/:name/schedules/:schedule',
    command: 'queue schedule <name> <schedule> <value>',
    at: AS_JSON,
  }),
  unschedule: write([name, scheduleName], {
    summary: 'remove a schedule',
    makesRoom: true,
    confirms: 'deleted',
    notFound: 'there is no schedule {schedule}',
    shows: 'name=schedule deleted',
    http: 'DELETE /v1/queues/:name/schedules/:schedule',
    command: 'queue unschedule <name> <schedule>',
    at: AS_JSON,
  }),
  schedules: read([name, details], {
    summary: 'list the schedules',
    help: 'Lists the schedules. The last column needs --details.',
    answers: list('schedules', [text('name'), integer('nextMs'), data('rule'), value(), ...lastRun]),
    run: async (operation, fields, send) => {
      const { schedules } = (await send(operation, fields))!;
      return { schedules: (schedules as Result[]).map(shownSchedule) };
    },
    yields: list('schedules', [
      text('name'),
      integer('nextMs'),
      ...[time('everyMs'), text('cron'), text('tz')].map((field) => optional(field)),
      text('due'),
      text('rule'),
      value(),
      ...lastRun,
    ]),
    lists: 'schedules',
    text: '{due}\t{rule}\t{name}\t{value}\t{lastOutcome}',
    http: 'GET /v1/queues/:name/schedules',
    command: 'queue schedules <name>',
  }),
  advance: write(
    [name, scheduleName, rule, ...['lastMs', 'nextMs'].map((field) => integer(field, { max: 2 ** 48 - 1 }))],
    {
      summary: 'advance a cron schedule to its next time; sent by the leader',
      since: QueueLevel.groups,
    },
  ),
};

/** Returns the rule of a schedule, as it is sent, in the form in which it was given. */
export function recurrenceOf(rule: unknown): Result {
  if (typeof rule === 'number') return { everyMs: rule };
  const [cron, tz] = [rule].flat() as string[];
  return tz === undefined ? { cron } : { cron, tz };
}

/** Returns the rule of a schedule, as it is sent, as a text for people. */
export function describeRule(rule: unknown): string {
  return typeof rule === 'number' ? `${rule} ms` : ([rule].flat() as string[]).join(' ');
}

/** `due` and `rule` are texts for people. */
function shownSchedule({ rule, value: stored, ...schedule }: Result): Result {
  return {
    ...schedule,
    ...recurrenceOf(rule),
    due: new Date(schedule['nextMs'] as number).toISOString(),
    rule: describeRule(rule),
    value: stored,
  };
}
