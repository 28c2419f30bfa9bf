import { basename, posix } from 'node:path';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { SpaceNeeds } from '../../bytes/paging/page-device.ts';
import type { NamedPageFile } from '../../bytes/paging/page-record.ts';
import type { Index, SnapshotMeta } from '../../core/types.ts';
import { attempt, diskErrorCode } from '../disk/disk-error.ts';
import type { Disk } from '../disk/disk.ts';
import { PAGE_DIRECTORY } from '../directory-layout.ts';
import type { IncomingPages, ShortPages, StoredSnapshot } from '../log-store.ts';
import {
  findShortPages,
  giveUpIfAsked,
  PageStreamWriter,
  syncPageFile,
  verifyPageFile,
} from '../pages/named-pages.ts';
import { copiesPathOf } from '../pages/inner-copies.ts';
import { pageFilePath, pageFilesIn } from '../pages/page-directory.ts';
import { PARITY_SUFFIX, reinstate, removeParity, renewParity, writeParity } from '../parity/parity-file.ts';
import { dataPathOf, SnapshotFileReader, SnapshotFileWriter } from './snapshot-file.ts';
import { parseSnapshotName, snapshotName } from './snapshot-format.ts';

/** The snapshots found in `snapshots/` at the start. */
export interface RecoveredSnapshots {
  /** The newest snapshot in which every byte verifies. */
  readonly latest: StoredSnapshot | null;
  /** Snapshot files that do not verify, newest first, each with the reason. */
  readonly unreadable: readonly { readonly path: string; readonly reason: string; readonly index: number }[];
  /** The file of `latest`, if it was damaged and its parity has made up for that. */
  readonly repaired?: string;
  /** The missing or truncated page files of `latest`. */
  readonly shortPages?: ShortPages;
  /** The missing or truncated page files of a snapshot that counts as unreadable because of them. */
  readonly replaceablePages?: ShortPages;
}

/** One file in `snapshots/`, after it has been read to its end. */
export interface SnapshotReport {
  readonly file: string;
  readonly fileBytes: number;
  /** Null: the snapshot cannot be read. */
  readonly snapshot: StoredSnapshot | null;
  /** Why it cannot, or else what is wrong with the first of `damagedPages`. */
  readonly problem: string | null;
  /** Set if the file is damaged, and its parity makes up for that. `cordwood inspect --json` prints this name. */
  readonly isMended?: true;
  /** @internal Set only at a start. */
  readonly shortPages?: ShortPages;
  /** Its page files that are missing or do not verify. The snapshot can be used, without what the bad records held. */
  readonly damagedPages: readonly { readonly slot: number; readonly path: string; readonly reason: string }[];
}

/**
 * Examines `snapshots/` at the start: removes unfinished files and finds the newest snapshot that verifies from first
 * to last byte, after a repair from its parity if need be. Its page files are verified only as they are read.
 * One that lacks most of them counts as unreadable if the log can stand in for it.
 */
export function recoverSnapshots(
  disk: Disk,
  directory: string,
  owner: number,
  logHasAll: (through: Index) => boolean = () => false,
): RecoveredSnapshots {
  removeUnfinished(disk, directory);
  const missing = missingSnapshot(disk, directory);
  if (missing !== null) reinstate(disk, missing);
  const reports: SnapshotReport[] = [];
  let replaceablePages: ShortPages | undefined;
  for (const path of snapshotsIn(disk, directory).reverse()) {
    const { shortPages, ...report } = readSnapshot(disk, path, owner, false);
    if (shortPages?.areMost === true && logHasAll(report.snapshot!.meta.index)) {
      reports.push({ ...report, snapshot: null, problem: shortPages.reason });
      replaceablePages ??= shortPages;
    } else reports.push({ ...report, ...(shortPages && { shortPages }) });
    if (reports.at(-1)!.snapshot !== null) break;
  }
  // A snapshot whose name survived only in the kernel's memory must not be relied on.
  disk.syncDirectory(directory);
  const last = reports.at(-1);
  return {
    ...summarize(reports),
    ...(replaceablePages && { replaceablePages }),
    ...(last?.isMended && { repaired: last.file }),
    ...(last?.shortPages && { shortPages: last.shortPages }),
  };
}

/** Removes unfinished files of writers that no longer exist. */
export function removeUnfinished(disk: Disk, directory: string): void {
  for (const name of disk.readdir(directory)) if (name.endsWith('.tmp')) disk.unlink(`${directory}/${name}`);
}

