import fs from 'node:fs';
import { dirname, resolve } from 'node:path';
import { performance } from 'node:perf_hooks';
import { refillReserve, withReserve } from './descriptor-reserve.ts';
import { DirectFile, DirectStage, MAX_RETRY_MS } from './direct-file.ts';
import { diskErrorCode, isOutOfFiles, systemError, withPath } from './disk-error.ts';
import { honoursOpenFlags, spaceOf, syncNames } from './file-system.ts';
import { type Disk, type DiskSpace, type OpenMode, withFile } from './disk.ts';
import type { FaultWait } from './fault-wait.ts';
import type { GradualRemoval } from './gradual-removal.ts';
import { inheritOwner } from './ownership.ts';
import { whenUnshared } from './sharing.ts';
import { asSmallInteger } from '../../util/small-integer.ts';

/** The host's file system. Files are readable and writable by their owner only. */
export class NodeDisk implements Disk {
  /**
   * Whether the disk waits for a while if a file cannot be opened. Set this only on a thread that has
   * nothing else to do, because the thread is blocked meanwhile.
   */
  patient = false;
  /** Set while a wait for the disk is better than a file that is wrongly taken for damaged. */
  faults: FaultWait | null = null;
  /** Whether a removal waits a moment while another program has the file open. */
  waitsToRemove = true;
  /**
   * Frees the space of removed files gradually. Only a thread that lives long enough to run the steps sets
   * this.
   */
  removal: GradualRemoval | null = null;
  /** Called once, for the first directory whose names the file system cannot make durable. */
  onUnsynced: (directory: string, answer: Error) => void = () => {};
  #reportedUnsynced = false;
  readonly #files = new Map<number, OpenFile>();
  #stage: DirectStage | null = null;
  /** For each directory, whether its files are opened for direct writes. */
  readonly #takesDirect = new Map<string, boolean>();

