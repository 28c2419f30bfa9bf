// @shares-process
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import t from '../support/tap.ts';

import { ReplicatedState } from '../../lib/machine/sessions/replicated-state.ts';
import { StackMachine } from '../../lib/data/stacks/state/stack-machine.ts';
import { ByteWriter } from '../../protocol/byte-writer.ts';
import {
  checkWriteFrame,
  encodePreamble,
  frameKind,
  isWriteKind,
} from '../../protocol/client/client-codec.ts';
import { STANDARD_PEER_FEATURES } from '../../protocol/peer/peer-handshake.ts';
import { checkReadFrame } from './support/request-frames.ts';
import { encodeConfig } from '../../protocol/peer/config-codec.ts';
import { Kind, Lane, PeerKind, ReadLevel, Status } from '../../protocol/constants.ts';
import { CounterOp } from '../../lib/data/counters/operations.ts';
import { LockOp } from '../../lib/data/locks/operations.ts';
import { MapOp } from '../../lib/data/maps/operations.ts';
import { QueueOp } from '../../lib/data/queues/operations.ts';
import { StackOp } from '../../lib/data/stacks/operations.ts';
import { decodeValue } from '../../protocol/msgpack/msgpack.ts';
import * as codec from './support/vector-codec.ts';
import { type Fields, hex, unhex } from './support/vector-codec.ts';

/*
 * Golden vectors: what this package writes, byte for byte, for clients in other languages to test against.
 * UPDATE_VECTORS=1 writes the files again; a change there is a change of the protocol.
 */

interface Vector {
  name: string;
  fields: Fields;
}

const directory = resolve('protocol/vectors');

/** The vectors of a file: these, and nothing else; each encodes to its hex, and its hex decodes to it. */
function golden(
  file: string,
  about: string,
  vectors: Vector[],
  encode: (f: Fields) => Uint8Array,
  decode: (b: Uint8Array) => Fields,
): void {
  t.test(file, async (t) => {
    const made = { about, vectors: vectors.map((v) => ({ ...v, hex: hex(encode(v.fields)) })) };
    const path = resolve(directory, file);
    if (process.env['UPDATE_VECTORS']) {
      mkdirSync(directory, { recursive: true });
      writeFileSync(path, `${JSON.stringify(made, null, 2)}\n`);
    }
    const stored = JSON.parse(readFileSync(path, 'utf8')) as typeof made;
    t.strictSame(stored, JSON.parse(JSON.stringify(made)), 'the file is what the encoders write');
    for (const vector of stored.vectors) {
      t.strictSame(JSON.parse(JSON.stringify(decode(unhex(vector.hex)))), vector.fields, vector.name);
    }
  });
}

const write = (kind: string, fields: Fields): Fields => ({
  kind,
  requestId: 7,
  window: 0,
  session: 0,
  seq: 0,
  ...fields,
});
const read = (kind: string, fields: Fields = {}): Fields => ({ kind, requestId: 7, flags: 0, ...fields });
const command = (name: string, body: unknown[]): Vector => ({
  name: `command: ${name}`,
  fields: write('command', { window: 2, session: 12, seq: 40, body }),
});
const query = (name: string, body: unknown[], flags: number = ReadLevel.linearizable): Vector => ({
  name: `query: ${name}`,
  fields: read('query', { flags, body }),
});
const answer = (name: string, flags: number, body?: unknown): Vector => ({
  name: `response: ${name}`,
  fields: read('response', { flags, ...(body === undefined ? {} : { body }) }),
});
const leader = { id: 3, address: '127.0.0.1:32380' };

