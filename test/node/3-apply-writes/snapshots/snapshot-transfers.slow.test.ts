// @shares-process
import t from '../../../support/tap.ts';
import { Lane } from '../../../../protocol/constants.ts';
import { decodeSnapshotChunk, encodeSnapshotChunk } from '../../../../protocol/peer/peer-transfer.ts';
import { ByteWriter } from '../../../../protocol/byte-writer.ts';
import { META, PAUSE_MS, SnapshotRig, settle } from '../../support/snapshot-rig.ts';

const MIB = 1 << 20;
const CHUNK_BYTES = 256 << 10;
const WINDOW_BYTES = 4 * MIB;

async function contentOf(rig: SnapshotRig, id: number): Promise<number> {
  const { log } = rig.followers.get(id)!;
  return log.snapshots.latest?.meta.index === META.index ? log.snapshots.latest.sizeBytes : 0;
}

t.test('an interrupted transfer continues where it stopped', async (t) => {
  const rig = new SnapshotRig([2]);
  await rig.snapshot(6 * MIB);
  rig.transfers.send(2);
  const offsets = rig.offsets.get(2)!;
  let breaks = 0;
  for (let ms = 0; ms < 400 && rig.ended.length === 0; ms++) {
    await rig.run(1);
    if (ms % 20 !== 19) continue;
    breaks++;
    rig.link(2, false);
    await rig.run(3);
    rig.link(2, true);
  }
  t.strictSame(rig.ended, [2]);
  t.equal(await contentOf(rig, 2), 6 * MIB);
  t.ok(breaks > 2, `${breaks} breaks`);
  const twice = offsets.length - new Set(offsets).size;
  t.ok(twice * CHUNK_BYTES <= breaks * WINDOW_BYTES, 'no more is sent again than was on its way');
  t.equal(rig.transfers.active, 0);
});

t.test('a transfer is as fast as its link, and at most a window ahead of it', async (t) => {
  const rig = new SnapshotRig([2, 3]);
  await rig.snapshot(8 * MIB);
  rig.transfers.send(2);
  await settle();
  await rig.run(1);
  rig.transfers.stop();
  await rig.run(100);
  t.ok(rig.bytesSent > WINDOW_BYTES && rig.bytesSent < WINDOW_BYTES + CHUNK_BYTES, `${rig.bytesSent} bytes`);
  rig.bytesPerMs = Infinity;
  rig.transfers.send(3);
  for (let turns = 0; turns < 20; turns++) await settle();
  t.equal(await contentOf(rig, 3), 8 * MIB, 'no time has passed');
});

t.test('few transfers run at a time, and the others wait', async (t) => {
  const rig = new SnapshotRig([2, 3, 4, 5]);
  await rig.snapshot(2 * MIB);
  for (const id of [2, 3, 4, 5]) rig.transfers.send(id);
  let most = 0;
  for (let ms = 0; ms < 500 && rig.ended.length < 4; ms++) {
    await rig.run(1);
    most = Math.max(most, rig.transfers.active);
  }
  t.equal(most, 2);
  t.strictSame([...rig.ended].sort(), [2, 3, 4, 5]);
  for (const id of [2, 3, 4, 5]) t.equal(await contentOf(rig, id), 2 * MIB);
});

t.test('a transfer is given up for lack of progress and not for taking long', async (t) => {
  const rig = new SnapshotRig([2]);
  const patienceMs = 50;
  await rig.snapshot(12 * MIB);
  rig.transfers.send(2);
  // Longer than the patience, all in all.
  for (let ms = 0; ms < 100; ms++) {
    await rig.run(1);
    rig.transfers.sweep(patienceMs);
  }
  t.strictSame(rig.ended, []);
  t.equal(rig.transfers.active, 1);
  rig.followers.get(2)!.stuck = true;
  for (let ms = 0; ms <= patienceMs + 1; ms++) {
    await rig.run(1);
    rig.transfers.sweep(patienceMs);
  }
  t.strictSame(rig.ended, [2], 'nothing came any more');
  t.strictSame(rig.renewed, [[2, Lane.bulk]], 'the connection may be to blame');
  t.equal(rig.transfers.active, 0);
});

t.test('a leader that takes a large snapshot in the meantime does not give up its follower', async (t) => {
  const rig = new SnapshotRig([2]);
  const patienceMs = 30;
  await rig.snapshot(6 * MIB);
  // Reading back what was written, the thread for snapshots answers nobody.
  let answer = (): void => undefined;
  let busy = Promise.resolve();
  const { snapshots } = rig.leaderLog;
  const open = snapshots.open.bind(snapshots);
  snapshots.open = async (snapshot) => {
    await busy;
    const reader = await open(snapshot);
    const read: typeof reader.read = async (offset, maxBytes, into) => {
      await busy;
      return reader.read(offset, maxBytes, into);
    };
    return { snapshot: reader.snapshot, read, close: () => reader.close() };
  };
  const standStill = async (): Promise<void> => {
    busy = new Promise((resolve) => (answer = resolve));
    for (let ms = 0; ms < 5 * patienceMs; ms++) {
      await rig.run(1);
      rig.transfers.sweep(patienceMs);
    }
    answer();
  };
  const opened = standStill();
  rig.transfers.send(2);
  await opened;
  for (let ms = 0; ms < 10; ms++) await rig.run(1);
  t.ok(rig.bytesSent > 0);
  await standStill();
  t.strictSame(rig.ended, []);
  for (let ms = 0; ms < 200 && rig.ended.length === 0; ms++) {
    await rig.run(1);
    rig.transfers.sweep(patienceMs);
  }
  t.strictSame(rig.ended, [2]);
  t.equal(await contentOf(rig, 2), 6 * MIB);
  t.strictSame(rig.begun, [2], 'begun once');
});

