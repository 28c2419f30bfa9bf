// @shares-process
import t from '../../../support/tap.ts';
import { ByteWriter, copyOf } from '../../../../protocol/byte-writer.ts';
import { Status } from '../../../../protocol/constants.ts';
import { MergedOp } from '../../../../lib/data/crdts/operations.ts';
import { encodeValue } from '../../../../protocol/msgpack/msgpack.ts';
import { meet, MergedPeer } from './support/merged-peer.ts';

const HOUR_MS = 3_600_000;

t.test('a counter adds up what nodes counted while they were disconnected', async (t) => {
  const peers = [1, 2, 3].map((id) => new MergedPeer(id));
  for (const peer of peers) {
    for (let i = 0; i < 1000; i++) peer.do(MergedOp.add, 'likes', 1);
    t.equal(peer.ask(MergedOp.get, 'likes'), 1000);
  }
  meet(peers);
  for (const peer of peers) {
    t.equal(peer.ask(MergedOp.get, 'likes'), 3000);
    t.strictSame(peer.data.hash, peers[0]!.data.hash);
  }
  t.equal(peers[0]!.do(MergedOp.add, 'likes', -3001), -1);
});

t.test('consecutive additions are one change, until another node has seen it', async (t) => {
  const [a, b] = [new MergedPeer(1), new MergedPeer(2)];
  const add = encodeValue([MergedOp.add, 'likes']);
  const changes = new ByteWriter();
  const like = (): void => {
    a.data.apply(add, 0, add.length, 0, new ByteWriter(), changes);
  };
  like();
  const one = changes.position;
  like();
  t.equal(changes.position, one);
  // Each of these shows what has been changed so far.
  b.receive(a.data.answer(b.data.syncRequest(), 1000)!);
  t.equal(b.ask(MergedOp.get, 'likes'), 2);
  like();
  a.data.syncRequest();
  like();
  a.save();
  like();
  like();
  t.equal(changes.position, 4 * one);
  const records = copyOf(changes.buffer, 0, changes.position);
  b.receive(records);
  t.equal(b.ask(MergedOp.get, 'likes'), 6);
  t.strictSame(b.data.hash, a.data.hash);
  // A start reads the snapshot, and records that it contains.
  await a.restart({ snapshot: a.snapshot, journal: [records] });
  t.equal(a.ask(MergedOp.get, 'likes'), 6);
});

t.test('in a set, an addition wins over a removal that had not seen it', async (t) => {
  const [a, b] = [new MergedPeer(1), new MergedPeer(2)];
  t.equal(a.do(MergedOp.setAdd, 'seats', 'x'), true);
  meet([a, b]);
  t.equal(a.do(MergedOp.setRemove, 'seats', 'x'), true);
  t.equal(b.do(MergedOp.setAdd, 'seats', 'x'), false);
  meet([a, b]);
  for (const peer of [a, b]) t.strictSame(peer.ask(MergedOp.setValues, 'seats'), [false, ['x']]);
  t.equal(a.do(MergedOp.setRemove, 'seats', 'x'), true);
  t.equal(a.do(MergedOp.setRemove, 'seats', 'x'), false);
  meet([a, b]);
  for (const peer of [a, b]) {
    t.equal(peer.ask(MergedOp.setHas, 'seats', 'x'), false);
    t.equal(peer.data.bytes, 0);
  }
});

t.test('in a map, a write that has seen the other value wins, whatever the clocks say', async (t) => {
  const [a, b] = [new MergedPeer(1), new MergedPeer(2)];
  a.timeMs += HOUR_MS;
  a.do(MergedOp.mapPut, 'users', 'ann', 1);
  meet([a, b]);
  b.do(MergedOp.mapPut, 'users', 'ann', 2);
  meet([a, b]);
  for (const peer of [a, b]) t.equal(peer.ask(MergedOp.mapGet, 'users', 'ann'), 2);
  const bytes = a.data.bytes;
  a.do(MergedOp.mapPut, 'users', 'ann', 3);
  b.do(MergedOp.mapPut, 'users', 'ann', 4);
  meet([a, b]);
  for (const peer of [a, b])
    t.equal(peer.ask(MergedOp.mapGet, 'users', 'ann'), 3, 'the later one by wall clock');
  b.step();
  meet([a, b]);
  for (const peer of [a, b]) t.equal(peer.data.bytes, bytes, 'nothing is left of the other');
});

t.test('commands that cannot be executed change nothing', async (t) => {
  const peer = new MergedPeer(1, { maxBytes: 100 });
  for (const command of [
    [],
    [99, 'x'],
    [MergedOp.add],
    [MergedOp.add, ''],
    [MergedOp.add, 'x'.repeat(256)],
    [MergedOp.add, 'likes', 0.5],
    [MergedOp.setAdd, 'seats', 5],
    [MergedOp.mapPut, 'users', 'ann'],
    [MergedOp.mapPut, 'users', 'ann', 1, 2],
  ]) {
    const { status, change } = peer.try(...command);
    t.equal(status, Status.badCommand, JSON.stringify(command));
    t.equal(change.length, 0);
  }
  t.equal(peer.do(MergedOp.add, 'likes', Number.MAX_SAFE_INTEGER), Number.MAX_SAFE_INTEGER);
  t.match(peer.try(MergedOp.add, 'likes', 1), { status: Status.limit });
  t.match(peer.try(MergedOp.mapPut, 'users', 'ann', 'x'.repeat(100)), { status: Status.limit });
  t.equal(peer.ask(MergedOp.get, 'likes'), Number.MAX_SAFE_INTEGER);
});

t.test('many overwrites take no more memory than the first write', async (t) => {
  const [a, b] = [new MergedPeer(1), new MergedPeer(2)];
  const write = (i: number): void => {
    a.do(MergedOp.mapPut, 'users', 'ann', i % 100);
    a.do(MergedOp.setAdd, 'seats', 'x');
    a.do(MergedOp.add, 'likes', 1);
  };
  write(0);
  const { bytes } = a.data;
  for (let i = 1; i < 3000; i++) write(i);
  meet([a, b]);
  for (const peer of [a, b]) t.equal(peer.data.bytes, bytes);
  a.do(MergedOp.mapDelete, 'users', 'ann');
  a.do(MergedOp.setRemove, 'seats', 'x');
  meet([a, b]);
  for (const peer of [a, b]) t.equal(peer.data.names, 1, 'only the counter is left');
});

t.test('a node that is restored from a copy never reuses change numbers', async (t) => {
  const [first, second] = [new MergedPeer(1), new MergedPeer(2)];
  for (let i = 0; i < 500; i++) second.do(MergedOp.add, 'likes', 1);
  const copy = { snapshot: second.snapshot, journal: [...second.journal] };
  for (let i = 0; i < 300; i++) second.do(MergedOp.add, 'likes', 1);
  meet([first, second]);
  await second.restart(copy);
  for (let i = 0; i < 10; i++) second.do(MergedOp.add, 'likes', 1);
  meet([first, second]);
  for (const peer of [first, second]) t.equal(peer.ask(MergedOp.get, 'likes'), 810);
});
