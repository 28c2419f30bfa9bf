import {
  integer,
  list,
  MAX_INTEGER,
  optional,
  pageFields,
  text,
  time,
} from '../../../protocol/operations/fields.ts';
import { type Operations, operations, read, write } from '../../../protocol/operations/operation.ts';

/** Operations on counters. The body of a command or query is a msgpack array that begins with one of these. */
export const CounterOp = {
  add: 60,
  delete: 61,
  addExpiring: 62,
  advanceIds: 63,
  get: 65,
  counters: 66,
  expect: 67,
} as const;
export type CounterOp = (typeof CounterOp)[keyof typeof CounterOp];

/** All ops from 60 to 69 belong to the counters. */
export const COUNTER_OPS = [60, 69] as const;

/** The levels of the counters, each named for what it added. */
export const CounterLevel = {
  /** Counters with a time to live. */
  expiry: 2,
  /** No limit on the size of all counters. */
  unlimited: 3,
  advanceIds: 4,
} as const;

export const MAX_COUNTER_NAME_BYTES = 255;
/** The progress counters of imports begin with this. The permission for such a counter is the permission to advance IDs. */
export const IMPORT_PREFIX = 'cordwood:restore:import:';

const name = text('name', { max: MAX_COUNTER_NAME_BYTES, help: 'name of the counter' });
const by = optional(
  integer('by', { min: -MAX_INTEGER, word: 'number', json: 'add', help: 'amount to add; may be negative' }),
  1,
);
const ttlMs = time('ttlMs', {
  min: 1,
  max: 2 ** 40,
  help: 'delete the counter after this time; ignored if it already has a time to live',
});
const value = integer('value');

export const Counters: Operations<keyof typeof CounterOp> = operations(
  {
    name: 'counter',
    keeps: 'counters',
    numbers: CounterOp,
    refusals: {
      counterOverflow: 'a counter holds whole numbers up to 2^53 - 1, and the sum would exceed that limit',
      tooManyCounters: 'there are too many counters: delete some, or give them a time to live',
      notAnImport: `IDs can be advanced only in the name of a counter that begins with ${IMPORT_PREFIX}`,
      idsTooHigh:
        "the revision or job ID is higher than any cluster can have reached at this cluster's time, so nothing was " +
        "changed: check the clocks of both clusters, and the export's header line",
    },
    group: {
      word: 'counter',
      summary: 'update and read cluster-wide counters',
      help: 'Integer counters. A counter that has never been used has the value 0.',
    },
  },
  {
    add: write([name, by], {
      summary: 'add a number',
      inTransactions: true,
      help: 'Adds a number, and prints the new value.',
      takes: [name, by, optional(ttlMs)],
      variants: { addExpiring: (fields) => 'ttlMs' in fields },
      answers: value,
      http: 'POST /v1/counters/:name',
      command: 'counter add <name> [by]',
      line: 'add <name> [by]',
    }),
    addExpiring: write([name, by, ttlMs], {
      summary: 'add a number to a counter that has a time to live',
      inTransactions: true,
      since: CounterLevel.expiry,
      answers: [value, time('remainingMs')],
      text: '{value}',
    }),
    advanceIds: write([name, integer('revision'), integer('jobId')], {
      summary: 'make new revisions, fencing tokens and job IDs higher than those of an export',
      since: CounterLevel.advanceIds,
    }),
    get: read([name], {
      summary: 'print the value',
      includes: ['expect'],
      answers: value,
      http: 'GET /v1/counters/:name',
      command: 'counter get <name>',
      line: 'value <name>',
    }),
    delete: write([name], {
      summary: 'delete a counter',
      inTransactions: true,
      help: 'Deletes a counter, which resets its value to 0.',
      makesRoom: true,
      answers: value,
      confirms: 'deleted',
      notFound: 'the counter {name} was never used',
      http: 'DELETE /v1/counters/:name',
      command: 'counter delete <name>',
    }),
    expect: read([name, integer('value', { min: -MAX_INTEGER })], {
      summary: 'check that a counter has this value',
      inTransactions: true,
    }),
    counters: read(pageFields('name', MAX_COUNTER_NAME_BYTES), {
      summary: 'list the counters',
      answers: list('counters', [text('name'), value]),
      text: '{value}\t{name}',
      http: 'GET /v1/counters',
      command: 'counter list [prefix]',
    }),
  },
);
