import { posix } from 'node:path';
import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import { PAGE_DIRECTORY } from '../directory-layout.ts';
import { attempt, diskErrorCode, UNREADABLE } from '../disk/disk-error.ts';
import type { SpaceNeeds } from '../../bytes/paging/page-device.ts';
import type { NamedPageFile } from '../../bytes/paging/page-record.ts';
import { type Disk, readSmallFile } from '../disk/disk.ts';
import { isPassingFault } from '../disk/fault-wait.ts';
import type { LogEngine } from './log-engine.ts';
import type { LogDamage } from '../log-store.ts';
import { SegmentReader } from '../segments/segment-reader.ts';
import type { Segment } from '../segments/log-image.ts';
import { InnerCopies } from '../pages/inner-copies.ts';
import { offsetOfDamage, pageBytesOf, PageFileReader } from '../pages/named-pages.ts';
import { absenceOf, pageFilePath } from '../pages/page-directory.ts';
import { VOTE_FILE } from '../recovery/vote-file.ts';
import { checkParity, PARITY_SUFFIX } from '../parity/parity-file.ts';
import { dataPathOf, SnapshotFileReader } from '../snapshots/snapshot-file.ts';
import { snapshotsIn } from '../snapshots/snapshot-files.ts';

/** Size of one read: an append that arrives meanwhile waits for it. */
const PIECE_BYTES = 256 << 10;
/** A read that has failed is repeated after so many steps, which take ten seconds. Only then does it count as damage. */
const PAUSE_STEPS = 40;

/**
 * Repeatedly reads and checks all data at rest, piece by piece. So bit rot is found while other nodes can still help,
 * and not at the restart that needs the data. The host decides when a piece is due.
 *
 * The data may come from the kernel's memory instead of the disk; pages that the kernel has dropped (on a node that has
 * been up for long, most of them) are read from the disk.
 */
export class Scrubber {
  readonly #disk: Disk;
  readonly #engine: LogEngine;
  readonly #snapshots: string;
  readonly #found: (damage: LogDamage) => void;
  readonly #pieces = this.#readForever();
  /** Where the piece that is being read begins in its file. */
  #offset = 0;
  /** Damage that has been reported already. */
  readonly #reported = new Set<string>();
  /** Set while the log is damaged. */
  #piecesOfPages: Generator<void, void> | null = null;
  #rounds = 0;
  /** See `isInPages`. */
  #isInPages = false;

  constructor(disk: Disk, engine: LogEngine, snapshotDirectory: string, found: (damage: LogDamage) => void) {
    this.#disk = disk;
    this.#engine = engine;
    this.#snapshots = snapshotDirectory;
    this.#found = found;
  }

  /** How often all data has been read. */
  get rounds(): number {
    return this.#rounds;
  }

  /** Whether page files are being read. They may hold a thousand times as much as all other files. */
  get isInPages(): boolean {
    return this.#isInPages;
  }

