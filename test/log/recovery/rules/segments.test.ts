// @shares-process
/** Each rule by which recovery accepts or rejects segments. The files are encoded here, with valid checksums. */
import t from '../../../support/tap.ts';
import { writeU32 } from '../../../../protocol/byte-writer.ts';
import { encodeConfig } from '../../../../protocol/peer/config-codec.ts';
import { EntryKind, type SnapshotMeta } from '../../../../lib/core/types.ts';
import { withFile } from '../../../../lib/log/disk/disk.ts';
import { MemoryDisk } from '../../../../lib/log/disk/memory-disk.ts';
import {
  findLog,
  followsOn,
  type RecoveredLog,
  recoverFromSnapshot,
  recoverLog,
  recoverTail,
} from '../../../../lib/log/recovery/log-recovery.ts';
import { LogImage } from '../../../../lib/log/segments/log-image.ts';
import { encodeHardState, encodeRecord, HARD_STATE_KIND } from '../../../../lib/log/segments/log-record.ts';
import {
  BLOCK_HEADER_BYTES,
  BLOCK_MAGIC,
  BlockChecksum,
  encodeSegmentHeader,
  END_MAGIC,
  type SegmentHeader,
  segmentName,
  writeBlockHeader,
} from '../../../../lib/log/segments/segment-format.ts';
import { config } from '../../support/log-model.ts';

const OWNER = 7;
const NONCE = new Uint8Array(8);

/** The log's last index after the block, and its records. */
type BlockPlan = [lastIndex: number, ...records: Uint8Array[]] | 'damaged' | 'end';
type SegmentPlan = (Partial<SegmentHeader> & { blocks?: BlockPlan[] }) | 'damaged' | 'missing';

const entry = (index: number, term = 1, kind: number = EntryKind.batch): Uint8Array =>
  encodeRecord(kind, term, index, 0, new Uint8Array(8));
const configAt = (index: number): Uint8Array =>
  encodeRecord(EntryKind.config, 1, index, 0, encodeConfig(config));
const vote = (term: number): Uint8Array => encodeHardState({ term, vote: 1 });
const snapshotAt = (index: number, term = 1): SnapshotMeta => ({ index, term, config, configIndex: 0 });
const pathOf = (sequence: number): string => `log/${segmentName(sequence)}`;

function encodeBlock(plan: BlockPlan, sequence: number): Uint8Array {
  const [lastIndex, ...records] = typeof plan === 'string' ? [0] : plan;
  const bytes = Buffer.concat([new Uint8Array(BLOCK_HEADER_BYTES), ...records]);
  const magic = plan === 'end' ? END_MAGIC : BLOCK_MAGIC;
  writeBlockHeader(bytes, {
    magic,
    bytes: bytes.length - BLOCK_HEADER_BYTES,
    count: records.length,
    sequence,
    lastIndex,
  });
  const checksum = new BlockChecksum();
  for (const record of records) checksum.record(record, 0);
  if (plan !== 'damaged') writeU32(bytes, 4, checksum.digest(NONCE, bytes, 0));
  return bytes;
}

/** By default, segment n consists of block n, which contains entry n of term 1. */
function diskWith(...plans: SegmentPlan[]): MemoryDisk {
  const disk = new MemoryDisk();
  disk.mkdir('log');
  for (const [i, plan] of plans.entries()) {
    if (plan === 'missing') continue;
    const n = i + 1;
    const { blocks = [[n, entry(n)]], ...given } = plan === 'damaged' ? {} : plan;
    const header = {
      nonce: NONCE,
      sequence: n,
      firstBlock: n,
      prevIndex: i,
      prevTerm: Math.min(i, 1),
      reset: false,
      capacityBytes: 4096,
      owner: OWNER,
      ...given,
    };
    const parts = [
      encodeSegmentHeader(header),
      ...blocks.map((block, k) => encodeBlock(block, header.firstBlock + k)),
    ];
    withFile(disk, disk.open(pathOf(n), 'create'), (fd) => disk.write(fd, parts, 0));
    if (plan === 'damaged') disk.corrupt(pathOf(n), 0, 0xff);
  }
  return disk;
}

const recover = (...plans: SegmentPlan[]): RecoveredLog => findLog(diskWith(...plans), 'log', OWNER);
const segmentOf = (...blocks: BlockPlan[]): SegmentPlan => ({ blocks });

t.test('each inconsistency is reported with its own reason', async (t) => {
  const first: BlockPlan = [1, entry(1)];
  const cases: [reason: string, ...SegmentPlan[]][] = [
    ['no log segment was found'],
    ['not a segment', {}, 'damaged', {}],
    ['not a segment', segmentOf(first, 'end'), 'damaged'],
    ['the name of the segment does not match its header', {}, { sequence: 5, reset: true }],
    ['the segment belongs to another node', {}, { owner: 8, reset: true }],
    ['the segment before it is missing', {}, 'missing', {}],
    ['the segment after it is missing', segmentOf(first, 'end')],
    ['block 2 is damaged', {}, { firstBlock: 3 }],
    ['entries 2 to 3 before it are missing', {}, { prevIndex: 3 }],
    ['entry 1 before it has another term', {}, { prevTerm: 2 }],
    ['the first block of the segment is damaged', segmentOf('damaged')],
    ['block 2 is damaged, a later one at 176 is whole', segmentOf(first, 'damaged', [2, entry(2)])],
    ['a hard state record is malformed', segmentOf([0, entry(1, 1, HARD_STATE_KIND)])],
    ['the term goes back to 1', segmentOf([0, vote(2), vote(1)])],
    [
      'records of kind 99 are not known here (if a newer version of Cordwood wrote the file, use that version)',
      segmentOf([1, entry(1, 1, 99)]),
    ],
    ['entry 3 follows entry 1', segmentOf([3, entry(1), entry(3)])],
    ['the log should end at 2 here, not at 1', segmentOf([2, entry(1)])],
    ['the log ends at 1, before it begins', { prevIndex: 5 }],
  ];
  for (const [reason, ...plans] of cases) t.equal(recover(...plans).damage?.reason, reason, reason);
  t.equal(findLog(new MemoryDisk(), 'log', OWNER).damage?.reason, 'no log segment was found');
  t.equal(recoverLog(diskWith(), 'log', OWNER), null);
});