  open(path: string, mode: OpenMode): number {
    const fd = this.#open(
      path,
      mode === 'read' ? 'r' : mode === 'write' ? 'r+' : 'wx+',
      mode !== 'read',
      0o600,
    );
    if (mode === 'create') inheritOwner(path);
    return fd;
  }

  openDirect(path: string, mode: OpenMode, syncs = false): number {
    if (mode === 'create') this.close(this.open(path, mode));
    const directory = dirname(path);
    if (this.#isDirect(directory)) {
      try {
        const access = mode === 'read' ? fs.constants.O_RDONLY : fs.constants.O_RDWR;
        const { O_DIRECT, O_DSYNC } = fs.constants;
        const fd = this.#open(path, access | O_DIRECT | (syncs ? O_DSYNC : 0), mode !== 'read');
        const file = this.#files.get(fd)!;
        if (syncs) file.durableBytes = this.size(fd);
        file.direct = new DirectFile(fd, (this.#stage ??= new DirectStage()));
        return fd;
      } catch (error) {
        if (!isRefusal(error)) throw error;
        this.#takesDirect.set(directory, false);
      }
    }
    return this.open(path, mode === 'read' ? 'read' : 'write');
  }

  close(fd: number): void {
    const fallback = this.#files.get(fd)?.fallback ?? null;
    this.#files.delete(fd);
    if (fallback !== null) this.close(fallback);
    fs.closeSync(fd);
    refillReserve();
  }

  /** Closes what a failed operation has left open in a directory: Windows, SMB and NFS cannot remove it until then. */
  closeBelow(directory: string): void {
    for (const [fd, { path }] of this.#files) if (path.startsWith(`${directory}/`)) this.close(fd);
  }

  size(fd: number): number {
    // Positions of later writes are computed from a size.
    return asSmallInteger(this.#reading(fd, () => fs.fstatSync(fd).size));
  }

  read(fd: number, into: Uint8Array, offset: number, length: number, position: number): number {
    return this.#reading(fd, ({ direct, fallback }) =>
      direct === null
        ? fs.readSync(fallback ?? fd, into, offset, length, position)
        : direct.read(into, offset, length, position),
    );
  }

  write(fd: number, parts: readonly Uint8Array[], position: number): number {
    return this.#about(fd, (file) => {
      if (file.direct !== null) {
        try {
          const written = file.direct.write(parts, position);
          file.writtenBytes = Math.max(file.writtenBytes, position + written);
          return written;
        } catch (error) {
          if (!file.direct.untried || !isRefusal(error)) throw error;
          this.#fallBack(file);
        }
      }
      const target = file.fallback ?? fd;
      if (parts.length === 1) return fs.writeSync(target, parts[0]!, 0, parts[0]!.length, position);
      return fs.writevSync(target, parts, position);
    });
  }

  truncate(fd: number, bytes: number): void {
    this.#about(fd, (file) => {
      file.direct?.forget();
      file.durableBytes = null;
      fs.ftruncateSync(fd, bytes);
    });
  }

  /**
   * `O_DSYNC` is not enough after a write that has made the file longer: from Linux 5.5 to 6.6, ext4 records the new
   * length only after the sync that belongs to the write, and a power cut takes everything beyond the old length.
   */
  datasync(fd: number): void {
    this.#about(fd, (file) => {
      if (file.durableBytes !== null) {
        if (file.writtenBytes <= file.durableBytes) return;
        // Counts up to the end of the last page, which may lie beyond the written data.
        file.durableBytes = this.size(fd);
      }
      fs.fdatasyncSync(fd);
    });
  }

  rename(from: string, to: string): void {
    this.faults?.check();
    whenUnshared(() => fs.renameSync(from, to), this.patient ? FILES_TIMEOUT_MS : undefined);
  }

  unlink(path: string): void {
    this.faults?.check();
    const timeoutMs = this.patient ? FILES_TIMEOUT_MS : this.waitsToRemove ? undefined : 0;
    const unlink = (): void => whenUnshared(() => fs.unlinkSync(path), timeoutMs);
    if (this.removal === null) unlink();
    else this.removal.remove(path, unlink);
  }

  readdir(path: string): string[] {
    const names = this.#repeat(path, () => this.#whenItOpens(() => fs.readdirSync(path), true));
    refillReserve();
    return names.sort();
  }

  mkdir(path: string): void {
    // Wait out disk faults with a lookup first. The creation cannot be retried, because it syncs the new
    // directory's name.
    if (this.faults !== null) this.exists(path);
    makeDirectory(path);
  }

  exists(path: string): boolean {
    // Not `existsSync`, which reports a name as missing when the disk cannot look it up.
    try {
      return this.#repeat(path, () => fs.statSync(path, { throwIfNoEntry: false })) !== undefined;
    } catch (error) {
      if (diskErrorCode(error) !== 'ENOTDIR') throw error;
      return false;
    }
  }

  space(path: string): DiskSpace {
    return spaceOf(path);
  }

  syncDirectory(path: string): void {
    // Windows cannot open a directory as a file; NTFS journals names automatically.
    if (process.platform === 'win32') return;
    const answer = withFile(this, this.#open(path, 'r', true), (fd) => syncNames(fd, path));
    if (answer === null || this.#reportedUnsynced) return;
    this.#reportedUnsynced = true;
    this.onUnsynced(path, answer);
  }

  #open(path: string, flags: string | number, mayRetry: boolean, mode?: number): number {
    const fd = this.#repeat(path, () => this.#whenItOpens(() => fs.openSync(path, flags, mode), mayRetry));
    this.#files.set(fd, { path, direct: null, fallback: null, durableBytes: null, writtenBytes: 0 });
    return fd;
  }

  #isDirect(directory: string): boolean {
    let isDirect = this.#takesDirect.get(directory);
    if (isDirect === undefined) {
      isDirect = this.#repeat(directory, () => honoursOpenFlags(directory));
      this.#takesDirect.set(directory, isDirect);
    }
    return isDirect;
  }

  #repeat<T>(path: string, call: () => T): T {
    return this.faults === null ? call() : this.faults.repeat(path, call);
  }

  #reading<T>(fd: number, action: (file: OpenFile) => T): T {
    return this.#repeat(this.#files.get(fd)?.path ?? '', () => this.#about(fd, action));
  }

  /** Does something with an open file, and names the file in its errors. */
  #about<T>(fd: number, action: (file: OpenFile) => T): T {
    this.faults?.check();
    const file = this.#files.get(fd);
    if (file === undefined) throw systemError('EBADF', `file ${fd} is not open`);
    try {
      return action(file);
    } catch (error) {
      throw withPath(error, file.path);
    }
  }

  /**
   * Retries when no file descriptor is free, not even in the reserve. Sockets use descriptors too, and other
   * code in the process opens some, so the shortage is not the disk's fault. With `mayRetry`, it also retries
   * after EIO, because a write depends on the file, and a failed write stops the node. A reader has other
   * sources, and must not hold up the writes.
   */
  #whenItOpens<T>(open: () => T, mayRetry: boolean): T {
    for (let waitedMs = 0; ; waitedMs += FILES_INTERVAL_MS) {
      const startMs = performance.now();
      try {
        return withReserve(open);
      } catch (error) {
        waitedMs += performance.now() - startMs;
        const mayPass = mayRetry && diskErrorCode(error) === 'EIO' && waitedMs < MAX_RETRY_MS;
        if (!this.patient || !(mayPass || isOutOfFiles(error)) || waitedMs >= FILES_TIMEOUT_MS) throw error;
      }
      Atomics.wait(sleeper, 0, 0, FILES_INTERVAL_MS);
    }
  }

  /** Some file systems let a file be opened for direct writes and then refuse them, or require larger pages. */
  #fallBack(file: OpenFile): void {
    this.#takesDirect.set(dirname(file.path), false);
    file.direct = null;
    file.durableBytes = null;
    file.fallback = this.open(file.path, 'write');
  }
}