golden(
  'client-frames.json',
  'Frames between clients and nodes. "body" is the msgpack value decoded; no "body": none. {"$bin"} stands for bytes in hex. "flags" of a response is its status.',
  [
    { name: 'openSession', fields: write('openSession', { body: { ttlMs: 60_000, nonce: 'a1b2c3' } }) },
    { name: 'openSession without options', fields: write('openSession', {}) },
    { name: 'keepAlive', fields: write('keepAlive', { session: 12 }) },
    { name: 'keepAlive that acknowledges', fields: write('keepAlive', { session: 12, seq: 41, window: 1 }) },
    { name: 'closeSession', fields: write('closeSession', { session: 12 }) },
    command('create', [StackOp.create, 'jobs']),
    command('push', [StackOp.push, 'jobs', { id: 1, tags: ['a', 'b'] }]),
    command('pop', [StackOp.pop, 'jobs']),
    command('drop', [StackOp.drop, 'jobs']),
    command('pushMany', [StackOp.pushMany, 'jobs', [1, 2, 3]]),
    command('popMany', [StackOp.popMany, 'jobs', 2]),
    command('put into a map', [MapOp.put, 'users', 'ann', { age: 5 }]),
    command('put at revision 12, for a minute', [MapOp.put, 'users', 'ann', { age: 6 }, 12, 60_000]),
    command('delete from a map', [MapOp.delete, 'users', 'ann']),
    command('trim a cache', [MapOp.trim, 'cache:pages', 5000, 16, 'home']),
    command('put if a lock is held', [MapOp.put, 'users', 'ann', 1, null, null, ['printer', 12]]),
    command('acquire a lock, or wait', [LockOp.acquire, 'printer', 'a', 30_000, true]),
    command('acquire one of 3 permits', [LockOp.acquire, 'seats', 'a', 30_000, false, 3, 5000, 'value']),
    command('renew a lock', [LockOp.renew, 'printer', 'a', 30_000]),
    command('release a lock', [LockOp.release, 'printer', 'a']),
    command('add 1 to a counter', [CounterOp.add, 'visits']),
    command('add -5 to a counter', [CounterOp.add, 'visits', -5]),
    command('delete a counter', [CounterOp.delete, 'visits']),
    command('transaction over two maps', [
      MapOp.transact,
      [
        ['stock', 'apple', 12],
        ['orders', '1', 0],
      ],
      [
        ['stock', 'apple', 4],
        ['orders', '1', 'apple'],
        ['carts', 'ann'],
      ],
    ]),
    command('push to a queue', [QueueOp.push, 'mail', { to: 'ann' }]),
    command('push to a queue, in a minute, with a key', [QueueOp.push, 'mail', 'x', 60_000, 'welcome-5']),
    command('take from a queue', [QueueOp.take, 'mail', 30_000]),
    command('acknowledge job 7', [QueueOp.ack, 'mail', 7, 1234]),
    command('fail job 7', [QueueOp.fail, 'mail', 7, 1234, 'no such address']),
    { name: 'command without a session', fields: write('command', { body: [StackOp.push, 'jobs', 'x'] }) },
    {
      name: 'largest numbers',
      fields: {
        kind: 'command',
        requestId: 0xffffffff,
        window: 65_536,
        session: Number.MAX_SAFE_INTEGER,
        seq: Number.MAX_SAFE_INTEGER - 1,
        body: [StackOp.pop, 'jobs'],
      },
    },
    {
      name: 'keyedCommand',
      fields: write('keyedCommand', { key: 'order-4711', body: [StackOp.push, 'jobs', 'x'] }),
    },
    query('exists', [StackOp.exists, 'jobs']),
    query('top', [StackOp.top, 'jobs']),
    query('size, of the local state', [StackOp.size, 'jobs'], ReadLevel.local),
    query('size, under a lease', [StackOp.size, 'jobs'], ReadLevel.lease),
    query('size, at most a second old', [StackOp.size, 'jobs'], ReadLevel.bounded),
    {
      name: 'query: size, at most 5000 ms old',
      fields: read('query', { flags: ReadLevel.bounded, reserved: 5000, body: [StackOp.size, 'jobs'] }),
    },
    query('list', [StackOp.list]),
    query('list, a page', [StackOp.list, 'job', 'jobs-7', 100]),
    query('get from a map', [MapOp.get, 'users', 'ann']),
    query('list a map, a page of keys', [MapOp.list, 'users', 'a', 'ann', 100, false]),
    query('count the keys of a map', [MapOp.count, 'users']),
    query('maps', [MapOp.maps]),
    query('changes of a map', [MapOp.changes, 'users', 'a', 12, 20_000], ReadLevel.local),
    query('wait for a lock', [LockOp.claim, 'printer', 'b', 12, 20_000], ReadLevel.local),
    query('who holds a lock?', [LockOp.holders, 'printer']),
    query('who waits for it?', [LockOp.waiting, 'printer']),
    query('locks', [LockOp.locks]),
    query('value of a counter', [CounterOp.get, 'visits']),
    query('counters', [CounterOp.counters]),
    query('the state of a queue', [QueueOp.info, 'mail']),
    { name: 'ping', fields: read('ping') },
    { name: 'status', fields: read('status') },
    { name: 'admin: who are the members?', fields: { ...read('admin'), body: { op: 'members' } } },
    {
      name: 'admin: add node 4',
      fields: { ...read('admin'), body: { op: 'add', id: 4, address: '10.0.0.4:12379', dryRun: true } },
    },
    {
      name: 'admin: replace node 2 by node 4',
      fields: {
        ...read('admin'),
        body: {
          op: 'set',
          voters: [1, 3, 4],
          members: [{ id: 4, peerAddress: '10.0.0.4:12379' }],
          expectedConfigIndex: 17,
        },
      },
    },
    {
      name: 'admin: hand leadership to node 3',
      fields: { ...read('admin'), body: { op: 'transfer', target: 3 } },
    },
    { name: 'admin: what is wrong?', fields: { ...read('admin'), body: { op: 'explain' } } },
    {
      name: 'admin: wait for a value to pop',
      fields: {
        ...read('admin'),
        body: { op: 'waitToTake', command: { $bin: '9203a46a6f6273' }, waitMs: 30_000, ticket: 'k3j9' },
      },
    },
    {
      name: 'admin: stop waiting',
      fields: { ...read('admin'), body: { op: 'stopWaiting', ticket: 'k3j9' } },
    },
    {
      name: 'welcome',
      fields: {
        ...read('welcome', { requestId: 0 }),
        body: {
          version: 1,
          release: '0.14.0',
          clusterId: '0123456789abcdef',
          nodeId: 1,
          leader,
          maxFrameBytes: 4_194_304,
          maxWindow: 65_536,
          ordered: true,
        },
      },
    },
    {
      name: 'welcome without a leader',
      fields: {
        ...read('welcome', { requestId: 0 }),
        body: {
          version: 1,
          clusterId: '0123456789abcdef',
          nodeId: 1,
          leader: null,
          maxFrameBytes: 4_194_304,
          maxWindow: 65_536,
        },
      },
    },
    {
      name: 'welcome of a node that requires a login',
      fields: {
        ...read('welcome', { requestId: 0 }),
        body: {
          version: 1,
          clusterId: '0123456789abcdef',
          nodeId: 1,
          leader: null,
          maxFrameBytes: 4_194_304,
          maxWindow: 65_536,
          machine: 'stack',
          auth: 'required',
        },
      },
    },
    {
      name: 'login',
      fields: { ...read('login'), body: { token: 'cw_ci_u7aEoQ9xkq0hXn3mYdV1sWzLr5Tt2BfC' } },
    },
    { name: 'add to a counter', fields: read('mergedWrite', { body: [100, 'likes', 1] }) },
    { name: 'value of a counter', fields: read('mergedRead', { body: [101, 'likes'] }) },
    {
      name: 'add to a counter, once',
      fields: read('keyedMergedWrite', { key: 'like-4711', body: [100, 'likes', 1] }),
    },
    answer('12, possibly without changes of node 3', Status.ok, [12, [3]]),
    { name: 'publish a direct message', fields: read('publish', { body: ['chat', 4711, 1, 0, 'hello'] }) },
    { name: 'subscribe to a topic', fields: read('subscribe', { body: ['chat'] }) },
    { name: 'unsubscribe from a topic', fields: read('unsubscribe', { body: ['chat'] }) },
    { name: 'receive direct messages', fields: read('receive') },
    answer('a gap and a direct message', Status.ok, [
      ['chat', 0],
      ['chat', 4711, 1, 0, 'hello'],
    ]),
    answer('logged in', Status.ok, { name: 'ci', rights: ['read', 'write'], leader }),
    { name: 'notice of a rate', fields: { ...read('notice', { requestId: 0 }), body: { limited: true } } },
    {
      name: 'position',
      fields: read('position', {
        requestId: 0,
        positions: [
          { index: 3, timeMs: 1_767_323_045_678 },
          { index: 9, timeMs: 1_767_323_046_000 },
        ],
      }),
    },
    answer('not known', Status.unauthorized, {
      code: 'UNAUTHENTICATED',
      message: 'the token is not valid',
    }),
    answer('not allowed', Status.unauthorized, {
      code: 'UNAUTHORIZED',
      message: 'ci does not have the right admin',
    }),
    answer('created', Status.ok, null),
    answer('it exists already', Status.exists, null),
    answer('size after a push', Status.ok, 300),
    answer('a value', Status.ok, { id: 1, tags: ['a', 'b'] }),
    answer('nothing on the stack', Status.empty, null),
    answer('no such stack', Status.notFound, null),
    answer('an entry of a map', Status.ok, [12, null, { age: 5 }]),
    answer(
      'another revision than expected',
      Status.conflict,
      'the key has revision 12, and it was to be new',
    ),
    answer('ping', Status.ok),
    answer('session expired', Status.sessionExpired, null),
    answer('there is no leader', Status.noLeader, { code: 'NO_LEADER', message: 'no leader is known' }),
    answer('no room on the disk', Status.diskFull, {
      code: 'DISK_FULL',
      message: 'the disk of the leader is nearly full',
    }),
    answer('a change that is refused', Status.refused, {
      code: 'WOULD_LOSE_QUORUM',
      message: 'of 3 new voters 1 is alive',
    }),
    answer('unknown', Status.unknown, {
      code: 'OUTCOME_UNKNOWN',
      message: 'the leader was lost before it answered',
    }),
    { name: 'leader', fields: { ...read('leader', { requestId: 0 }), body: { leader } } },
    { name: 'no leader', fields: { ...read('leader', { requestId: 0 }), body: { leader: null } } },
    {
      name: 'error',
      fields: {
        ...read('error', { requestId: 0 }),
        body: { code: 'TOO_LARGE', message: 'frame of 5000000 bytes; the limit is 4194304' },
      },
    },
  ],
  codec.encodeClientFrame,
  codec.decodeClientFrame,
);

