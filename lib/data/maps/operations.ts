import { MAX_QUERY_WAIT_MS } from '../../../protocol/constants.ts';
import {
  data,
  type Field,
  flag,
  integer,
  list,
  lock,
  optional,
  pageFields,
  text,
  time,
  value,
} from '../../../protocol/operations/fields.ts';
import {
  inPieces,
  type Operations,
  operations,
  read,
  type Result,
  write,
} from '../../../protocol/operations/operation.ts';

/** Operations on maps. The body of a command or query is a msgpack array that begins with one of these. */
export const MapOp = {
  put: 20,
  delete: 21,
  transact: 22,
  clear: 23,
  clearAtOnce: 24,
  trim: 25,
  get: 30,
  list: 31,
  count: 32,
  maps: 33,
  changes: 34,
  expect: 35,
  expectRange: 36,
  listBack: 37,
  listUpTo: 38,
} as const;
export type MapOp = (typeof MapOp)[keyof typeof MapOp];

/** All ops from 20 to 39 belong to the maps. */
export const MAP_OPS = [20, 39] as const;

/** The maps of topics begin with this. A message is a put and a deletion in one transaction, so their watches show both. */
export const TOPIC_PREFIX = 'topic:';

/**
 * The maps of `client.cache` and of the Keyv adapter begin with these. Their writes are refused first when space is short,
 * and only they can be trimmed. The list affects replicated results, so a change needs a new level.
 */
export const CACHE_PREFIXES: readonly string[] = ['cache:', 'keyv:'];
/**
 * A Keyv store that is not a cache stores `[value, key, NOT_CACHED]`, which exempts the write from the early refusal, and
 * the entry from eviction. The mark is part of the value, so that clients of every version can read the entry.
 */
export const NOT_CACHED = 'not cached';
/** Maximum number of keys that one `trim` indexes, and that it evicts. */
export const MAX_TRIMMED_KEYS = 256;

export const MAX_MAP_NAME_BYTES = 255;
export const MAX_MAP_KEY_BYTES = 512;
/** The longest time to live, in milliseconds: some 35 years. */
export const MAX_TTL_MS: number = 2 ** 40;
/** Maximum number of conditions and changes in a transaction, taken together. */
export const MAX_TRANSACTION_STEPS = 10_000;
export const TOO_MANY_STEPS: string = `A transaction has at most ${MAX_TRANSACTION_STEPS} conditions and changes.`;

/** Maximum number of keys in the ranges that one transaction has read. Checking them takes a few milliseconds. */
export const MAX_KEYS_IN_RANGES = 20_000;

/** Maximum number of stored keys that one transaction clears. */
export const MAX_CLEARED_KEYS = 10_000;
/** The levels of the maps, each named for what it added. */
export const MapLevel = {
  clear: 2,
  /** No limit on the size of all maps. */
  unlimited: 3,
  /** `keepTtl` and `clearAtOnce`. */
  keepTtl: 4,
  /** In large maps, a step of `clear` also ends after a number of bytes. */
  briefClear: 4,
  trim: 5,
  /** `trim` evicts no entry that has the mark `NOT_CACHED`. */
  durableMark: 6,
  /** Only an entry that was put with `kept` outlasts its time after an election. To commands and queries, an expired entry is absent. */
  kept: 7,
} as const;

