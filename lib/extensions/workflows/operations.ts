import { MAX_ADMIN_WAIT_MS } from '../../../protocol/constants.ts';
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
} from '../../../protocol/operations/fields.ts';
import {
  type Operations,
  operations,
  read,
  type Result,
  write,
} from '../../../protocol/operations/operation.ts';
import { MAX_PRIORITY } from '../../data/queues/limits.ts';
import { RUN_STATES } from './layout.ts';
import { MAX_EVENT_BYTES, MAX_NAME_BYTES, MAX_VALUE_BYTES } from './limits.ts';

const name = text('name', { max: MAX_NAME_BYTES, word: 'workflow', help: 'name of the workflow' });
const id = text('id', { max: MAX_NAME_BYTES, help: 'run ID' });
const state = text('state', { max: 16, choices: RUN_STATES, help: RUN_STATES.join(', ') });
const after = optional(
  text('after', { min: 0, max: 512, help: 'pagination cursor: the "next" value of the previous page' }),
);
const limit = optional(integer('limit', { help: 'maximum number of items to list' }));
const stored = (field: string): Field => optional({ ...value(), name: field });
const times = [integer('startedMs'), optional(integer('endedMs'))];
const error = optional(
  record('error', [
    text('name'),
    text('message'),
    ...['code', 'stack', 'step'].map((field) => optional(text(field))),
  ]),
);
const held = optional(
  record('held', [text('reason'), integer('sinceMs'), optional(text('step')), optional(text('stack'))]),
);
const running = optional(
  list('running', [
    text('name'),
    integer('tries'),
    integer('startedMs'),
    integer('ageMs'),
    optional(text('worker')),
  ]),
);
const runOf = (field: string): Field => optional(record(field, [text('workflow'), id]));
const retried = data('steps', {
  names: 'none',
  holdsSteps: true,
  of: text('name'),
  help: 'failed steps to retry even though later steps have started, in JSON: ["ship"]',
});
const notFound = 'the workflow {name} has no run {id}';
const AS_JSON = { http: { isJson: true } } as const;

/** The state of a held run stays `running`, which scripts wait on. */
function holdOf({ held }: Result): string | undefined {
  return held === undefined ? undefined : `held: ${(held as Result)['reason'] as string}`;
}

/** These operations have no numbers, because each is executed with requests to maps, queues and transactions. */
export const Workflows: Operations<
  | 'workflows'
  | 'start'
  | 'runs'
  | 'get'
  | 'steps'
  | 'result'
  | 'send'
  | 'events'
  | 'cancel'
  | 'retry'
  | 'held'
  | 'resume'
  | 'fail'
  | 'resumeAll'
  | 'failAll'
  | 'delete'
