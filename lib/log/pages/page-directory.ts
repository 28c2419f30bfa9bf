import { MAX_READS, type PageJob } from '../../bytes/paging/page-device.ts';
import { PAGE_DIRECTORY } from '../directory-layout.ts';
import { type Disk, readFully, removeForRoom, writeFully } from '../disk/disk.ts';
import { diskErrorCode, isDiskFull } from '../disk/disk-error.ts';

/** Few, because the limit of open files is shared with clients' connections. */
const FEW_FILES = MAX_READS;

const NAME = /^([1-9]\d*)\.pages$/;

export function pageFilePath(dataPath: string, number: number): string {
  return `${dataPath}/${PAGE_DIRECTORY}/${number}.pages`;
}

/** Returns the number of the page file at `path`; null for any other file. */
export function pageFileNumber(path: string): number | null {
  const match = NAME.exec(path.slice(path.lastIndexOf('/') + 1));
  return match && Number(match[1]);
}

/** Returns the numbers of the page files in a data directory. */
export function pageFilesIn(disk: Disk, dataPath: string): number[] {
  const directory = `${dataPath}/${PAGE_DIRECTORY}`;
  return disk.exists(directory) ? disk.readdir(directory).flatMap((name) => pageFileNumber(name) ?? []) : [];
}

export function removePageFiles(disk: Disk, dataPath: string, numbers: readonly number[]): void {
  for (const number of numbers) removeForRoom(disk, pageFilePath(dataPath, number));
}

/** Whether an error says that a file's bytes are gone, and not that the disk refuses to work. */
export function isLoss(error: unknown): boolean {
  return diskErrorCode(error) === 'EIO' || diskErrorCode(error) === 'ENOENT';
}

/** A descriptor is closed when its last user has given it back. */
interface Descriptor {
  readonly fd: number;
  users: number;
}

/** The page files of one node, for the thread that reads and writes them. It never waits for a sync: commands wait for it. */
export class PageDirectory {
  readonly #disk: Disk;
  readonly #path: string;
  readonly #maxOpen: number;
  /** Descriptors by file, the least recently used first. */
  readonly #open = new Map<number, Descriptor>();

  constructor(disk: Disk, dataPath: string, moreFiles = 0) {
    this.#maxOpen = FEW_FILES + moreFiles;
    this.#disk = disk;
    this.#path = dataPath;
  }

  /** Returns false if the disk has no space. */
  perform({ file, position, bytes }: PageJob): boolean {
    const disk = this.#disk;
    const path = this.#pathOf(file);
    try {
      if (bytes === null) {
        this.#close(file);
        return !disk.exists(path) || removeForRoom(disk, path);
      }
      const isNew = position === 0 && !disk.exists(path);
      if (isNew) disk.mkdir(`${this.#path}/${PAGE_DIRECTORY}`);
      writeFully(disk, this.#descriptorOf(file, isNew).fd, [bytes], position);
      return true;
    } catch (error) {
      if (isDiskFull(error)) return false;
      throw error;
    }
  }

  /** Returns how many bytes were read: none from a bad sector, or from a file that is missing. */
  read(file: number, position: number, into: Uint8Array, length: number): number {
    try {
      return readFully(this.#disk, this.#descriptorOf(file, false).fd, into, 0, length, position);
    } catch (error) {
      if (isLoss(error)) return 0;
      throw error;
    }
  }

  /** Returns a descriptor that stays open until it is given back; null if the file is lost. */
  borrow(file: number): { readonly fd: number; giveBack(): void } | null {
    try {
      const descriptor = this.#descriptorOf(file, false);
      descriptor.users++;
      return { fd: descriptor.fd, giveBack: () => this.#release(descriptor) };
    } catch (error) {
      if (isLoss(error)) return null;
      throw error;
    }
  }

  close(): void {
    for (const file of this.#open.keys()) this.#close(file);
  }

  #pathOf(file: number): string {
    return pageFilePath(this.#path, file);
  }

  #descriptorOf(file: number, isNew: boolean): Descriptor {
    const open = this.#open;
    const descriptor = open.get(file) ?? {
      fd: this.#disk.open(this.#pathOf(file), isNew ? 'create' : 'write'),
      users: 1,
    };
    open.delete(file);
    open.set(file, descriptor);
    if (open.size > this.#maxOpen) this.#close(open.keys().next().value!);
    return descriptor;
  }

  #close(file: number): void {
    const descriptor = this.#open.get(file);
    if (this.#open.delete(file)) this.#release(descriptor!);
  }

  #release(descriptor: Descriptor): void {
    if (--descriptor.users === 0) this.#disk.close(descriptor.fd);
  }
}
