import { posix } from 'node:path';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { Index } from '../../core/types.ts';
import { LOG_DIRECTORY, SNAPSHOT_DIRECTORY } from '../directory-layout.ts';
import { attempt, diskErrorCode, isOutOfReach } from '../disk/disk-error.ts';
import { type Disk, readAt, sizeOfFile, withFile } from '../disk/disk.ts';
import type { CheckedFiles, LogDamage, NeededFiles } from '../log-store.ts';
import { pageFilePath } from '../pages/page-directory.ts';
import { ageMarkPath, describeForeignPages, readAgeMark, writeAgeMark } from '../recovery/age-mark.ts';
import { PARITY_SUFFIX } from '../parity/parity-file.ts';
import type { Segment } from '../segments/log-image.ts';
import {
  BLOCK_HEADER_BYTES,
  encodeSegmentHeader,
  readBlockHeader,
  SEGMENT_HEADER_BYTES,
} from '../segments/segment-format.ts';
import { SnapshotFileReader } from '../snapshots/snapshot-file.ts';
import { snapshotName } from '../snapshots/snapshot-format.ts';
import type { LogEngine } from './log-engine.ts';

const CHANGED = 'the file has been cut short, replaced or damaged';
/** How much of what was written since the last check is read back. Appends wait for it. */
const FOLLOWED_BYTES = 256 << 10;

type BlockPlace = Pick<Segment, 'lastBlock' | 'lastBlockOffset'>;

/**
 * Checks that the next start would find the files of an open log. Writes to a file that was deleted or
 * replaced still succeed, so only a lookup by name shows the loss. It reads little of each file; the scrubber
 * verifies the rest.
 */
export class FileCheck {
  readonly #disk: Disk;
  readonly #engine: LogEngine;
  readonly #path: string;
  readonly #owner: number;
  readonly #isJournal: boolean;
  /** The last block of each segment at the previous check. If an older copy overwrites the file, later blocks still arrive in it. */
  readonly #seen = new WeakMap<Segment, BlockPlace>();

  /** `disk` must not wait for descriptors, because appends wait for the check. */
  constructor(disk: Disk, engine: LogEngine, path: string, owner: number, isJournal = false) {
    this.#isJournal = isJournal;
    this.#disk = disk;
    this.#engine = engine;
    this.#path = path;
    this.#owner = owner;
    for (const segment of engine.image.segments) this.#see(segment);
  }

