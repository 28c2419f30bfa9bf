import { isOutOfReach, unlessDeleted } from '../disk/disk-error.ts';
import { type Disk, untilRoom, withFile, writeFully } from '../disk/disk.ts';
import type { Segment } from './log-image.ts';
import { encodeSegmentHeader } from './segment-format.ts';

/** A block counts as small if this many of them fit into one piece of zeros. */
export const SMALL_SHARE = 32;

/**
 * How often a segment is written again if its file is deleted meanwhile. There is a limit because the whole
 * directory may be gone.
 */
const START_RETRIES = 8;

/** A file for the next segment, opened for writing. */
export interface OpenSpare {
  readonly path: string;
  readonly fd: number;
  readonly fileBytes: number;
}

/** The writing end of the log: writes to the current segment's file and creates the next one. */
export class SegmentWriter {
  /** A piece of zeros, in the size with which files are filled. */
  readonly zeros: Uint8Array;
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #makeRoom: () => boolean;
  /** The current segment's descriptor, once it has been written to. */
  #fd = -1;
  #dirty = false;

  /** `makeRoom` is called when the disk is full; it returns whether to try again. */
  constructor(disk: Disk, directory: string, fillBytes: number, makeRoom: () => boolean) {
    this.#makeRoom = makeRoom;
    this.#disk = disk;
    this.#directory = directory;
    this.zeros = new Uint8Array(fillBytes);
  }

  /** Writes a block after the last one of the current segment. It is durable after `datasync`. */
  put(segment: Segment, parts: readonly Uint8Array[], blockBytes: number): void {
    const end = segment.writeOffset + blockBytes;
    const fd = this.#open(segment);
    this.#write(segment, fd, this.#withZeros(parts, segment, end), parts, segment.writeOffset);
    segment.lastBlockOffset = segment.writeOffset;
    segment.writeOffset = end;
    this.#dirty = true;
  }

  /** Whether the current segment can be written to. Its file may have been deleted before the first write since the start. */
  canOpen(segment: Segment): boolean {
    try {
      this.#open(segment);
      return true;
    } catch (error) {
      if (!isOutOfReach(error)) throw error;
      return false;
    }
  }

  /** Whether something was written and not synced yet. */
  get dirty(): boolean {
    return this.#dirty;
  }

  datasync(): void {
    if (!this.#dirty) return;
    this.#disk.datasync(this.#fd);
    this.#dirty = false;
  }

  /**
   * Creates the file of a new segment from a spare: it writes header and first block, makes them durable, and only then
   * gives the file its name. So every segment that can be found has a whole first block. The new segment is the current
   * one from then on.
   */
  start(
    segment: Segment,
    parts: readonly Uint8Array[],
    blockBytes: number,
    takeSpare: () => OpenSpare,
  ): void {
    const end = segment.writeOffset + blockBytes;
    const header = encodeSegmentHeader(segment.header);
    const create = (): void => {
      const file = untilRoom(takeSpare, this.#makeRoom);
      this.close();
      this.#fd = file.fd;
      segment.fileBytes = file.fileBytes;
      const wanted = [header, ...this.#withZeros(parts, segment, end)];
      this.#write(segment, file.fd, wanted, [header, ...parts], 0);
      this.#disk.datasync(file.fd);
      this.#disk.rename(file.path, segment.path);
      this.#disk.syncDirectory(this.#directory);
    };
    // A deletion that hits this file has probably hit the others too, and a node that stopped now could not save its data again.
    let isCreated = false;
    for (let i = 0; i < START_RETRIES && !isCreated; i++) isCreated = unlessDeleted(create);
    if (!isCreated) create();
    segment.writeOffset = end;
  }

  /**
   * Marks the end of a segment that has a successor, so that recovery notices if the successor is missing. The mark is
   * not synced: losing it in a crash does no harm.
   */
  markEnd(segment: Segment, mark: readonly Uint8Array[]): void {
    try {
      const fd = this.#disk.open(segment.path, 'write');
      withFile(this.#disk, fd, () => this.#write(segment, fd, mark, mark, segment.writeOffset));
    } catch (error) {
      // The node may have the only copy of that segment's entries in its memory, so it must not stop.
      if (!isOutOfReach(error)) throw error;
    }
  }

  /** Adds one piece of zeros to the current segment. Returns false if there are enough for `aheadBytes` of log. */
  fillAhead(segment: Segment, aheadBytes: number): boolean {
    const capacity = segment.header.capacityBytes;
    if (segment.fileBytes >= Math.min(capacity, segment.writeOffset + aheadBytes)) return false;
    const fd = this.#open(segment);
    const piece = this.zeros.subarray(0, Math.min(this.zeros.length, capacity - segment.fileBytes));
    segment.fileBytes += writeFully(this.#disk, fd, [piece], segment.fileBytes);
    this.#disk.datasync(fd);
    return true;
  }

  close(): void {
    if (this.#fd >= 0) this.#disk.close(this.#fd);
    this.#fd = -1;
  }

  /**
   * Writes `wanted`, or on a full disk only the part of it that is `needed`, and retries until there is space. A write
   * that was cut short starts again in the same place, which is safe because it has not been reported to anyone.
   */
  #write(
    segment: Segment,
    fd: number,
    wanted: readonly Uint8Array[],
    needed: readonly Uint8Array[],
    position: number,
  ): void {
    let parts = wanted;
    const written = untilRoom(
      () => writeFully(this.#disk, fd, parts, position),
      () => {
        const isLess = parts !== needed;
        parts = needed;
        return isLess || this.#makeRoom();
      },
    );
    segment.fileBytes = Math.max(segment.fileBytes, position + written);
  }

  #open(segment: Segment): number {
    if (this.#fd < 0) this.#fd = this.#disk.openDirect(segment.path, 'write', true);
    return this.#fd;
  }

  /**
   * A small block that makes the file longer is written together with zeros up to the next multiple of `fillBytes`, so
   * that the metadata update for the longer file serves many blocks. For large blocks that update costs less than
   * writing twice the bytes.
   */
  #withZeros(parts: readonly Uint8Array[], segment: Segment, end: number): readonly Uint8Array[] {
    if (end <= segment.fileBytes) return parts;
    const fill = this.zeros.length;
    if ((end - segment.writeOffset) * SMALL_SHARE > fill) return parts;
    const target = Math.min(segment.header.capacityBytes, (Math.floor(end / fill) + 1) * fill);
    return target === end ? parts : [...parts, this.zeros.subarray(0, target - end)];
  }
}
