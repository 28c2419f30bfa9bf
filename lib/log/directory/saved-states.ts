import type { Index } from '../../core/types.ts';
import { attempt } from '../disk/disk-error.ts';
import { type Disk, writeFully } from '../disk/disk.ts';

const NAME = /^replaced-\d+\.backup$/;
const UNFINISHED = 'replaced.unfinished';
/** The node's own thread waits for each sync. */
const SYNC_BYTES = 1 << 20;

/** The backup files in a data directory that hold states which a damaged snapshot has replaced. */
export class SavedStates {
  readonly #disk: Disk;
  readonly #directory: string;

  constructor(disk: Disk, directory: string) {
    this.#disk = disk;
    this.#directory = directory;
  }

  pathOf(index: Index): string {
    return `${this.#directory}/replaced-${index}.backup`;
  }

  paths(): string[] {
    return this.#disk
      .readdir(this.#directory)
      .flatMap((name) => (NAME.test(name) ? `${this.#directory}/${name}` : []));
  }

  /** Resolves when the file is durable. After a failure, call `removeUnfinished`. */
  async write(index: Index, pieces: AsyncIterable<Uint8Array>): Promise<void> {
    const disk = this.#disk;
    const fd = disk.open(this.#unfinished, 'create');
    try {
      let [written, synced] = [0, 0];
      for await (const piece of pieces) {
        written += writeFully(disk, fd, [piece], written);
        if (written - synced < SYNC_BYTES) continue;
        disk.datasync(fd);
        synced = written;
      }
      disk.datasync(fd);
    } finally {
      attempt(() => disk.close(fd));
    }
    disk.rename(this.#unfinished, this.pathOf(index));
    disk.syncDirectory(this.#directory);
  }

  /** Returns whether there was such a file. */
  removeUnfinished(): boolean {
    const exists = this.#disk.exists(this.#unfinished);
    if (exists) this.#disk.unlink(this.#unfinished);
    return exists;
  }

  removeAll(): void {
    const paths = this.paths();
    for (const path of paths) this.#disk.unlink(path);
    if (this.removeUnfinished() || paths.length > 0) this.#disk.syncDirectory(this.#directory);
  }

  get #unfinished(): string {
    return `${this.#directory}/${UNFINISHED}`;
  }
}
