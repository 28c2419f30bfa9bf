import { randomBytes } from 'node:crypto';
import path from 'node:path';
import { inheritOwnerInBackground, writesAsOwner } from '../../log/disk/ownership.ts';
import type { BackupPage, BackupStore } from './backup-store.ts';
import { type FileCalls, inPool } from './file-calls.ts';

const PAGE_NAMES = 1000;
/** Files are written here, and then renamed. */
const UNFINISHED = 'unfinished';
/** Every backup has this folder, and a mount point without its volume does not. */
const MARK = 'histories';
/** After this long, an unfinished file is what a crash has left. */
const ABANDONED_MS = 3_600_000;
/** Windows and some shared folders cannot sync a directory. */
const NO_DIRECTORY_SYNC = ['EISDIR', 'EPERM', 'EACCES', 'EINVAL', 'ENOTSUP', 'ENOSYS'];

/** Keeps each object in a file below one directory, which several nodes may share. */
export class DirectoryStore implements BackupStore {
  readonly #fs: FileCalls;
  readonly #root: string;
  readonly #needsMark: boolean;
  readonly #noteFile: string | undefined;
  /** The device number of the file system on which the mark was last seen. */
  #device: number | null = null;
  #isSwept = false;
  #lastFolder: Promise<unknown> = Promise.resolve();

  /**
   * `needsMark`: a directory that was not prepared for a backup is unavailable, and not empty. `noteFile` remembers where the
   * volume was mounted, for a host that comes up without it.
   */
  constructor(directory: string, needsMark = false, noteFile?: string, fs: FileCalls = inPool) {
    this.#fs = fs;
    this.#noteFile = noteFile;
    this.#root = path.resolve(directory);
    this.#needsMark = needsMark;
  }

  put(name: string, bytes: Uint8Array): Promise<void> {
    return this.#write(name, bytes, 'rename');
  }

  create(name: string, bytes: Uint8Array): Promise<boolean> {
    return this.#write(name, bytes, 'link').then(() => true, ignoring(['EEXIST'], false));
  }

  async get(name: string): Promise<Uint8Array | null> {
    const bytes = await this.#fs('readFile', path.join(this.#root, name)).catch(ignoring(['ENOENT'], null));
    if (bytes === null) await this.#checkMark();
    return bytes;
  }

  async list(prefix: string, after: string): Promise<BackupPage> {
    const names: string[] = [];
    // Check before and after listing: the volume may be mounted just after an empty list, or unmounted just
    // before it.
    await this.#checkMark();
    for await (const name of this.#walk(prefix.slice(0, prefix.lastIndexOf('/') + 1), prefix, after))
      if (names.push(name) === PAGE_NAMES) return { names, hasMore: true };
    await this.#checkMark();
    return { names, hasMore: false };
  }

  async delete(name: string): Promise<void> {
    await this.#fs('rm', path.join(this.#root, name), { force: true });
    const isRemoved = (folder: string): Promise<boolean> =>
      this.#fs('rmdir', path.join(this.#root, folder)).then(
        () => true,
        () => false,
      );
    let folder = path.dirname(name);
    while (folder !== '.' && folder !== MARK && (await isRemoved(folder))) folder = path.dirname(folder);
  }

