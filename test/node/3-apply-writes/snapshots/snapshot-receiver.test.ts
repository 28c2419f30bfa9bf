// @shares-process
import t from '../../../support/tap.ts';
import { MemoryDisk } from '../../../../lib/log/disk/memory-disk.ts';
import { DirectLogStore } from '../../../../lib/log/engine/direct-log-store.ts';
import {
  type ReceivingDeps,
  SnapshotReceiver,
} from '../../../../lib/node/3-apply-writes/snapshots/snapshot-receiver.ts';
import type { Transport } from '../../../../lib/transport/transport.ts';
import { SnapshotStatus } from '../../../../protocol/constants.ts';
import {
  CHUNK_HEADER_BYTES,
  decodeSnapshotAck,
  type SnapshotAck,
} from '../../../../protocol/peer/peer-transfer.ts';
import { LEADER, META, settle, withoutFaults } from '../../support/snapshot-rig.ts';

const CONTENT = Uint8Array.from({ length: 1000 }, (_, i) => i % 251);

function openLog(disk: MemoryDisk = new MemoryDisk()): DirectLogStore {
  return new DirectLogStore({
    disk,
    path: 'node',
    events: { onDurable: () => undefined, onFailure: () => undefined },
    schedule: (_step, _bytes, run) => {
      setImmediate(run);
    },
    random: (bytes) => bytes.fill(1),
  });
}

/** The digest under which a leader announces `content`. */
async function digestOf(content: Uint8Array): Promise<string> {
  const writer = await openLog().snapshots.create(META);
  await writer.write(content);
  return (await writer.commit()).digest;
}

/** Returns a follower's receiver. `begin` and `chunk` resolve to its latest ack, and `installed` counts the installed snapshots. */
function receiving() {
  const acks: SnapshotAck[] = [];
  const lane = { bytes: 0 };
  const transport = {
    send: (_to: number, _lane: number, [frame]: readonly Uint8Array[]) =>
      acks.push(decodeSnapshotAck(frame!, 0, frame!.length)) > 0,
    flush: () => undefined,
    receivedBytes: () => lane.bytes,
  } as unknown as Transport;
  let installed = 0;
  const received = (): Promise<boolean> => Promise.resolve(++installed > 0);
  const disk = new MemoryDisk();
  const leader = { signsOfLife: 0, hasResigned: false };
  const core = { term: 3, commitIndex: 0, snapshotTraffic: () => leader.signsOfLife++ };
  const resignations = { hasResigned: () => leader.hasResigned };
  const receiver = new SnapshotReceiver(
    {
      ...withoutFaults(),
      core,
      resignations,
      log: openLog(disk),
      runtime: { now: () => 0 },
      space: { known: false },
      timeline: { add: () => undefined },
      transport,
    } as unknown as ReceivingDeps,
    received,
  );
  const begin = async (digest: string): Promise<SnapshotAck> => {
    receiver.begin(LEADER, { leaderTerm: 3, meta: META, sizeBytes: CONTENT.length, digest });
    await settle();
    return acks.at(-1)!;
  };
  const chunk = async (offset: number, content: Uint8Array): Promise<SnapshotAck> => {
    const bytes = new Uint8Array(CHUNK_HEADER_BYTES + content.length);
    bytes.set(content, CHUNK_HEADER_BYTES);
    receiver.chunk(
      LEADER,
      { leaderTerm: 3, index: META.index, term: META.term, offset },
      bytes,
      0,
      bytes.length,
    );
    await settle();
    return acks.at(-1)!;
  };
  return { acks, begin, chunk, disk, lane, leader, receiver, installed: () => installed };
}

t.test('content that does not match the announced snapshot is not installed', async (t) => {
  const { begin, chunk, installed } = receiving();
  await begin(await digestOf(CONTENT));
  const ack = await chunk(0, CONTENT.toReversed());
  t.equal(ack.status, SnapshotStatus.damaged);
  t.equal(installed(), 0);
});

t.test('the last ack is repeated only while the bytes of an incomplete frame arrive', async (t) => {
  const { acks, begin, chunk, lane, receiver } = receiving();
  await begin(await digestOf(CONTENT));
  const last = await chunk(0, CONTENT.subarray(0, 400));
  const sweep = (): SnapshotAck[] => {
    acks.length = 0;
    receiver.sweep();
    return acks;
  };
  lane.bytes += 100;
  t.strictSame(sweep(), [last]);
  t.strictSame(sweep(), []);
  lane.bytes += 100;
  receiver.heardBulk(LEADER);
  t.strictSame(sweep(), [], 'a frame of another kind is no progress');
});

t.test('a late chunk does not revive a leader that has resigned', async (t) => {
  const { begin, chunk, leader } = receiving();
  await begin(await digestOf(CONTENT));
  t.equal(leader.signsOfLife, 1);
  leader.hasResigned = true;
  await chunk(0, CONTENT.subarray(0, 400));
  t.equal(leader.signsOfLife, 1);
});

t.test('repeated chunks and chunks in the wrong order do no harm', async (t) => {
  const { begin, chunk, installed } = receiving();
  await begin(await digestOf(CONTENT));
  await chunk(0, CONTENT.subarray(0, 400));
  await chunk(0, CONTENT.subarray(0, 400));
  await chunk(700, CONTENT.subarray(700));
  t.equal((await chunk(400, CONTENT.subarray(400))).status, SnapshotStatus.installed);
  t.equal(installed(), 1);
});

t.test('another snapshot of the same entry is fetched from its beginning', async (t) => {
  const { begin, chunk, installed } = receiving();
  const other = CONTENT.toReversed();
  await begin(await digestOf(other));
  t.equal((await chunk(0, other.subarray(0, 400))).nextOffset, 400);
  const digest = await digestOf(CONTENT);
  t.equal((await begin(digest)).nextOffset, 0);
  await chunk(0, CONTENT.subarray(0, 400));
  t.equal((await begin(digest)).nextOffset, 400, 'the same one continues');
  t.equal((await chunk(400, CONTENT.subarray(400))).status, SnapshotStatus.installed);
  t.equal(installed(), 1);
});

t.test('a disk that does not delete a partial snapshot does not prevent a node from closing', async (t) => {
  const { begin, chunk, disk, receiver } = receiving();
  await begin(await digestOf(CONTENT));
  await chunk(0, CONTENT.subarray(0, 400));
  disk.onCall = ({ operation }) => {
    if (operation === 'unlink') throw Object.assign(new Error('read-only file system'), { code: 'EROFS' });
    return undefined;
  };
  await t.resolves(receiver.close());
});
