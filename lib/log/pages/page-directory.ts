import { sealBlock } from '../../bytes/paging/seal-block.ts';
import {
  type Absence,
  COPY_BYTES,
  type JobState,
  MAX_COPIES,
  MAX_READS,
  type PageJob,
  type PageRange,
} from '../../bytes/paging/page-device.ts';
import { PAGE_DIRECTORY } from '../directory-layout.ts';
import {
  type Disk,
  type OpenMode,
  readFully,
  readSmallFile,
  removeForRoom,
  sizeOfFile,
  withFile,
  writeFully,
} from '../disk/disk.ts';
import { attempt, diskErrorCode, isDiskFull, isOutOfFiles } from '../disk/disk-error.ts';
import { isSharingViolation } from '../disk/sharing.ts';
import { copiesPathOf, CopyIndex } from './inner-copies.ts';

/** Few, because the limit of open files is shared with clients' connections. */
const FEW_FILES = MAX_READS;

/** A write that has failed is repeated after this pause, for five seconds in all. The node waits ten at least. */
export const RETRY_MS = 20;
const MAX_RETRIES = 250;
/** Errors of a disk or a network file system that are often gone a moment later. */
const PASSING: readonly unknown[] = ['EIO', 'EAGAIN', 'EINTR', 'ENOMEM', 'ETIMEDOUT', 'ESTALE'];
/** Errors about one file: it is gone, its sectors or its inode are damaged, something else has its name, or it is forbidden. */
const OF_ONE_FILE: readonly unknown[] = [
  'ENOENT',
  'EIO',
  'ENODATA',
  'EISDIR',
  'ELOOP',
  'ENOTDIR',
  'ENXIO',
  'EACCES',
  'EPERM',
];

const NAME = /^([1-9]\d*)\.(?:pages|inner)$/;

export function pageFileName(number: number): string {
  return `${number}.pages`;
}

export function pageFilePath(dataPath: string, number: number): string {
  return `${dataPath}/${PAGE_DIRECTORY}/${pageFileName(number)}`;
}

/** Returns the number of the page file that `path` is, or has the copies of; null for any other file. */
export function pageFileNumber(path: string): number | null {
  const match = NAME.exec(path.slice(path.lastIndexOf('/') + 1));
  return match && Number(match[1]);
}

/** Returns the numbers of the page files in a data directory, and of those that have left their copies behind. */
export function pageFilesIn(disk: Disk, dataPath: string): number[] {
  const directory = `${dataPath}/${PAGE_DIRECTORY}`;
  const names = disk.exists(directory) ? disk.readdir(directory) : [];
  return [...new Set(names.flatMap((name) => pageFileNumber(name) ?? []))];
}

/** Returns false if the disk is too full even for that. The copies go last: see `InnerCopies`. */
function removeWithCopies(disk: Disk, pagePath: string): boolean {
  return [pagePath, copiesPathOf(pagePath)].every((path) => !disk.exists(path) || removeForRoom(disk, path));
}

/** Leaves the files that cannot be removed now. The next start finds them. */
export function removePageFiles(disk: Disk, dataPath: string, numbers: readonly number[]): void {
  for (const number of numbers)
    try {
      removeWithCopies(disk, pageFilePath(dataPath, number));
    } catch (error) {
      if (!mayPass(error) && !isLoss(error)) throw error;
    }
}

function mayPass(error: unknown): boolean {
  return PASSING.includes(diskErrorCode(error)) || isOutOfFiles(error) || isSharingViolation(error);
}

/** Whether an error says that one file's bytes are out of reach, and not that the disk refuses to work. */
export function isLoss(error: unknown): boolean {
  return OF_ONE_FILE.includes(diskErrorCode(error));
}

/**
 * The whole content of a page file that an operator has given up. An empty file cannot be the marker, because
 * a failed copy may leave one too.
 */
export const GIVEN_UP: Buffer = Buffer.from('given up\n');

export function isGivenUp(disk: Disk, path: string, size: number): boolean {
  return size === GIVEN_UP.length && GIVEN_UP.equals(readSmallFile(disk, path, size));
}

/** See `PageDevice.absenceOf`. */
export function absenceOf(
  disk: Disk,
  dataPath: string,
  { file, position, length }: PageRange,
): Absence | null {
  try {
    const path = pageFilePath(dataPath, file);
    const size = sizeOfFile(disk, path);
    if (size >= position + length) return null;
    return isGivenUp(disk, path, size) ? 'given up' : 'cut';
  } catch (error) {
    if (diskErrorCode(error) === 'ENOENT') return 'missing';
    return isLoss(error) && !mayPass(error) ? 'forbidden' : null;
  }
}

/** A descriptor is closed when its last user has given it back. */
interface Descriptor {
  readonly fd: number;
  users: number;
}

/** The page files of one node, for the thread that reads and writes them. It never waits for a sync: commands wait for it. */
export class PageDirectory {
  /** See `PageDevice.lackedDescriptor`. */
  lackedDescriptor = false;
  readonly #disk: Disk;
  readonly #path: string;
  readonly #maxOpen: number;
  /** Descriptors by file, the least recently used first. */
  readonly #open = new Map<number, Descriptor>();
  /** Files that could not be removed. They hold only garbage, so nothing waits for that. */
  readonly #leftovers = new Set<number>();
  /** By file. Each of the thousands of leaves in a lost file is looked for among its copies. */
  readonly #indexes = new Map<number, CopyIndex>();
  #retries = 0;

