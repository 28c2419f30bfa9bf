import type { Index } from '../../core/types.ts';
import { attempt } from '../disk/disk-error.ts';
import { type Disk, readSmallFile, replaceSmallFile } from '../disk/disk.ts';
import { decodeCheckedLine, encodeCheckedLine } from '../parity/checked-file.ts';

const LAG_FILE = 'unshipped';
const VERSION = 1;
const MAX_BYTES = 4096;

/** The continuous backup has lacked data since `sinceMs`, on the cluster's clock, and does until it has the entry `index`. */
export interface Lag {
  readonly sinceMs: number;
  readonly index: Index;
}

/**
 * Records since when the backup has been behind. While the store is down, a restarted node has no other way
 * to know that. The file serves only monitoring, so disk errors are ignored.
 */
export class LagFile {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #path: string;

  constructor(disk: Disk, directory: string) {
    this.#disk = disk;
    this.#directory = directory;
    this.#path = `${directory}/${LAG_FILE}`;
  }

  read(): Lag | null {
    return attempt(() => {
      if (!this.#disk.exists(this.#path)) return null;
      const bytes = readSmallFile(this.#disk, this.#path, MAX_BYTES);
      const stored = decodeCheckedLine(bytes) as (Lag & { readonly format: unknown }) | undefined;
      return stored?.format === VERSION ? { sinceMs: stored.sinceMs, index: stored.index } : null;
    });
  }

  /** Returns whether it has worked. */
  write(lag: Lag | null): boolean {
    const done = attempt(() => {
      if (lag === null) {
        if (this.#disk.exists(this.#path)) this.#disk.unlink(this.#path);
      } else
        replaceSmallFile(
          this.#disk,
          this.#directory,
          LAG_FILE,
          encodeCheckedLine({ format: VERSION, ...lag }),
        );
      return true;
    });
    return done === true;
  }
}