t.test('what a crash, a reset or a new leader leaves is not damage', async (t) => {
  t.match(recover(segmentOf([1, entry(1)], 'damaged')), {
    damage: null,
    isTorn: true,
    image: { lastIndex: 1 },
  });
  t.match(recover('damaged', { reset: true }, {}), {
    damage: null,
    obsolete: [pathOf(1)],
    image: { lastIndex: 3 },
  });
  const overwritten = recover(
    { prevIndex: 2, prevTerm: 1, blocks: [[3, entry(3)]] },
    segmentOf([3, entry(2, 2), entry(3, 2)]),
  );
  t.match(overwritten, { damage: null, image: { prevTerm: 2, lastIndex: 3 } });
  t.equal(recover(segmentOf([1, entry(1)], [1, vote(9)]), {}).hardState.term, 0, 'a block that was cut off');
});

t.test('a configuration counts until its entry is overwritten', async (t) => {
  const { configs, damage } = recover(
    segmentOf([2, configAt(1), configAt(2)]),
    segmentOf([2, entry(2, 2, EntryKind.noop)]),
  );
  t.strictSame([damage, configs.map(({ index }) => index)], [null, [1]]);
});

t.test("after damage, no entry is used, but this node's highest term is", async (t) => {
  const votes: BlockPlan = [2, vote(5), vote(4), entry(1, 8, HARD_STATE_KIND), entry(0, 9), entry(2)];
  const expected = { hardState: { term: 5 }, image: { lastIndex: 1 } };
  t.match(recover(segmentOf([1, entry(1)], 'damaged', votes)), expected);
  t.match(
    recover({}, 'damaged', segmentOf(votes), 'damaged', { owner: 8, blocks: [[0, vote(6)]] }),
    expected,
  );
  t.match(
    recover({}, { prevTerm: 2 }, { firstBlock: 2, prevIndex: 1, blocks: [[2, vote(5), entry(2)]] }),
    expected,
  );
});

t.test('a log continues a snapshot only if it contains its last entry', async (t) => {
  const { image } = recover('missing', 'missing', {});
  t.strictSame(
    [1, 2, 3, 4].map((index) => followsOn(image, snapshotAt(index))),
    [false, true, true, false],
  );
  t.notOk(followsOn(image, snapshotAt(3, 2)));
  t.notOk(followsOn(image, snapshotAt(4, 0)));
  t.notOk(followsOn(image, null));
  t.ok(followsOn(recover({}).image, null));
  t.notOk(followsOn(new LogImage(), null));
});

t.test('damaged segments are skipped only if a snapshot covers them', async (t) => {
  const after = (snapshot: SnapshotMeta | null, disk: MemoryDisk): RecoveredLog | null =>
    recoverFromSnapshot(disk, 'log', OWNER, snapshot, findLog(disk, 'log', OWNER));
  const disk = diskWith({}, 'damaged', {}, {});
  t.match(after(snapshotAt(2), disk), {
    damage: null,
    covered: { file: pathOf(2) },
    obsolete: [pathOf(1), pathOf(2)],
    image: { lastIndex: 4 },
  });
  t.equal(after(null, disk), null);
  t.equal(after(snapshotAt(2, 2), disk), null, 'another history');
  t.equal(after(snapshotAt(2), new MemoryDisk()), null);
  t.equal(after(snapshotAt(2), diskWith('damaged')), null);
  t.equal(after(snapshotAt(1), diskWith({}, {})), null, 'no damage');
  t.equal(
    after(snapshotAt(2), diskWith(segmentOf([1, vote(3), entry(1)]), 'damaged', {})),
    null,
    'a term would be lost',
  );
  for (const foreign of [{ owner: 8 }, { sequence: 9 }])
    t.match(after(snapshotAt(2), diskWith('damaged', {}, foreign)), {
      damage: { file: pathOf(3) },
      covered: null,
    });
});

t.test('the tail begins one segment before the end of the snapshot', async (t) => {
  const disk = diskWith({}, {}, {});
  t.match(recoverTail(disk, 'log', OWNER, snapshotAt(2), 1), {
    obsolete: [pathOf(1)],
    image: { prevIndex: 1 },
  });
  t.equal(recoverTail(disk, 'log', OWNER, snapshotAt(1), 1), null, 'nothing to skip');
  const longer = diskWith({}, {}, {}, {});
  const { capacityBytes } = recoverTail(longer, 'log', OWNER, snapshotAt(3), 1)!.image.current.header;
  const skipped = (keepBytes: number): unknown =>
    recoverTail(longer, 'log', OWNER, snapshotAt(3), keepBytes)?.obsolete;
  t.strictSame(skipped(capacityBytes), [pathOf(1), pathOf(2)]);
  t.strictSame(skipped(capacityBytes + 1), [pathOf(1)], 'or earlier, if the segments are small');
  t.equal(skipped(Infinity), undefined);
  t.equal(recoverTail(disk, 'log', OWNER, snapshotAt(2, 2), 1), null, 'another history');
  t.equal(recoverTail(diskWith(), 'log', OWNER, snapshotAt(2), 1), null);
});