/** Reads every snapshot of a directory to its end, newest first, and checks its digest and page files. Changes nothing. */
export function inspectSnapshots(disk: Disk, directory: string, owner: number): SnapshotReport[] {
  const paths = disk.exists(directory) ? snapshotsIn(disk, directory).reverse() : [];
  const reports = paths.map((path) => readSnapshot(disk, path, owner, true));
  const file = disk.exists(directory) ? missingSnapshot(disk, directory) : null;
  if (file === null) return reports;
  const problem =
    'the snapshot is missing, but its parity file exists: start ' +
    'the node once, and it will try to rebuild the snapshot';
  return [{ file, fileBytes: 0, snapshot: null, problem, damagedPages: [] }, ...reports];
}

/** Returns the path of the newest snapshot if only its parity is left. */
function missingSnapshot(disk: Disk, directory: string): string | null {
  const newest = disk
    .readdir(directory)
    .map((name) => basename(name, PARITY_SUFFIX))
    .findLast(parseSnapshotName);
  return newest === undefined || disk.exists(`${directory}/${newest}`) ? null : `${directory}/${newest}`;
}

/** Returns the snapshot that a start would use, and the unreadable ones. `reports` begin with the newest. */
export function summarize(reports: readonly SnapshotReport[]): RecoveredSnapshots {
  return {
    latest: reports.find(({ snapshot }) => snapshot !== null)?.snapshot ?? null,
    unreadable: reports.flatMap(({ file, problem, snapshot }) =>
      problem === null || snapshot !== null
        ? []
        : [{ path: file, reason: problem, index: parseSnapshotName(basename(file))!.index }],
    ),
  };
}

/** The paths of the finished snapshots in a directory, oldest first. */
export function snapshotsIn(disk: Disk, directory: string): string[] {
  const names = disk.readdir(directory).filter((name) => parseSnapshotName(name) !== undefined);
  return names.map((name) => `${directory}/${name}`);
}

/**
 * Reads a whole snapshot. `deep` checks its digest and its page files too, and changes nothing; otherwise the file and its
 * parity are repaired. Throws only errors that say nothing about the file.
 */
function readSnapshot(disk: Disk, file: string, owner: number, deep: boolean): SnapshotReport {
  let reader: SnapshotFileReader | null = null;
  try {
    reader = SnapshotFileReader.withParity(disk, file);
    reader.verify(deep);
    const { snapshot, fileBytes, rebuiltFile } = reader;
    if (basename(file) !== snapshotName(snapshot.meta.index, snapshot.meta.term) || reader.owner !== owner)
      throw new CordwoodError(
        'SNAPSHOT_DAMAGED',
        `${file} does not match its file name, or belongs to another node`,
      );
    const { pages = [] } = snapshot;
    if (!deep) giveUpIfAsked(disk, dataPathOf(file), pages);
    const shortPages = deep ? null : findShortPages(disk, dataPathOf(file), pages);
    const damagedPages = deep ? pages.flatMap((page) => damageOf(disk, dataPathOf(file), page)) : [];
    // Do not renew the parity of a file that is still damaged: the next start needs the old parity to read
    // it.
    const isSound = deep || (rebuiltFile?.save() ?? true);
    const parityFault = !deep && isSound ? renewParity(disk, file) : null;
    const problem = damagedPages[0]?.reason ?? null;
    const stored = parityFault === null ? snapshot : { ...snapshot, parityFault };
    return {
      file,
      snapshot: stored,
      fileBytes,
      problem,
      damagedPages,
      ...(shortPages && { shortPages }),
      ...(rebuiltFile && isSound && { isMended: true }),
    };
  } catch (error) {
    if (!CordwoodError.is(error) && diskErrorCode(error) !== 'EIO') throw error;
    return {
      file,
      snapshot: null,
      fileBytes: reader?.fileBytes ?? 0,
      problem: (error as Error).message,
      damagedPages: [],
    };
  } finally {
    reader?.close();
  }
}

