import fs from 'node:fs';
import { basename, dirname } from 'node:path';
import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads';
import { refillReserve, withReserve } from './descriptor-reserve.ts';
import { attempt } from './disk-error.ts';

/** A key of the environment data, which the threads of the log inherit. */
const WRITES_AS_OWNER = 'cordwood.writesAsOwner';

/**
 * Makes a process of root give each file of a data directory to the owner of the directory in which it is created.
 * Otherwise one command under sudo leaves files that the service user cannot open.
 *
 * The process does not change its user, because only root may be able to read the backup, the certificates, or this
 * program itself.
 */
export function writeAsOwner(): void {
  if (process.geteuid?.() === 0) setEnvironmentData(WRITES_AS_OWNER, true);
}

/**
 * After `writeAsOwner`, gives a new file or directory to the owner of its parent. Call this before the file gets its
 * content or its final name. It does nothing where the system does not allow the change.
 */
export function inheritOwner(path: string): void {
  if (getEnvironmentData(WRITES_AS_OWNER) !== true) return;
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

/** Returns the user to whom `inheritOwner` has given a file of this process; null if it has given it to nobody. */
export function inheritedOwnerOf(path: string): number | null {
  if (getEnvironmentData(WRITES_AS_OWNER) !== true) return null;
  const uid = attempt(() => fs.statSync(path).uid);
  return uid === 0 ? null : uid;
}

function giveAway(path: string, { uid, gid }: fs.Stats): void {
  const status = fs.lstatSync(path);
  const isOwn = status.uid === 0 && (status.isDirectory() || (status.isFile() && status.nlink === 1));
  if (uid === 0 || !isOwn) return;
  fs.lchownSync(path, uid, gid);
  // In a container, root may be allowed to give a file away, but not to use the files of others.
  if (attempt(() => fs.accessSync(path, fs.constants.W_OK)) === null) fs.lchownSync(path, 0, status.gid);
}
