import { copyOf } from '../../../protocol/byte-writer.ts';
import { diskErrorCode, systemError } from './disk-error.ts';
import type { Disk, DiskSpace, OpenMode } from './disk.ts';

/** A call that is about to be made on a `MemoryDisk`. */
export interface DiskCall {
  readonly operation:
    | 'open'
    | 'read'
    | 'write'
    | 'truncate'
    | 'datasync'
    | 'rename'
    | 'unlink'
    | 'readdir'
    | 'mkdir'
    | 'syncDirectory';
  readonly path: string;
  /** Number of bytes requested by a `read` or `write`. */
  readonly bytes: number;
}

interface OpenFile {
  readonly path: string;
  readonly file: MemoryFile;
  readonly direct: boolean;
}

type NameChange =
  | { readonly kind: 'add'; readonly path: string; readonly file: MemoryFile }
  | { readonly kind: 'remove'; readonly path: string }
  | { readonly kind: 'rename'; readonly from: string; readonly to: string };

/**
 * A disk in memory that behaves in a crash as real disks may: writes that were not synced are kept, lost or torn,
 * sector by sector and file by file, and names that were not synced are lost from some point on. Directories themselves
 * are durable at once.
 *
 * @example
 * const disk = new MemoryDisk();
 * disk.onCall = (call) => { if (call.operation === 'datasync') throw new Error('EIO'); };
 * disk.crash((below) => Math.floor(Math.random() * below));
 */
export class MemoryDisk implements Disk {
  /**
   * Called before each call is executed. If it throws, the call fails and the file is unchanged; for a read
   * or write, a returned number limits how many bytes are moved.
   */
  onCall: ((call: DiskCall) => number | undefined) | null = null;
  /** Total size of all files. Writes beyond it fail with `ENOSPC`, and so does creating a file once it is reached. */
  capacityBytes: number = 2 ** 40;
  #names = new Map<string, MemoryFile>();
  #durableNames = new Map<string, MemoryFile>();
  #nameChanges: NameChange[] = [];
  readonly #directories = new Set<string>();
  readonly #open = new Map<number, OpenFile>();
  #nextFd = 3;

  openDirect(path: string, mode: OpenMode): number {
    const fd = this.open(path, mode);
    this.#open.set(fd, { ...this.#opened(fd), direct: true });
    return fd;
  }