t.test('a snapshot that takes long to install does not count as stuck', async (t) => {
  const rig = new SnapshotRig([2]);
  const patienceMs = 30;
  let installed = (): void => undefined;
  rig.install = () =>
    new Promise((resolve) => {
      installed = () => {
        resolve(true);
      };
    });
  await rig.snapshot(MIB);
  rig.transfers.send(2);
  for (let ms = 0; ms < 6 * patienceMs; ms++) {
    await rig.run(1);
    rig.transfers.sweep(patienceMs);
    if (ms % 10 === 0) rig.followers.get(2)!.receiver.sweep();
  }
  t.equal(await contentOf(rig, 2), MIB, 'all of it is there');
  t.strictSame(rig.ended, [], 'and the leader waits for the rest');
  installed();
  await settle();
  t.strictSame(rig.ended, [2]);
});

t.test('the log is kept for a snapshot only while that is being sent', async (t) => {
  const rig = new SnapshotRig([2, 3]);
  await rig.snapshot(3 * MIB);
  t.equal(rig.transfers.pinned, Infinity);
  rig.transfers.send(2);
  rig.followers.get(2)!.stuck = true;
  await rig.run(5);
  t.equal(rig.transfers.pinned, Infinity, 'a follower that has not answered pins nothing');
  rig.followers.get(2)!.stuck = false;
  rig.transfers.send(3);
  rig.link(2, true);
  await rig.run(5);
  t.equal(rig.transfers.pinned, META.index);
  rig.followers.get(3)!.stuck = true;
  while (rig.ended.length === 0) await rig.run(1);
  t.equal(rig.transfers.pinned, META.index, 'the other still needs what comes after it');
  await rig.run(10);
  rig.transfers.sweep(5);
  t.equal(rig.transfers.pinned, Infinity, 'nor does one that has gone silent, after a while');
});

t.test('a failed transfer is not started again at once', async (t) => {
  const rig = new SnapshotRig([2]);
  // There is nothing to send.
  for (let ms = 0; ms < 3 * PAUSE_MS; ms++) {
    rig.transfers.send(2);
    await rig.run(1);
    rig.transfers.sweep(1000);
  }
  t.ok(rig.ended.length >= 2 && rig.ended.length <= 4, `${rig.ended.length} attempts`);
  await rig.snapshot(MIB);
  rig.transfers.send(2);
  for (let ms = 0; ms < 2 * PAUSE_MS; ms++) {
    await rig.run(1);
    rig.transfers.sweep(1000);
  }
  t.equal(await contentOf(rig, 2), MIB, 'it is begun again automatically');
});

t.test('a follower without disk space for a snapshot reports that', async (t) => {
  const rig = new SnapshotRig([2]);
  await rig.snapshot(MIB);
  rig.followers.get(2)!.disk.capacityBytes = 0;
  rig.transfers.send(2);
  await rig.run(20);
  t.strictSame(rig.begun, [2]);
  t.strictSame(rig.ended, [2], 'the leader does not wait until it loses patience');
});

t.test('a partial snapshot is deleted once the log makes it unnecessary', async (t) => {
  const rig = new SnapshotRig([2]);
  await rig.snapshot(6 * MIB);
  rig.transfers.send(2);
  await rig.run(10);
  rig.link(2, false);
  const { core, disk, receiver } = rig.followers.get(2)!;
  const pieces = (): string[] => disk.files().filter((file) => file.endsWith('.tmp'));
  t.equal(pieces().length, 1);
  core.commitIndex = META.index - 1;
  receiver.sweep();
  await settle();
  t.equal(pieces().length, 1, 'it may continue where it was');
  core.commitIndex = META.index;
  receiver.sweep();
  await settle();
  t.strictSame(pieces(), []);
});

t.test('a former leader sends nothing more', async (t) => {
  const rig = new SnapshotRig([2, 3, 4]);
  await rig.snapshot(6 * MIB);
  for (const id of [2, 3, 4]) rig.transfers.send(id);
  await rig.run(3);
  rig.transfers.stop();
  // What is on its way still arrives.
  await rig.run(100);
  const sent = rig.bytesSent;
  await rig.run(100);
  rig.transfers.sweep(1000);
  await rig.run(50);
  t.equal(rig.bytesSent, sent);
  t.ok(sent < 2 * (WINDOW_BYTES + CHUNK_BYTES));
  t.equal(rig.transfers.active, 0);
  t.notOk(rig.begun.includes(4));
});

t.test('a chunk that was damaged on its way is refused', async (t) => {
  const out = new ByteWriter(2000);
  encodeSnapshotChunk(out, { leaderTerm: 3, index: 50, term: 3, offset: 0 }, new Uint8Array(1000).fill(7));
  const frame = Uint8Array.from(out.buffer.subarray(0, out.position));
  t.equal(decodeSnapshotChunk(frame, 0, frame.length).offset, 0);
  for (let at = 8; at < frame.length; at += 13) {
    const changed = Uint8Array.from(frame);
    changed[at]! ^= 1;
    t.throws(() => decodeSnapshotChunk(changed, 0, changed.length), { code: 'PROTOCOL_ERROR' });
  }
});
