import { data, flag, integer, optional, time, value, values } from '../../../protocol/operations/fields.ts';
import { type Operations, operations, read, write } from '../../../protocol/operations/operation.ts';

/** Operations of transactions. Their conditions and changes are the queries and commands of other data types. */
export const TransactionOp = {
  commit: 104,
  validate: 105,
  read: 106,
  release: 107,
  term: 108,
} as const;
export type TransactionOp = (typeof TransactionOp)[keyof typeof TransactionOp];

/** All ops from 104 to 109 belong to transactions. CRDTs have those before and after. */
export const TRANSACTION_OPS = [104, 109] as const;

/** Maximum number of conditions and changes of a transaction, taken together. */
export const MAX_STEPS = 10_000;
/** Maximum size of the result that is remembered with an idempotency key. */
export const MAX_RESULT_BYTES: number = 64 << 10;

/** The level at which the leader holds back the rivals of a transaction that keeps losing. */
export const HOLDS_LEVEL = 3;
/** The level at which an idempotency key remembers the `origin` of its transaction. */
export const ORIGIN_LEVEL = 3;
/** The level that came with `StackLevel.trim`. A commit asks for it in order to activate the level of such a step. */
export const STACK_TRIM_LEVEL = 4;
/** For how long one attempt may hold back its rivals, however patient their clients are. */
export const MAX_HOLD_MS = 20_000;
const MAX_ORIGIN_BYTES = 512;

const conditions = data('conditions', {
  names: 'requests',
  holdsSteps: true,
  help: 'conditions that must hold, in JSON: [{"op":"maps.expect","name":"stock","key":"apple","revision":17}]',
});
const changes = data('changes', {
  names: 'requests',
  holdsSteps: true,
  help: 'changes to make, in JSON: [{"op":"maps.put","name":"stock","key":"apple","value":4}]',
});

export const Transactions: Operations<keyof typeof TransactionOp> = operations(
  {
    name: 'transaction',
    keeps: 'transactions',
    numbers: TransactionOp,
    refusals: {
      tooManySteps: 'a transaction has at most {0} conditions and changes',
      reserved: 'the data is reserved for another transaction that has had repeated conflicts: try again',
      notInView: "this query cannot run against a transaction's read view",
      viewLost: "the transaction's read view does not exist on this node",
      viewTooOld:
        'a transaction can read from its view for at most {0} ms: split the transaction, or do slow work after its reads',
      viewTooLarge:
        "so much data changed while the transaction was reading that the node's read views retained " +
        'more than {0} bytes: split the transaction, or do slow work after its reads',
      notInTransactions: 'the state machine cannot run this operation in a transaction',
    },
  },
  {
    commit: write(
      [
        conditions,
        changes,
        optional(flag('dryRun')),
        optional(integer('ticket', { min: 1 })),
        optional(integer('reads')),
        optional(value({ max: MAX_RESULT_BYTES })),
        optional(time('holdMs', { min: 1, max: MAX_HOLD_MS, since: HOLDS_LEVEL })),
        optional({ ...value({ max: MAX_ORIGIN_BYTES, since: ORIGIN_LEVEL }), name: 'origin' }),
        optional(flag('holdsTimers', { since: HOLDS_LEVEL })),
      ],
      {
        summary: 'change several data types atomically',
        help:
          'Makes all changes, or none if a condition does not hold or a change is refused. Prints the ' +
          'revision and the result of each change. Exit status 1 if a condition does not hold.',
        takes: [optional(conditions), changes],
        answers: [integer('revision'), { ...values(), name: 'answers' }, optional(value())],
        shows: 'revision answers',
        text: '{revision}\t{answers}',
        http: 'POST /v1/transactions',
        sendsAtOnce: true,
        overtakesWith: 'ticket',
        command: 'transaction <changes>',
        at: { http: { isJson: true } },
      },
    ),
    validate: read([conditions], { summary: 'check that all conditions hold at the same revision' }),
    read: read(
      [
        integer('reader', { min: 1 }),
        data('queries', { names: 'requests' }),
        optional(integer('index')),
        optional(conditions),
      ],
      {
        summary: "run a query against a transaction's read view",
      },
    ),
    term: read([], {
      summary: "return the node's Raft term",
      answers: integer('term'),
      needsNoPermission: true,
    }),
    release: read([data('readers', { names: 'none' })], {
      summary: 'close the read views of transactions that have ended',
      needsNoPermission: true,
    }),
  },
);