  /** See `LogStore.checkFiles`. Throws if the log cannot continue. */
  run({ committedIndex, pages, snapshot }: NeededFiles): CheckedFiles {
    const [disk, engine, path] = [this.#disk, this.#engine, this.#path];
    // A data directory that has just been moved must not be made again: the node stops when it notices.
    const isMoved = attempt(() => disk.exists(this.#isJournal ? posix.dirname(path) : path)) === false;
    // With a damaged log, the node is in quarantine, and an operator may be putting files back.
    if (isMoved || engine.damage !== null) return { gone: [], rewritten: [], lacksParity: false };
    this.#markAge(committedIndex);
    for (const directory of [path, `${path}/${LOG_DIRECTORY}`, `${path}/${SNAPSHOT_DIRECTORY}`])
      attempt(() => disk.exists(directory) || disk.mkdir(directory));
    const gone: LogDamage[] = [];
    const rewritten: string[] = [];
    const { votes } = engine;
    for (const damage of votes === null ? [] : probe(votes.path, () => votes.isInPlace(disk))) {
      if (attempt(() => votes!.rewrite(engine.image, engine.lastBlock)) === null) gone.push(damage);
      else rewritten.push(damage.file);
    }
    if (!this.#isJournal) this.#noteCommitted(committedIndex);
    for (const segment of [...engine.image.segments])
      for (const damage of probe(segment.path, () => this.#isInPlace(segment) && !segment.isGone)) {
        segment.isGone = true;
        gone.push(engine.leave(damage));
      }
    if (snapshot === null) return { gone, rewritten, lacksParity: false };
    const file = `${path}/${SNAPSHOT_DIRECTORY}/${snapshotName(snapshot.index, snapshot.term)}`;
    gone.push(...probe(file, () => this.#hasDigest(file, snapshot.digest)));
    const lacksParity = gone.length === 0 && attempt(() => disk.exists(file + PARITY_SUFFIX)) === false;
    for (const { number, bytes } of pages) {
      const page = pageFilePath(path, number);
      gone.push(...probe(page, () => sizeOfFile(disk, page) >= bytes));
    }
    return { gone, rewritten, lacksParity };
  }

  #isInPlace(segment: Segment): boolean {
    const disk = this.#disk;
    return withFile(disk, disk.open(segment.path, 'read'), (fd) => {
      const has = ({ lastBlock, lastBlockOffset }: BlockPlace): boolean =>
        readBlockHeader(readAt(disk, fd, lastBlockOffset, BLOCK_HEADER_BYTES), 0).sequence === lastBlock;
      const isInPlace =
        disk.size(fd) >= segment.writeOffset &&
        Buffer.compare(readAt(disk, fd, 0, SEGMENT_HEADER_BYTES), encodeSegmentHeader(segment.header)) ===
          0 &&
        has(segment) &&
        this.#hasNewBlocks(segment, fd);
      this.#see(segment);
      return isInPlace;
    });
  }

  /** Follows the blocks from the one that was seen last. A copy that was made after that has it, but lacks some of the next. */
  #hasNewBlocks(segment: Segment, fd: number): boolean {
    const first = { lastBlock: segment.header.firstBlock, lastBlockOffset: SEGMENT_HEADER_BYTES };
    const from = this.#seen.get(segment) ?? first;
    const length = Math.min(segment.lastBlockOffset - from.lastBlockOffset, FOLLOWED_BYTES);
    const bytes = readAt(this.#disk, fd, from.lastBlockOffset, length);
    for (let at = 0, sequence = from.lastBlock; at + BLOCK_HEADER_BYTES <= length; sequence++) {
      const header = readBlockHeader(bytes, at);
      if (header.sequence !== sequence) return false;
      at += BLOCK_HEADER_BYTES + header.bytes;
    }
    return true;
  }

  #see(segment: Segment): void {
    this.#seen.set(segment, { lastBlock: segment.lastBlock, lastBlockOffset: segment.lastBlockOffset });
  }

  #hasDigest(file: string, digest: string): boolean {
    const reader = new SnapshotFileReader(this.#disk, file);
    reader.close();
    return reader.owner === this.#owner && reader.snapshot.digest === digest;
  }

  /**
   * Records a committed entry for `refusalOfLeader`. After a start the commit index is lower, and must not
   * replace a record that still matches the log.
   */
  #noteCommitted(index: Index): void {
    const { image, votes } = this.#engine;
    if (votes === null || index <= image.prevIndex || index > image.lastIndex) return;
    const noted = votes.committed;
    if (noted === null || index > noted.index || image.termAt(noted.index) !== noted.term)
      attempt(() => votes.noteCommitted({ index, term: image.termAt(index) }));
  }

  #markAge(committedIndex: Index): void {
    const [disk, path, owner] = [this.#disk, this.#path, this.#owner];
    const file = ageMarkPath(path, this.#isJournal);
    if (attempt(() => disk.exists(posix.dirname(file))) !== true) return;
    const found = attempt(() => readAgeMark(disk, file));
    // This node would overwrite and delete the other one's files.
    if (found !== null && found.owner !== owner && !this.#isJournal)
      throw new CordwoodError('LOG_FAILED', describeForeignPages(path));
    const { hardState, image } = this.#engine;
    // After a start, the node does not know yet what was committed. After a quarantine, its log may be shorter than it was.
    const index = Math.min(image.lastIndex, Math.max(committedIndex, found?.index ?? 0));
    if (found?.term !== hardState.term || found.index !== index)
      attempt(() => writeAgeMark(disk, file, { owner, term: hardState.term, index }));
  }
}

/** Returns what is wrong with a file. A transient error proves nothing, and is left to the scrubber. */
function probe(file: string, isInPlace: () => boolean): LogDamage[] {
  try {
    return isInPlace() ? [] : [{ file, offset: 0, reason: CHANGED }];
  } catch (error) {
    const code = diskErrorCode(error);
    if (code === 'SNAPSHOT_DAMAGED') return [{ file, offset: 0, reason: CHANGED }];
    const reason = code === 'ENOENT' ? 'the file is missing' : `the file cannot be opened (${code})`;
    return isOutOfReach(error) ? [{ file, offset: 0, reason }] : [];
  }
}