  /** Without this, an unmounted volume would look empty, and the backup would continue in its mount point. */
  async #checkMark(): Promise<void> {
    const mark = path.join(this.#root, MARK);
    const status = await this.#fs('stat', mark).catch(ignoring(['ENOENT'], null));
    if (status !== null) {
      const isNew = this.#device !== status.dev;
      this.#device = status.dev;
      // A full disk must not stop the backup.
      if (isNew) await this.#noteVolume().catch(() => undefined);
    } else if (this.#needsMark || (await this.#isOnAnotherVolume()))
      throw new Error(
        `the directory has no folder "${MARK}", so its volume may not ` +
          `be mounted. To start a new backup there, create ${mark}`,
      );
  }

  async #noteVolume(): Promise<void> {
    const file = this.#noteFile;
    if (file === undefined || this.#device === (await deviceOf(path.dirname(file), this.#fs))) return;
    await this.#fs('writeFile', file, await this.#note());
    await inheritOwnerInBackground(file, this.#fs);
  }

  async #isOnAnotherVolume(): Promise<boolean> {
    if (this.#device !== null) return this.#device !== (await deviceOf(this.#root, this.#fs));
    if (this.#noteFile === undefined) return false;
    const noted = Buffer.from(
      await this.#fs('readFile', this.#noteFile).catch(ignoring(['ENOENT'], new Uint8Array(0))),
    ).toString();
    return noted.startsWith(`${this.#root}\n`) && noted !== (await this.#note());
  }

  /** Names the directory and its mount point. The number of a device can change with each mount. */
  async #note(): Promise<string> {
    const device = await deviceOf(this.#root, this.#fs);
    let top = this.#root;
    while (top !== path.dirname(top) && (await deviceOf(path.dirname(top), this.#fs)) === device)
      top = path.dirname(top);
    return `${this.#root}\n${top}\n`;
  }

  #namesIn(folder: string): Promise<string[]> {
    return this.#fs('readdir', folder, { withFileTypes: true }).catch(ignoring(['ENOENT'], []));
  }

  async *#walk(folder: string, prefix: string, after: string): AsyncGenerator<string> {
    const names = (await this.#namesIn(path.join(this.#root, folder))).map((name) => folder + name);
    for (const name of names.filter((each) => each.startsWith(prefix)).sort()) {
      if (!name.endsWith('/')) {
        if (name > after) yield name;
      } else if (name > after || after.startsWith(name)) yield* this.#walk(name, prefix, after);
    }
  }

  async #write(name: string, bytes: Uint8Array, publish: 'rename' | 'link'): Promise<void> {
    const file = path.join(this.#root, name);
    const unfinished = path.join(this.#root, UNFINISHED, randomBytes(12).toString('hex'));
    await this.#checkMark();
    await this.#makeFolder(path.dirname(unfinished));
    if (!this.#isSwept) await this.#sweep();
    try {
      const handle = await this.#fs('open', unfinished, 'wx', 0o600);
      try {
        await inheritOwnerInBackground(unfinished, this.#fs);
        await this.#fs('writeFile', handle, bytes);
        await this.#fs('fdatasync', handle);
      } finally {
        await this.#fs('close', handle);
      }
      await this.#makeFolder(path.dirname(file));
      await this.#fs(publish, unfinished, file);
      await syncFolder(path.dirname(file), this.#fs);
    } finally {
      await this.#fs('rm', unfinished, { force: true });
    }
  }

  /**
   * As root, create folders one at a time: anything created in a folder before its owner is set would stay
   * owned by root.
   */
  #makeFolder(folder: string): Promise<void> {
    if (!writesAsOwner()) return makeFolder(folder, this.#fs);
    const making = this.#lastFolder.then(() => makeFolder(folder, this.#fs));
    this.#lastFolder = making.catch(() => undefined);
    return making;
  }

  async #sweep(): Promise<void> {
    this.#isSwept = true;
    const folder = path.join(this.#root, UNFINISHED);
    for (const name of await this.#namesIn(folder)) {
      const status = await this.#fs('stat', path.join(folder, name)).catch(ignoring(['ENOENT'], null));
      if (status !== null && Date.now() - status.mtimeMs > ABANDONED_MS)
        await this.#fs('rm', path.join(folder, name), { force: true });
    }
  }
}

/** Resolves to the file system that has this directory, or would have it. */
export async function deviceOf(directory: string, fs: FileCalls = inPool): Promise<number> {
  const status = await fs('stat', directory).catch(ignoring(['ENOENT'], null));
  const parent = path.dirname(path.resolve(directory));
  return status?.dev ?? (parent === directory ? 0 : deviceOf(parent, fs));
}

/** Creates a folder and those above it, and makes their names durable. */
async function makeFolder(folder: string, fs: FileCalls): Promise<void> {
  const first = await fs('mkdir', folder, { recursive: true, mode: 0o700 });
  if (first === undefined) return;
  // On Windows, `first` has the prefix of long paths.
  const top = path.toNamespacedPath(first);
  const made: string[] = [];
  for (let each = folder; path.toNamespacedPath(each).length >= top.length; each = path.dirname(each))
    made.push(each);
  for (const each of made.toReversed()) await inheritOwnerInBackground(each, fs);
  for (const each of made) await syncFolder(path.dirname(each), fs);
}

async function syncFolder(folder: string, fs: FileCalls): Promise<void> {
  const handle = await fs('open', folder, 'r').catch(ignoring(NO_DIRECTORY_SYNC, null));
  if (handle === null) return;
  try {
    await fs('fsync', handle).catch(ignoring(NO_DIRECTORY_SYNC, null));
  } finally {
    await fs('close', handle);
  }
}

function ignoring<T>(codes: readonly string[], instead: T): (error: NodeJS.ErrnoException) => T {
  return (error) => {
    if (codes.includes(error.code ?? '')) return instead;
    throw error;
  };
}
