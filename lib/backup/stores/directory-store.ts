import { randomBytes } from 'node:crypto';
import fs from 'node:fs/promises';
import path from 'node:path';
import type { BackupPage, BackupStore } from './backup-store.ts';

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
  readonly #root: string;
  readonly #needsMark: boolean;
  readonly #noteFile: string | undefined;
  /** Of the file system on which the mark was last seen. */
  #device: number | null = null;
  #isSwept = false;

  /**
   * `needsMark`: a directory that was not prepared for a backup is unavailable, and not empty. `noteFile` remembers where the
   * volume was mounted, for a host that comes up without it.
   */
  constructor(directory: string, needsMark = false, noteFile?: string) {
    this.#noteFile = noteFile;
    this.#root = path.resolve(directory);
    this.#needsMark = needsMark;
  }

  put(name: string, bytes: Uint8Array): Promise<void> {
    return this.#write(name, bytes, fs.rename);
  }

  create(name: string, bytes: Uint8Array): Promise<boolean> {
    return this.#write(name, bytes, fs.link).then(() => true, ignoring(['EEXIST'], false));
  }

  async get(name: string): Promise<Uint8Array | null> {
    const bytes = await readWhole(path.join(this.#root, name)).catch(ignoring(['ENOENT'], null));
    if (bytes === null) await this.#checkMark();
    return bytes;
  }

  async list(prefix: string, after: string): Promise<BackupPage> {
    const names: string[] = [];
    // Before, because the volume may be mounted just after an empty list; and after, because it may be gone just before.
    await this.#checkMark();
    for await (const name of this.#walk(prefix.slice(0, prefix.lastIndexOf('/') + 1), prefix, after))
      if (names.push(name) === PAGE_NAMES) return { names, hasMore: true };
    await this.#checkMark();
    return { names, hasMore: false };
  }

  async delete(name: string): Promise<void> {
    await fs.rm(path.join(this.#root, name), { force: true });
    const isRemoved = (folder: string): Promise<boolean> =>
      fs.rmdir(path.join(this.#root, folder)).then(
        () => true,
        () => false,
      );
    let folder = path.dirname(name);
    while (folder !== '.' && folder !== MARK && (await isRemoved(folder))) folder = path.dirname(folder);
  }

  /** Without this, a volume that is unmounted would look empty, and the backup would go on in its mount point. */
  async #checkMark(): Promise<void> {
    const mark = path.join(this.#root, MARK);
    const status = await fs.stat(mark).catch(ignoring(['ENOENT'], null));
    if (status !== null) {
      const isNew = this.#device !== status.dev;
      this.#device = status.dev;
      // A full disk must not stop the backup.
      if (isNew) await this.#noteVolume().catch(() => undefined);
    } else if (this.#needsMark || (await this.#isOnAnotherVolume()))
      throw new Error(
        `it has no folder "${MARK}", so its volume may not be mounted. To begin a new backup there, create ${mark}`,
      );
  }

  async #noteVolume(): Promise<void> {
    const file = this.#noteFile;
    if (file === undefined || this.#device === (await deviceOf(path.dirname(file)))) return;
    await fs.writeFile(file, await this.#note());
  }

  async #isOnAnotherVolume(): Promise<boolean> {
    if (this.#device !== null) return this.#device !== (await deviceOf(this.#root));
    if (this.#noteFile === undefined) return false;
    const noted = await fs.readFile(this.#noteFile, 'utf8').catch(ignoring(['ENOENT'], ''));
    return noted.startsWith(`${this.#root}\n`) && noted !== (await this.#note());
  }

  /** Names the directory and its mount point. The number of a device can change with each mount. */
  async #note(): Promise<string> {
    const device = await deviceOf(this.#root);
    let top = this.#root;
    while (top !== path.dirname(top) && (await deviceOf(path.dirname(top))) === device)
      top = path.dirname(top);
    return `${this.#root}\n${top}\n`;
  }

  async *#walk(folder: string, prefix: string, after: string): AsyncGenerator<string> {
    const entries = await fs
      .readdir(path.join(this.#root, folder), { withFileTypes: true })
      .catch(ignoring(['ENOENT'], []));
    const names = entries.map((entry) => `${folder}${entry.name}${entry.isDirectory() ? '/' : ''}`);
    for (const name of names.filter((each) => each.startsWith(prefix)).sort()) {
      if (!name.endsWith('/')) {
        if (name > after) yield name;
      } else if (name > after || after.startsWith(name)) yield* this.#walk(name, prefix, after);
    }
  }

  async #write(name: string, bytes: Uint8Array, publish: typeof fs.rename): Promise<void> {
    const file = path.join(this.#root, name);
    const unfinished = path.join(this.#root, UNFINISHED, randomBytes(12).toString('hex'));
    await this.#checkMark();
    await makeFolder(path.dirname(unfinished));
    if (!this.#isSwept) await this.#sweep();
    try {
      const handle = await fs.open(unfinished, 'wx', 0o600);
      try {
        // `writeFile` would wait for a turn of the busy event loop after each 512 KiB.
        for (let at = 0; at < bytes.length;) at += (await handle.write(bytes, at)).bytesWritten;
        await handle.datasync();
      } finally {
        await handle.close();
      }
      await makeFolder(path.dirname(file));
      await publish(unfinished, file);
      await syncFolder(path.dirname(file));
    } finally {
      await fs.rm(unfinished, { force: true });
    }
  }

  async #sweep(): Promise<void> {
    this.#isSwept = true;
    const folder = path.join(this.#root, UNFINISHED);
    for (const name of await fs.readdir(folder)) {
      const status = await fs.stat(path.join(folder, name)).catch(ignoring(['ENOENT'], null));
      if (status !== null && Date.now() - status.mtimeMs > ABANDONED_MS)
        await fs.rm(path.join(folder, name), { force: true });
    }
  }
}

/** Resolves to the file system that has this directory, or would have it. */
export async function deviceOf(directory: string): Promise<number> {
  const status = await fs.stat(directory).catch(ignoring(['ENOENT'], null));
  const parent = path.dirname(path.resolve(directory));
  return status?.dev ?? (parent === directory ? 0 : deviceOf(parent));
}

/** Like `readFile`, but in one call instead of one for each 512 KiB. */
async function readWhole(file: string): Promise<Uint8Array> {
  const handle = await fs.open(file, 'r');
  try {
    const bytes = Buffer.allocUnsafeSlow((await handle.stat()).size);
    for (let at = 0; at < bytes.length;) {
      const { bytesRead } = await handle.read(bytes, at, bytes.length - at, at);
      if (bytesRead === 0) return bytes.subarray(0, at);
      at += bytesRead;
    }
    return bytes;
  } finally {
    await handle.close();
  }
}

/** Creates a folder and those above it, and makes their names durable. */
async function makeFolder(folder: string): Promise<void> {
  const first = await fs.mkdir(folder, { recursive: true, mode: 0o700 });
  if (first === undefined) return;
  // On Windows, `first` has the prefix of long paths.
  const top = path.toNamespacedPath(first);
  for (let made = folder; path.toNamespacedPath(made).length >= top.length; made = path.dirname(made))
    await syncFolder(path.dirname(made));
}

async function syncFolder(folder: string): Promise<void> {
  const handle = await fs.open(folder, 'r').catch(ignoring(NO_DIRECTORY_SYNC, null));
  try {
    await handle?.sync().catch(ignoring(NO_DIRECTORY_SYNC, null));
  } finally {
    await handle?.close();
  }
}

function ignoring<T>(codes: readonly string[], instead: T): (error: NodeJS.ErrnoException) => T {
  return (error) => {
    if (codes.includes(error.code ?? '')) return instead;
    throw error;
  };
}
