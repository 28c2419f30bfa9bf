import {
  type Field,
  flag,
  integer,
  list,
  MAX_INTEGER,
  optional,
  pageFields,
  text,
  value,
} from '../../../protocol/operations/fields.ts';
import {
  type Declaration,
  type Declared,
  type Operations,
  operations,
  read,
  write,
} from '../../../protocol/operations/operation.ts';

/**
 * Operations on CRDT data. The body of a request is a msgpack array that begins with one of these. No machine uses
 * the numbers from 100 to 127.
 */
export const MergedOp = {
  add: 100,
  get: 101,
  names: 102,
  setAdd: 110,
  setRemove: 111,
  setHas: 112,
  setValues: 113,
  mapPut: 120,
  mapDelete: 121,
  mapGet: 122,
  mapEntries: 123,
} as const;
export type MergedOp = (typeof MergedOp)[keyof typeof MergedOp];

/** The kinds of CRDT data, as numbers. Names of different kinds are independent. */
export const MergedKind = { counter: 1, set: 2, map: 3 } as const;
export type MergedKind = (typeof MergedKind)[keyof typeof MergedKind];
export type MergedKindName = keyof typeof MergedKind;

export const MAX_MERGED_NAME_BYTES = 255;
/** Maximum length of a key of a map, and of a member of a set. */
export const MAX_MERGED_KEY_BYTES = 512;
const MAX_MERGED_VALUE_BYTES: number = 1 << 20;

const named = (word: string): Field =>
  text('name', { max: MAX_MERGED_NAME_BYTES, word, help: `name of the ${word}` });
const [counter, set, map] = [named('counter'), named('set'), named('map')];
const by = optional(
  integer('by', { min: -MAX_INTEGER, word: 'number', json: 'add', help: 'amount to add; may be negative' }),
  1,
);
const member = text('member', { max: MAX_MERGED_KEY_BYTES, help: 'the set member, a string' });
const key = text('key', { max: MAX_MERGED_KEY_BYTES, help: 'the key' });
const kind = text('kind', { choices: Object.keys(MergedKind), help: 'the type of CRDT' });
const kindNumber = integer('kindNumber', { min: MergedKind.counter, max: MergedKind.map });
const namesPage = pageFields('name', MAX_MERGED_NAME_BYTES);
const noMember = 'there is no {member} in {name}, as far as this node knows';
const noKey = 'there is no {key} in {name}, as far as this node knows';

type OfKind = 'counters' | 'sets' | 'maps' | 'dropCounter' | 'dropSet' | 'dropMap';

