import fs from 'node:fs';
import os from 'node:os';
import { basename } from 'node:path';
import { CordwoodError } from '../../../protocol/errors.ts';
import { diskErrorCode, isDiskFull, isOutOfFiles } from '../disk/disk-error.ts';
import { holdAbstractNames, isUsedByEarlierVersion } from './earlier-lock.ts';
import {
  type Claim,
  claimAlone,
  ClaimedByAnother,
  isClaimAlive,
  refuseClaimed,
  remove,
} from './lock-claim.ts';
import type { LiveSocket } from './live-socket.ts';

export interface LockRemark {
  readonly level: 'info' | 'warn';
  readonly text: string;
}

/** A lock that is released when the process ends, however it ends. */
export interface DirectoryLock {
  /** A remark for the node's log if the lock is not a socket; null: it is one. */
  readonly remark: LockRemark | null;
  /**
   * Fails with `DIRECTORY_LOCKED` if another process has used the directory since. This can happen only if the
   * directory was not writable, so that this process could not announce itself.
   */
  confirm(): Promise<void>;
  /** Whether other processes can see the lock. They cannot if its file was removed or the directory was moved. */
  isShown(): Promise<boolean>;
  /** Announces the lock again. Fails with `DIRECTORY_LOCKED` if another process has taken the directory meanwhile. */
  renew(): Promise<void>;
  release(): Promise<void>;
}

/**
 * Locks a directory, or fails with `DIRECTORY_LOCKED`.
 *
 * The lock is a socket in the directory, which all processes of the machine can see: in every container, by every path,
 * with every version of Node. The file `LOCK` names the process for people. docs/internals/storage.md explains the
 * details.
 *
 * With `traceless`, the directory is left as it was before, and it may be one that cannot be written to.
 */
export async function lockDirectory(path: string, traceless = false): Promise<DirectoryLock> {
  const claim = await claimOrLook(path, traceless);
  let names: LiveSocket | null = null;
  try {
    names = await holdNames(path);
    const earlier = readLockNote(path);
    if (earlier?.host === null && (await isUsedByEarlierVersion(path, earlier.pid, earlier.writtenMs)))
      throw lockedBy(path, earlier.pid);
    const removeNote = traceless ? () => undefined : writeLockNote(path);
    const held: { claim: Claim | null; readonly names: LiveSocket } = { claim, names };
    let released: Promise<void> | null = null;
    return {
      remark: remarkOn(claim),
      confirm: claim === null ? unchangedSince(path) : () => Promise.resolve(),
      isShown: async () => held.claim !== null && (await isThere(`${path}/${held.claim.name}`)),
      renew: async () => {
        const renewed = await claimOrRefuse(path);
        await held.claim?.withdraw();
        held.claim = renewed;
        if (released !== null) await renewed.withdraw();
      },
      release: () => {
        released ??= (async () => {
          removeNote();
          await held.names.close();
          await held.claim?.withdraw();
        })();
        return released;
      },
    };
  } catch (error) {
    await names?.close();
    await claim?.withdraw();
    throw error;
  }
}

async function claimOrRefuse(path: string): Promise<Claim> {
  try {
    return await claimAlone(path);
  } catch (error) {
    throw error instanceof ClaimedByAnother ? await claimedBy(path, error) : error;
  }
}

/** Asynchronous, because a disk that hangs would otherwise block this thread. */
async function isThere(file: string): Promise<boolean> {
  try {
    await fs.promises.lstat(file);
    return true;
  } catch (error) {
    if (diskErrorCode(error) === 'ENOENT') return false;
    throw error;
  }
}

/** Returns null if the directory is not writable and no other process has it. */
async function claimOrLook(path: string, traceless: boolean): Promise<Claim | null> {
  try {
    return await claimOrRefuse(path);
  } catch (error) {
    if (CordwoodError.is(error)) throw error;
    const readOnly = ['EROFS', 'EACCES', 'EPERM'].includes(diskErrorCode(error) ?? '');
    // Do not refuse because of a full disk: starting the node may be the way to free space.
    if (!isDiskFull(error) && !(traceless && readOnly)) throw error;
  }
  try {
    await refuseClaimed(path);
  } catch (error) {
    throw error instanceof ClaimedByAnother ? await claimedBy(path, error) : error;
  }
  return null;
}

/** Locking and unlocking a directory changes its modification time: if that is unchanged, it was not used. */
function unchangedSince(path: string): () => Promise<void> {
  const changed = (): bigint => fs.statSync(path, { bigint: true }).mtimeNs;
  const before = changed();
  return async () => {
    if (changed() === before) return;
    throw new CordwoodError('DIRECTORY_LOCKED', `${path} was used by another process while it was read`);
  };
}

async function holdNames(path: string): Promise<LiveSocket> {
  try {
    return await holdAbstractNames(path);
  } catch (error) {
    if (diskErrorCode(error) === 'EADDRINUSE') throw lockedBy(path, readLockNote(path)?.pid);
    if (isOutOfFiles(error)) throw error;
    // A sandbox that forbids such names forbids them to version 0.1.0 too.
    return { close: () => Promise.resolve() };
  }
}

function remarkOn(claim: Claim | null): LockRemark | null {
  switch (claim?.kind) {
    case 'socket':
      return null;
    case 'flock':
      return {
        level: 'info',
        text: 'the data directory is locked with flock: other machines may see it, or it cannot hold sockets',
      };
    case 'process':
      return {
        level: 'warn',
        text:
          'the data directory can hold neither sockets nor locks: after a crash, a start in another container or on ' +
          'another machine is refused until LOCK.* is removed',
      };
    case undefined:
      return {
        level: 'warn',
        text: 'the disk has no room for the lock: other containers do not see that the data directory is in use',
      };
  }
}

async function claimedBy(path: string, { pid, file }: ClaimedByAnother): Promise<CordwoodError> {
  // In containers, every node may have process id 1, so the host is needed as well.
  const host = readLockNote(path)?.host ?? os.hostname();
  const process = host === os.hostname() ? nameOf(pid) : `process ${pid} on ${host.replace(/[^\w.-]/g, '?')}`;
  const isCertain = (await isClaimAlive(path, basename(file))) !== null;
  const advice = isCertain ? ': stop it first' : `; if that has ended, remove ${file}`;
  return new CordwoodError('DIRECTORY_LOCKED', `${path} is in use by ${process}${advice}`);
}

function lockedBy(path: string, pid: number | undefined): CordwoodError {
  const advice = pid === process.pid ? '' : ': stop it first';
  return new CordwoodError('DIRECTORY_LOCKED', `${path} is in use by ${nameOf(pid)}${advice}`);
}

function nameOf(pid: number | undefined): string {
  return pid === undefined ? 'another process' : pid === process.pid ? 'this process' : `process ${pid}`;
}

/** The content of `LOCK`: for people, and for the error message of a second process. */
interface LockNote {
  readonly pid: number;
  /** Null: the note was written by version 0.1.0, which names no host. */
  readonly host: string | null;
  readonly writtenMs: number;
}

/** Names this process in `LOCK`. Returns a function that removes the note, unless it has been replaced. */
function writeLockNote(directory: string): () => void {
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
function readLockNote(directory: string): LockNote | null {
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
