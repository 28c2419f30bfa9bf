import { posix } from 'node:path';
import { attempt, isDiskFull, isOutOfReach, mayOpenLater, unlessDeleted } from '../disk/disk-error.ts';
import {
  type Disk,
  type DiskSpace,
  lowMark,
  removeForRoom,
  sizeOfFile,
  withFile,
  writeFully,
} from '../disk/disk.ts';
import type { Segment } from '../segments/log-image.ts';
import type { OpenSpare, SegmentWriter } from '../segments/segment-writer.ts';
import type { LogSizes } from '../log-store.ts';

/** No segment takes up more than this fraction of a disk, because a log shrinks only by whole segments. */
const DISK_SHARE = 16;
/** Segments up to this size are read so quickly that their growth does not depend on compaction. */
const QUICK_SEGMENT_BYTES = 8 << 20;
/** A segment that has seen this many compactions is followed by a smaller one. */
const SHRINKING_COMPACTIONS = 6;
/** How far zeros are kept ahead of the log while it is idle, in pieces of `fillBytes`, unless more is configured. */
const FILL_AHEAD = 4;
/** The space prepared ahead is divided into at least this many segments. */
const AHEAD_SEGMENTS = 4;
/** The free space is checked this many times while the log grows by as much as the low mark. */
const CHECKS_PER_MARK = 16;

/**
 * Manages disk space for a log: the size of its next segment, files prepared in advance, and what to release when space
 * is scarce.
 */
export class Preallocation {
  readonly spares: SpareSegments;
  /** Space beyond the low mark that others need. Nothing is prepared in it. */
  neededBytes = 0;
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #sizes: LogSizes;
  readonly #wait: (() => boolean) | undefined;
  readonly #reserve: Reserve;
  /** Result of the last successful check. */
  #space: DiskSpace | null = null;
  #isScarce = false;
  /** How much the log may write before the next check. */
  #bytesUntilCheck = 0;
  /** The segment that was being written at the last compaction, and the number of compactions during that segment. */
  #compactions = { sequence: -Infinity, count: 0 };

  /** `wait` waits a while for space on a full disk and returns false if there is no point in waiting any longer. */
  constructor(
    disk: Disk,
    directory: string,
    sizes: LogSizes,
    wait: (() => boolean) | undefined,
    isJournal = false,
  ) {
    this.#disk = disk;
    this.#directory = directory;
    this.#sizes = sizes;
    this.#wait = wait;
    this.#reserve = new Reserve(disk, directory, sizes.reserveBytes);
    this.spares = new SpareSegments(disk, directory, sizes.spareSegments, isJournal);
  }

  /** Size of the files kept beside the segments. */
  get bytes(): number {
    return this.spares.bytes + this.#reserve.bytes;
  }

  /** Whether there is too little space for any work that can wait. */
  get isScarce(): boolean {
    return this.#isScarce;
  }