golden(
  'values.json',
  'Values and their only encoding. {"$bigint"}, {"$bin"} (hex), {"$time"} and {"$float"} stand for what JSON cannot say.',
  [
    null,
    true,
    false,
    0,
    127,
    128,
    255,
    256,
    65_535,
    65_536,
    4_294_967_295,
    4_294_967_296,
    9_007_199_254_740_991,
    { $bigint: '9007199254740992' },
    { $bigint: '18446744073709551615' },
    { $bigint: '-9223372036854775808' },
    -1,
    -32,
    -33,
    -128,
    -129,
    -32_768,
    -32_769,
    -2_147_483_648,
    -2_147_483_649,
    0.5,
    -1e300,
    { $float: 'Infinity' },
    '',
    'wood',
    'x'.repeat(31),
    'x'.repeat(32),
    'Grüße, 木材 🪵',
    { $bin: '' },
    { $bin: '00ff' },
    { $time: '2026-01-02T03:04:05.678Z' },
    [],
    [1, [2, [3]]],
    {},
    { a: 1, b: { c: null } },
    [{ $bigint: '9007199254740993' }, 4_294_967_296],
  ].map((value) => ({ name: JSON.stringify(value), fields: { value } })),
  codec.encodeJsonValue,
  (bytes) => ({ value: codec.jsonOf(decodeValue(bytes)) }),
);