  /** Checks the next piece. Never throws: damage is reported to the callback. */
  step(): void {
    if (this.#engine.damage === null) {
      this.#piecesOfPages?.return();
      this.#piecesOfPages = null;
      this.#pieces.next();
    }
    // Keep scrubbing page files while the log is damaged: bad pages must be found before `recover` takes the
    // pages of a single node.
    else if (this.#piecesOfPages !== null || this.#newest()?.pages !== undefined)
      (this.#piecesOfPages ??= this.#readPagesForever()).next();
  }

  close(): void {
    this.#pieces.return();
    this.#piecesOfPages?.return();
  }

  *#readPagesForever(): Generator<void, void> {
    for (;;) {
      this.#rounds++;
      yield* this.#checkPages();
      yield;
    }
  }

  /** Yields after each piece. */
  *#readForever(): Generator<void, void> {
    for (;;) {
      this.#rounds++;
      const segments = [...this.#engine.image.segments];
      // If the directory cannot be listed now, it is checked in the next round.
      const snapshots = attempt(() => snapshotsIn(this.#disk, this.#snapshots)) ?? [];
      for (const segment of segments) yield* this.#check(segment.path, () => this.#readSegment(segment));
      for (const path of snapshots) {
        yield* this.#check(path, () => this.#readSnapshot(path));
        yield* this.#check(path + PARITY_SUFFIX, () => this.#readParity(path));
      }
      yield* this.#checkPages();
      yield* this.#checkVotes();
      yield;
    }
  }

  /** Reads one file, and again after a pause if the disk does not deliver it. `read` returns what is wrong with it, or null. */
  *#check(file: string, read: () => Generator<void, string | null>): Generator<void, void> {
    let reason: string | null = null;
    for (let isLast = [...this.#reported].some((key) => key.startsWith(`${file} `)); ; isLast = true) {
      let failure: unknown = null;
      this.#offset = 0;
      try {
        reason = yield* read();
      } catch (error) {
        failure = error;
        // After any other error, the file has been removed meanwhile, or the disk has a problem that the next regular
        // access will report.
        if (CordwoodError.is(error) && error.code === 'SNAPSHOT_DAMAGED') reason = error.message;
        else reason = diskErrorCode(error) === 'EIO' ? UNREADABLE : null;
      }
      if (isLast || !isPassingFault(reason ?? failure ?? '')) break;
      yield* this.#pause();
    }
    if (reason !== null) this.#report({ file, offset: this.#offset || offsetOfDamage(reason), reason });
    // Forget earlier reports about a sound file: on an idle node, the snapshot that replaces a damaged one
    // has the same name, and may be damaged later too.
    else for (const key of this.#reported) if (key.startsWith(`${file} `)) this.#reported.delete(key);
  }

  *#pause(): Generator<void, void> {
    const isInPages = this.#isInPages;
    // Steps come faster while `isInPages` is set, which would shorten the pause.
    this.#isInPages = false;
    for (let step = 0; step < PAUSE_STEPS; step++) yield;
    this.#isInPages = isInPages;
  }

  *#checkVotes(): Generator<void, void> {
    try {
      readSmallFile(this.#disk, `${posix.dirname(this.#snapshots)}/${VOTE_FILE}`, PIECE_BYTES);
    } catch (error) {
      if (isPassingFault(error)) yield* this.#pause();
    }
    try {
      this.#engine.checkVotes(this.#disk, (reason, file) => this.#report({ file, offset: 0, reason }));
    } catch {
      // The next regular access reports what is wrong with the disk.
    }
  }

  *#readSegment(segment: Segment): Generator<void, string | null> {
    const { image, lastBlock } = this.#engine;
    if (!image.segments.includes(segment)) return null;
    // Only up to the blocks written by now: the reader may hold bytes that later blocks overwrite.
    const until = image.segments[image.segments.indexOf(segment) + 1]?.header.firstBlock ?? lastBlock + 1;
    const reader = new SegmentReader(this.#disk, segment.path, PIECE_BYTES);
    try {
      const header = reader.readHeader();
      if (typeof header === 'string') return header;
      // Once the segment has been compacted away, its file may hold anything.
      for (let block = segment.header.firstBlock; block < until && image.segments.includes(segment);) {
        for (const end = reader.position + PIECE_BYTES; block < until && reader.position < end; block++) {
          this.#offset = reader.position;
          if (reader.next(block) === null) return `block ${block} no longer matches its checksum`;
        }
        yield;
      }
      return null;
    } finally {
      reader.close();
    }
  }

  *#readSnapshot(path: string): Generator<void, null> {
    if (!this.#disk.exists(path)) return null;
    const reader = new SnapshotFileReader(this.#disk, path);
    try {
      // Stop if the snapshot has been removed, because its space is freed only when the file is closed.
      for (let length = -1; length !== 0 && this.#disk.exists(path); this.#offset += length) {
        length = this.#offset < reader.snapshot.sizeBytes ? reader.read(this.#offset, PIECE_BYTES).length : 0;
        yield;
      }
    } catch (error) {
      // A removed file is cut short, see `GradualRemoval`.
      if (this.#disk.exists(path)) throw error;
    } finally {
      reader.close();
    }
    return null;
  }

  *#readParity(path: string): Generator<void, string | null> {
    for (const isWhole of checkParity(this.#disk, path)) {
      if (!isWhole) return 'the parity of the snapshot does not verify';
      yield;
    }
    return null;
  }

  /** Reads the page files of the newest snapshot. Damage counts only while that still names the file. */
  *#checkPages(): Generator<void, void> {
    const { path = '', pages = [] } = this.#newest() ?? {};
    this.#isInPages = pages.length > 0;
    const needs = { pageBytes: pageBytesOf({ pages }), comingBytes: 0 };
    const dataPath = dataPathOf(path);
    for (const file of pages)
      yield* this.#check(pageFilePath(dataPath, file.number), () => this.#readPages(dataPath, file, needs));
    this.#isInPages = false;
  }

  /**
   * Verifies a page file, and rewrites missing or damaged copies of its inner pages. It does not fsync them,
   * because appends would wait.
   */
  *#readPages(dataPath: string, file: NamedPageFile, needs: SpaceNeeds): Generator<void, string | null> {
    const reader = new PageFileReader(this.#disk, dataPath, file);
    const copies = new InnerCopies(this.#disk, reader.path, reader.file);
    const areKnown = yield* copies.load();
    try {
      while (reader.position < reader.file.bytes) {
        const piece = reader.skip(PIECE_BYTES);
        if (areKnown) copies.add(piece, needs, 1);
        yield;
        // The space of a removed file is freed only when it is closed.
        if (!this.#disk.exists(reader.path)) break;
      }
    } catch (error) {
      const range = { file: file.number, position: 0, length: file.bytes };
      const isUnread =
        messageOf(error).endsWith('cannot be read') && absenceOf(this.#disk, dataPath, range) === null;
      const newest = this.#newest();
      const isNamed = newest?.pages?.some(({ number }) => number === file.number) === true;
      // The same fault may hide the snapshot, and the rest of the round must not be skipped for that.
      if (newest === null && (isUnread || isPassingFault(error))) yield* this.#pause();
      if (isNamed && isUnread) return `${messageOf(error)} (EIO)`;
      if (isNamed) throw error;
    } finally {
      reader.close();
    }
    return null;
  }

  #newest(): { readonly path: string; readonly pages?: readonly NamedPageFile[] } | null {
    return attempt(() => {
      if (!this.#disk.exists(`${posix.dirname(this.#snapshots)}/${PAGE_DIRECTORY}`)) return null;
      const path = snapshotsIn(this.#disk, this.#snapshots).at(-1);
      if (path === undefined) return null;
      const reader = new SnapshotFileReader(this.#disk, path);
      reader.close();
      return { path, ...reader.snapshot };
    });
  }

  #report(found: LogDamage): void {
    const damage = this.#engine.leave(found);
    // Damage is reported again once its segment can be removed: at first there may have been no space for that.
    const key = `${damage.file} ${damage.offset} ${damage.coveredBy === undefined}`;
    if (this.#reported.has(key)) return;
    this.#reported.add(key);
    this.#found(damage);
  }
}
