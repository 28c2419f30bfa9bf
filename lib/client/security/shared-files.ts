import { stat } from 'node:fs/promises';
import { type FileReading, readFile } from '../../transport/certificates/polled-files.ts';
import { setNewest } from '../../util/recently-used.ts';

/** How many files are remembered; the most recently used stay. */
const MAX_FILES = 256;
/** Larger files are read each time. */
const MAX_KEPT_BYTES = 64 << 10;
/** Two changes within the precision of a file's timestamps may look like one, so a file this young is read again. */
const MIN_AGE_MS = 2_000;

interface SharedFile {
  /** What the file system said about the file before it was read; null if it must be read again. */
  stamp: string | null;
  reading: FileReading | null;
  /** A check that has not begun yet, and is therefore as good as a new one. */
  next: Promise<FileReading> | null;
  /** Ends when the latest check has. */
  last: Promise<unknown>;
}

/**
 * The tokens and certificates that the clients of a process need for each new connection. A reading is never older than
 * the call. But a file is read only if it has changed, and checked once for all clients that ask at the same time: when
 * the node of a thousand clients restarts, they all return at once.
 */
export class SharedFiles {
  readonly #files = new Map<string, SharedFile>();
  readonly #read: typeof readFile;

  constructor(read: typeof readFile = readFile) {
    this.#read = read;
  }

  /** The number of files that are remembered. */
  get size(): number {
    return this.#files.size;
  }

  /** @throws CordwoodError `BAD_OPTION` if the file cannot be read */
  read(path: string): Promise<FileReading> {
    const file = this.#files.get(path) ?? { stamp: null, reading: null, next: null, last: Promise.resolve() };
    setNewest(this.#files, path, file, MAX_FILES);
    if (file.next === null) {
      file.next = file.last.then(() => {
        file.next = null;
        return this.#check(path, file);
      });
      file.last = file.next.catch(() => undefined);
    }
    return file.next;
  }

  async #check(path: string, file: SharedFile): Promise<FileReading> {
    const stamp = await stampOf(path);
    if (file.reading !== null && stamp !== null && stamp === file.stamp) return file.reading;
    file.reading = null;
    const reading = await this.#read(path);
    if (reading.bytes.length <= MAX_KEPT_BYTES) {
      file.stamp = stamp;
      file.reading = reading;
    }
    return reading;
  }
}

/** Returns a text that changes with the file's content; null if that is not certain. */
async function stampOf(path: string): Promise<string | null> {
  try {
    const { dev, ino, size, mtimeNs, ctimeNs, ctimeMs } = await stat(path, { bigint: true });
    return Date.now() - Number(ctimeMs) < MIN_AGE_MS ? null : [dev, ino, size, mtimeNs, ctimeNs].join(' ');
  } catch {
    return null;
  }
}

/** Shared by all clients of this process. */
export const sharedFiles: SharedFiles = new SharedFiles();