interface OpenFile {
  readonly path: string;
  direct: DirectFile | null;
  /** The descriptor that is used instead, because the file turned out not to accept direct writes. */
  fallback: number | null;
  /** Writes up to this length of the file are durable when they return; null: none are. */
  durableBytes: number | null;
  /** Where the furthest direct write has ended. */
  writtenBytes: number;
}

function isRefusal(error: unknown): boolean {
  return (error as NodeJS.ErrnoException).code === 'EINVAL';
}

/** How often, and for how long, a patient disk retries to open a file while the process has no descriptor left. */
const FILES_INTERVAL_MS = 20;
const FILES_TIMEOUT_MS = 30_000;

const sleeper = new Int32Array(new SharedArrayBuffer(4));

/**
 * Makes a directory and its parents, by default accessible to this user only. Fails with the system's error. Node's own
 * recursive mkdir is no alternative: if the system reports ENOENT although the parent exists (below /proc, for one), it retries
 * forever.
 */
export function makeDirectory(directory: string, mode = 0o700): void {
  const target = resolve(directory);
  try {
    fs.mkdirSync(target, { mode });
    inheritOwner(target);
    syncParent(dirname(target));
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'EEXIST' && fs.statSync(target).isDirectory()) return;
    const parent = dirname(target);
    if (code !== 'ENOENT' || parent === target || fs.existsSync(parent)) throw error;
    makeDirectory(parent, mode);
    makeDirectory(target, mode);
  }
}

/** Syncs the parent: if a power failure loses a directory's name, everything synced in it since is lost too. */
function syncParent(directory: string): void {
  if (process.platform === 'win32') return;
  let fd: number;
  try {
    fd = withReserve(() => fs.openSync(directory, 'r'));
  } catch {
    // A process may be allowed to write to a directory but not to read it.
    return;
  }
  try {
    syncNames(fd, directory);
  } finally {
    fs.closeSync(fd);
    refillReserve();
  }
}