const name = text('name', { max: MAX_MAP_NAME_BYTES, word: 'map', help: 'name of the map' });
const key = text('key', { max: MAX_MAP_KEY_BYTES, help: 'the key' });
const ifRevision = optional(
  integer('ifRevision', {
    help: 'only if the entry still has this revision; 0: only if there is no such key',
  }),
);
const ttlMs = optional(time('ttlMs', { min: 1, max: MAX_TTL_MS, help: 'the entry expires after this time' }));
const ifLock = optional(
  lock('ifLock', { help: 'only if NAME:TOKEN, such as $CORDWOOD_LOCK, still holds the lock' }),
);
const keepTtl = optional(
  flag('keepTtl', {
    since: MapLevel.keepTtl,
    help: "keep the entry's existing expiry time; a TTL then applies only if it has none",
  }),
);
const kept = optional(flag('kept', { since: MapLevel.kept }));
const unexpired = optional(
  flag('unexpired', {
    help: 'treat an expired entry as missing, as every read does',
  }),
);
const last = optional(text('last', { max: MAX_MAP_KEY_BYTES }));
const [prefix, after, limit] = pageFields('key', MAX_MAP_KEY_BYTES);
/** The prefix must not be empty: an empty one may come from an unset variable, and would delete everything. */
const cleared = {
  ...prefix,
  min: 1,
  narrows: true,
  help: 'delete only keys with this prefix',
  ifNull: 'must be a string; leave it out to delete all keys',
};
const withValues = optional(
  flag('withValues', { word: 'values', json: 'values', help: 'also list the values, after another tab' }),
);
const revision = integer('revision');
const endMs = optional(integer('endMs'));
/** A deletion has only `key` and `revision`. */
const entry = [text('key'), revision, endMs, optional(value())];
const conditions = data('conditions', {
  names: 'steps',
  holdsSteps: true,
  help: 'conditions that must hold, in JSON: [{"map","key","revision"}]',
  of: [text('map'), key, revision],
});
const changes = data('changes', {
  names: 'steps',
  holdsSteps: true,
  help: 'changes to make, in JSON: [{"map","key","value","ttlMs"}], or with "delete":true in place of the value',
  of: [text('map'), key, optional(value()), ttlMs, optional(flag('delete'))],
});
/** The arrays that the conditions and changes of a transaction are on the wire. */
export const TRANSACTION_STEPS: Readonly<Record<'condition' | 'put' | 'deletion', readonly Field[]>> = {
  condition: [name, key, integer('ifRevision')],
  put: [name, key, value(), ttlMs],
  deletion: [name, key],
};
const UNEXPIRED = { unexpired: true };
const notFound = 'the map {name} has no key {key}';
const toLastKey = inPieces((piece) => piece['after'] === undefined);

