import { readFileSync, statSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';

export interface DiskCount {
  readonly writtenBytes: number;
  readonly flushes: number;
}

const SECTOR_BYTES = 512;
/** A device has settled if it gets less than `CALM_BYTES` within `CALM_MS`. One that others use may never do so. */
const CALM_BYTES = 4 << 20;
/** Longer than a log waits after a heavy load before it preallocates space. */
const CALM_MS = 400;
const SETTLE_TIMEOUT_MS = 5000;

/**
 * The kernel's counters for the device of a directory. They show what really reached the disk, including journals and
 * metadata, and how often its cache was flushed. They also include everything else that writes to the device.
 */
export class DiskCounters {
  /** Name of the device; null if it has no counters. */
  readonly device: string | null;
  /** Why there are no counters. */
  readonly problem: string;
  readonly #key: string;

  constructor(directory: string) {
    // A device number in the format of Linux.
    const dev = statSync(directory, { bigint: true }).dev;
    const major = ((dev >> 8n) & 0xfffn) | ((dev >> 32n) & ~0xfffn);
    const minor = (dev & 0xffn) | ((dev >> 12n) & ~0xffn);
    this.#key = `${major} ${minor}`;
    this.device = this.#fields()?.[2] ?? null;
    this.problem =
      this.device !== null
        ? ''
        : process.platform === 'linux'
          ? `${directory} does not lie on a disk of its own (device ${major}:${minor})`
          : 'only Linux counts what reaches a device';
  }

  /** Returns null if `device` is null. */
  read(): DiskCount | null {
    const fields = this.#fields();
    if (fields === null) return null;
    return { writtenBytes: Number(fields[9]) * SECTOR_BYTES, flushes: Number(fields[18] ?? 0) };
  }

  /**
   * Waits until the device is calm. After a load, a node fills the next files of its log with zeros, and Redis rewrites
   * its own. That would slow down the system that is measured next, and be counted as its bytes.
   */
  async settled(): Promise<void> {
    for (
      let waitedMs = 0, before = this.read();
      before !== null && waitedMs < SETTLE_TIMEOUT_MS;
      waitedMs += CALM_MS
    ) {
      await delay(CALM_MS);
      const { writtenBytes } = before;
      before = this.read();
      if (before !== null && before.writtenBytes - writtenBytes < CALM_BYTES) return;
    }
  }

  #fields(): string[] | null {
    try {
      for (const line of readFileSync('/proc/diskstats', 'utf8').split('\n')) {
        const fields = line.trim().split(/\s+/);
        if (`${fields[0]} ${fields[1]}` === this.#key) return fields;
      }
    } catch {
      // This file does not exist here.
    }
    return null;
  }
}
