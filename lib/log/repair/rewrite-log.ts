import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { EntryId, HardState } from '../../core/types.ts';
import { attempt } from '../disk/disk-error.ts';
import { type Disk, withFile, writeFully } from '../disk/disk.ts';
import { BlockBuilder } from '../segments/block-builder.ts';
import { verifyRecord } from '../segments/log-record.ts';
import {
  BLOCK_HEADER_BYTES,
  encodeSegmentHeader,
  SEGMENT_HEADER_BYTES,
  segmentName,
} from '../segments/segment-format.ts';
import { segmentsIn } from '../segments/segment-reader.ts';
import { bytesOfCopy, type EntryCopy } from './entry-copies.ts';

const UNFINISHED_FILE = 'repair.tmp';
/** Blocks are small, because damage to one header casts doubt on all entries of its block. */
const BLOCK_BYTES = 2 << 10;
const WRITE_BYTES = 256 << 10;
/** Positions in a segment have 32 bits. */
const MAX_BYTES = 2 ** 31;

export interface NewLog {
  readonly owner: number;
  readonly nonce: Uint8Array;
  readonly firstBlock: number;
  readonly hardState: HardState;
  readonly prev: EntryId;
  readonly entries: readonly EntryCopy[];
}

/**
 * Replaces the log in `directory` with one segment that resets it. The old files therefore stay valid until a
 * single rename, and every version can read the result. If this throws, either log may be the valid one.
 *
 * @throws CordwoodError `LOG_DAMAGED` if the log is too long, or a copy no longer verifies; the disk's errors
 */
export function rewriteLog(disk: Disk, directory: string, log: NewLog): void {
  const path = `${directory}/${UNFINISHED_FILE}`;
  // See `LogTail.skipTo`.
  const sequence = Math.max(log.firstBlock, (segmentsIn(disk, directory).at(-1)?.sequence ?? 0) + 1);
  removeUnfinishedLog(disk, directory);
  try {
    withFile(disk, disk.open(path, 'create'), (fd) => {
      const end = writeBlocks(disk, fd, log);
      const { owner, nonce, firstBlock, prev } = log;
      const header = {
        owner,
        nonce,
        firstBlock,
        sequence,
        prevIndex: prev.index,
        prevTerm: prev.term,
        reset: true,
      };
      writeFully(
        disk,
        fd,
        [encodeSegmentHeader({ ...header, capacityBytes: end + 2 * BLOCK_HEADER_BYTES })],
        0,
      );
      disk.datasync(fd);
    });
  } catch (error) {
    attempt(() => disk.unlink(path));
    throw error;
  }
  disk.rename(path, `${directory}/${segmentName(sequence)}`);
  disk.syncDirectory(directory);
}

/** Removes what a crash has left of `rewriteLog`. */
export function removeUnfinishedLog(disk: Disk, directory: string): void {
  if (disk.exists(`${directory}/${UNFINISHED_FILE}`)) disk.unlink(`${directory}/${UNFINISHED_FILE}`);
}

/**
 * Returns where the blocks end. The last block marks a clean stop, so that no block with entries can be
 * mistaken for a torn write.
 */
function writeBlocks(
  disk: Disk,
  fd: number,
  { nonce, firstBlock, hardState, prev, entries }: NewLog,
): number {
  const builder = new BlockBuilder();
  let [position, sequence] = [SEGMENT_HEADER_BYTES, firstBlock];
  const blocks = new ByteWriter(2 * WRITE_BYTES);
  const seal = (lastIndex: number): void => {
    for (const part of builder.seal(nonce, sequence++, lastIndex)) blocks.bytes(part, 0, part.length);
    builder.clear();
  };
  const flush = (): void => {
    position += writeFully(disk, fd, [blocks.buffer.subarray(0, blocks.position)], position);
    blocks.clear();
    if (position > MAX_BYTES)
      throw new CordwoodError('LOG_DAMAGED', 'the log after the snapshot exceeds 2 GiB');
  };
  builder.addHardState(hardState);
  seal(prev.index);
  for (const entry of entries) {
    const record = Buffer.from(bytesOfCopy(entry));
    if (verifyRecord(record, 0, record.length) !== entry.size)
      throw new CordwoodError('LOG_DAMAGED', `entry ${entry.index} no longer matches its checksum`);
    builder.addRecords({ records: [record] }, () => undefined);
    if (builder.bytes >= BLOCK_BYTES || entry === entries.at(-1)) seal(entry.index);
    if (blocks.position >= WRITE_BYTES) flush();
  }
  seal((entries.at(-1) ?? prev).index);
  flush();
  return position;
}
