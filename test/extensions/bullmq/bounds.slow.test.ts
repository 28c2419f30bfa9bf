// @shares-process
// What one command does and what the part keeps is bounded, however large a queue, a flow or a result is.
import t from '../../support/tap.ts';
import {
  type FlowPiece,
  type JobConsumer,
  List,
  PAGE_ENTRIES,
  Refusal,
  STILL_REMOVING,
} from '../../../lib/extensions/bullmq/state/calls.ts';
import { MAX_EVENT_SIZE } from '../../../lib/extensions/bullmq/state/store.ts';
import { encodeValue } from '../../../protocol/msgpack/msgpack.ts';
import { DrivenPart, newJob, QUEUE } from './support/driven-part.ts';

const TAKER: JobConsumer = ['token', 30_000, null, null, null];
const REMOVE = [0, null, 0] as const;
const childOf = (parent: string, id: string | null = null): ReturnType<typeof newJob> =>
  newJob(id, { parent: { id: parent, queueKey: QUEUE } });

/** A parent `p` with 3000 children, of which the first, `c`, has the child `g`. */
function largeFlow(): DrivenPart {
  const part = new DrivenPart();
  part.send('add', [
    newJob('p', { awaitsChildren: true }),
    newJob('c', { awaitsChildren: true, parent: { id: 'p', queueKey: QUEUE } }),
  ]);
  part.send('add', [childOf('c', 'g'), ...Array.from({ length: 2999 }, () => childOf('p'))]);
  return part;
}

t.test('a large parent is gone at once, and ticks remove its descendants', async (t) => {
  const part = largeFlow();
  part.send('take', 1, TAKER);
  t.equal(part.send('remove', 'p', true, true), 0, 'not while a worker holds a grandchild');
  part.send('giveBack', 'g', 'token');
  const before = part.keys;
  t.equal(part.send('remove', 'p', true, true), STILL_REMOVING);
  t.ok(before - part.keys < 10);
  t.strictSame(part.send('take', 1, TAKER), [0, 101], 'no worker gets a job that was cancelled');

  part.send('add', [newJob('p', { awaitsChildren: true }), childOf('p', 'new')]);
  t.strictSame(part.ask('childCounts', 'p', ['u']), [1], 'a new job with its id has only its own children');
  t.ok(part.pass(1) <= PAGE_ENTRIES);
  t.equal(part.ask('isSweeping'), false);
  t.strictSame(part.ask('ids', [List.wait, List.waitingChildren], 0, -1, false), [['new'], ['p']]);
  t.strictSame(part.ask('children', 'p', [['u', 0, -1]])[0]![0], [[`${QUEUE}:new`, '']]);
});

t.test('the unprocessed children of a large parent are removed in pages', async (t) => {
  const part = largeFlow();
  let pages = 1;
  for (let page = part.send('removeUnprocessedChildren', 'p', null); page?.after; pages++)
    page = part.send('removeUnprocessedChildren', 'p', page.after);
  part.pass(1);
  t.equal(pages, 4);
  t.strictSame(part.ask('ids', [List.wait, List.waitingChildren], 0, -1, false), [['p'], []]);
});

t.test('a long log is read, trimmed and deleted in pages', async (t) => {
  const part = new DrivenPart();
  part.send('add', [newJob('j')]);
  part.send(
    'importLogs',
    'j',
    0,
    Array.from({ length: 17_000 }, (_, n) => `${n}`),
  );
  t.strictSame(part.ask('logs', 'j', -2, -1, false)[0], ['16998', '16999']);
  t.strictSame(part.ask('logs', 'j', 7000, 7001, true)[0], ['9999', '9998']);
  const [lines, , rest] = part.ask('logs', 'j', 10, 5011, false, true);
  t.strictSame(
    [lines.length, part.ask('more', rest!)[0].map(([, line]) => line)],
    [PAGE_ENTRIES, ['5010', '5011']],
  );
  t.equal(part.send('trimLog', 'j', 1, true), 12_000);
  part.send('remove', 'j', true);
  t.ok(part.keys > 6000);
  t.ok(part.pass(1) <= PAGE_ENTRIES);
  t.ok(part.keys < 5);
});

t.test('a flow in pieces is added whole or not at all when its client goes', async (t) => {
  const pieces: FlowPiece[] = [
    [
      [
        [QUEUE, newJob('p', { awaitsChildren: true })],
        [QUEUE, childOf('p', 'a')],
      ],
      [`${QUEUE}:p`],
    ],
    [[[QUEUE, childOf('p', 'b')]], []],
  ];
  const part = new DrivenPart();
  for (const flow of ['dropped', 'added'])
    for (const [at, piece] of pieces.entries()) part.send('stageFlow', flow, at, piece);
  t.throws(
    () => part.send('stageFlow', 'added', 2, [[[QUEUE, newJob('x', { delay: 'soon' as never })]], []]),
    /A number/,
  );
  t.strictSame(part.send('addStagedFlow', 'added', 1), [0, ['p', 'a']]);
  part.send('take', 1, TAKER);
  part.send('complete', 'a', 'token', 2, '1', null, 0, null);
  t.equal(
    part.ask('state', 'p'),
    List.waitingChildren,
    'the parent waits for the children that are still to come',
  );
  part.pass(100_000);
  t.equal(part.send('addStagedFlow', 'dropped', 1), null);
  part.send('take', 1, TAKER);
  part.send('complete', 'b', 'token', 2, '1', null, 0, null);
  t.equal(part.ask('state', 'p'), List.wait);
  part.send('pause', true);
  part.send('obliterate', true, 100);
  t.equal(part.keys, 1, 'no piece is left');
});

