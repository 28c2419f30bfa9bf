// @shares-process
import t from '../../support/tap.ts';
import { MemoryDisk } from '../../../lib/log/disk/memory-disk.ts';
import { SegmentReader } from '../../../lib/log/segments/segment-reader.ts';
import { BLOCK_HEADER_BYTES, SEGMENT_HEADER_BYTES } from '../../../lib/log/segments/segment-format.ts';
import { entry, open, type ModelEntry, tinySizes, writeOf } from '../support/log-model.ts';

const ENTRIES = [1, 2, 3].map((index) => entry(index, 1, index, 40));

/** A new log begins with its hard state and an empty block. */
const BLOCKS_BEFORE_ENTRIES = 2;

/** A segment with three blocks of one entry each, and where each block starts. */
function threeBlocks(): { disk: MemoryDisk; path: string; offsets: number[] } {
  const disk = new MemoryDisk();
  const { engine } = open(disk, 1, { ...tinySizes, minSegmentBytes: 4096, maxSegmentBytes: 4096 });
  for (const each of ENTRIES) {
    engine.write([writeOf(each.index, [each])]);
    engine.sync();
  }
  const path = disk.files().find((name) => name.endsWith('.log'))!;
  const [reader, first] = readerOf(disk, path);
  const offsets = ENTRIES.map((_, i) => reader.next(first + i)!.offset);
  reader.close();
  return { disk, path, offsets };
}

/** A reader in front of the first entry, and the number of that entry's block. */
function readerOf(disk: MemoryDisk, path: string, windowBytes?: number): [SegmentReader, first: number] {
  const reader = new SegmentReader(disk, path, windowBytes);
  const header = reader.readHeader();
  if (typeof header === 'string') throw new Error(header);
  const first = header.firstBlock + BLOCKS_BEFORE_ENTRIES;
  for (let sequence = header.firstBlock; sequence < first; sequence++) reader.next(sequence);
  return [reader, first];
}

const holds = (bytes: Uint8Array, { bytes: wanted }: ModelEntry): boolean =>
  Buffer.from(bytes).includes(Buffer.from(wanted));

t.test('blocks are returned in the order of writing, whatever the read size', async (t) => {
  const { disk, path } = threeBlocks();
  for (const windowBytes of [SEGMENT_HEADER_BYTES, 100, 1 << 20]) {
    const [reader, first] = readerOf(disk, path, windowBytes);
    for (const [i, each] of ENTRIES.entries()) {
      const block = reader.next(first + i)!;
      t.ok(
        holds(block.bytes.subarray(block.start, block.end), each),
        `entry ${each.index}, ${windowBytes} bytes`,
      );
    }
    t.equal(reader.next(first + ENTRIES.length), null, 'zeros are no block');
    reader.close();
  }
});

t.test('a block with an unexpected number is not returned', async (t) => {
  const { disk, path } = threeBlocks();
  const [reader, first] = readerOf(disk, path);
  t.equal(reader.next(first + 1), null);
  t.equal(reader.next(first)?.header.sequence, first, 'the reader has not moved');
  reader.close();
});

t.test('a damaged block is not returned, and the intact one after it is found', async (t) => {
  const { disk, path, offsets } = threeBlocks();
  disk.corrupt(path, offsets[1]! + BLOCK_HEADER_BYTES + 40, 1);
  const [reader, first] = readerOf(disk, path);
  t.ok(reader.next(first));
  t.equal(reader.next(first + 1), null);
  t.equal(reader.findLater(first + 1), offsets[2]);
  reader.close();
});

t.test('no later block is found after the last one', async (t) => {
  const { disk, path } = threeBlocks();
  const [reader, first] = readerOf(disk, path);
  for (let i = 0; i < ENTRIES.length; i++) reader.next(first + i);
  t.equal(reader.findLater(first + ENTRIES.length), -1);
  reader.close();
});

t.test('a damaged segment header is refused with the reason', async (t) => {
  const { disk, path } = threeBlocks();
  disk.corrupt(path, 20, 1);
  const reader = new SegmentReader(disk, path);
  t.equal(reader.readHeader(), 'checksum of the segment header');
  reader.close();
});
