import fs from 'node:fs';
import { basename, dirname } from 'node:path';
import { promisify } from 'node:util';
import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads';
import { refillReserve, withReserve } from './descriptor-reserve.ts';
import { attempt } from './disk-error.ts';

/** A key of the environment data, which the threads of the log inherit. */
const WRITES_AS_OWNER = 'cordwood.writesAsOwner';

/**
 * Makes a process of root give each file of a data directory, a backup directory or an audit log to the owner of the
 * directory in which it is created. Otherwise one command under sudo leaves files that the service user cannot open.
 *
 * The process does not change its user, because only root may be able to read the backup, the certificates, or this
 * program itself.
 */
export function writeAsOwner(): void {
  if (process.geteuid?.() === 0) setEnvironmentData(WRITES_AS_OWNER, true);
}

/** Whether `writeAsOwner` is in effect. */
export function writesAsOwner(): boolean {
  return getEnvironmentData(WRITES_AS_OWNER) === true;
}

/**
 * After `writeAsOwner`, gives a new file or directory to the owner of its parent. Call this before the file gets its
 * content or its final name. It does nothing where the system does not allow the change.
 */
export function inheritOwner(path: string): void {
  if (!writesAsOwner()) return;
  attempt(() => {
    if (fs.statSync(dirname(path)).uid === 0) return;
    const { O_DIRECTORY, O_RDONLY } = fs.constants;
    const parent = withReserve(() => fs.openSync(dirname(path), O_RDONLY | O_DIRECTORY));
    try {
      // The owner could replace the parent with a link to a directory of root, but cannot change what is open.
      const open = `/proc/self/fd/${parent}`;
      giveAway(fs.existsSync(open) ? `${open}/${basename(path)}` : path, fs.fstatSync(parent));
    } finally {
      fs.closeSync(parent);
      refillReserve();
    }
  });
}

type OwnerCall = 'open' | 'close' | 'fstat' | 'lstat' | 'lchown' | 'access';
/** Calls the function of `node:fs` with this name, on another thread. */
type OwnerCalls = (name: OwnerCall, ...args: unknown[]) => Promise<unknown>;

const inPool: OwnerCalls = (name, ...args) =>
  (promisify(fs[name]) as (...all: unknown[]) => Promise<unknown>)(...args);

/** Like `inheritOwner`, for a file system that may hang, and must not block this thread then. Never rejects. */
export async function inheritOwnerInBackground(path: string, call: OwnerCalls = inPool): Promise<void> {
  if (!writesAsOwner()) return;
  const { O_DIRECTORY, O_RDONLY, W_OK } = fs.constants;
  try {
    const parent = (await call('open', dirname(path), O_RDONLY | O_DIRECTORY)) as number;
    try {
      const { uid, gid } = (await call('fstat', parent)) as fs.Stats;
      if (uid === 0) return;
      const file = fs.existsSync('/proc/self/fd') ? `/proc/self/fd/${parent}/${basename(path)}` : path;
      const status = (await call('lstat', file)) as fs.Stats;
      if (!isOwn(status)) return;
      await call('lchown', file, uid, gid);
      await call('access', file, W_OK).catch(() => call('lchown', file, 0, status.gid));
    } finally {
      await call('close', parent);
    }
  } catch {
    // The system does not allow the change, so the file stays with root.
  }
}

/** Returns the user to whom `inheritOwner` has given a file of this process; null if it has given it to nobody. */
export function inheritedOwnerOf(path: string): number | null {
  if (!writesAsOwner()) return null;
  const uid = attempt(() => fs.statSync(path).uid);
  return uid === 0 ? null : uid;
}

function giveAway(path: string, { uid, gid }: fs.Stats): void {
  const status = fs.lstatSync(path);
  if (uid === 0 || !isOwn(status)) return;
  fs.lchownSync(path, uid, gid);
  // In a container, root may be allowed to give a file away, but not to use the files of others.
  if (attempt(() => fs.accessSync(path, fs.constants.W_OK)) === null) fs.lchownSync(path, 0, status.gid);
}

/** Whether this is a directory or a file of root, and no link to another one. A status from a thread has no methods. */
function isOwn({ uid, mode, nlink }: fs.Stats): boolean {
  const { S_IFMT, S_IFDIR, S_IFREG } = fs.constants;
  return uid === 0 && ((mode & S_IFMT) === S_IFDIR || ((mode & S_IFMT) === S_IFREG && nlink === 1));
}