> = operations(
  {
    name: 'workflow',
    keeps: 'workflows',
    numbers: {},
    group: {
      word: 'workflow',
      summary: 'start and inspect workflow runs, and send events to them',
      help: 'Workflows are functions with steps and waits. Workers that use the client library execute their runs.',
    },
  },
  {
    workflows: read(pageFields('name', MAX_NAME_BYTES), {
      summary: 'list the workflows',
      answers: list('workflows', [text('name')]),
      text: '{name}',
      http: 'GET /v1/workflows',
      command: 'workflow list [prefix]',
    }),
    start: write(
      [
        name,
        optional(value({ max: MAX_VALUE_BYTES, word: 'input', json: 'input' })),
        optional({
          ...id,
          help: 'run ID; no run is started if one with this ID is still stored; default: a random ID',
        }),
        optional(
          text('group', {
            max: MAX_NAME_BYTES,
            help: "the run's group; groups are served in turn and have their own limits",
          }),
        ),
        optional(
          integer('priority', {
            min: -MAX_PRIORITY,
            max: MAX_PRIORITY,
            help: 'runs with a higher priority are executed first',
          }),
        ),
        optional(flag('reuseId', { help: 'replace the run with this ID if it has ended' })),
      ],
      {
        summary: 'start a run',
        help: 'Starts a run, and prints its ID.',
        answers: [id, flag('started')],
        text: '{id}',
        http: 'POST /v1/workflows/:name/runs',
        command: 'workflow start <name> [value]',
        at: AS_JSON,
      },
    ),
    runs: read([name, optional(state), after, limit], {
      summary: 'list the runs, the newest first',
      help: 'Lists the runs, the newest first. Tab-separated columns: state, ID, and why the run has failed or is held.',
      answers: list('runs', [id, state, ...times, optional(text('group')), optional(text('reason')), held]),
      text: (run, cell) =>
        [run['state'], run['id'], holdOf(run) ?? run['reason']]
          .filter((datum) => datum !== undefined)
          .map(cell)
          .join('\t'),
      http: 'GET /v1/workflows/:name/runs',
      command: 'workflow runs <name> [state]',
    }),
    get: read([name, id], {
      summary: 'print the state of a run',
      help: 'Prints the state of a run; with --json also its input, and its result or error. If it is held, the reason goes to stderr.',
      answers: [
        id,
        state,
        ...times,
        optional(text('group')),
        optional(integer('version')),
        runOf('parent'),
        held,
        running,
        optional(flag('cancelling')),
        error,
        stored('input'),
        stored('result'),
      ],
      notFound,
      text: '{state}',
      remark: holdOf,
      http: 'GET /v1/workflows/:name/runs/:id',
      command: 'workflow get <name> <id>',
      at: AS_JSON,
    }),
    steps: read([name, id, after, limit], {
      summary: 'list the steps of a run, in the order in which they began',
      help: 'Lists the steps of a run, in the order in which they began. Tab-separated columns: state, kind, name, value or error.',
      answers: list('steps', [
        text('name'),
        integer('count'),
        text('kind', { choices: ['step', 'transaction', 'sleep', 'event', 'child', 'race'] }),
        text('state', { choices: ['waiting', 'done', 'failed', 'timedOut', 'abandoned'] }),
        ...times,
        optional(integer('untilMs')),
        optional(integer('tries')),
        optional(list('events', text('event'))),
        optional(text('event')),
        runOf('child'),
        optional(text('winner')),
        error,
        stored('value'),
      ]),
      notFound,
      text: ({ state, kind, name, value, error }, cell) =>
        [state, kind, name, (error as Result | undefined)?.['message'] ?? value]
          .filter((datum) => datum !== undefined)
          .map(cell)
          .join('\t'),
      http: 'GET /v1/workflows/:name/runs/:id/steps',
      command: 'workflow steps <name> <id>',
    }),
    result: read(
      [
        name,
        id,
        optional(time('waitMs', { max: MAX_ADMIN_WAIT_MS, help: 'how long to wait for the run to end' })),
      ],
      {
        summary: 'print the result of a run',
        help: 'Prints the result of a run. Exit status 1 if the run has not ended, has failed, was cancelled or is not kept.',
        answers: value(),
        notFound,
        empty: 'the run {id} has not ended yet',
        http: 'GET /v1/workflows/:name/runs/:id/result',
        command: 'workflow result <name> <id>',
      },
    ),
    send: write(
      [
        name,
        id,
        text('event', { max: MAX_NAME_BYTES, help: 'name of the event' }),
        optional(value({ max: MAX_EVENT_BYTES })),
      ],
      {
        summary: 'send an event to a run',
        confirms: 'sent',
        notFound,
        conflict: 'the run {id} is done or cancelled',
        http: 'POST /v1/workflows/:name/runs/:id/events/:event',
        command: 'workflow send <name> <id> <event> [value]',
        at: AS_JSON,
      },
    ),
    events: read([name, id, after, limit], {
      summary: 'list the events that a run has not received yet',
      answers: list('events', [text('name'), integer('sentMs'), value()]),
      notFound,
      text: '{name}\t{value}',
      http: 'GET /v1/workflows/:name/runs/:id/events',
      command: 'workflow events <name> <id>',
    }),
    cancel: write(
      [name, id, optional(flag('force', { help: 'end the run immediately, without undoing its steps' }))],
      {
        summary: 'cancel a run, with its running steps and its children',
        answers: flag('cancelled'),
        notFound,
        conflict:
          'the run {id} is cancelled already, but has not undone its steps: cancel it with force to skip undoing them',
        text: ({ cancelled }) => (cancelled === true ? 'cancelled' : 'it has ended already'),
        http: 'POST /v1/workflows/:name/runs/:id/cancel',
        command: 'workflow cancel <name> <id>',
        at: AS_JSON,
      },
    ),
    retry: write([name, id, optional(retried)], {
      summary: 'continue a failed run from the step that failed',
      help: 'Continues a failed run from the step that failed. A step that is waiting for a retry is retried immediately.',
      answers: flag('retried'),
      notFound,
      conflict: 'the run {id} is done or cancelled, or would only fail again',
      text: ({ retried }) => (retried === true ? 'retried' : 'it is running already'),
      http: 'POST /v1/workflows/:name/runs/:id/retry',
      command: 'workflow retry <name> <id>',
      at: AS_JSON,
    }),
    held: read([name, after, limit], {
      summary: 'list the runs that are held, with the reasons',
      answers: list('runs', [id, state, ...times, optional(text('group')), held]),
      text: (run, cell) => [run['id'], (run['held'] as Result)['reason']].map(cell).join('\t'),
      http: 'GET /v1/workflows/:name/held',
      command: 'workflow held <name>',
    }),
    resume: write([name, id], {
      summary: 'resume a held run',
      help:
        'Resumes a held run with the deployed code, skipping recorded steps ' +
        'that the code no longer has. A renamed step runs again.',
      answers: flag('resumed'),
      notFound,
      text: ({ resumed }) => (resumed === true ? 'resumed' : 'it is not held'),
      http: 'POST /v1/workflows/:name/runs/:id/resume',
      command: 'workflow resume <name> <id>',
      at: AS_JSON,
    }),
    resumeAll: write([name], {
      summary: 'resume all held runs',
      help:
        'Resumes all held runs with the deployed code, skipping recorded steps that the code no ' +
        'longer has. A renamed step runs again. Prints the number of runs resumed.',
      answers: integer('count'),
      http: 'POST /v1/workflows/:name/held/resume',
      command: 'workflow resume-all <name>',
      at: AS_JSON,
    }),
    fail: write([name, id], {
      summary: 'fail a held run',
      help: 'Fails a held run. Its parent run, if any, receives the error and may undo its own work.',
      answers: flag('failed'),
      notFound,
      text: ({ failed }) => (failed === true ? 'failed' : 'it is not held'),
      http: 'POST /v1/workflows/:name/runs/:id/fail',
      command: 'workflow fail <name> <id>',
      at: AS_JSON,
    }),
    failAll: write([name], {
      summary: 'fail all held runs',
      help:
        'Fails all held runs. Their parent runs receive the error and may ' +
        'undo their own work. Prints the number of runs failed.',
      answers: integer('count'),
      http: 'POST /v1/workflows/:name/held/fail',
      command: 'workflow fail-all <name>',
      at: AS_JSON,
    }),
    delete: write([name, id], {
      summary: 'remove a run in any state',
      confirms: 'deleted',
      notFound,
      http: 'DELETE /v1/workflows/:name/runs/:id',
      command: 'workflow delete <name> <id>',
      at: AS_JSON,
    }),
  },
);
