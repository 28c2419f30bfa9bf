import { CordwoodError, messageOf } from '../../../protocol/errors.ts';

/** System error codes that mean the given path is to blame, and not the disk. */
export const PATH_FAULTS: readonly string[] = [
  'EACCES',
  'EEXIST',
  'EISDIR',
  'ELOOP',
  'ENAMETOOLONG',
  'ENOENT',
  'ENOTDIR',
  'EPERM',
  'EROFS',
];

/**
 * Adds the path to the system's error. Node names no path for operations on an open file, and 'EIO: i/o error, write'
 * does not tell an operator which disk to look at.
 */
export function withPath(error: unknown, path: string): unknown {
  const isUnnamed = error instanceof Error && 'syscall' in error && !('path' in error);
  if (isUnnamed) Object.assign(error, { message: `${error.message} '${path}'`, path });
  return error;
}

/** Converts a disk's error to one of this package: `DISK_FULL` if there is no space, otherwise `LOG_FAILED`. */
export function diskError(error: unknown): CordwoodError {
  if (CordwoodError.is(error)) return error;
  const code = diskErrorCode(error);
  const message = messageOf(error);
  if (code === 'EACCES') {
    const advice = 'Check that the user of this process owns the directory, and may read and write all of it';
    return new CordwoodError('LOG_FAILED', `the disk failed: ${message}. ${advice}`, { cause: error });
  }
  const full = code === 'ENOSPC' || code === 'EDQUOT';
  return new CordwoodError(full ? 'DISK_FULL' : 'LOG_FAILED', `the disk failed: ${message}`, {
    cause: error,
  });
}

/** Whether an operation failed for lack of space: on the disk, or within its owner's quota. */
export function isDiskFull(error: unknown): boolean {
  return diskError(error).code === 'DISK_FULL';
}

/** Whether all files that the process (EMFILE) or the host (ENFILE) may have open are in use. */
export function isOutOfFiles(error: unknown): boolean {
  const code = diskErrorCode(error);
  return code === 'EMFILE' || code === 'ENFILE';
}

/**
 * Whether a file could not be opened for a reason that may be transient. Unlike a write or a sync, an open
 * can safely be retried.
 */
export function mayOpenLater(error: unknown): boolean {
  return (
    isOutOfFiles(error) ||
    (diskErrorCode(error) === 'EIO' && (error as NodeJS.ErrnoException).syscall === 'open')
  );
}

/**
 * Whether a file has been deleted, or may not be opened. Unlike a fault of the disk, that is not transient.
 */
export function isOutOfReach(error: unknown): boolean {
  const code = diskErrorCode(error);
  return code === 'ENOENT' || code === 'EACCES';
}

/** Calls `action`. Returns false if it has failed because a file or its directory has been deleted. */
export function unlessDeleted(action: () => void): boolean {
  try {
    action();
    return true;
  } catch (error) {
    if (diskErrorCode(error) !== 'ENOENT') throw error;
    return false;
  }
}

/** The reason reported for data that the disk cannot read. It counts as damaged although its bytes were never seen. */
export const UNREADABLE = 'the disk cannot read it (EIO)';
/** The reason reported for a page whose read error is unknown, and may be transient. */
export const NOT_DELIVERED = 'the disk failed to read a page record';

/**
 * Returns the reason for a read error that counts as damage: a sector that cannot be read is as bad as one that reads
 * wrong. Any other error is rethrown.
 */
export function unreadable(error: unknown): string {
  if (diskErrorCode(error) !== 'EIO') throw error;
  return UNREADABLE;
}

/** Same as `diskError`, for an error while reading `what`: `LOG_DAMAGED` if the disk cannot read it. */
export function readError(error: unknown, what: string): CordwoodError {
  if (isOutOfReach(error))
    return new CordwoodError('LOG_DAMAGED', `${what}: ${messageOf(error)}`, { cause: error });
  if (diskErrorCode(error) !== 'EIO') return diskError(error);
  return new CordwoodError('LOG_DAMAGED', `${what}: ${UNREADABLE}`, { cause: error });
}

/** The operating system's error code (`ENOSPC`, `EIO`, …), if there is one. */
export function diskErrorCode(error: unknown): string | undefined {
  if (typeof error !== 'object' || error === null || !('code' in error)) return undefined;
  return typeof error.code === 'string' ? error.code : undefined;
}

/** Makes an error like those of the operating system. */
export function systemError(code: string, message: string): Error {
  return Object.assign(new Error(message), { code });
}

/** The error of a call on a log that has been closed. */
export function logClosed(): CordwoodError {
  return new CordwoodError('CLOSED', 'the log is closed');
}

/** Returns what `action` returns; null if it throws. For things that the system may not tell or allow. */
export function attempt<T>(action: () => T): T | null {
  try {
    return action();
  } catch {
    return null;
  }
}
