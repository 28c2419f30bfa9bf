import { MAX_QUERY_WAIT_MS } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import {
  flag,
  integer,
  list,
  optional,
  pageFields,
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

/** Operations on locks. The body of a command or query is a msgpack array that begins with one of these. */
export const LockOp = {
  acquire: 40,
  renew: 41,
  release: 42,
  withdraw: 43,
  claim: 50,
  holders: 51,
  locks: 52,
  waiting: 53,
  waiters: 54,
  expect: 55,
} as const;
export type LockOp = (typeof LockOp)[keyof typeof LockOp];

/** All ops from 40 to 59 belong to the locks. */
export const LOCK_OPS = [40, 59] as const;

/** The levels of the locks, each named for what it added. */
export const LockLevel = {
  /** Has `withdraw`. Every release with this level also has a clock that runs by elapsed time. */
  withdrawal: 2,
  /** A lease does not run between two leaders. */
  leaderGaps: 3,
} as const;

export const MAX_LOCK_NAME_BYTES = 255;
export const MAX_LOCK_OWNER_BYTES = 128;
export const MAX_LOCK_VALUE_BYTES = 4096;
/** Maximum time for which a claim is valid without being renewed, in milliseconds: a day. */
export const MAX_LEASE_MS = 86_400_000;
/** The same for a claim that is waiting: a client that has died must not keep its place for long. */
export const MAX_WAITING_LEASE_MS = 15_000;
/** Maximum time for which a lock stays locked after its holder has vanished. */
export const MAX_LOCK_DELAY_MS = 3_600_000;
/** Maximum number of clients that can hold one lock at a time. */
export const MAX_PERMITS = 1_000_000;
/** How long a claim is valid by default, in milliseconds. */
export const DEFAULT_LEASE_MS = 30_000;

const name = text('name', { max: MAX_LOCK_NAME_BYTES, help: 'name of the lock' });
const owner = text('owner', {
  max: MAX_LOCK_OWNER_BYTES,
  help: 'owner ID that identifies this claim to the lock; must be unique among clients',
});
const ttlMs = time('ttlMs', {
  min: 1,
  max: MAX_LEASE_MS,
  help: 'lease duration: the claim to the lock expires after this time unless it is renewed',
});
const terms = [
  optional(integer('permits', { min: 1, max: MAX_PERMITS, help: 'maximum number of concurrent holders' })),
  optional(
    time('delayMs', {
      max: MAX_LOCK_DELAY_MS,
      help: "how long the lock stays unavailable after its holder's lease expires",
    }),
  ),
  optional(value({ max: MAX_LOCK_VALUE_BYTES, help: 'a value that the holder publishes to other clients' })),
];
const token = optional(
  integer('token', {
    help: "wait until the newest holder's token differs from this one; 0 stands for no holder",
  }),
);
const afterToken = optional(integer('after', { help: 'list only holders with a higher token' }));
const limit = optional(integer('limit', { min: 1, help: 'list at most this many claims' }));
const waiter = [text('owner'), integer('endMs'), value()];
const waitMs = optional(time('waitMs', { max: MAX_QUERY_WAIT_MS }));
/** The token is the revision at which the claim got the lock, and nil while it waits. */
const claim = [integer('token', { isNullable: true }), integer('endMs'), integer('revision')];
const notFound = '{owner} neither holds the lock {name} nor waits for it';

export const Locks: Operations<keyof typeof LockOp> = operations(
  {
    name: 'lock',
    keeps: 'locks',
    numbers: LockOp,
    refusals: { notHeld: 'the lock is not held with the fencing token {0} any more' },
    group: {
      word: 'locks',
      summary: 'acquire, renew, release and list locks',
      help:
        'Low-level lock operations for callers that renew their own leases. `cordwood lock` ' +
        'acquires, renews and releases a lock automatically while it runs a program.',
    },
  },
  {
    acquire: write([name, owner, ttlMs, optional(flag('waits')), ...terms], {
      summary: 'acquire a lock',
      help: 'Acquires a lock, and prints: token, tab, owner. Exit status 1 if other clients hold it.',
      takes: [
        name,
        optional(owner),
        optional(ttlMs, DEFAULT_LEASE_MS),
        optional(time('waitMs', { max: 86_400_000, help: 'how long to wait for the lock' })),
        ...terms,
      ],
      answers: claim,
      conflict: 'the lock {name} is held by another client: try again, or wait for it',
      conflictStatus: 409,
      includes: ['renew', 'release', 'withdraw', 'claim', 'expect'],
      shows: 'owner token endMs',
      text: '{token}\t{owner}',
      http: 'POST /v1/locks/:name',
      sendsAtOnce: true,
      command: 'locks acquire <name> [owner]',
      line: 'lock <name> <owner> [ttlMs]',
      at: { line: { shows: 'token endMs', text: '{token}' } },
    }),
    renew: write([name, owner, ttlMs], {
      summary: 'renew the lease of a lock',
      help: "Renews an owner's claim to a lock, and prints its fencing token.",
      renews: true,
      makesRoom: true,
      takes: [name, owner, optional(ttlMs, DEFAULT_LEASE_MS)],
      answers: claim,
      notFound,
      shows: 'token endMs',
      text: '{token}',
      http: 'PUT /v1/locks/:name/:owner',
      command: 'locks renew <name> <owner>',
    }),
    release: write([name, owner], {
      summary: 'release a lock',
      help: 'Releases the lock if the owner holds it, or removes the owner from the wait queue.',
      makesRoom: true,
      confirms: 'released',
      notFound,
      http: 'DELETE /v1/locks/:name/:owner',
      command: 'locks release <name> <owner>',
      line: 'unlock <name> <owner>',
      at: { line: { text: 'unlocked' } },
    }),
    withdraw: write([name, owner, integer('endMs')], {
      summary: 'withdraw a waiting claim, unless a renewal has changed its expiry time from the given one',
      since: LockLevel.withdrawal,
      makesRoom: true,
      confirms: 'withdrawn',
      notFound,
    }),
    claim: read([name, owner, optional(integer('revision')), waitMs], {
      summary: 'wait until the claim that was made at this revision leaves the wait queue',
      answers: claim,
      notFound,
    }),
    holders: read([name, token, waitMs, afterToken], {
      summary: 'print who holds a lock',
      includes: ['expect'],
      takes: [name, token, afterToken],
      answers: [
        integer('revision'),
        integer('waiting'),
        list('holders', [text('owner'), integer('token'), integer('endMs'), value()]),
        optional(flag('more')),
      ],
      pagedBy: 'token',
      text: '{token}\t{owner}',
      http: 'GET /v1/locks/:name',
      command: 'locks holders <name>',
      line: 'holder <name>',
      at: { line: { shows: 'holders', reply: (result, isJson) => (isJson ? undefined : ownersOf(result)) } },
    }),
    waiting: read([name, limit], {
      summary: 'list the first waiting claims',
      answers: list('waiting', waiter),
    }),
    waiters: read(
      [name, optional(integer('after', { help: 'list only claims made after this revision' })), limit],
      {
        summary: 'print who waits for a lock',
        help: 'Prints the owners that are waiting for the lock, in the order in which they will acquire it.',
        answers: [flag('more'), list('waiting', [...waiter, integer('revision')])],
        pagedBy: 'revision',
        includes: ['waiting'],
        text: '{owner}',
        http: 'GET /v1/locks/:name/waiting',
        command: 'locks waiting <name>',
      },
    ),
    expect: read([name, integer('token', { min: 1 })], {
      summary: 'check that a lock is held with this fencing token',
      inTransactions: true,
    }),
    locks: read(pageFields('name', MAX_LOCK_NAME_BYTES), {
      summary: 'list the locks',
      answers: list('locks', [text('name'), integer('holders'), integer('waiting')]),
      text: '{holders}\t{waiting}\t{name}',
      http: 'GET /v1/locks',
      command: 'locks list [prefix]',
    }),
  },
);

function ownersOf({ name, holders }: Result): string {
  const owners = (holders as Result[]).map(({ owner }) => owner as string);
  if (owners.length > 0) return owners.join(' ');
  throw new CordwoodError('NOT_FOUND', `nobody holds the lock ${JSON.stringify(name)}`);
}