  open(path: string, mode: OpenMode): number {
    this.#call('open', path, 0);
    let file = this.#names.get(path);
    if (mode === 'create') {
      if (file !== undefined) throw failure('EEXIST', path);
      if (!this.#directories.has(parent(path))) throw failure('ENOENT', path);
      // A name takes space too: many file systems cannot create one once they are full.
      if (this.space().freeBytes === 0) throw failure('ENOSPC', path);
      file = new MemoryFile();
      this.#names.set(path, file);
      this.#nameChanges.push({ kind: 'add', path, file });
    }
    if (file === undefined) throw failure('ENOENT', path);
    const fd = this.#nextFd++;
    this.#open.set(fd, { path, file, direct: false });
    return fd;
  }

  close(fd: number): void {
    this.#opened(fd);
    this.#open.delete(fd);
  }

  size(fd: number): number {
    return this.#opened(fd).file.live.length;
  }

  read(fd: number, into: Uint8Array, offset: number, length: number, position: number): number {
    const { path, file } = this.#opened(fd);
    const limit = this.#call('read', path, length);
    const count = Math.max(0, Math.min(length, limit, file.live.length - position));
    into.set(file.live.bytes.subarray(position, position + count), offset);
    return count;
  }

  write(fd: number, parts: readonly Uint8Array[], position: number): number {
    const { path, file, direct } = this.#opened(fd);
    let total = 0;
    for (const part of parts) total += part.length;
    const count = Math.min(total, this.#call('write', path, total));
    // A direct write reaches the disk in whole pages, with zeros after the end. Pages are small here, as all files are.
    const padding =
      direct && count === total ? (SECTOR_BYTES - ((position + count) % SECTOR_BYTES)) % SECTOR_BYTES : 0;
    const growth = position + count + padding - file.live.length;
    if (growth > 0 && growth > this.space().freeBytes) throw failure('ENOSPC', path);
    file.write({ position, bytes: Buffer.concat(parts, count + padding) });
    return count;
  }

  truncate(fd: number, bytes: number): void {
    const { path, file } = this.#opened(fd);
    this.#call('truncate', path, bytes);
    file.write({ position: bytes, bytes: null });
  }

  datasync(fd: number): void {
    const { path, file } = this.#opened(fd);
    try {
      this.#call('datasync', path, 0);
    } catch (error) {
      // As on Linux, reads still see data that a failed sync did not write, and no later sync writes it.
      if (diskErrorCode(error) === 'EIO') file.pending = [];
      throw error;
    }
    for (const write of file.pending) file.durable.apply(write);
    file.pending = [];
  }

  rename(from: string, to: string): void {
    this.#call('rename', from, 0);
    const file = this.#names.get(from);
    if (file === undefined) throw failure('ENOENT', from);
    this.#names.delete(from);
    this.#names.set(to, file);
    for (const [fd, opened] of this.#open)
      if (opened.file === file) this.#open.set(fd, { ...opened, path: to });
    this.#nameChanges.push({ kind: 'rename', from, to });
  }

  unlink(path: string): void {
    this.#call('unlink', path, 0);
    if (!this.#names.delete(path)) throw failure('ENOENT', path);
    this.#nameChanges.push({ kind: 'remove', path });
  }

  readdir(path: string): string[] {
    this.#call('readdir', path, 0);
    if (!this.#directories.has(path)) throw failure('ENOENT', path);
    const names: string[] = [];
    for (const name of this.#names.keys()) if (parent(name) === path) names.push(name.slice(path.length + 1));
    return names.sort();
  }

  mkdir(path: string): void {
    this.#call('mkdir', path, 0);
    this.#directories.add(path);
  }

  exists(path: string): boolean {
    return this.#names.has(path) || this.#directories.has(path);
  }

  space(): DiskSpace {
    let used = 0;
    for (const file of this.#names.values()) used += file.live.length;
    return { freeBytes: Math.max(0, this.capacityBytes - used), totalBytes: this.capacityBytes };
  }

  syncDirectory(path: string): void {
    this.#call('syncDirectory', path, 0);
    const rest: NameChange[] = [];
    for (const change of this.#nameChanges) {
      if (parent(change.kind === 'rename' ? change.to : change.path) === path) this.#keepName(change);
      else rest.push(change);
    }
    this.#nameChanges = rest;
  }

  /**
   * Stops the host and starts it again. `choose(n)` picks a number below `n`, which decides what happens to data
   * that was not synced. Open files are closed.
   */
  crash(choose: (below: number) => number): void {
    const changes = this.#nameChanges.slice(0, choose(this.#nameChanges.length + 1));
    for (const change of changes) this.#keepName(change);
    this.#nameChanges = [];
    this.#open.clear();
    const files = new Set([...this.#names.values(), ...this.#durableNames.values()]);
    for (const file of files) file.crash(choose);
    this.#names = new Map(this.#durableNames);
  }

  /** Stops the process only: everything it has written stays, synced or not. */
  kill(): void {
    this.#open.clear();
  }

  /** Paths of all files, sorted. */
  files(): string[] {
    return [...this.#names.keys()].sort();
  }

  /** A copy of a file's content, as reads see it. */
  content(path: string): Uint8Array {
    const file = this.#names.get(path);
    if (file === undefined) throw failure('ENOENT', path);
    return copyOf(file.live.bytes, 0, file.live.length);
  }

  /** Simulates bit rot: flips bits of one byte without any call on the disk. */
  corrupt(path: string, offset: number, mask: number): void {
    const file = this.#names.get(path);
    if (file === undefined || offset >= file.live.length) throw failure('ENOENT', path);
    file.live.bytes[offset]! ^= mask;
    if (offset < file.durable.length) file.durable.bytes[offset]! ^= mask;
  }

  /** Returns a separate disk with the same durable and live content. */
  clone(): MemoryDisk {
    const copy = new MemoryDisk();
    for (const path of this.#directories) copy.#directories.add(path);
    for (const [path, { live }] of this.#names)
      copy.#names.set(path, new MemoryFile(live.copy(), live.copy()));
    copy.#durableNames = new Map(copy.#names);
    return copy;
  }

  /**
   * Returns a separate disk in the same state, including data that was not synced: crash the copy to see what this disk
   * might have left, while this one continues. Files that are open here are not open there.
   */
  fork(): MemoryDisk {
    const copy = new MemoryDisk();
    copy.capacityBytes = this.capacityBytes;
    const copies = new Map<MemoryFile, MemoryFile>();
    const fileCopy = (file: MemoryFile): MemoryFile => {
      if (!copies.has(file))
        copies.set(file, new MemoryFile(file.live.copy(), file.durable.copy(), [...file.pending]));
      return copies.get(file)!;
    };
    for (const path of this.#directories) copy.#directories.add(path);
    for (const [path, file] of this.#names) copy.#names.set(path, fileCopy(file));
    for (const [path, file] of this.#durableNames) copy.#durableNames.set(path, fileCopy(file));
    copy.#nameChanges = this.#nameChanges.map((change) =>
      change.kind === 'add' ? { ...change, file: fileCopy(change.file) } : change,
    );
    return copy;
  }

  #call(operation: DiskCall['operation'], path: string, bytes: number): number {
    return this.onCall?.({ operation, path, bytes }) ?? Infinity;
  }

  #opened(fd: number): OpenFile {
    const opened = this.#open.get(fd);
    if (opened === undefined) throw failure('EBADF', String(fd));
    return opened;
  }

  #keepName(change: NameChange): void {
    if (change.kind === 'add') this.#durableNames.set(change.path, change.file);
    else if (change.kind === 'remove') this.#durableNames.delete(change.path);
    else {
      const file = this.#durableNames.get(change.from);
      if (file === undefined) return;
      this.#durableNames.delete(change.from);
      this.#durableNames.set(change.to, file);
    }
  }
}

function parent(path: string): string {
  return path.slice(0, path.lastIndexOf('/'));
}

function failure(code: string, path: string): Error {
  return systemError(code, `${code}: ${path}`);
}

/** The unit in which a crash tears writes. */
const SECTOR_BYTES = 512;

/** A change to a file that may not have reached the disk yet. */
interface Write {
  readonly position: number;
  /** Null: the file is truncated at `position`. */
  readonly bytes: Uint8Array | null;
}

/** The content of a file: the first `length` of `bytes`. The others are zeros. */
class Content {
  bytes: Uint8Array = new Uint8Array(0);
  length = 0;

  copy(): Content {
    return Object.assign(new Content(), { bytes: copyOf(this.bytes), length: this.length });
  }

  apply({ position, bytes }: Write): void {
    if (bytes === null) {
      this.bytes.fill(0, position, this.length);
      this.length = Math.min(this.length, position);
      return;
    }
    this.length = Math.max(this.length, position + bytes.length);
    if (this.length > this.bytes.length) {
      const grown = new Uint8Array(Math.max(this.length, this.bytes.length * 2));
      grown.set(this.bytes);
      this.bytes = grown;
    }
    this.bytes.set(bytes, position);
  }
}

/** A file of a `MemoryDisk`: what reads see, what survives any crash, and the writes in between. */
class MemoryFile {
  live: Content;
  readonly durable: Content;
  pending: Write[];

  constructor(live = new Content(), durable = new Content(), pending: Write[] = []) {
    this.live = live;
    this.durable = durable;
    this.pending = pending;
  }

  write(write: Write): void {
    this.pending.push(write);
    this.live.apply(write);
  }

  crash(choose: (below: number) => number): void {
    for (const write of this.pending) for (const part of torn(write, choose)) this.durable.apply(part);
    this.pending = [];
    this.live = this.durable.copy();
  }
}

/** Returns what reaches the disk of a write that a crash interrupts: nothing, all, the first sectors, or any of them. */
function torn(write: Write, choose: (below: number) => number): Write[] {
  const { position, bytes } = write;
  const fate = choose(4);
  if (fate === 0) return [];
  if (bytes === null) return [write];
  const sectors: Write[] = [];
  for (let at = position - (position % SECTOR_BYTES); at < position + bytes.length; at += SECTOR_BYTES) {
    const start = Math.max(at, position);
    sectors.push({ position: start, bytes: bytes.subarray(start - position, at + SECTOR_BYTES - position) });
  }
  if (fate === 1) return sectors;
  return fate === 2 ? sectors.slice(0, choose(sectors.length + 1)) : sectors.filter(() => choose(2) === 1);
}