export const Maps: Operations<keyof typeof MapOp> = operations(
  {
    name: 'map',
    keeps: 'maps',
    numbers: MapOp,
    refusals: {
      conditionInChange: 'in a transaction, pass ifRevision and ifLock as separate conditions',
      notACache: 'only a map whose name begins with cache: or keyv: can be trimmed',
      tooManyKeysCleared:
        'a transaction clears at most {0} keys: call clear outside the transaction, where it deletes in batches',
      tooManyKeysRead: 'the ranges that a transaction reads can contain at most {0} keys',
    },
    group: {
      word: 'map',
      summary: 'put, get, list and watch the entries of maps',
      help: 'Maps from keys to values. A map exists as long as it has a key.',
    },
  },
  {
    put: write([name, key, value(), ifRevision, ttlMs, ifLock, keepTtl, kept], {
      summary: 'set the value of a key',
      takes: [name, key, value(), ifRevision, ttlMs, ifLock, keepTtl],
      inTransactions: true,
      help: 'Sets the value of a key, and prints the revision of the change.',
      answers: revision,
      http: 'PUT /v1/maps/:name/:key{.+}',
      wholeBody: 'any',
      command: 'map put <name> <key> <value>',
      line: 'put <name> <key> <value>',
    }),
    get: read([name, key, unexpired], {
      summary: 'print the value of a key',
      includes: ['expect'],
      answers: [revision, endMs, value()],
      notFound,
      shows: 'key revision endMs value',
      text: '{value}',
      http: 'GET /v1/maps/:name/:key{.+}',
      command: 'map get <name> <key>',
      line: 'get <name> <key>',
      at: {
        http: { shows: 'value', defaults: UNEXPIRED },
        line: { shows: 'value revision', defaults: UNEXPIRED },
        command: { defaults: UNEXPIRED },
      },
    }),
    delete: write([name, key, ifRevision, ifLock], {
      summary: 'delete a key',
      includes: ['trim'],
      inTransactions: true,
      makesRoom: true,
      answers: revision,
      confirms: 'deleted',
      notFound,
      http: 'DELETE /v1/maps/:name/:key{.+}',
      command: 'map delete <name> <key>',
      line: 'delete <name> <key>',
    }),
    list: read([name, prefix, after, limit, withValues], {
      summary: 'list keys, or all maps',
      includes: ['expectRange', 'listBack', 'listUpTo'],
      help: 'Lists the keys of a map, and with --values their values. Without a map, it lists all maps.',
      variants: { maps: (fields) => !('name' in fields) },
      answers: [revision, flag('more'), list('entries', entry)],
      text: '{revision}\t{key}\t{value}',
      http: 'GET /v1/maps/:name',
      command: 'map list [name] [prefix]',
      line: 'keys <name> [prefix]',
      at: {
        command: { defaults: { withValues: false } },
        line: { reply: ({ entries }) => JSON.stringify((entries as Result[]).map(({ key }) => key)) },
      },
    }),
    maps: read(pageFields('name', MAX_MAP_NAME_BYTES), {
      summary: 'list the maps and their sizes',
      answers: list('maps', [text('name'), integer('size')]),
      text: '{size}\t{name}',
      http: 'GET /v1/maps',
      command: 'map names [prefix]',
    }),
    count: read([name, prefix, after], {
      summary: 'print the number of keys',
      takes: [name, { ...prefix, help: 'count only keys with this prefix' }],
      answers: [integer('count'), optional(text('after'))],
      run: toLastKey,
      shows: 'count',
      http: 'GET /v1/maps/:name?count',
      command: 'map count <name> [prefix]',
    }),
    clear: write([name, cleared, after, ifLock], {
      summary: 'delete all keys of a map, or those with a prefix',
      help:
        'Deletes all keys of a map, or those with a prefix, and prints the number deleted. Keys are deleted in ' +
        'batches, so other clients may see a partly cleared map. After an error, repeat the command.',
      since: MapLevel.clear,
      includes: ['clearAtOnce'],
      makesRoom: true,
      takes: [name, cleared, ifLock],
      answers: [integer('deleted'), optional(text('after'))],
      run: toLastKey,
      shows: 'deleted',
      http: 'DELETE /v1/maps/:name',
      command: 'map clear <name> [prefix]',
    }),
    clearAtOnce: write([name, cleared], {
      summary: 'delete all keys of a map, or those with a prefix, atomically',
      since: MapLevel.keepTtl,
      inTransactions: true,
      inTransactionsSince: 3,
      makesRoom: true,
      answers: integer('deleted'),
    }),
    trim: write(
      [
        name,
        integer('maxBytes', { min: 1 }),
        integer('limit', { min: 1, max: MAX_TRIMMED_KEYS }),
        optional(key),
      ],
      {
        summary: 'evict the oldest entries of a cache that exceeds a size',
        since: MapLevel.trim,
        makesRoom: true,
        answers: [integer('evicted'), flag('more')],
      },
    ),
    listBack: read([name, prefix, after, last, limit], {
      summary: 'list a key range in descending order',
      answers: [revision, flag('more'), list('entries', entry)],
    }),
    listUpTo: read([name, prefix, after, last, limit], {
      summary: 'list a key range in ascending order, up to a given last key',
      answers: [revision, flag('more'), list('entries', entry)],
    }),
    transact: write([conditions, changes, ifLock], {
      summary: 'make several changes atomically',
      help: 'Makes all changes, or none if a condition does not hold. Prints their revision.',
      takes: [optional(conditions), optional(changes), ifLock],
      answers: revision,
      http: 'POST /v1/maps',
      sendsAtOnce: true,
      command: 'map transact <changes>',
      at: { http: { isJson: true } },
    }),
    expect: read([name, key, revision], {
      summary: 'check that a key has this revision; 0: that there is no such key',
      inTransactions: true,
    }),
    expectRange: read([name, prefix, after, last, integer('count'), revision], {
      summary:
        'check that a key range, including its last key, has not changed since it was listed at this revision',
      inTransactions: true,
    }),
    changes: read(
      [name, prefix, optional(integer('position')), optional(time('waitMs', { max: MAX_QUERY_WAIT_MS }))],
      {
        summary: 'wait for the changes after a revision',
        answers: [integer('position'), list('changes', entry)],
      },
    ),
  },
);
