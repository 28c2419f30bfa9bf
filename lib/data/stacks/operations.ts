import { MAX_ADMIN_WAIT_MS } from '../../../protocol/constants.ts';
import {
  flag,
  integer,
  list,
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

const name = text('name', { max: MAX_STACK_NAME_BYTES, help: 'name of the stack' });
const count = integer('count', {
  help: 'remove up to this many values, top first; stops at about 1 MiB, so more may be left',
});
const waitMs = time('waitMs', {
  max: MAX_ADMIN_WAIT_MS,
  unit: 's',
  help: 'how long to wait for a value; the client that has waited longest gets the next one',
});
/** For the commands of Redis, where a list ends with its last value. */
const dropsEmpty = optional(flag('dropsEmpty', { since: StackLevel.unlimited }));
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
    push: write([name, value()], {
      summary: 'push values onto a stack',
      inTransactions: true,
      help: 'Pushes all values or none; the last one ends up on top. Creates the stack if there is none. Prints the new size.',
      takes: [name, value(), optional(values())],
      variants: { pushMany: (fields) => 'values' in fields },
      answers: size,
      http: 'POST /v1/stacks/:name/push',
      wholeBody: 'typed',
      command: 'push <name> <value...>',
      line: 'push <name> <value>',
    }),
    pushMany: write([name, values()], {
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
    peek: read([name, { ...count, max: MAX_PEEKED_VALUES }], {
      summary: 'return the size and the top values, top first; stops at about 1 MiB',
      answers: [size, values()],
    }),
    expect: read([name, optional(size), optional(values({ max: MAX_PEEKED_VALUES }))], {
      summary: 'check that a stack has this size, and these values on top, top first',
      inTransactions: true,
    }),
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
