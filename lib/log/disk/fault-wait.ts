import { performance } from 'node:perf_hooks';
import { messageOf } from '../../../protocol/errors.ts';
import { pause, systemRuntime, throwIfAborted } from '../../util/runtime.ts';
import { lackedDescriptors } from '../../util/open-files.ts';
import { diskErrorCode, systemError } from './disk-error.ts';

/** How long to wait for a disk that fails as a whole. A single failing file gets half of that time. */
export const FAULT_MS = 10_000;
const RETRY_MS = 50;
/**
 * After this many files have failed on a working disk, further ones are not waited for: there may be
 * thousands.
 */
const MAX_BAD_FILES = 3;

/**
 * Whether an error may be transient, so that its call can be retried. It tests the message, because an error
 * from another thread has lost its code.
 */
export function isPassingFault(error: unknown): boolean {
  return lackedDescriptors(error) || /\bEIO\b(?![^']*, (?:write|fsync|fdatasync))/.test(messageOf(error));
}

/** Repeats `step` after such errors, for `FAULT_MS`. It does not block, so the program can close files meanwhile. */
export async function outlastFault<T>(
  step: () => T | Promise<T>,
  signal?: AbortSignal,
  mayRepeat: () => boolean = () => true,
): Promise<T> {
  for (const untilMs = performance.now() + FAULT_MS; ;) {
    try {
      return await step();
    } catch (error) {
      if (!isPassingFault(error) || performance.now() >= untilMs || !mayRepeat()) throw error;
    }
    await pause(systemRuntime, 2 * RETRY_MS);
    throwIfAborted(signal, "the node's startup was aborted");
  }
}

/**
 * Distinguishes a bad sector from an unavailable disk, which both report EIO. Readers treat EIO as damage,
 * and drop or replace the file, so they get it only if it persists while the rest of the disk works. The
 * thread is blocked meanwhile.
 */
export class FaultWait {
  /** Set once the disk has stayed away. Its code is not EIO. */
  failure: Error | null = null;
  readonly #diskWorks: () => boolean;
  readonly #limitMs: number;
  readonly #badFiles = new Set<string>();

  constructor(diskWorks: () => boolean, limitMs: number = FAULT_MS) {
    this.#diskWorks = diskWorks;
    this.#limitMs = limitMs;
  }

  /**
   * Throws the `failure` again. A caller may have caught it, and drawn conclusions from a file that was never
   * read.
   */
  check(): void {
    if (this.failure !== null) throw this.failure;
  }

  /** Returns the result of `call`, which is about the file `path`, and must be safe to repeat. */
  repeat<T>(path: string, call: () => T): T {
    this.check();
    const startMs = performance.now();
    for (let worked = false; ;) {
      try {
        return call();
      } catch (error) {
        if (diskErrorCode(error) !== 'EIO') throw error;
        const bad = this.#badFiles;
        const waitedMs = performance.now() - startMs;
        const isLasting = waitedMs >= this.#limitMs / 2 || bad.has(path) || bad.size >= MAX_BAD_FILES;
        const works = this.#diskWorks();
        // The disk must have worked both before and after the call, because it may only just have come back.
        if (worked && works && isLasting) {
          if (bad.size < MAX_BAD_FILES) bad.add(path);
          throw error;
        }
        if (!works && waitedMs >= this.#limitMs)
          throw (this.failure = systemError('ETIMEDOUT', messageOf(error)));
        worked = works;
        if (!works || !isLasting) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RETRY_MS);
      }
    }
  }
}