const config = {
  voters: [1, 2, 3],
  outgoing: [],
  learners: [4],
  learnersNext: [],
  members: [1, 2, 3, 4].map((id) => ({ id, peerAddress: `10.0.0.${id}:12379` })),
};
const push = hex(
  codec.encodeClientFrame(write('command', { session: 12, seq: 1, body: [StackOp.push, 'jobs', 'x'] })),
);
const records: Vector[] = [
  {
    name: 'noop: what a new leader appends first',
    fields: { kind: 0, term: 5, index: 900, timeMs: 1_767_323_045_678, bodyHex: '' },
  },
  {
    name: 'batch: client frames, back to back',
    fields: { kind: 1, term: 5, index: 901, timeMs: 1_767_323_045_679, bodyHex: push + push },
  },
  {
    name: 'config',
    fields: { kind: 2, term: 6, index: 902, timeMs: 1_767_323_045_680, bodyHex: hex(encodeConfig(config)) },
  },
  {
    name: 'config with active features',
    fields: {
      kind: 2,
      term: 6,
      index: 903,
      timeMs: 1_767_323_045_681,
      bodyHex: hex(encodeConfig({ ...config, features: ['revisions', 'timers'] })),
    },
  },
  {
    name: 'largest numbers',
    fields: {
      kind: 1,
      term: Number.MAX_SAFE_INTEGER,
      index: Number.MAX_SAFE_INTEGER,
      timeMs: Number.MAX_SAFE_INTEGER,
      bodyHex: '01',
    },
  },
];
golden(
  'records.json',
  'Log entries as they travel in appends and lie on disk.',
  records,
  codec.encodeRecord,
  codec.decodeRecord,
);

