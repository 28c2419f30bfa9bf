import { CordwoodError } from '../../../protocol/errors.ts';
import { JOURNAL_DIRECTORY, LOG_DIRECTORY, SNAPSHOT_DIRECTORY } from '../directory-layout.ts';
import type { Disk } from '../disk/disk.ts';
import type { InheritedJournal } from './journal-files.ts';
import { salvageJournalIn } from './salvage-log.ts';

const MAX_JOURNALS = 8;
const FOLDERS = [SNAPSHOT_DIRECTORY, LOG_DIRECTORY];

/**
 * The journals that a node has replaced because the disk could not read them, in `merged/unread-N/`. A change of a CRDT is
 * acknowledged from one disk, so no peer can tell that it has all of their content.
 */
export class UnreadJournals {
  readonly #disk: Disk;
  readonly #journal: string;
  readonly #owner: number;
  readonly #paths: readonly string[];

  constructor(disk: Disk, dataPath: string, owner: number) {
    this.#disk = disk;
    this.#journal = `${dataPath}/${JOURNAL_DIRECTORY}`;
    this.#owner = owner;
    this.#paths = Array.from({ length: MAX_JOURNALS }, (_, i) => `${this.#journal}/unread-${i + 1}`);
  }

  /** Durably moves the snapshots and segments out of the node's journal, which must be reset next. */
  add(): void {
    const disk = this.#disk;
    const path = this.#paths.find((each) => this.#filesIn(each).length === 0);
    if (path === undefined)
      throw new CordwoodError(
        'LOG_FAILED',
        `the disk has failed to read ${this.#journal} too often. Replace the disk, or move the folders ` +
          'unread-* out of that directory, and start the node again',
      );
    const folders = [path, ...FOLDERS.map((folder) => `${path}/${folder}`)];
    for (const folder of folders) disk.mkdir(folder);
    for (const parent of [this.#journal, path]) disk.syncDirectory(parent);
    for (const file of this.#filesIn(this.#journal))
      disk.rename(`${this.#journal}/${file}`, `${path}/${file}`);
    for (const folder of FOLDERS) disk.syncDirectory(`${path}/${folder}`);
  }

  list(): InheritedJournal[] {
    return this.#paths
      .filter((path) => this.#filesIn(path).length > 0)
      .map((path) => ({
        path,
        isOwn: true,
        read: () => salvageJournalIn(this.#disk, path, this.#owner),
        finish: () => {
          for (const file of this.#filesIn(path)) this.#disk.unlink(`${path}/${file}`);
          for (const folder of FOLDERS) this.#disk.syncDirectory(`${path}/${folder}`);
        },
      }));
  }

  /** Returns paths relative to `path`. Preallocated files hold no data, and belong to the open log. */
  #filesIn(path: string): string[] {
    return FOLDERS.filter((folder) => this.#disk.exists(`${path}/${folder}`))
      .flatMap((folder) => this.#disk.readdir(`${path}/${folder}`).map((name) => `${folder}/${name}`))
      .filter((file) => /\.(log|snap|parity)$/.test(file));
  }
}
