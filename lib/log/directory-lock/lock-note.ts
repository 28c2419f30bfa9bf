import fs from 'node:fs';
import os from 'node:os';
import { isDiskFull } from '../disk/disk-error.ts';
import { remove } from './lock-claim.ts';

/** The content of `LOCK`: for people, and for the error message of a second process. */
export interface LockNote {
  readonly pid: number;
  /** Null: the note was written by version 0.1.0, which names no host. */
  readonly host: string | null;
  readonly writtenMs: number;
}

/** Names this process in `LOCK`. Returns a function that removes the note, unless it has been replaced. */
export function writeLockNote(directory: string): () => void {
  const file = `${directory}/LOCK`;
  try {
    fs.writeFileSync(file, `${process.pid}\n${os.hostname()}\n`, { mode: 0o600 });
  } catch (error) {
    if (!isDiskFull(error)) throw error;
    // The note is not essential: the claim is the lock, and a start may be what frees space on the disk. The present
    // file is incomplete or names an earlier process, so remove it.
    remove(file);
    return () => undefined;
  }
  const { ino } = fs.statSync(file, { bigint: true });
  return () => {
    // If the directory was moved, another node may have its own note there.
    if (inodeOf(file) === ino) remove(file);
  };
}

/** Returns null if there is no readable note. */
export function readLockNote(directory: string): LockNote | null {
  const file = `${directory}/LOCK`;
  try {
    const status = fs.lstatSync(file);
    // Reading a device or a pipe might never end.
    if (!status.isFile()) return null;
    const [number = '', host = ''] = fs.readFileSync(file, 'utf8').split('\n');
    const pid = Number.parseInt(number, 10);
    if (!Number.isSafeInteger(pid) || pid <= 0) return null;
    return { pid, host: host === '' ? null : host, writtenMs: status.mtimeMs };
  } catch {
    return null;
  }
}

function inodeOf(file: string): bigint | undefined {
  try {
    return fs.statSync(file, { bigint: true }).ino;
  } catch {
    return undefined;
  }
}
