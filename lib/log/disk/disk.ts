import { diskErrorCode, isDiskFull, systemError } from './disk-error.ts';

export type OpenMode = 'read' | 'write' | 'create';

/**
 * The file system as the log uses it: a handful of synchronous calls, each named after its guarantee. Everything that
 * touches a file goes through this interface, so that the simulator can run the same code over a disk that loses, tears
 * and refuses writes (`MemoryDisk`).
 *
 * All calls throw on failure, with `code` set as Node sets it (`ENOSPC`, `EIO`, `ENOENT`, …).
 */
export interface Disk {
  /** `create` makes a new file and fails if there is one; `write` opens an existing one for reading and writing. */
  open(path: string, mode: OpenMode): number;
  /**
   * Same as `open`, for large files that are written or read once, from one end to the other. Where the file system
   * allows it, they bypass the kernel's cache; then up to 4 KiB of zeros may follow the end of each write.
   *
   * `syncs`: each write will be followed by a `datasync`. Where the file system allows it, the write is then durable
   * when it returns, and `datasync` has nothing left to do.
   */
  openDirect(path: string, mode: OpenMode, syncs?: boolean): number;
  close(fd: number): void;
  size(fd: number): number;
  /** Reads into `into[offset, offset + length)`. Returns how many bytes, maybe fewer than `length`; 0 at the end. */
  read(fd: number, into: Uint8Array, offset: number, length: number, position: number): number;
  /** Writes the parts one after another. Returns how many bytes were accepted, which may be fewer than given. */
  write(fd: number, parts: readonly Uint8Array[], position: number): number;
  /** Cuts off everything after the first `bytes` bytes of a file. */
  truncate(fd: number, bytes: number): void;
  /** Makes the file's bytes and size durable. A failure must never be retried: the dirty pages may be gone. */
  datasync(fd: number): void;
  rename(from: string, to: string): void;
  unlink(path: string): void;
  /** Names in a directory, sorted. */
  readdir(path: string): string[];
  /** Makes a directory that only its owner can read. Does nothing if it already exists. */
  mkdir(path: string): void;
  /** Throws if the disk cannot tell: a file that cannot be looked up may well exist. */
  exists(path: string): boolean;
  /** Free and total space on the file system that holds `path`. */
  space(path: string): DiskSpace;
  /** Makes names created, renamed and removed in a directory durable. */
  syncDirectory(path: string): void;
}

/** Calls `use` with the file `fd`, which has just been opened, and closes it whatever happens. */
export function withFile<T>(disk: Disk, fd: number, use: (fd: number) => T): T {
  try {
    return use(fd);
  } finally {
    disk.close(fd);
  }
}

export function sizeOfFile(disk: Disk, path: string): number {
  return withFile(disk, disk.open(path, 'read'), (fd) => disk.size(fd));
}

/** Writes all parts, in as many calls as the disk needs. Returns the number of bytes. */
export function writeFully(disk: Disk, fd: number, parts: readonly Uint8Array[], position: number): number {
  let total = 0;
  for (const part of parts) total += part.length;
  let done = disk.write(fd, parts, position);
  while (done < total) {
    const more = disk.write(fd, partsAfter(parts, done), position + done);
    if (more <= 0) throw systemError('EIO', 'a disk write made no progress (0 bytes written)');
    done += more;
  }
  return done;
}

/** Returns the parts without their first `skip` bytes. */
function partsAfter(parts: readonly Uint8Array[], skip: number): Uint8Array[] {
  const rest: Uint8Array[] = [];
  for (const part of parts) {
    if (skip < part.length) rest.push(part.subarray(skip));
    skip = Math.max(0, skip - part.length);
  }
  return rest;
}

/**
 * Removes a file to free space. Returns false if there is no space even for that, and the file stays: a copy-on-write
 * file system has to record the removal somewhere.
 */
export function removeForRoom(disk: Disk, path: string): boolean {
  try {
    disk.unlink(path);
    return true;
  } catch (error) {
    if (diskErrorCode(error) === 'ENOENT') return true;
    if (!isDiskFull(error)) throw error;
    return false;
  }
}

/** Returns what `action` returns. On a full disk it retries for as long as `makeRoom` returns true. */
export function untilRoom<T>(action: () => T, makeRoom: () => boolean): T {
  for (;;) {
    try {
      return action();
    } catch (error) {
      if (!isDiskFull(error) || !makeRoom()) throw error;
    }
  }
}

/** Reads until it has `length` bytes or the file ends; returns how many it has. */
export function readFully(
  disk: Disk,
  fd: number,
  into: Uint8Array,
  offset: number,
  length: number,
  position: number,
): number {
  let done = 0;
  while (done < length) {
    const more = disk.read(fd, into, offset + done, length - done, position + done);
    if (more <= 0) break;
    done += more;
  }
  return done;
}

/** Returns `length` bytes of a file, fewer only at its end. */
export function readAt(disk: Disk, fd: number, position: number, length: number): Uint8Array {
  const bytes = new Uint8Array(length);
  return bytes.subarray(0, readFully(disk, fd, bytes, 0, length, position));
}

/** Reads the whole of a small file; refuses one larger than `maxBytes`. */
export function readSmallFile(disk: Disk, path: string, maxBytes: number): Uint8Array {
  return withFile(disk, disk.open(path, 'read'), (fd) => {
    const size = disk.size(fd);
    if (size > maxBytes) throw systemError('EFBIG', `${path} is too large to be valid`);
    return readAt(disk, fd, 0, size);
  });
}

/**
 * Replaces a small file as a whole: after a crash either the old file or the new one is there, never a part. The new
 * content is durable when this returns.
 */
export function replaceSmallFile(disk: Disk, directory: string, name: string, content: Uint8Array): void {
  const temporary = `${directory}/${name}.tmp`;
  if (disk.exists(temporary)) disk.unlink(temporary);
  withFile(disk, disk.open(temporary, 'create'), (fd) => {
    writeFully(disk, fd, [content], 0);
    disk.datasync(fd);
  });
  disk.rename(temporary, `${directory}/${name}`);
  disk.syncDirectory(directory);
}

/** Space on the file system of a data directory. */
export interface DiskSpace {
  /** Free space that an ordinary process may still use. */
  readonly freeBytes: number;
  readonly totalBytes: number;
}

const MAX_LOW_MARK = 256 << 20;
/** Below the low mark divided by this, the node refuses even entries that a leader sends. */
const FULL_SHARE = 4;

/** With less free space the disk counts as nearly full: a tenth of it, at most 256 MiB, unless configured. */
export function lowMark(space: DiskSpace, configuredBytes: number): number {
  return configuredBytes > 0 ? configuredBytes : Math.min(MAX_LOW_MARK, Math.floor(space.totalBytes / 10));
}

export function fullMark(lowBytes: number): number {
  return Math.floor(lowBytes / FULL_SHARE);
}

/** Whether so little is free that any change may decide whether the node accepts writes. */
function isNearLowMark(space: DiskSpace, configuredBytes: number): boolean {
  return space.freeBytes < 2 * lowMark(space, configuredBytes);
}

const REPORT_STEP_BYTES = 1 << 20;

/** Whether the free space has changed enough to tell the node, which each message wakes. Near the low mark any change has. */
export function isWorthReporting(space: DiskSpace, reportedBytes: number, configuredBytes: number): boolean {
  const freeBytes = Math.min(space.freeBytes, reportedBytes);
  const isNearMark = isNearLowMark({ ...space, freeBytes }, configuredBytes);
  return Math.abs(space.freeBytes - reportedBytes) >= (isNearMark ? 1 : REPORT_STEP_BYTES);
}
