import { readFile } from 'node:fs/promises';
import { clearInterval, setInterval } from 'node:timers';
import { CordwoodError } from '../../../protocol/errors.ts';
import { diskErrorCode } from '../disk/disk-error.ts';
import type { DirectoryLock } from '../directory-lock/directory-lock.ts';
import { decodeIdentity, IDENTITY_FILE } from './identity.ts';

const WATCH_MS = 2_000;

export interface WatchedDirectory {
  readonly path: string;
  readonly incarnation: string;
  readonly lock: DirectoryLock;
}

/**
 * Checks at intervals whether a directory is still in its place and locked. If it were moved or removed, the node would
 * continue to use files that no later start finds, and create new files in whatever is now at the path.
 *
 * @param onLost called once, with an error for the user
 * @returns a function that ends the watch
 */
export function watchDirectory(
  watched: WatchedDirectory,
  onLost: (error: CordwoodError) => void,
): () => void {
  let busy = false;
  const timer = setInterval(() => {
    // On a disk that hangs, checks would otherwise pile up.
    if (busy) return;
    busy = true;
    void look(watched).then((lost) => {
      busy = false;
      if (lost === null || stopped) return;
      stop();
      onLost(lost);
    });
  }, WATCH_MS);
  timer.unref();
  let stopped = false;
  const stop = (): void => {
    stopped = true;
    clearInterval(timer);
  };
  return stop;
}

/** Returns why the directory is lost; null if it is not, or if the disk cannot tell. */
async function look({ path, incarnation, lock }: WatchedDirectory): Promise<CordwoodError | null> {
  try {
    if (await lock.isShown()) return null;
    if ((await incarnationAt(path)) !== incarnation) {
      const message = `${path} was moved, removed or replaced while its node ran; start the node where its data is`;
      return new CordwoodError('LOG_FAILED', message);
    }
    await lock.renew();
    return null;
  } catch (error) {
    return CordwoodError.is(error) && error.code === 'DIRECTORY_LOCKED' ? error : null;
  }
}

async function incarnationAt(path: string): Promise<string | null> {
  const file = `${path}/${IDENTITY_FILE}`;
  try {
    return decodeIdentity(await readFile(file), file).incarnation;
  } catch (error) {
    if (diskErrorCode(error) === 'ENOENT') return null;
    throw error;
  }
}