function damageOf(disk: Disk, dataPath: string, page: NamedPageFile): SnapshotReport['damagedPages'] {
  try {
    const short = findShortPages(disk, dataPath, [page]);
    if (short !== null) throw new CordwoodError('SNAPSHOT_DAMAGED', short.reason);
    verifyPageFile(disk, dataPath, page);
    return [];
  } catch (error) {
    if (!CordwoodError.is(error) && diskErrorCode(error) !== 'EIO') throw error;
    return [{ slot: page.slot, path: pageFilePath(dataPath, page.number), reason: (error as Error).message }];
  }
}

interface Writer {
  readonly file: SnapshotFileWriter;
  readonly meta: SnapshotMeta;
  /** For another node's snapshot: how much of its content is still to come, and the page files after that. */
  contentBytesLeft: number;
  readonly pages: readonly NamedPageFile[];
  readonly pageWriter: PageStreamWriter;
}

/**
 * The snapshots of a directory in use, with a handle for each writer and reader. Keeps the newest snapshot and those
 * that are being read; removes the others. Page files are removed by the pager.
 */
export class SnapshotFiles {
  latest: StoredSnapshot | null;
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #owner: number;
  readonly #writers = new Map<number, Writer>();
  /** Writers whose commit has failed after it tried to give the file its name. */
  readonly #inDoubt = new Set<number>();
  readonly #dataPath: string;
  readonly #firstHandle: number;
  readonly #readers = new Map<number, SnapshotFileReader>();
  #nextHandle: number;

  constructor(
    disk: Disk,
    directory: string,
    owner: number,
    latest: StoredSnapshot | null,
    firstHandle: number = 1,
  ) {
    this.#nextHandle = this.#firstHandle = firstHandle;
    this.#dataPath = posix.dirname(directory);
    this.#disk = disk;
    this.#directory = directory;
    this.#owner = owner;
    this.latest = latest;
  }

  get hasOpenFiles(): boolean {
    return this.#writers.size + this.#readers.size > 0;
  }

  create(meta: SnapshotMeta, incoming?: IncomingPages): number {
    const { afterBytes = Infinity, pages = [], damagedSlots } = incoming ?? {};
    const handle = this.#nextHandle++;
    const path = `${this.#directory}/${snapshotName(meta.index, meta.term)}.${handle}.tmp`;
    this.#remove(path);
    this.#writers.set(handle, {
      file: new SnapshotFileWriter(this.#disk, path, meta, this.#owner),
      meta,
      contentBytesLeft: afterBytes,
      pages,
      pageWriter: new PageStreamWriter(this.#disk, this.#dataPath, pages, damagedSlots),
    });
    return handle;
  }

  write(handle: number, bytes: Uint8Array): void {
    const writer = this.#writer(handle);
    const content = bytes.subarray(0, writer.contentBytesLeft);
    writer.contentBytesLeft -= content.length;
    writer.file.write(content);
    writer.pageWriter.write(bytes.subarray(content.length));
  }