  /**
   * Checks the free space. If that fails, returns the last result; null: there is none yet. If there is too little space
   * to prepare anything ahead, what was prepared is released.
   */
  check(): DiskSpace | null {
    // A failed check says nothing about the log's own files: if they have a problem, writing to them will show it.
    const space = attempt(() => this.#disk.space(this.#directory)) ?? this.#space;
    if (space === null) return null;
    this.#space = space;
    const mark = lowMark(space, this.#sizes.lowSpaceBytes);
    this.#bytesUntilCheck = mark / CHECKS_PER_MARK;
    this.#isScarce = space.freeBytes < mark + this.neededBytes;
    if (this.#isScarce) this.spares.giveUp();
    attempt(() => this.#reserve.recount());
    return space;
  }

  /**
   * Counts bytes that were written. Returns the free space if they have made a check due.
   * Checks at intervals are not enough: within one, a fast log can use up all the space below the mark, which the node
   * needs for the commands that would free some.
   */
  checkAfter(writtenBytes: number): DiskSpace | null {
    this.#bytesUntilCheck -= writtenBytes;
    if (this.#bytesUntilCheck > 0 || this.#sizes.spaceIntervalMs === 0) return null;
    return this.check();
  }

  /**
   * Called when the disk is full and something must be written. Releases the reserve first, then the spares; after that
   * it can only wait.
   */
  make(): boolean {
    this.#isScarce = true;
    return this.#reserve.release() || this.spares.giveUp() || (this.#wait?.() ?? false);
  }

  /** Takes one short step to prepare files for what follows `current`. Returns false if everything is ready. */
  prepare(current: Segment, writer: SegmentWriter): boolean {
    if (this.#isScarce) return false;
    try {
      if (this.#reserve.prepare(writer.zeros)) return true;
      const { aheadBytes } = this.#sizes;
      if (writer.fillAhead(current, Math.max(aheadBytes, FILL_AHEAD * writer.zeros.length))) return true;
      const capacityBytes = this.capacityAfter(current);
      const half = current.writeOffset * 2 > current.header.capacityBytes;
      const missingBytes = aheadBytes - (current.fileBytes - current.writeOffset);
      const wantedBytes = Math.max(missingBytes, half ? capacityBytes : 0);
      if (wantedBytes <= 0 || !this.#isEnoughFor(capacityBytes)) return false;
      return this.spares.prepare(wantedBytes, capacityBytes, writer.zeros);
    } catch (error) {
      // Somebody has deleted files. `FileCheck` deals with those that matter.
      if (isOutOfReach(error)) {
        this.spares.giveUp();
        return false;
      }
      // Preparing ahead may fail for lack of space, or to open a file. No caller depends on it, and the log itself
      // may still fit.
      if (!isDiskFull(error) && !mayOpenLater(error)) throw error;
      this.#isScarce = true;
      return false;
    }
  }

  /**
   * Takes back the file of a segment that is no longer part of the log; `current` is the log's last segment. Returns
   * false if there is no space to record the removal; then nothing has changed.
   */
  recycle(dropped: Segment, current: Segment, mayKeep = true): boolean {
    const wantedBytes = this.#isScarce || !mayKeep || dropped.isGone ? 0 : this.capacityAfter(current);
    return this.spares.recycle(dropped.path, dropped.fileBytes, wantedBytes);
  }

  /** Called when a compaction has removed all the segments that it could. */
  compacted({ header: { sequence } }: Segment): void {
    const before = this.#compactions;
    this.#compactions = { sequence, count: before.sequence === sequence ? before.count + 1 : 1 };
  }

  /**
   * Returns the capacity for the next segment: twice that of a full one, as long as the disk has space for many of that
   * size. A start reads whole segments, so they do not grow far beyond the amount of log between two compactions.
   */
  capacityAfter(current: Segment | undefined): number {
    const share = this.#space === null ? Infinity : Math.floor(this.#space.totalBytes / DISK_SHARE);
    const maxSegmentBytes = Math.min(this.#sizes.maxSegmentBytes, share);
    const aheadBytes = Math.min(maxSegmentBytes, Math.floor(this.#sizes.aheadBytes / AHEAD_SEGMENTS));
    const minSegmentBytes = Math.max(this.#sizes.minSegmentBytes, aheadBytes);
    if (current === undefined) return minSegmentBytes;
    return Math.max(minSegmentBytes, Math.min(maxSegmentBytes, this.#wantedAfter(current)));
  }

  #wantedAfter({ header: { capacityBytes, sequence }, writeOffset }: Segment): number {
    const compactions = this.#compactions;
    if (capacityBytes < QUICK_SEGMENT_BYTES || compactions.sequence < sequence - 1)
      return writeOffset * 2 > capacityBytes ? capacityBytes * 2 : capacityBytes;
    const shrinks = compactions.sequence === sequence && compactions.count >= SHRINKING_COMPACTIONS;
    return shrinks ? Math.max(QUICK_SEGMENT_BYTES, Math.floor(capacityBytes / 2)) : capacityBytes;
  }

  /** Whether there is enough space to create a spare: the disk must not count as nearly full because of it. */
  #isEnoughFor(bytes: number): boolean {
    const space = this.#space;
    if (space === null) return true;
    return space.freeBytes >= bytes + this.neededBytes + 2 * lowMark(space, this.#sizes.lowSpaceBytes);
  }
}

const NAME = 'reserve';

/**
 * A file beside the segments that only takes up space. When a write finds no space, this file is removed first, so that
 * there is always enough space to finish the work in progress, and to write votes and configurations while clients are
 * refused.
 */
export class Reserve {
  readonly #disk: Disk;
  readonly #path: string;
  readonly #wantedBytes: number;
  #bytes = 0;

  constructor(disk: Disk, directory: string, wantedBytes: number) {
    this.#disk = disk;
    this.#path = `${directory}/${NAME}`;
    this.#wantedBytes = wantedBytes;
    if (disk.exists(this.#path)) this.#bytes = sizeOfFile(disk, this.#path);
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Notices if the node has released the reserve, for a file outside the log, or if somebody has deleted it. */
  recount(): void {
    if (this.#bytes > 0 && !this.#disk.exists(this.#path)) this.#bytes = 0;
  }

  /** Adds a piece. Returns false if the reserve is complete or there is no space for more. */
  prepare(zeros: Uint8Array): boolean {
    const missing = this.#wantedBytes - this.#bytes;
    if (missing <= 0) return false;
    const fd = this.#disk.open(this.#path, this.#disk.exists(this.#path) ? 'write' : 'create');
    try {
      this.#bytes += writeFully(this.#disk, fd, [zeros.subarray(0, missing)], this.#bytes);
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      return false;
    } finally {
      this.#disk.close(fd);
    }
    return true;
  }

  /** Releases the space. Returns false if the reserve held none, or if it cannot be removed now. */
  release(): boolean {
    if (!this.#disk.exists(this.#path) || !removeForRoom(this.#disk, this.#path)) return false;
    const had = this.#bytes > 0;
    this.#bytes = 0;
    return had;
  }
}

const SUFFIX = '.spare';

interface Spare {
  readonly path: string;
  fileBytes: number;
}

/**
 * Files for future segments: created ahead and filled with zeros, or taken over from segments that were compacted away.
 * Overwriting blocks that a file already has costs a disk half of what appending does, and no journal.
 */
class SpareSegments {
  readonly #disk: Disk;
  readonly #directory: string;
  /** The node's data directory. */
  readonly #dataPath: string;
  readonly #limit: number;
  #spares: Spare[] = [];
  #nextName = 1;

  /** Takes over the spares that an earlier run left. */
  constructor(disk: Disk, directory: string, limit: number, isJournal: boolean) {
    this.#disk = disk;
    this.#directory = directory;
    this.#dataPath = posix.dirname(isJournal ? posix.dirname(directory) : directory);
    this.#limit = limit;
    for (const name of disk.readdir(directory)) {
      if (!name.endsWith(SUFFIX)) continue;
      const path = `${this.#directory}/${name}`;
      const fileBytes = sizeOfFile(this.#disk, path);
      if (this.#spares.length < this.#limit) this.#spares.push({ path, fileBytes });
      else this.#disk.unlink(path);
      this.#nextName = Math.max(this.#nextName, (Number.parseInt(name, 10) || 0) + 1);
    }
  }

  /**
   * Takes a segment file out of the log and keeps it as a spare if one is wanted. This is durable on return:
   * if the file were written to earlier, a crash could make it reappear under its old name with its new
   * content. Returns false if there is no space to record the removal (see `removeForRoom`); then the file
   * stays what it is.
   */
  recycle(path: string, fileBytes: number, wantedBytes: number): boolean {
    if (attempt(() => this.#disk.exists(path)) === false) return true;
    const fits = fileBytes <= wantedBytes && fileBytes >= wantedBytes / 2;
    // A spare that is still being filled gives way to one that is ready.
    const worse = this.#spares.findIndex((spare) => spare.fileBytes < fileBytes);
    if (fits && this.#spares.length >= this.#limit && worse >= 0) {
      removeForRoom(this.#disk, this.#spares[worse]!.path);
      this.#spares.splice(worse, 1);
    }
    if (fits && this.#spares.length < this.#limit) {
      const spare = this.#newPath();
      if (unlessDeleted(() => this.#disk.rename(path, spare))) this.#spares.push({ path: spare, fileBytes });
    } else if (!removeForRoom(this.#disk, path)) {
      return false;
    }
    unlessDeleted(() => this.#disk.syncDirectory(this.#directory));
    return true;
  }

  /** Returns the best spare; a new, empty file if none is ready. */
  openSpare(capacityBytes: number): OpenSpare {
    // The fullest spare comes last and is taken first; zeros that are still missing are written when they are needed.
    this.#spares.sort((a, b) => a.fileBytes - b.fileBytes);
    while (this.#spares.length > 0) {
      const { path, fileBytes } = this.#spares.pop()!;
      try {
        if (fileBytes <= capacityBytes)
          return { path, fd: this.#disk.openDirect(path, 'write', true), fileBytes };
      } catch (error) {
        if (!isOutOfReach(error)) throw error;
      }
      removeForRoom(this.#disk, path);
    }
    // Somebody may have deleted it. If the data directory is gone too, the node must stop.
    if (attempt(() => !this.#disk.exists(this.#directory) && this.#disk.exists(this.#dataPath)) === true)
      this.#disk.mkdir(this.#directory);
    const path = this.#newPath();
    return { path, fd: this.#disk.openDirect(path, 'create', true), fileBytes: 0 };
  }

  /** Adds a chunk of zeros to the spare being filled. Returns false if `wantedBytes` are ready. */
  prepare(wantedBytes: number, capacityBytes: number, zeros: Uint8Array): boolean {
    const spare = this.#spares.find(({ fileBytes }) => fileBytes < capacityBytes);
    if (spare === undefined) {
      if (this.#spares.length >= this.#limit || this.bytes >= wantedBytes) return false;
      const path = this.#newPath();
      this.#disk.close(this.#disk.open(path, 'create'));
      this.#spares.push({ path, fileBytes: 0 });
      return true;
    }
    const piece = zeros.subarray(0, capacityBytes - spare.fileBytes);
    withFile(this.#disk, this.#disk.openDirect(spare.path, 'write'), (fd) => {
      spare.fileBytes += writeFully(this.#disk, fd, [piece], spare.fileBytes);
      this.#disk.datasync(fd);
    });
    return true;
  }

  /** Removes all spares to free space. Returns false if there were none, or if they cannot be removed now. */
  giveUp(): boolean {
    const before = this.bytes;
    this.#spares = this.#spares.filter(({ path }) => !removeForRoom(this.#disk, path));
    return this.bytes < before;
  }

  get bytes(): number {
    return this.#spares.reduce((sum, spare) => sum + spare.fileBytes, 0);
  }

  #newPath(): string {
    return `${this.#directory}/${String(this.#nextName++).padStart(8, '0')}${SUFFIX}`;
  }
}
