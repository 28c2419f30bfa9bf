import fs from 'node:fs';
import { dirname } from 'node:path';
import { performance } from 'node:perf_hooks';
import { attempt } from './disk-error.ts';
import { spaceOf } from './file-system.ts';

/** A step frees so much, or this share of all that is left. */
const STEP_BYTES = 1 << 20;
const STEP_SHARE = 1 / 512;
const PAUSE_MS = 20;
/** Few, because the limit of open files is shared with clients' connections. */
const MAX_FILES = 48;
/** Space is held back only while the disk has this much free, and this many times what is held back. */
const AMPLE_BYTES = 1 << 30;
const AMPLE_FACTOR = 4;

interface Remains {
  readonly fd: number;
  readonly directory: string;
  bytes: number;
}

/**
 * Frees the space of removed files a little at a time. A file system that is mounted with `discard` tells the disk of each
 * block that it frees, and the log's syncs wait behind that: 80 ms for a file of 100 MB, and 1 ms for a step.
 *
 * A file loses its name at once, and is then cut short through its descriptor. So a crash leaves nothing behind.
 */
export class GradualRemoval {
  /** When `step` should be called, by `performance.now()`. */
  dueMs: number = Infinity;
  /** Oldest first. */
  readonly #files: Remains[] = [];
  readonly #freeBytesOf: (directory: string) => number;

  constructor(freeBytesOf = (directory: string): number => spaceOf(directory).freeBytes) {
    this.#freeBytesOf = freeBytesOf;
  }

  /** Size of what has been removed and not freed. */
  get bytes(): number {
    return this.#files.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** Calls `unlink`, which removes `path`. */
  remove(path: string, unlink: () => void): void {
    // Other systems may keep the name of a file for as long as it is open.
    const fd = process.platform === 'linux' ? attempt(() => openIfLarge(path)) : null;
    if (fd === null) {
      unlink();
      return;
    }
    const file = { fd, directory: dirname(path), bytes: 0 };
    this.#files.push(file);
    this.dueMs = Math.min(this.dueMs, performance.now() + PAUSE_MS);
    try {
      unlink();
      // Another name may be someone's backup, made with `cp -l`.
      const stats = attempt(() => fs.fstatSync(fd));
      if (stats?.nlink === 0) file.bytes = stats.size;
    } finally {
      if (file.bytes === 0) this.#close(file);
    }
    if (this.#files.length > MAX_FILES) this.#close(this.#files[0]!);
    this.#finishIfScarce();
  }

  /** Never throws: what cannot be freed in steps is freed at once. */
  step(): void {
    this.#finishIfScarce();
    const file = this.#files[0];
    if (file === undefined) return;
    file.bytes = Math.max(0, file.bytes - Math.max(STEP_BYTES, Math.floor(STEP_SHARE * this.bytes)));
    try {
      fs.ftruncateSync(file.fd, file.bytes);
      // Sync each step. Otherwise the file system's journal would collect the steps of several seconds, and
      // free them together.
      fs.fdatasyncSync(file.fd);
    } catch {
      file.bytes = 0;
    }
    this.dueMs = performance.now() + PAUSE_MS;
    if (file.bytes === 0) this.#close(file);
  }

  /** Frees all that is left. */
  finish(): void {
    while (this.#files.length > 0) this.#close(this.#files[0]!);
  }

  #finishIfScarce(): void {
    const directory = this.#files[0]?.directory;
    if (directory === undefined) return;
    const freeBytes = attempt(() => this.#freeBytesOf(directory)) ?? 0;
    if (freeBytes < AMPLE_BYTES + AMPLE_FACTOR * this.bytes) this.finish();
  }

  #close(file: Remains): void {
    this.#files.splice(this.#files.indexOf(file), 1);
    if (this.#files.length === 0) this.dueMs = Infinity;
    attempt(() => fs.closeSync(file.fd));
  }
}

/** A symbolic link is left alone: removing it does not remove its target. */
function openIfLarge(path: string): number | null {
  const stats = fs.lstatSync(path);
  return stats.isFile() && stats.size > STEP_BYTES ? fs.openSync(path, 'r+') : null;
}