const recordHex = records.slice(0, 3).map(({ fields }) => hex(codec.encodeRecord(fields)));
const entries = records.slice(0, 3).map(({ fields }, i) => ({
  term: fields['term'],
  kind: fields['kind'],
  sizeBytes: recordHex[i]!.length / 2,
  ...(fields['kind'] === 2 ? { config } : {}),
}));
const peer = (kind: string, fields: Fields, note = ''): Vector => ({
  name: `${kind}${note}`,
  fields: { kind, ...fields },
});
const introduction = {
  clusterId: '0123456789abcdef',
  from: 1,
  to: 2,
  incarnation: '00ff00ff00ff00ff',
  clientAddress: '127.0.0.1:12380',
  maxFrameBytes: 16_842_752,
  features: [...STANDARD_PEER_FEATURES],
  release: '0.14.0',
};
golden(
  'peer-frames.json',
  'Frames between nodes. The preamble before a hello is f643574401010000. "entries" of an append is what its "records" say.',
  [
    peer('hello', { ...introduction, lane: Lane.data }),
    peer('welcome', { ...introduction, from: 2, to: 1, version: 1 }),
    peer('refused', { code: 'WRONG_CLUSTER', message: 'node 1 belongs to another cluster' }),
    peer(
      'hello',
      {
        ...introduction,
        peerAddress: '127.0.0.1:12379',
        configIndex: 902,
        leaseMs: 1000,
        priority: 2,
        timeMs: 1_800_000_000_000,
        lane: Lane.control,
      },
      ', with everything',
    ),
    peer('introduce', {}),
    peer('introduction', {
      clusterId: '0123456789abcdef',
      nodeId: 2,
      incarnation: '11ff11ff11ff11ff',
      peerAddress: '127.0.0.1:22379',
      clientAddress: '127.0.0.1:22380',
      empty: false,
      config: {
        ...config,
        members: [...config.members, { id: 9, peerAddress: '10.0.0.9:12379', incarnation: '99ff' }],
        retired: [5, 6],
      },
      configIndex: 902,
    }),
    peer(
      'introduction',
      {
        clusterId: '0123456789abcdef',
        nodeId: 2,
        incarnation: '11ff11ff11ff11ff',
        peerAddress: '127.0.0.1:22379',
        clientAddress: '127.0.0.1:22380',
        empty: false,
        config: { ...config, features: ['revisions', 'timers'] },
        configIndex: 903,
        lastIndex: 903,
        features: ['revisions', 'timers', 'notes'],
      },
      ', with features',
    ),
    peer('append', {
      term: 6,
      prevIndex: 899,
      prevTerm: 4,
      commit: 899,
      last: 902,
      entries,
      records: recordHex,
    }),
    peer(
      'append',
      { term: 6, prevIndex: 902, prevTerm: 6, commit: 902, last: 902, entries: [], records: [] },
      ', empty',
    ),
    peer('appendAck', { term: 6, match: 902, rejected: false, prevIndex: 0, hintIndex: 0, hintTerm: 0 }),
    peer(
      'appendAck',
      { term: 6, match: 0, rejected: true, prevIndex: 899, hintIndex: 850, hintTerm: 3 },
      ', rejected',
    ),
    peer('heartbeat', { term: 6, commit: 902, readSeq: 17, sentAtMs: 123_456.75, restMs: 0 }),
    peer(
      'heartbeat',
      { term: 6, commit: 902, readSeq: 0, sentAtMs: 123_456.75, restMs: 5000 },
      ', before a rest',
    ),
    peer('rouse', { term: 6 }),
    peer('heartbeatAck', { term: 6, readSeq: 17, sentAtMs: 123_456.75 }),
    peer('voteRequest', { term: 7, pre: true, lastIndex: 902, lastTerm: 6, transfer: false }, ', pre-vote'),
    peer(
      'voteRequest',
      { term: 7, pre: false, lastIndex: 902, lastTerm: 6, transfer: true },
      ', asked for by the leader',
    ),
    peer('voteResponse', { term: 7, pre: true, granted: true }, ', granted'),
    peer('voteResponse', { term: 8, pre: false, granted: false }, ', refused'),
    peer('timeoutNow', { term: 6 }),
    peer('readRequest', { term: 6, token: 5 }),
    peer('readResponse', { term: 6, token: 5, index: 902, ok: true }),
    peer('lostLog', { term: 6, nonce: 77 }),
    peer('refetch', { term: 6, nonce: 77, index: 902 }),
    peer('forward', { token: 9, run: push }),
    peer('admin', {
      token: 10,
      run: hex(codec.encodeClientFrame(read('admin', { body: { op: 'members' } }))),
    }),
    peer('adminReply', { token: 10, run: hex(codec.encodeClientFrame(read('response', { body: {} }))) }),
    peer('forwardReply', { token: 9, run: hex(codec.encodeClientFrame(read('response', { body: 1 }))) }),
    peer('report', {
      low: true,
      unwell: true,
      quarantined: true,
      freeBytes: 5_000_000,
      checkIndex: 768,
      answersHash: 0xfedc_ba98,
      room: { volumeId: 0, diskRefusesCaches: false, memoryRefusesCaches: false },
    }),
    peer(
      'report',
      {
        low: false,
        unwell: false,
        quarantined: false,
        freeBytes: 5_000_000,
        checkIndex: 768,
        answersHash: 1,
        identities: 0xfedc_ba98,
        room: { volumeId: 0, diskRefusesCaches: false, memoryRefusesCaches: false },
      },
      ', of a node that checks identities',
    ),
    peer(
      'report',
      {
        low: false,
        unwell: false,
        quarantined: false,
        freeBytes: 5_000_000,
        checkIndex: 768,
        answersHash: 1,
        room: { volumeId: 0x1234_5678, diskRefusesCaches: true, memoryRefusesCaches: false },
      },
      ', of a node whose disk refuses caches',
    ),
    peer('watch', { forMs: 5000 }),
    peer('watch', { forMs: 5000, beyond: [3] }, ', and for what node 3 says'),
    peer('summary', {
      nowMs: 1_767_323_045_678,
      id: 2,
      role: 'follower',
      term: 6,
      leader: 3,
      appliedIndex: 902,
      clientAddress: '127.0.0.1:22380',
      connected: [1, 3],
      diskFreeBytes: 5_000_000,
      diskUsedBytes: 1_000_000,
      syncUs: 600,
      version: '0.1.0',
      certificateUntil: 0,
      startedAt: 1_767_323_000_000,
      quarantine: '',
      findings: [{ code: 'PEER_DOWN', topic: 'peers', severity: 'warning', message: 'node 4', peer: 4 }],
      events: [{ time: 1_767_323_000_000, kind: 'restart', text: 'node 2 has started', times: 1 }],
    }),
    peer('effectsQuestion', { first: 769, digests: [0, 0x1234_5678, 0xfedc_ba98] }),
    peer('effectsAnswer', {
      index: 770,
      isAnswered: true,
      changes: [
        { digest: 0x0bad_cafe, name: 'the command "order"', writes: [['"apple" in stock', 0x7654_3210]] },
      ],
      digest: 0x1234_5679,
      senderHasAnswered: true,
      askerHasAnswered: false,
    }),
    peer(
      'effectsAnswer',
      {
        index: 0,
        isAnswered: false,
        changes: [],
        digest: 0,
        senderHasAnswered: false,
        askerHasAnswered: false,
      },
      ', no entry differs',
    ),
    peer('snapshotWanted', { index: 770 }),
    peer('repairQuestion', {
      token: 9,
      first: 768,
      last: 770,
      ranges: [
        { store: '["","map","[16,0,8]"]', owner: 0, key: '6d0061', before: '6d0063', span: null },
        {
          store: '["","stack","stacks"]',
          owner: 3,
          key: '73',
          before: null,
          span: { offset: 4096, bytes: 2 },
        },
      ],
    }),
    peer('repairAnswer', {
      token: 9,
      state: 'ready',
      index: 769,
      pieces: [
        { content: '', end: 'unreadable', rest: { owner: 0, key: '6d0062', before: '6d0063', span: null } },
        { content: '0501', end: 'all', rest: null },
      ],
    }),
    peer('repairNotice', { index: 771, lostAt: 64, refused: [{ index: 771, offset: 0 }] }),
    peer('snapshotRound', { index: 771, phase: 'busy', wants: false, stored: 512 }),
    peer('backlog', { backlogMs: 23_000 }),
    peer('snapshotOffer', { index: 771, bytes: 4096, loadMs: 12, isAccepted: false }),
    peer('snapshotPause', { isPausing: false, pauseMs: 1500 }),
    peer('linkMark', { lane: 1, mark: 12 }),
    peer('linkStatus', {
      round: 12,
      isAnswer: true,
      data: { bytes: 70_000, mark: 9, stalls: 0 },
      bulk: { bytes: 0, mark: 0, stalls: 2 },
      pauses: 1,
      isTransferring: false,
      wantsSurvey: false,
      reaches: [3],
      resignedTerm: 0,
    }),
    peer('entriesQuestion', { token: 9, first: 770, last: 771, stuckAt: { index: 902, term: 6 } }),
    peer('entriesAnswer', {
      token: 9,
      term: 7,
      end: { index: 900, term: 6 },
      isExact: true,
      copies: [{ index: 772, term: 6, prevTerm: 5, isProven: true, record: '' }],
    }),
    peer('mergedQuestion', { content: '0100' }),
    peer('mergedChanges', { content: '0800000004000000' }),
    peer('mergedClose', { forMs: 20_000 }),
    peer('mergedClosed', { content: '' }),
    peer('mergedProbe', { lane: 2, confirms: true }),
    peer('mergedKeys', { content: 'e80300000000000078563412000100010000006b05' }),
    peer('messages', { type: 0, stream: 7, batch: 1, messages: ['95a463686174cd12670100a568656c6c6f'] }),
    // oxlint-disable-next-line cordwood/words -- the protocol and its vectors name this field
    peer('clock', { wallMs: 1_767_225_600_000, clusterMs: 1_767_225_600_012, question: 8, answers: 3 }),
    peer('snapshotBegin', {
      leaderTerm: 6,
      meta: { index: 900, term: 5, config, configIndex: 1 },
      sizeBytes: 1_000_000,
      digest: 'ab'.repeat(32),
    }),
    peer('snapshotChunk', { leaderTerm: 6, index: 900, term: 5, offset: 262_144, content: '000102' }),
    peer('snapshotAck', { currentTerm: 6, index: 900, term: 5, nextOffset: 262_147, status: 0 }),
    peer('mergedReopen', { isGranted: true, requestId: 77 }),
  ],
  codec.encodePeerFrame,
  codec.decodePeerFrame,
);

