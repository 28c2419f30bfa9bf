import { crc32 } from '../../../protocol/crc.ts';
import type { EntryId, Index, SnapshotMeta, Term } from '../../core/types.ts';
import { DAMAGE_FILE } from '../directory-layout.ts';
import { attempt } from '../disk/disk-error.ts';
import {
  type Disk,
  readSmallFile,
  replaceSmallFile,
  sizeOfFile,
  withFile,
  writeFully,
} from '../disk/disk.ts';
import { type SalvagedTail, salvageTail } from './salvage-log.ts';

const NAME = /^replaced-\d+-\d+\.backup$/;
const UNDONE = /^undone-\d+-\d+(-unlisted-\d+)?\.txt(\.tmp)?$/;
const UNFINISHED = 'replaced.unfinished';
const DAMAGE_FORMAT = 'format 1';
const DAMAGE_SPARE = `${DAMAGE_FILE}.spare`;
/** Room for the numbers of about 500 files. */
const SPARE_BYTES = 4096;
const MAX_DAMAGE_BYTES = 1 << 20;
/** The node's own thread waits for each sync. */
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
    this.#writeText(`undone-${index}-${crc32(text)}.txt`, text);
  }

  /** Returns the numbers of page files. They only say where to look, so they need no checksum. */
  readDamaged(): number[] {
    const path = `${this.#directory}/${DAMAGE_FILE}`;
    if (!this.#disk.exists(path)) return [];
    const [format, ...lines] = Buffer.from(readSmallFile(this.#disk, path, MAX_DAMAGE_BYTES))
      .toString()
      .split('\n');
    if (format !== DAMAGE_FORMAT || lines.length === 0) throw new Error(`${path} has an unknown format`);
    return lines.filter((line) => line !== '').map(Number);
  }

  /** Writes in place, into a file that is kept as a spare while there are no numbers. So a full disk takes them, too. */
  writeDamaged(numbers: readonly number[]): void {
    const disk = this.#disk;
    const [path, spare] = [`${this.#directory}/${DAMAGE_FILE}`, `${this.#directory}/${DAMAGE_SPARE}`];
    const text = [DAMAGE_FORMAT, ...numbers].join('\n').padEnd(SPARE_BYTES, '\n');
    if (numbers.length === 0) {
      if (disk.exists(path)) disk.rename(path, spare);
      else if (!disk.exists(spare)) this.#writeText(DAMAGE_SPARE, text);
    } else if (attempt(() => this.#overwrite(path, spare, Buffer.from(text))) === null)
      this.#writeText(DAMAGE_FILE, text);
  }

  undonePaths(): string[] {
    return this.paths(UNDONE);
  }

  paths(names: RegExp = NAME): string[] {
    return this.#disk
      .readdir(this.#directory)
      .flatMap((name) => (names.test(name) ? `${this.#directory}/${name}` : []));
  }

  /** Leaves out the empty files, with which an operator lets the node go on without a copy. */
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
    if (missing > 0) throw new Error(`its disk needs at least ${Math.ceil(missing / 2 ** 20)} MiB more`);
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

  #overwrite(path: string, spare: string, bytes: Uint8Array): void {
    const disk = this.#disk;
    // The name alone lets a start keep the log, if the file system needs space even to overwrite.
    if (!disk.exists(path)) disk.rename(spare, path);
    disk.syncDirectory(this.#directory);
    withFile(disk, disk.open(path, 'write'), (fd) => {
      writeFully(disk, fd, [bytes], 0);
      disk.truncate(fd, bytes.length);
      disk.datasync(fd);
    });
  }

  #writeText(name: string, text: string): void {
    try {
      replaceSmallFile(this.#disk, this.#directory, name, Buffer.from(text));
    } catch (error) {
      // Half a file would keep the last free bytes.
      attempt(() => this.#disk.unlink(`${this.#directory}/${name}.tmp`));
      throw error;
    }
  }
}
