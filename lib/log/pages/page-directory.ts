import type { PageJob } from '../../bytes/paging/page-device.ts';
import { PAGE_DIRECTORY } from '../directory-layout.ts';
import { type Disk, readFully, removeForRoom, writeFully } from '../disk/disk.ts';
import { isDiskFull } from '../disk/disk-error.ts';

/** Few, because the limit of open files is shared with clients' connections. */
const OPEN_FILES = 32;

/** Removes the page files of an earlier process. They are only a cache of what snapshot and log hold. */
export function removePageFiles(disk: Disk, dataPath: string): void {
  const directory = `${dataPath}/${PAGE_DIRECTORY}`;
  if (!disk.exists(directory)) return;
  for (const name of disk.readdir(directory))
    if (name.endsWith('.pages')) disk.unlink(`${directory}/${name}`);
}

/** The page files of one node, for the thread that reads and writes them. Nothing here is ever synced. */
export class PageDirectory {
  readonly #disk: Disk;
  readonly #path: string;
  /** Descriptors by file, the least recently used first. */
  readonly #open = new Map<number, number>();

  constructor(disk: Disk, dataPath: string) {
    this.#disk = disk;
    this.#path = `${dataPath}/${PAGE_DIRECTORY}`;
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
      if (isNew) disk.mkdir(this.#path);
      writeFully(disk, this.#descriptorOf(file, isNew), [bytes], position);
      return true;
    } catch (error) {
      if (isDiskFull(error)) return false;
      throw error;
    }
  }

  /** Returns how many bytes were read. */
  read(file: number, position: number, into: Uint8Array, length: number): number {
    return readFully(this.#disk, this.#descriptorOf(file, false), into, 0, length, position);
  }

  close(): void {
    for (const file of this.#open.keys()) this.#close(file);
  }

  #pathOf(file: number): string {
    return `${this.#path}/${file}.pages`;
  }

  #descriptorOf(file: number, isNew: boolean): number {
    const open = this.#open;
    const fd = open.get(file) ?? this.#disk.open(this.#pathOf(file), isNew ? 'create' : 'write');
    open.delete(file);
    open.set(file, fd);
    if (open.size > OPEN_FILES) this.#close(open.keys().next().value!);
    return fd;
  }

  #close(file: number): void {
    const fd = this.#open.get(file);
    if (this.#open.delete(file)) this.#disk.close(fd!);
  }
}