/** Each answer also has `unheard`: the members that the node is not connected to. */
export const Merged: Operations<keyof typeof MergedOp | 'drop' | OfKind> = operations(
  {
    name: 'merged',
    keeps: 'crdts',
    numbers: MergedOp,
    group: {
      word: 'merged',
      summary: 'use CRDT counters, sets and maps, which need no quorum',
      help:
        'CRDTs are counters, sets and maps that each node updates locally, even during ' +
        'a network partition. The nodes converge when they reconnect.',
    },
  },
  {
    add: write([counter, by], {
      summary: 'add a number to a counter',
      help:
        'Adds a number to a counter, and prints the value that the node now has. Other nodes ' +
        'recognize the idempotency key only after they have received the change.',
      answers: integer('value'),
      http: 'POST /v1/merged/counters/:name',
      command: 'merged add <name> [by]',
    }),
    get: read([counter], {
      summary: 'print the value of a counter',
      answers: integer('value'),
      http: 'GET /v1/merged/counters/:name',
      command: 'merged value <name>',
    }),
    setAdd: write([set, member], {
      summary: 'add a member to a set',
      answers: flag('added'),
      text: ({ added }) => (added === true ? 'added' : 'there already'),
      http: 'PUT /v1/merged/sets/:name/:member{.+}',
      command: 'merged insert <name> <member>',
      at: { http: { text: 'added' } },
    }),
    setRemove: write([set, member], {
      summary: 'remove a member from a set',
      makesRoom: true,
      answers: flag('deleted'),
      notFound: noMember,
      text: 'removed',
      http: 'DELETE /v1/merged/sets/:name/:member{.+}',
      command: 'merged remove <name> <member>',
      at: { http: { text: 'deleted' } },
    }),
    setHas: read([set, member], {
      summary: 'check whether a set has a member',
      answers: flag('member'),
      notFound: noMember,
      text: 'yes',
      http: 'GET /v1/merged/sets/:name/:member{.+}',
      command: 'merged has <name> <member>',
      at: { http: { text: 'member' } },
    }),
    setValues: read([set, ...pageFields('member', MAX_MERGED_KEY_BYTES)], {
      summary: 'print the members of a set',
      answers: [flag('more'), list('members', text('member'))],
      http: 'GET /v1/merged/sets/:name',
      command: 'merged members <name> [prefix]',
    }),
    mapPut: write([map, key, value({ max: MAX_MERGED_VALUE_BYTES })], {
      summary: 'set the value of a key of a map',
      text: 'put',
      http: 'PUT /v1/merged/maps/:name/:key{.+}',
      wholeBody: 'any',
      command: 'merged put <name> <key> <value>',
    }),
    mapGet: read([map, key], {
      summary: 'print the value of a key of a map',
      answers: value(),
      notFound: noKey,
      shows: 'value',
      http: 'GET /v1/merged/maps/:name/:key{.+}',
      command: 'merged get <name> <key>',
    }),
    mapDelete: write([map, key], {
      summary: 'delete a key of a map',
      makesRoom: true,
      answers: flag('deleted'),
      notFound: noKey,
      text: 'deleted',
      http: 'DELETE /v1/merged/maps/:name/:key{.+}',
      command: 'merged delete <name> <key>',
    }),
    mapEntries: read([map, ...pageFields('key', MAX_MERGED_KEY_BYTES)], {
      summary: 'print the keys and values of a map',
      answers: [flag('more'), list('entries', [text('key'), value()])],
      text: '{key}\t{value}',
      http: 'GET /v1/merged/maps/:name',
      command: 'merged entries <name> [prefix]',
    }),
    names: read([kindNumber, ...namesPage], {
      takes: [optional(kind, 'counter'), ...namesPage],
      summary: 'list counters, sets or maps',
      help: 'Prints one line for each name: its value or size, tab, name.',
      variants: byKind('counters', 'sets', 'maps'),
      command: 'merged list [kind] [prefix]',
    }),
    counters: namesOf('counter', 'value'),
    sets: namesOf('set', 'size'),
    maps: namesOf('map', 'size'),
    drop: write([kind, text('name', { help: 'name of the counter, set or map' })], {
      summary: 'remove a counter, set or map on all nodes',
      help: 'Removes a counter, set or map on all nodes. This needs a leader.',
      variants: byKind('dropCounter', 'dropSet', 'dropMap'),
      command: 'merged drop <kind> <name>',
    }),
    dropCounter: dropOf('counter'),
    dropSet: dropOf('set'),
    dropMap: dropOf('map'),
  },
);

function byKind(...names: readonly OfKind[]): NonNullable<Declaration['variants']> {
  const kinds = Object.keys(MergedKind);
  return Object.fromEntries(names.map((name, i) => [name, ({ kind = 'counter' }) => kind === kinds[i]]));
}

function namesOf(of: MergedKindName, fact: string): Declared {
  return read([optional(kindNumber, MergedKind[of]), ...namesPage], {
    summary: `list the ${of}s`,
    op: MergedOp.names,
    takes: namesPage,
    answers: [flag('more'), list(`${of}s`, [text('name'), integer(fact)])],
    text: `{${fact}}\t{name}`,
    http: `GET /v1/merged/${of}s`,
  });
}

/** The leader decides a drop, so it is an admin request and has no operation number. */
function dropOf(of: MergedKindName): Declared {
  return write([named(of)], {
    summary: `remove a ${of} on all nodes`,
    confirms: 'deleted',
    shows: 'deleted',
    http: `DELETE /v1/merged/${of}s/:name`,
  });
}
