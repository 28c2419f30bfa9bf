import { MAX_ADMIN_WAIT_MS } from '../../../protocol/constants.ts';
import {
  flag,
  integer,
  list,
  MAX_INTEGER,
  optional,
  pageFields,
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

/** The levels of the stacks, each named for what it added. */
export const StackLevel = {
  rename: 2,
  /** No default limit on the size of all stacks, and pops that drop an empty stack. */
  unlimited: 3,
  /** `trim`, `clear`, `move`, bounded pushes, and conditions on values below the top. */
  trim: 4,
} as const;

/** Operations of the stack machine. The body of a command or query is a msgpack array that begins with one of these. */
export const StackOp = {
  create: 1,
  push: 2,
  pop: 3,
  drop: 4,
  pushMany: 5,
  popMany: 6,
  rename: 7,
  trim: 8,
  clear: 9,
  move: 10,
  range: 11,
  peek: 14,
  expect: 15,
  exists: 16,
  top: 17,
  size: 18,
  list: 19,
} as const;
export type StackOp = (typeof StackOp)[keyof typeof StackOp];

export const MAX_STACK_NAME_BYTES = 1024;
/** Maximum size of a result with many values (a single value may be larger). */
export const MAX_RESULT_BYTES: number = 1 << 20;
/** Maximum number of values that a transaction pops, or looks at. */
export const MAX_PEEKED_VALUES = 1000;
/** Maximum number of values in one page of a range. */
export const MAX_RANGE_PAGE_VALUES = 100_000;

const WHOLE_RANGE_BASE = 2 ** 52 + 2 ** 32;
const MAX_WHOLE_RANGE_LIMIT = 2 ** 32 - 1;

/** Returns the `limit` that asks for up to `count` values of a range in one answer. */
export function wholeRangeLimit(count: number = Infinity): number {
  return WHOLE_RANGE_BASE + Math.min(count, MAX_WHOLE_RANGE_LIMIT);
}

/** The inverse of `wholeRangeLimit`; null for the limit of an ordinary page. */
export function wholeRangeCount(limit: number): number | null {
  return limit >= WHOLE_RANGE_BASE && limit <= wholeRangeLimit() ? limit - WHOLE_RANGE_BASE : null;
}

/** Converts the indexes of a range into depths from the top, of which `to` is exclusive. */
export function depthsOf(size: number, start: number, stop: number): [from: number, to: number] {
  const from = Math.min(size, start < 0 ? Math.max(0, size + start) : start);
  return [from, Math.max(from, Math.min(size, (stop < 0 ? size + stop : stop) + 1))];
}

const name = text('name', { max: MAX_STACK_NAME_BYTES, help: 'name of the stack' });
const count = integer('count', {
  help: 'remove up to this many values, top first; stops at about 1 MiB, so more may be left',
});
const waitMs = time('waitMs', {
  max: MAX_ADMIN_WAIT_MS,
  help: 'how long to wait for a value; waiting clients are woken in order, but a pop or move without a wait can overtake them',
});
/** For the commands of Redis, where a list ends with its last value. */
const dropsEmpty = optional(flag('dropsEmpty', { since: StackLevel.unlimited }));
const maxSize = integer('maxSize', {
  min: 1,
  since: StackLevel.trim,
  help: 'refuse the push if the stack would have more values than this',
});
const dropOldest = optional(
  flag('dropOldest', {
    since: StackLevel.trim,
    needs: 'trim',
    help: 'at the maximum size, delete the oldest values instead of refusing the push',
  }),
);
const bound = [optional(maxSize), dropOldest];
const keep = integer('keep', { help: 'how many of the newest values to keep' });
const target = text('to', {
  max: MAX_STACK_NAME_BYTES,
  names: 'own',
  help: 'name of the stack that gets the value',
});
const rangeFields = [
  name,
  optional(
    integer('start', {
      min: -MAX_INTEGER,
      help: 'index of the first value: 0 is the top, and -1 the bottom',
    }),
    0,
  ),
  optional(integer('stop', { min: -MAX_INTEGER, help: 'index of the last value, which is included' }), -1),
  optional(integer('limit', { help: 'list at most this many values' })),
  optional(
    text('after', {
      min: 0,
      max: 128,
      help: 'continue a range: the "next" of its previous page over HTTP',
    }),
  ),
];
const whole = flag('whole', {
  help: 'read up to 16 MiB in one request, which cannot conflict; except over HTTP, this is automatic after a conflict',
});
/** The operations that can obtain values below the top. A condition on values reveals them too, to a caller who guesses. */
const DEEP_READS = ['range', 'pop', 'popMany', 'move', 'peek'];
const peekedCount = { ...count, max: MAX_PEEKED_VALUES, needsAbove: [{ above: 1, anyOf: DEEP_READS }] };
const expectedValues = values({
  max: MAX_PEEKED_VALUES,
  needsAbove: [
    { above: 1, anyOf: [...DEEP_READS, 'expect'] },
    { above: 0, anyOf: ['top', ...DEEP_READS, 'expect'] },
  ],
});
const size = integer('size');
const notFound = 'stack {name} does not exist';
const empty = 'stack {name} is empty';

export const Stacks: Operations<keyof typeof StackOp> = operations(
  {
    name: '',
    keeps: 'stacks',
    numbers: StackOp,
    refusals: {
      stackExists: 'a stack with the new name exists already',
      stackFull:
        'the stack would exceed its maximum size of {0}, so nothing was pushed: pop values first, or use dropOldest (--drop-oldest)',
      noMaxSize: 'dropOldest (--drop-oldest) requires maxSize (--max-size), so nothing was pushed',
      stackChanged:
        'the rest of the range is no longer available, because values were removed from the stack or the node restarted: read the range again from its start, or read at most 16 MiB as one result',
      notStackCursor: '"after" must be the "next" of the previous page of this range',
      tooManyPops: 'a transaction pops at most {0} values, and at most 1 MiB unless it is one value',
    },
  },
  {
    create: write([name], {
      summary: 'create a stack',
      help: 'Creates an empty stack. An existing stack is left unchanged.',
      confirms: 'created',
      unless: 'exists',
      shows: 'name created',
      text: ({ created }) => (created === true ? 'created' : 'exists'),
      http: 'PUT /v1/stacks/:name',
      command: 'create <name>',
      at: { http: { text: '{name}' } },
    }),
    exists: read([name], {
      summary: 'check whether a stack exists',
      help: 'Prints yes if the stack exists, otherwise no. The exit status is 0 for yes and 1 for no.',
      confirms: 'exists',
      unless: 'notFound',
      text: ({ exists }) => (exists === true ? 'yes' : 'no'),
      command: 'exists <name>',
    }),
    push: write([name, value(), ...bound], {
      summary: 'push values onto a stack',
      inTransactions: true,
      help: 'Pushes all values or none; the last one ends up on top. Creates the stack if there is none. Prints the new size.',
      takes: [name, value(), optional(values()), ...bound],
      variants: { pushMany: (fields) => 'values' in fields },
      answers: size,
      http: 'POST /v1/stacks/:name/push',
      wholeBody: 'typed',
      command: 'push <name> <value...>',
      line: 'push <name> <value>',
    }),
    pushMany: write([name, values(), ...bound], {
      summary: 'push several values',
      inTransactions: true,
      answers: size,
    }),
    pop: write([name, dropsEmpty], {
      summary: 'remove and print the top value',
      includes: ['peek', 'expect'],
      inTransactions: true,
      help: 'Removes the top value and prints it.',
      makesRoom: true,
      takes: [name, optional({ ...count, min: 1, max: 1_000_000 }), optional(waitMs)],
      variants: { popMany: (fields) => 'count' in fields },
      answers: value(),
      removes: 'value',
      notFound,
      empty,
      http: 'POST /v1/stacks/:name/pop',
      command: 'pop <name>',
    }),
    popMany: write([name, count, dropsEmpty], {
      takes: [name, count],
      summary: 'remove several values',
      inTransactions: true,
      makesRoom: true,
      answers: values(),
      removes: 'value',
      notFound,
      empty,
      at: { http: { isJson: true } },
    }),
    top: read([name], {
      summary: 'print the top value',
      includes: ['peek', 'expect'],
      help: 'Prints the top value without removing it.',
      answers: value(),
      notFound,
      empty,
      http: 'GET /v1/stacks/:name/top',
      command: 'top <name>',
    }),
    range: read(rangeFields, {
      summary: 'print the values of a stack, top first',
      help: 'Prints the values from START to STOP, top first, without removing them. The output shows the stack at one moment. Exit status 1 if the stack does not exist, or if another client removes values of a range larger than 16 MiB before they have been read.',
      takes: [...rangeFields, optional(whole)],
      includes: ['peek', 'expect'],
      answers: [size, list('values', value()), text('next', { isNullable: true })],
      notFound,
      http: 'GET /v1/stacks/:name/range',
      command: 'range <name> [start] [stop]',
    }),
    move: write([name, target, dropsEmpty], {
      summary: 'move the top value to another stack',
      help: 'Atomically pops the top value and pushes it onto the stack TO, which is created if necessary. Prints the value.',
      since: StackLevel.trim,
      inTransactions: true,
      takes: [name, target, optional(waitMs)],
      answers: value(),
      notFound,
      empty,
      http: 'POST /v1/stacks/:name/move',
      command: 'move <name> <to>',
    }),
    // With `countsRemoved`, the number is that of the values to delete, as for an LTRIM with a negative index.
    trim: write([name, keep, dropsEmpty, optional(flag('countsRemoved'))], {
      summary: 'keep only the newest values of a stack',
      help: 'Atomically deletes all values but the newest KEEP. Prints the number of deleted values.',
      since: StackLevel.trim,
      inTransactions: true,
      makesRoom: true,
      takes: [name, keep],
      answers: integer('deleted'),
      http: 'POST /v1/stacks/:name/trim',
      command: 'trim <name> <keep>',
    }),
    clear: write([name], {
      summary: 'delete all values of a stack',
      help: 'Atomically deletes all values, and leaves an empty stack. Prints the number of deleted values.',
      since: StackLevel.trim,
      inTransactions: true,
      makesRoom: true,
      answers: integer('deleted'),
      http: 'POST /v1/stacks/:name/clear',
      command: 'clear <name>',
    }),
    peek: read([name, peekedCount], {
      summary: 'return the size and the top values, top first; stops at about 1 MiB',
      answers: [size, values()],
    }),
    expect: read(
      [
        name,
        optional(size),
        optional(expectedValues),
        optional(integer('start', { since: StackLevel.trim, needs: 'range' })),
      ],
      {
        summary:
          'check that a stack has this size, and these values from the top or from the index start, top first',
        inTransactions: true,
      },
    ),
    size: read([name], {
      summary: 'print the number of values on a stack',
      includes: ['expect'],
      answers: size,
      notFound,
      http: 'GET /v1/stacks/:name',
      command: 'size <name>',
      at: { http: { shows: 'name size' } },
    }),
    list: read(pageFields('name', MAX_STACK_NAME_BYTES), {
      summary: 'list the stacks',
      help: 'Lists the stacks, sorted by name.',
      answers: list('stacks', [text('name'), size]),
      text: '{size}\t{name}',
      http: 'GET /v1/stacks',
      command: 'list [prefix]',
      line: 'list [prefix]',
      at: {
        http: { text: '{name}', isJson: false },
        command: { isOneObject: true },
        line: {
          reply: ({ stacks }) => JSON.stringify((stacks as Result[]).map((stack) => Object.values(stack))),
        },
      },
    }),
    rename: write(
      [name, text('to', { max: MAX_STACK_NAME_BYTES, names: 'own', help: 'new name of the stack' })],
      {
        summary: 'rename a stack',
        help: 'Renames a stack atomically. Exit status 1 if the stack does not exist, or if the new name is in use.',
        since: StackLevel.rename,
        answers: size,
        confirms: 'renamed',
        notFound,
        conflict: 'stack {to} exists already',
        http: 'POST /v1/stacks/:name/rename',
        command: 'rename <name> <to>',
      },
    ),
    drop: write([name], {
      summary: 'delete a stack',
      help: 'Deletes a stack and all its values.',
      makesRoom: true,
      answers: size,
      confirms: 'dropped',
      notFound,
      shows: 'name dropped',
      http: 'DELETE /v1/stacks/:name',
      command: 'drop <name>',
      at: { http: { text: '{name}' } },
    }),
  },
);
