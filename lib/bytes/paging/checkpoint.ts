import { CordwoodError } from '../../../protocol/errors.ts';
import { lackedDescriptors } from '../../util/open-files.ts';
import type { BadPages } from './bad-pages.ts';
import type { SpaceNeeds } from './page-device.ts';
import type { PageFile, PageFiles } from './page-files.ts';
import { type Address, type NamedPageFile, NARROW_SLOTS, positionOf } from './page-record.ts';

/** Makes a file durable up to its `bytes`, and reads it back from `from` on. Rejects if either fails. It also copies the inner pages. */
export type SyncPages = (file: NamedPageFile, from: number, needs: SpaceNeeds) => Promise<void>;

/** What a checkpoint needs of the `Pager`. */
export interface CheckpointPager {
  capturing: Checkpoint | null;
  readonly unsavedBytes: number;
  pin(numbers: readonly number[]): () => void;
  flush(): void;
  until(isDone: () => boolean): Promise<void>;
}

/**
 * The page files of one snapshot by reference, while it is being written. Its tables name files as they go, which pins
 * them: an address in the snapshot stays valid even if the slab is changed, moved or freed a moment later.
 */
export class Checkpoint {
  /** Size of the slabs that had to be written for this snapshot. */
  savedBytes = 0;
  /** Whether it also names bad pages that may yet be repaired. */
  isDraft = false;
  /** The damaged files whose good records it names as they are, for lack of space. */
  postponed: ReadonlySet<PageFile> = new Set();
  readonly files: PageFiles;
  readonly #pager: CheckpointPager;
  readonly #sync: SyncPages;
  /**
   * The named files. A snapshot numbers its slots without gaps, because the slots in memory may be high
   * although there are few files.
   */
  readonly #named = new Map<PageFile, { readonly slot: number; readonly unpin: () => void }>();
  /** Those of them that may have something to sync. */
  readonly #unsynced = new Set<PageFile>();
  /** The files that are named although they are known to be damaged. */
  readonly #kept = new Set<PageFile>();

  constructor(pager: CheckpointPager, files: PageFiles, sync: SyncPages) {
    this.#pager = pager;
    this.files = files;
    this.#sync = sync;
  }

  /** Calls `open`. The views that it opens of the pager's pools refer to page files, instead of listing their content. */
  capture<T>(open: () => T): T {
    this.#pager.capturing = this;
    try {
      return open();
    } finally {
      this.#pager.capturing = null;
    }
  }

  /** Returns the file's slot in this snapshot. */
  name(file: PageFile): number {
    if (file === this.files.void) return 0;
    const known = this.#named.get(file);
    if (known !== undefined) return known.slot;
    const slot = this.#named.size + 1;
    if (slot >= NARROW_SLOTS && !this.files.mayBeMany)
      throw new CordwoodError(
        'DISK_FULL',
        `the snapshot would have more than ${NARROW_SLOTS - 1} page files, which requires engine level 4`,
      );
    this.#named.set(file, { slot, unpin: this.#pager.pin([file.number]) });
    if (!this.#kept.has(file)) this.#unsynced.add(file);
    return slot;
  }

  /** Whether a record of a damaged file is named as it is. */
  mayKeep(bad: BadPages, address: Address, isInMemory: boolean): boolean {
    const [page, file] = [bad.at(address), this.files.fileOf(address)];
    const isDurable = positionOf(address) < file.syncedBytes;
    if (page === undefined && isDurable && this.postponed.has(file)) return true;
    if (isInMemory) return false;
    const losesNothing = isDurable && (file.isRestored || this.isDraft);
    return page === undefined ? bad.isPartial && losesNothing : page.missing !== null || losesNothing;
  }

  /** Names a damaged file for a record that `mayKeep` allows. Such a record was durable before the damage. */
  keep(file: PageFile): void {
    // A file that is already named has other slabs in this snapshot, which may be bad too, so `finish` must
    // still reject it.
    if (!this.#named.has(file)) this.#kept.add(file);
    this.name(file);
  }

  /**
   * Waits until the blocks that are full have been written, and syncs the files that have `syncBlocks` or more to sync.
   * Call it between two chunks of the snapshot, because one large sync at the end would delay the log's
   * fsync.
   */
  async catchUp(syncBlocks: number): Promise<void> {
    const { blockBytes } = this.files.sizes;
    const { writtenBytes, queuedBytes } = this.files;
    // Eviction may never let the queue become empty.
    await this.#pager.until(
      () => this.files.queuedBytes === 0 || this.files.writtenBytes >= writtenBytes + queuedBytes,
    );
    for (const file of this.#unsynced) {
      if (file.writtenBytes - file.syncedBytes > (syncBlocks - 1) * blockBytes)
        await this.#syncTo(file, file.writtenBytes);
      if (this.files.isComplete(file) && file.syncedBytes === file.bytes) this.#unsynced.delete(file);
    }
  }

  /** Makes all records durable that the tables have named, and resolves to their files. */
  async finish(): Promise<NamedPageFile[]> {
    // The flush adds the parity of the last block, which the snapshot must include.
    this.#pager.flush();
    const ends = Array.from(this.#named.keys(), (file) => ({
      file,
      bytes: this.#kept.has(file) ? file.syncedBytes : file.bytes,
    }));
    await this.#pager.until(() => ends.every(({ file, bytes }) => file.writtenBytes >= bytes));
    for (const { file, bytes } of ends) if (file.syncedBytes < bytes) await this.#syncTo(file, bytes);
    for (const { file } of ends) if (file.isDamaged && !this.#kept.has(file)) throw damagedFile(file);
    return ends.map(({ file, bytes }) => ({ ...named(file, bytes), slot: this.name(file) }));
  }

  /** Unpins the files. Idempotent. */
  release(): void {
    for (const { unpin } of this.#named.values()) unpin();
  }

  async #syncTo(file: PageFile, bytes: number): Promise<void> {
    const { bytes: pageBytes, unwrittenBytes } = this.files;
    const needs = { pageBytes, comingBytes: this.#pager.unsavedBytes + unwrittenBytes };
    try {
      if (!file.isDamaged) await this.#sync(named(file, bytes), file.syncedBytes, needs);
    } catch (cause) {
      // A second sync may report success for data that the kernel has dropped. So the records must move to another file.
      // A file that could not be opened has had no failed sync.
      if (!lackedDescriptors(cause)) this.files.markDamaged(file, file.syncedBytes);
      throw cause;
    }
    if (file.isDamaged) throw damagedFile(file);
    file.syncedBytes = bytes;
  }
}

function named({ number, slot, seed }: PageFile, bytes: number): NamedPageFile {
  return { number, slot, seed, bytes };
}

function damagedFile({ number }: PageFile): CordwoodError {
  return new CordwoodError(
    'SNAPSHOT_DAMAGED',
    `page file ${number} was found to be damaged while the snapshot was being written`,
  );
}
