import fs from 'node:fs';
import { performance } from 'node:perf_hooks';
import { copyBytes } from '../../../protocol/byte-writer.ts';
import { diskErrorCode } from './disk-error.ts';

/** Position, length and memory address of direct writes are multiples of this. No disk in use has larger sectors. */
const PAGE_BYTES = 4096;
const STAGE_BYTES = 1 << 20;
/** How long a write retries reading a page that the disk fails to deliver. */
export const MAX_RETRY_MS = 10_000;
const RETRY_MS = 100;

/** The buffer through which all direct files of a thread are written and read; it begins at a page boundary. */
export class DirectStage {
  // A resizable buffer is allocated in whole pages.
  readonly bytes: Buffer = Buffer.from(new ArrayBuffer(STAGE_BYTES, { maxByteLength: STAGE_BYTES }));
  #holder: DirectFile | null = null;

  /** The file whose last page is at the beginning of the buffer, if any. */
  get holder(): DirectFile | null {
    return this.#holder;
  }

  /**
   * Gives the buffer to `file`, or (null) to another user for a single operation. The previous holder first saves its
   * last page.
   */
  assignTo(file: DirectFile | null): void {
    if (this.#holder === file) return;
    this.#holder?.leaveStage();
    this.#holder = file;
  }
}

/**
 * A file written and read past the kernel's page cache (`O_DIRECT`), for files that grow at their end.
 *
 * A log written through the cache takes a fresh page for every 4 KiB, although it will hardly ever be read again, and
 * the kernel copies each byte once more to get it there. Many virtual machines are only given memory when they first
 * touch it, and there such a page costs more than the disk itself. Reading a file back also shows what is really on the
 * disk, where the cache would only repeat what was written to it.
 *
 * The disk takes whole pages. So the page in which a write ends is written whole, with zeros after the end, and written
 * again as the beginning of the next write. Until then it stays at the beginning of the stage, or in `#tail` if the
 * stage is needed for something else. A file written this way may therefore have up to a page of zeros after its own
 * bytes. The bytes written a second time are the same; the kernel rewrites a cached page in the same way.
 */
export class DirectFile {
  readonly #fd: number;
  readonly #stage: DirectStage;
  /** The page at `#tailAt`, while another file uses the stage. */
  #tail: Uint8Array | null = null;
  /** Position in the file of the page whose content is known; -1: none is. */
  #tailAt = -1;
  #untried = true;

  constructor(fd: number, stage: DirectStage) {
    this.#fd = fd;
    this.#stage = stage;
  }

  /** Whether nothing has been written or read yet. */
  get untried(): boolean {
    return this.#untried;
  }

  /** Same as `Disk.write`: it may accept fewer bytes than given. */
  write(parts: readonly Uint8Array[], position: number): number {
    const before = position % PAGE_BYTES;
    const from = position - before;
    if (before > 0) this.#loadPage(from, before);
    this.#stage.assignTo(this);
    const stage = this.#stage.bytes;
    const end = fill(stage, before, parts);
    const padded = wholePages(end);
    stage.fill(0, end, padded);
    this.#tailAt = -1;
    const written = fs.writeSync(this.#fd, stage, 0, padded, from);
    this.#untried = false;
    const taken = Math.min(written, end);
    if (taken <= before) return 0;
    const tail = taken - (taken % PAGE_BYTES);
    if (tail > 0) stage.copyWithin(0, tail, taken);
    this.#tailAt = from + tail;
    return taken - before;
  }

  /** Same as `Disk.read`. */
  read(into: Uint8Array, offset: number, length: number, position: number): number {
    this.#stage.assignTo(null);
    const stage = this.#stage.bytes;
    const before = position % PAGE_BYTES;
    const wanted = Math.min(before + length, stage.length);
    const padded = wholePages(wanted);
    const read = fs.readSync(this.#fd, stage, 0, padded, position - before);
    this.#untried = false;
    const bytes = Math.max(0, Math.min(read, wanted) - before);
    copyBytes(stage, before, before + bytes, into, offset);
    return bytes;
  }

  /** Called when the file may no longer end with the last write. */
  forget(): void {
    this.#tailAt = -1;
  }

  /** Saves this file's last page, because another user is about to take the stage. */
  leaveStage(): void {
    if (this.#tailAt < 0) return;
    this.#tail ??= new Uint8Array(PAGE_BYTES);
    this.#tail.set(this.#stage.bytes.subarray(0, PAGE_BYTES));
  }

  /** Brings the first `bytes` of the page at `from` to the beginning of the stage. */
  #loadPage(from: number, bytes: number): void {
    const isKnown = this.#tailAt === from;
    if (isKnown && this.#stage.holder === this) return;
    this.#stage.assignTo(null);
    const stage = this.#stage.bytes;
    if (isKnown) stage.set(this.#tail!);
    else {
      const read = readPage(this.#fd, stage, from);
      if (read < bytes) stage.fill(0, read, bytes);
    }
  }
}

/** A write that fails stops the node. Unlike a write or a sync, the read before it can safely be repeated. */
function readPage(fd: number, stage: Buffer, from: number): number {
  for (let waitedMs = 0; ; waitedMs += RETRY_MS) {
    const startMs = performance.now();
    try {
      return fs.readSync(fd, stage, 0, PAGE_BYTES, from);
    } catch (error) {
      // A disk may take seconds to give up on a bad sector.
      waitedMs += performance.now() - startMs;
      if (diskErrorCode(error) !== 'EIO' || waitedMs >= MAX_RETRY_MS) throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RETRY_MS);
    }
  }
}

function wholePages(bytes: number): number {
  return Math.ceil(bytes / PAGE_BYTES) * PAGE_BYTES;
}

/** Copies as much of `parts` into `stage` as fits, from `at` on; returns where the copy ends. */
function fill(stage: Buffer, at: number, parts: readonly Uint8Array[]): number {
  for (const part of parts) {
    const bytes = Math.min(part.length, stage.length - at);
    copyBytes(part, 0, bytes, stage, at);
    at += bytes;
    if (bytes < part.length) break;
  }
  return at;
}