  constructor(disk: Disk, dataPath: string, moreFiles = 0) {
    this.#maxOpen = FEW_FILES + moreFiles;
    this.#disk = disk;
    this.#path = dataPath;
  }

  get hasLeftovers(): boolean {
    return this.#leftovers.size > 0;
  }

  /**
   * `running` means that the job must be repeated after `RETRY_MS`. Unlike a sync, a write can be: its bytes are still
   * there, and a snapshot reads them back before it relies on them.
   */
  perform({ file, position, bytes, seal }: PageJob): JobState {
    const disk = this.#disk;
    try {
      if (bytes === null) return this.#remove(file) ? 'done' : 'full';
      if (seal !== undefined) sealBlock(bytes, position, seal);
      const isNew = position === 0 && !disk.exists(this.#pathOf(file));
      if (isNew) disk.mkdir(`${this.#path}/${PAGE_DIRECTORY}`);
      writeFully(disk, this.#descriptorOf(file, isNew).fd, [bytes], position);
      this.#retries = 0;
      return 'done';
    } catch (error) {
      if (isDiskFull(error)) return 'full';
      // A lack of descriptors says nothing about the disk, and a restart would not end it.
      if (!isOutOfFiles(error) && (!mayPass(error) || ++this.#retries > MAX_RETRIES)) throw error;
      return 'running';
    }
  }

  /** Tries again to remove the files that were in use. Never throws: they only take up space. */
  removeLeftovers(): void {
    for (const file of [...this.#leftovers]) attempt(() => this.#remove(file));
  }

  /** Returns how many bytes were read: none from a bad sector, from a file that cannot be opened, or while the disk has a fault. */
  read(file: number, position: number, into: Uint8Array, length: number): number {
    this.lackedDescriptor = false;
    try {
      return readFully(this.#disk, this.#descriptorOf(file, false).fd, into, 0, length, position);
    } catch (error) {
      this.lackedDescriptor = isOutOfFiles(error);
      if (diskErrorCode(error) === 'ESTALE') this.#close(file);
      if (isLoss(error) || mayPass(error)) return 0;
      throw error;
    }
  }

  /** See `PageDevice.readCopies`. Returns how many bytes they have. Once `isLate`, a read that fails ends the search. */
  readCopies(file: number, position: number, into: Uint8Array, isLate = (): boolean => false): number {
    const disk = this.#disk;
    let bytes = 0;
    const read = (fd: number): void => {
      let index = this.#indexes.get(file);
      if (index?.bytes !== disk.size(fd) || index.failures > 0) {
        this.#indexes.set(file, (index = new CopyIndex()));
        for (const _ of index.read(disk, fd)) if (index.failures > 0 && isLate()) break;
      }
      for (const offset of index.offsets.get(position)?.slice(0, MAX_COPIES) ?? [])
        bytes += readFully(disk, fd, into, bytes, COPY_BYTES, offset);
    };
    attempt(() => withFile(disk, this.#openFile(copiesPathOf(this.#pathOf(file)), 'read'), read));
    return bytes;
  }

  /** Returns a descriptor that stays open until it is given back; null if the file is lost. */
  borrow(file: number): { readonly fd: number; giveBack(): void } | null {
    try {
      const descriptor = this.#descriptorOf(file, false);
      descriptor.users++;
      return { fd: descriptor.fd, giveBack: () => this.#release(descriptor) };
    } catch (error) {
      if (isLoss(error) || mayPass(error)) return null;
      throw error;
    }
  }

  close(): void {
    for (const file of this.#open.keys()) this.#close(file);
  }

  /** Returns false if the disk is too full even for that. */
  #remove(file: number): boolean {
    const path = this.#pathOf(file);
    this.#leftovers.delete(file);
    this.#indexes.delete(file);
    try {
      this.#close(file);
      return removeWithCopies(this.#disk, path);
    } catch (error) {
      if (!mayPass(error) && !isLoss(error)) throw error;
      this.#leftovers.add(file);
      return true;
    }
  }

  #pathOf(file: number): string {
    return pageFilePath(this.#path, file);
  }

  #descriptorOf(file: number, isNew: boolean): Descriptor {
    const open = this.#open;
    const descriptor = open.get(file) ?? {
      fd: this.#openFile(this.#pathOf(file), isNew ? 'create' : 'write'),
      users: 1,
    };
    open.delete(file);
    open.set(file, descriptor);
    if (open.size > this.#maxOpen) this.#close(open.keys().next().value!);
    return descriptor;
  }

  /** The program around an embedded node may have used up all descriptors, and cannot close any while a command waits. */
  #openFile(path: string, mode: OpenMode): number {
    for (;;)
      try {
        return this.#disk.open(path, mode);
      } catch (error) {
        if (!isOutOfFiles(error) || this.#open.size === 0) throw error;
        this.#close(this.#open.keys().next().value!);
      }
  }

  #close(file: number): void {
    const descriptor = this.#open.get(file);
    if (this.#open.delete(file)) this.#release(descriptor!);
  }

  #release(descriptor: Descriptor): void {
    if (--descriptor.users === 0) this.#disk.close(descriptor.fd);
  }
}
