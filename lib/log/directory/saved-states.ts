import { crc32 } from '../../../protocol/crc.ts';
import type { EntryId, Index, SnapshotMeta, Term } from '../../core/types.ts';
import { attempt } from '../disk/disk-error.ts';
import { type Disk, sizeOfFile, writeFully } from '../disk/disk.ts';
import { readDamaged, writeDamaged, writeText } from '../pages/damage-file.ts';
import { type SalvagedTail, salvageTail } from './salvage-log.ts';

const NAME = /^replaced-\d+-\d+\.backup$/;
const UNDONE = /^undone-\d+-\d+(-unlisted-\d+)?\.txt(\.tmp)?$/;
const UNFINISHED = 'replaced.unfinished';
/** Limits the bytes for each fsync, because the node's own thread waits for it. */
const SYNC_BYTES = 1 << 20;

/** What a data directory keeps after damage: states that a snapshot has replaced, undone commands, and the list of damaged files. */
export class SavedStates {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #owner: number;

  constructor(disk: Disk, directory: string, owner = 0) {
    this.#owner = owner;
    this.#disk = disk;
    this.#directory = directory;
  }

  /** A file is named for its last entry. */
  pathOf({ index, term }: EntryId): string {
    return `${this.#directory}/replaced-${index}-${term}.backup`;
  }

  /** See `salvageTail`. */
  damagedTail(base: SnapshotMeta, term: Term): SalvagedTail | null {
    return salvageTail(this.#disk, this.#directory, this.#owner, base, term);
  }

  /** Durable when this returns. */
  writeUndone(index: Index, text: string): void {
    writeText(this.#disk, this.#directory, `undone-${index}-${crc32(text)}.txt`, text);
  }

  readDamaged(): number[] {
    return readDamaged(this.#disk, this.#directory);
  }

  writeDamaged(numbers: readonly number[]): void {
    writeDamaged(this.#disk, this.#directory, numbers);
  }

  undonePaths(): string[] {
    return this.paths(UNDONE);
  }

  paths(names: RegExp = NAME): string[] {
    return this.#disk
      .readdir(this.#directory)
      .flatMap((name) => (names.test(name) ? `${this.#directory}/${name}` : []));
  }

  /**
   * Returns the saved states, without the empty files with which an operator lets the node continue without a
   * copy.
   */
  savedPaths(): string[] {
    return this.paths().filter((path) => sizeOfFile(this.#disk, path) > 0);
  }

  /** Removes those empty files. Returns whether there were any. */
  removeEmpty(): boolean {
    const paths = this.paths().filter((path) => sizeOfFile(this.#disk, path) === 0);
    for (const path of paths) this.#disk.unlink(path);
    return paths.length > 0;
  }

  /** Throws unless `bytes` are free. */
  checkRoom(bytes: number): void {
    const missing = bytes - (attempt(() => this.#disk.space(this.#directory))?.freeBytes ?? Infinity);
    if (missing > 0)
      throw new Error(`the node's disk needs at least ${Math.ceil(missing / 2 ** 20)} MiB more free space`);
  }

  /** Resolves when the file is durable, and leaves `spareBytes` free. After a failure, call `removeUnfinished`. */
  async write(path: string, pieces: AsyncIterable<Uint8Array>, spareBytes: number): Promise<void> {
    const disk = this.#disk;
    const fd = disk.open(this.#unfinished, 'create');
    try {
      let [written, synced] = [0, 0];
      for await (const piece of pieces) {
        this.checkRoom(spareBytes + piece.length);
        written += writeFully(disk, fd, [piece], written);
        if (written - synced < SYNC_BYTES) continue;
        disk.datasync(fd);
        synced = written;
      }
      disk.datasync(fd);
    } finally {
      attempt(() => disk.close(fd));
    }
    disk.rename(this.#unfinished, path);
    disk.syncDirectory(this.#directory);
  }

  /** Returns whether there was such a file. */
  removeUnfinished(): boolean {
    const exists = this.#disk.exists(this.#unfinished);
    if (exists) this.#disk.unlink(this.#unfinished);
    return exists;
  }

  removeAll(): void {
    const paths = [...this.paths(), ...this.undonePaths()];
    for (const path of paths) this.#disk.unlink(path);
    if (this.removeUnfinished() || paths.length > 0) this.#disk.syncDirectory(this.#directory);
  }

  get #unfinished(): string {
    return `${this.#directory}/${UNFINISHED}`;
  }
}
