import type { DiskRoom } from './disk-room.ts';
import { FileScan, type RecordVisitor } from './file-scan.ts';
import type { PageFile, PageFiles } from './page-files.ts';
import type { Slab } from './slab-sizes.ts';

/**
 * The cleaner starts when garbage exceeds this share of the data. The second share applies on a nearly full
 * disk.
 */
const GARBAGE_SHARE = 1 / 2;
const GARBAGE_SHARE_WHEN_LOW = 1 / 10;
/** Even in an emergency, garbage below this share of a file is not worth copying the rest of the file. */
const LEAST_SHARE = 1 / 128;
/**
 * Files grow with the data, so this many small files are normal. Beyond that they are merged: each start adds
 * a file, and the slots would run out.
 */
const SMALL_FILES = 64;
/** A block that cannot be read so many times in a row has a bad sector. A node tries once in an election timeout. */
const MAX_FAILED_READS = 10;

export interface RecordOwner {
  /** Gives up a slab's record, whose content is `bytes`. */
  leaveFile(slab: Slab, bytes: Uint8Array): void;
}

/** What the cleaner knows about the disk and the cache. */
export interface CleanerDeps {
  readonly room: DiskRoom;
  readonly unsavedBytes: number;
}

/** Empties the files that hold most garbage. It changes only the pools' tables, and knows nothing of trees or stacks. */
export class Cleaner {
  readonly #files: PageFiles;
  readonly #visitor: RecordVisitor<readonly RecordOwner[]>;
  #scan: FileScan | null = null;
  #failedReads = 0;

  constructor(files: PageFiles, ownerOf: RecordVisitor<readonly RecordOwner[]>['ownerOf']) {
    this.#files = files;
    this.#visitor = {
      ownerOf,
      visit: (pools, slab, bytes) => pools.forEach((pool) => pool.leaveFile(slab, bytes)),
    };
  }

  /** Whether `step` has something to do. */
  hasWork(deps: CleanerDeps): boolean {
    return this.#scan?.isOver === false || this.#choose(deps) !== null;
  }

  /** Cleans one block, if there is reason to. Returns how many bytes it has looked at. */
  step(deps: CleanerDeps): number {
    if (this.#files.isCleanerPaused) return 0;
    if (this.#scan?.isOver !== false) {
      this.#failedReads = 0;
      const file = this.#choose(deps);
      this.#scan = file && new FileScan(this.#files, file);
    }
    const scan = this.#scan;
    if (scan === null) return 0;
    const bytes = scan.step(this.#visitor);
    if (scan.isUnread) {
      scan.isUnread = false;
      this.#files.isCleanerPaused = true;
      if (!this.#files.device.lackedDescriptor && ++this.#failedReads === MAX_FAILED_READS)
        this.#files.markDamaged(scan.file, scan.position);
      return 0;
    }
    this.#failedReads = 0;
    // A damaged header has hidden a record that is in use.
    if (scan.isOver && scan.file.liveBytes > 0) this.#files.markDamaged(scan.file, 0);
    return bytes;
  }

  #choose({ room, unsavedBytes }: CleanerDeps): PageFile | null {
    const files = this.#files;
    const { bytes, garbageBytes, liveBytes, maxFileBytes } = files;
    const isAmple = room.level === 'ample';
    const share = room.isUrgent ? LEAST_SHARE : isAmple ? GARBAGE_SHARE : GARBAGE_SHARE_WHEN_LOW;
    const hasGarbage =
      room.isUrgent || garbageBytes > share * (liveBytes + unsavedBytes) + 2 * files.sizes.minFileBytes;
    const isScattered = files.byNumber.size > SMALL_FILES + (4 * bytes) / maxFileBytes;
    if (!hasGarbage && !isScattered && files.firstKept === 0) return null;
    // A file that a snapshot names is freed only by the next one, which needs space, too.
    const roomBytes = room.freeBytes - unsavedBytes - room.keptBytes;
    let best: PageFile | null = null;
    let lowest = hasGarbage ? 1 / (1 + share) : isScattered ? 1 / 4 : 0;
    for (const file of files.byNumber.values()) {
      if (file.use !== 'live' || file.isDamaged || !files.isComplete(file) || file.liveBytes > roomBytes)
        continue;
      // A snapshot transfer has pinned the file, so copying its records would only take more space.
      if (!isAmple && files.pinsOf(file.number) > 1) continue;
      if (file.number < files.firstKept) return file;
      const fill = file.liveBytes / (hasGarbage ? file.bytes - file.parityBytes : maxFileBytes);
      if (fill < lowest) [best, lowest] = [file, fill];
    }
    return best;
  }
}
