import { CordwoodError } from '../../../protocol/errors.ts';
import type { PageFile, PageFiles } from './page-files.ts';

/** Spare space is ample from this multiple of `DiskRoom.markBytes` on. */
export const AMPLE = 2;
/**
 * Copying a file needs more space than its records: for their parity, and for the log that grows meanwhile.
 */
export const MARGIN: number = 9 / 8;

interface RoomPager {
  readonly files: PageFiles | null;
  readonly unsavedBytes: number;
}

/** What a pager knows about the space on its disk. The node keeps it up to date. */
export class DiskRoom {
  /** When `low`, garbage is cleaned early; when `full`, the rest is left to the log and the cleaner. */
  level: 'ample' | 'low' | 'full' = 'ample';
  /** Whether any garbage is worth cleaning. */
  isUrgent = false;
  /** How much the cleaner must leave free, besides the space for the slabs that are only in memory. */
  keptBytes = 0;
  /** The spare space below which growth is refused. */
  markBytes = 0;
  /** The expected size of the next snapshot's own file. */
  tableBytes = 0;
  /** The damaged files whose slabs a snapshot is copying. */
  moving: readonly PageFile[] = [];
  readonly #pager: RoomPager;
  #measured = { freeBytes: Infinity, writtenBytes: 0 };

  constructor(pager: RoomPager) {
    this.#pager = pager;
  }

  /**
   * The space that would be free after a snapshot. Space is reclaimed only after a snapshot, which must first
   * write what is only in memory.
   */
  get spareBytes(): number {
    let bytes = this.freeBytes - this.#pager.unsavedBytes - this.tableBytes;
    for (const { liveBytes } of this.moving) bytes -= liveBytes;
    return bytes;
  }

  /** The spare space without which the cleaner may find no file that it can copy. */
  get cleaningBytes(): number {
    return MARGIN * this.#pager.files!.maxFileBytes;
  }

  /** Like the `level`, but as of now. */
  get isAmple(): boolean {
    return this.spareBytes >= AMPLE * this.markBytes;
  }

  /**
   * The last measurement, less what has been appended since. Even deletions can fill a small disk between two
   * measurements.
   */
  get freeBytes(): number {
    const { files } = this.#pager;
    const { freeBytes, writtenBytes } = this.#measured;
    return files === null
      ? freeBytes
      : freeBytes - (files.writtenBytes - writtenBytes) - files.unwrittenBytes;
  }

  set freeBytes(freeBytes: number) {
    this.#measured = { freeBytes, writtenBytes: this.#pager.files?.writtenBytes ?? 0 };
  }
}

export function noRoomToLoad(): CordwoodError {
  const message =
    'The data does not fit into memory, and the disk has no space for the rest. Free up space on the disk or ' +
    'give the node more memory, then start it again.';
  return new CordwoodError('DISK_FULL', message);
}