t.test('a new leader renews locks, but none whose worker was told that it has ended', async (t) => {
  const part = new DrivenPart();
  part.send('add', [newJob('told'), newJob('waiting')]);
  part.send('take', 1, TAKER);
  part.send('take', 1, TAKER);
  part.pass(31_000);
  t.equal(part.send('complete', 'told', 'token', 2, '1', null, 0, null), Refusal.noLock);
  part.tick(true);
  t.equal(part.send('fail', 'told', 'token', 2, ['no lock', null], 1, null, 0, null), Refusal.noLock);
  t.equal(part.send('complete', 'waiting', 'token', 2, '1', null, 0, null), 0);
});

t.test('large events are trimmed once readers have had time for them', async (t) => {
  const part = new DrivenPart();
  const result = JSON.stringify('x'.repeat(1 << 20));
  part.send(
    'add',
    Array.from({ length: 12 }, (_, n) => newJob(`j${n}`)),
  );
  for (let n = 0; n < 12; n++) {
    part.send('take', 1, TAKER);
    part.send('complete', `j${n}`, 'token', 2, result, REMOVE, 0, null);
  }
  part.pass(9000);
  t.ok(part.bytes > 12 << 20);
  part.pass(2000);
  t.ok(part.bytes < MAX_EVENT_SIZE + 4096 && part.bytes > MAX_EVENT_SIZE / 2);
  part.send('dropOldEvents');
  t.ok(part.bytes < 4096);
});

t.test('a full leader admits what workers send, until they have added its reserve', async (t) => {
  const part = new DrivenPart();
  const result = JSON.stringify('x'.repeat(1 << 20));
  part.send(
    'add',
    Array.from({ length: 20 }, (_, n) => newJob(`j${n}`)),
  );
  const complete = (n: number): Parameters<typeof part.send<'complete'>> => [
    'complete',
    `j${n}`,
    'token',
    2,
    result,
    null,
    0,
    TAKER,
  ];
  part.send('take', 1, TAKER);
  let done = 0;
  for (; done < 20 && part.admits(...complete(done)); done++) part.send(...complete(done));
  t.equal(done, 4, 'each result is kept with its job and in an event');
  t.strictSame(
    [
      part.admits('add', [newJob(null)]),
      part.admits('log', 'j4', 'line', 0),
      part.admits('setProgress', 'j4', '50'),
      part.admits('remove', 'j0', true),
    ],
    [false, false, true, true],
  );
  part.send('remove', 'j0', true);
  part.send('remove', 'j1', true);
  t.ok(part.admits(...complete(done)), 'what is removed makes room');
  part.inFlightBytes = result.length;
  t.notOk(part.admits(...complete(done)), 'commands in flight count');
});

t.test('a call in pieces runs whole or not at all, and leaves no piece', async (t) => {
  const part = new DrivenPart();
  const bytes = encodeValue(['add', [[newJob('j')]]]);
  const stage = (callId: string, ...numbers: (0 | 1)[]): void => {
    for (const at of numbers)
      part.send('stageCall', callId, at, at ? bytes.subarray(9) : bytes.subarray(0, 9));
  };
  stage('short', 0);
  t.equal(part.send('runStaged', 'short', 2), null);
  stage('late', 0, 1);
  t.equal(part.send('addStagedFlow', 'late', 1), null, 'it is no flow');
  part.pass(100_000);
  t.equal(part.send('runStaged', 'late', 2), null);
  t.equal(part.keys, 0);
  t.throws(() => part.send('stageCall', 'long', 12, bytes), /no piece/);
  stage('whole', 0, 1);
  t.strictSame(part.send('runStaged', 'whole', 2), [['j']]);
  t.equal(part.send('runStaged', 'whole', 2), null);
});

t.test('a long chain of parents that waited only for a drained job is removed in pages', async (t) => {
  const part = new DrivenPart();
  const link = (n: number): ReturnType<typeof newJob> =>
    newJob(`j${n}`, {
      awaitsChildren: true,
      parent: n === 0 ? undefined : { id: `j${n - 1}`, queueKey: QUEUE },
    });
  part.send('add', [...Array.from({ length: 11_000 }, (_, n) => link(n)), childOf('j10999')]);
  part.send('drain', List.wait, 1000, null);
  t.equal(part.ask('counts', null)[List.waitingChildren], 11_000 - PAGE_ENTRIES);
  t.ok(part.ask('isPurging'));
  part.pass(1);
  t.strictSame([part.ask('counts', null).some(Boolean), part.ask('isPurging')], [false, false]);
});
