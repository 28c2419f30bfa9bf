import fs from 'node:fs';
import { performance } from 'node:perf_hooks';
import { MAX_READS, MAX_TRANSFER_BYTES, type PageRange } from '../../bytes/paging/page-device.ts';
import type { PageDirectory } from '../pages/page-directory.ts';
import { COPIES } from './page-channel.ts';

/** A read that takes longer has not come from the kernel's cache. */
const COLD_MS = 0.025;
/** After this time the remaining reads are left out, so that a slow disk is not taken for one that hangs. */
const MAX_MS = 50;
/** The time limit for a search among second copies, some of which cannot be read. */
const MAX_SEARCH_MS = 1000;

/**
 * Reads several ranges on the page thread. Once some of them turn out to come from the disk, libuv's threads read the
 * others into the kernel's cache, since Node has no `posix_fadvise`. Nothing waits for these threads: the program around
 * an embedded node may keep them busy for any time.
 */
export class PageReads {
  /** How many reads libuv has not reported back. That takes a turn of the event loop. */
  hints = 0;
  readonly #directory: PageDirectory;
  #scratch: Uint8Array | null = null;

  constructor(directory: PageDirectory) {
    this.#directory = directory;
  }

  /** Reads the ranges into consecutive parts of `into`. Returns how many bytes of each it has read. */
  read(ranges: readonly PageRange[], into: Uint8Array): number[] {
    if (ranges[0]?.length === COPIES) return [this.#readCopies(ranges[0], into)];
    const found = ranges.map(() => 0);
    const untilMs = performance.now() + MAX_MS;
    let end = ranges.reduce((sum, { length }) => sum + length, 0);
    let coldReads = 0;
    // Read backwards, because libuv's threads begin with the first range.
    for (let i = ranges.length - 1; i >= 0; i--) {
      const { file, position, length } = ranges[i]!;
      const beganMs = performance.now();
      end -= length;
      found[i] = this.#directory.read(file, position, into.subarray(end), length);
      const nowMs = performance.now();
      if (nowMs > untilMs) break;
      if (nowMs - beganMs > COLD_MS && ++coldReads === 2)
        for (const range of ranges.slice(0, i)) this.#hint(range);
    }
    return found;
  }

  #readCopies({ file, position }: PageRange, into: Uint8Array): number {
    const untilMs = performance.now() + MAX_SEARCH_MS;
    return this.#directory.readCopies(file, position, into, () => performance.now() > untilMs);
  }

  #hint({ file, position, length }: PageRange): void {
    const borrowed = this.hints < 2 * MAX_READS ? this.#directory.borrow(file) : null;
    if (borrowed === null) return;
    this.hints++;
    fs.read(borrowed.fd, (this.#scratch ??= new Uint8Array(MAX_TRANSFER_BYTES)), 0, length, position, () => {
      this.hints--;
      borrowed.giveBack();
    });
  }
}