  syncPages(file: NamedPageFile, from: number, needs: SpaceNeeds): void {
    syncPageFile(this.#disk, this.#dataPath, file, from, needs);
  }

  /**
   * Makes the snapshot count: syncs the file, reads it back and compares it, renames it, and syncs the directory. Older
   * snapshots are removed afterwards. A failure before the rename leaves nothing behind. If the directory cannot be
   * synced, the file stays because it is whole, but it does not count: the entries it covers are still in the log.
   */
  commit(handle: number, expectedDigest?: string, ownPages?: readonly NamedPageFile[]): StoredSnapshot {
    const { file, meta, pages: incoming, pageWriter } = this.#writer(handle);
    const pages = ownPages ?? incoming;
    this.#writers.delete(handle);
    let stored: StoredSnapshot;
    try {
      let digest: string;
      try {
        digest = file.finish(pages);
      } finally {
        pageWriter.close();
        file.close();
      }
      if ((expectedDigest !== undefined && digest !== expectedDigest) || !pageWriter.isComplete) {
        throw new CordwoodError(
          'SNAPSHOT_DAMAGED',
          `snapshot ${meta.index}: the content does not match its digest`,
        );
      }
      stored = this.#readBack(file.path);
      if (stored.digest !== digest) {
        throw new CordwoodError(
          'SNAPSHOT_DAMAGED',
          `${file.path}: the data read back differs from the data written. Check the disk`,
        );
      }
      if (pages.length > 0) this.#disk.syncDirectory(`${this.#dataPath}/${PAGE_DIRECTORY}`);
      removeParity(this.#disk, this.#path(meta));
      this.#inDoubt.add(handle);
      this.#disk.rename(file.path, this.#path(meta));
    } catch (error) {
      this.#remove(file.path);
      throw error;
    }
    this.#disk.syncDirectory(this.#directory);
    this.#inDoubt.delete(handle);
    if (this.latest === null || this.latest.meta.index <= meta.index) this.latest = stored;
    this.#removeOld();
    // Last, because the old snapshot may have taken the space.
    const parityFault = this.latest === stored ? writeParity(this.#disk, this.#path(meta)) : null;
    return parityFault === null ? stored : { ...stored, parityFault };
  }

  /** Writes the parity that the newest snapshot lacks. Returns why it could not, or null. */
  addParity(): string | null {
    if (this.latest === null) return null;
    const path = this.#path(this.latest.meta);
    // Parity of a file that has rotted since would preserve the damage.
    return writeParity(this.#disk, path, () => this.#readBack(path));
  }

  /** Discards a snapshot, also after its commit has failed. Returns false if a start may find it nevertheless. */
  abort(handle: number): boolean {
    const writer = this.#writers.get(handle);
    if (writer === undefined) return handle >= this.#firstHandle && !this.#inDoubt.has(handle);
    this.#writers.delete(handle);
    writer.pageWriter.close();
    writer.file.close();
    this.#remove(writer.file.path);
    return true;
  }

  open(
    meta: SnapshotMeta,
    damagedSlots: readonly number[] = [],
  ): { handle: number; snapshot: StoredSnapshot } {
    const reader = SnapshotFileReader.withParity(this.#disk, this.#path(meta));
    reader.acceptDamageIn(damagedSlots);
    const handle = this.#nextHandle++;
    this.#readers.set(handle, reader);
    return { handle, snapshot: reader.snapshot };
  }

  read(handle: number, offset: number, maxBytes: number, into?: SharedArrayBuffer): Uint8Array {
    const reader = this.#readers.get(handle);
    if (reader === undefined) throw new CordwoodError('CLOSED', 'the snapshot reader is closed');
    return reader.read(offset, maxBytes, into);
  }

  release(handle: number): void {
    const reader = this.#readers.get(handle);
    if (reader === undefined) return;
    this.#readers.delete(handle);
    reader.close();
    this.#removeOld();
  }

  /** See `PagedSnapshotStore.removeLeftovers`. */
  removeLeftovers(firstPageFile: number): void {
    if (this.latest === null) return;
    const keep = new Set([...this.#readers.values()].map((reader) => reader.path));
    for (const { file } of this.#writers.values()) keep.add(file.path);
    keep.add(this.#path(this.latest.meta));
    for (const name of this.#disk.readdir(this.#directory)) {
      const own = basename(name, PARITY_SUFFIX);
      if (
        (parseSnapshotName(own) !== undefined || own.endsWith('.tmp')) &&
        !keep.has(`${this.#directory}/${own}`)
      )
        this.#disk.unlink(`${this.#directory}/${name}`);
    }
    if (firstPageFile === 0) return;
    for (const number of pageFilesIn(this.#disk, this.#dataPath)) {
      if (number >= firstPageFile || this.latest.pages?.some((file) => file.number === number) === true)
        continue;
      const path = pageFilePath(this.#dataPath, number);
      this.#remove(path);
      this.#remove(copiesPathOf(path));
    }
  }

  close(): void {
    for (const handle of [...this.#writers.keys()]) this.abort(handle);
    for (const handle of [...this.#readers.keys()]) this.release(handle);
  }

  #readBack(path: string): StoredSnapshot {
    const reader = new SnapshotFileReader(this.#disk, path, true);
    try {
      reader.verify(true);
      return reader.snapshot;
    } finally {
      reader.close();
    }
  }

  /** If a file cannot be removed now, the next snapshot tries again: it only takes up space. */
  #removeOld(): void {
    attempt(() => this.removeLeftovers(0));
  }

  #remove(path: string): void {
    if (this.#disk.exists(path)) this.#disk.unlink(path);
  }

  #writer(handle: number): Writer {
    const writer = this.#writers.get(handle);
    if (writer === undefined) throw new CordwoodError('CLOSED', 'the snapshot writer is closed');
    return writer;
  }

  #path(meta: { readonly index: number; readonly term: number }): string {
    return `${this.#directory}/${snapshotName(meta.index, meta.term)}`;
  }
}