interface Step {
  from: 'client' | 'node';
  note: string;
  hex: string;
}

/** The number of a cluster's first session is the time at which it was opened. */
const SESSION = 1_767_323_045_678;

/** A whole conversation: the frames of the client, and what the machine answers to them. */
function conversation(): Step[] {
  const state = new ReplicatedState(new StackMachine());
  const steps: Step[] = [];
  let index = 0;
  const welcome = codec.encodeClientFrame({
    ...read('welcome', { requestId: 0 }),
    body: {
      version: 1,
      clusterId: '0123456789abcdef',
      nodeId: 1,
      leader: { id: 1, address: '127.0.0.1:12380' },
      maxFrameBytes: 4_194_304,
      maxWindow: 65_536,
    },
  });
  const connect = (note: string): void => {
    steps.push({ from: 'client', note, hex: hex(encodePreamble()) });
    steps.push({ from: 'node', note: 'welcome: version 1, node 1 leads', hex: hex(welcome) });
  };
  const ask = (note: string, fields: Fields): Uint8Array => {
    const frame = codec.encodeClientFrame(fields);
    steps.push({ from: 'client', note, hex: hex(frame) });
    return frame;
  };
  const reply = (note: string, frame: Uint8Array): void => {
    const out = new ByteWriter(256);
    if (isWriteKind(frameKind(frame, 0))) {
      t.equal(checkWriteFrame(frame, 0, frame.length), Status.ok);
      state.applyBatch(frame, 0, frame.length, { index: ++index, timeMs: SESSION }, [
        { end: frame.length, out },
      ]);
    } else {
      t.equal(checkReadFrame(frame, 0, frame.length), Status.ok);
      state.query(frame, 0, frame.length, out);
    }
    steps.push({ from: 'node', note, hex: hex(out.take()) });
  };

  connect('preamble: versions 1 to 1');
  reply(
    `the session has number ${SESSION}`,
    ask('openSession, lifetime 60 s', {
      ...write('openSession', { body: { ttlMs: 60_000, nonce: 'n1' } }),
      requestId: 1,
    }),
  );
  const first = ask('push "a" to "jobs": its seq 1', {
    kind: 'command',
    requestId: 2,
    window: 0,
    session: SESSION,
    seq: 1,
    body: [StackOp.push, 'jobs', 'a'],
  });
  const second = ask('push "b", without waiting: seq 2, of which seq 1 is still unanswered', {
    kind: 'command',
    requestId: 3,
    window: 1,
    session: SESSION,
    seq: 2,
    body: [StackOp.push, 'jobs', 'b'],
  });
  reply('the stack has 1', first);
  // The answer to the second is lost with the connection.
  reply('(lost with the connection) the stack has 2', second);
  steps.pop();
  connect('the connection broke before the answer to seq 2; a new one');
  reply(
    'the answer of the first time: the stack has 2, "b" was pushed once',
    ask('seq 2 again, window 0 as seq 1 is answered', {
      kind: 'command',
      requestId: 1,
      window: 0,
      session: SESSION,
      seq: 2,
      body: [StackOp.push, 'jobs', 'b'],
    }),
  );
  reply(
    '"b"',
    ask('pop: seq 3', {
      kind: 'command',
      requestId: 2,
      window: 0,
      session: SESSION,
      seq: 3,
      body: [StackOp.pop, 'jobs'],
    }),
  );
  reply(
    '"a"',
    ask('linearizable query: top', { kind: 'query', requestId: 3, flags: 0, body: [StackOp.top, 'jobs'] }),
  );
  reply(
    'notFound',
    ask('pop of a stack that does not exist: seq 4', {
      kind: 'command',
      requestId: 4,
      window: 0,
      session: SESSION,
      seq: 4,
      body: [StackOp.pop, 'none'],
    }),
  );
  reply('done', ask('closeSession', { ...write('closeSession', { session: SESSION }), requestId: 5 }));
  return steps;
}

t.test('the machine’s answers match session.json', async (t) => {
  const about =
    'One conversation, in order: a session, pipelined pushes, a lost connection, a retry. Part of PROTOCOL.md.';
  const made = { about, steps: conversation() };
  const path = resolve(directory, 'session.json');
  if (process.env['UPDATE_VECTORS']) writeFileSync(path, `${JSON.stringify(made, null, 2)}\n`);
  t.strictSame(JSON.parse(readFileSync(path, 'utf8')), made, 'the machine answers as the file says');
});

t.test('every kind of frame has a test vector', async (t) => {
  const named = (file: string): Set<unknown> => {
    const { vectors } = JSON.parse(readFileSync(resolve(directory, file), 'utf8')) as { vectors: Vector[] };
    return new Set(vectors.map((v) => v.fields['kind']));
  };
  const client = named('client-frames.json');
  for (const kind of Object.keys(Kind)) t.ok(client.has(kind), kind);
  const peers = named('peer-frames.json');
  for (const kind of Object.keys(PeerKind)) t.ok(peers.has(kind), kind);
});
