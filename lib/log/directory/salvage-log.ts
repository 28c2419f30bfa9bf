import { CordwoodError } from '../../../protocol/errors.ts';
import { recordIndex, recordKind } from '../../../protocol/record.ts';
import type { Config, HardState, Index, Term } from '../../core/types.ts';
import { unreadable } from '../disk/disk-error.ts';
import type { Disk } from '../disk/disk.ts';
import type { LogImage } from '../segments/log-image.ts';
import { readEntries } from '../segments/log-reader.ts';
import { HARD_STATE_KIND, measureRecord } from '../segments/log-record.ts';
import { readSegmentHeader, SegmentReader, segmentsIn } from '../segments/segment-reader.ts';
import { findLog, followsOn, type RecoveredLog, recoverFromSnapshot } from '../recovery/log-recovery.ts';
import type { LogSlice } from '../log-store.ts';
import { contentOfFile } from '../snapshots/snapshot-file.ts';
import { inspectSnapshots, type SnapshotReport } from '../snapshots/snapshot-files.ts';
import type { Identity } from './identity.ts';
import { type DirectoryReport, inspectDirectory } from './inspect-directory.ts';
import type { Beginning } from './new-directory.ts';
import {
  hasJournal,
  LOG_DIRECTORY,
  JOURNAL_DIRECTORY,
  ownerOf,
  SNAPSHOT_DIRECTORY,
} from '../directory-layout.ts';

const READ_BYTES = 4 << 20;

/**
 * The usable part of a stopped node's directory, damaged or not: the newest whole snapshot, and the entries that follow
 * it without a gap. Changes nothing.
 */
export class SalvagedLog {
  readonly report: DirectoryReport;
  readonly identity: Identity;
  readonly hardState: HardState;
  /** Index of the last usable entry. */
  readonly lastIndex: Index;
  readonly lastTerm: Term;
  /** Everything up to here was committed, because snapshots contain only committed entries. 0: there is no snapshot. */
  readonly committedIndex: Index;
  /** The leader's clock in the last entries, in milliseconds since 1970; 0 if it is not known. */
  readonly lastTimeMs: number;
  /** The newest configuration up to `lastIndex`; null: the one in the identity. */
  readonly config: Config | null;
  /** How many of the page files that a new directory would get have records that do not verify. */
  readonly damagedPageFiles: number;
  readonly #disk: Disk;
  readonly #snapshot: Beginning['snapshot'];
  readonly #image: LogImage;

  /** @throws CordwoodError `LOG_DAMAGED` if nothing in `path` is usable, `BAD_OPTION` if it is not a data directory */
  constructor(disk: Disk, path: string) {
    this.report = inspectDirectory(disk, path);
    const { identity, snapshots, hardState } = this.report;
    if (identity === null)
      throw new CordwoodError(
        'LOG_DAMAGED',
        `${path}: the identity file is missing, so the node it belongs to is unknown`,
      );
    this.#disk = disk;
    this.identity = identity;
    this.hardState = hardState;
    const { snapshot, recovered } = usableFiles(disk, path, ownerOf(identity), snapshots);
    const meta = snapshot?.meta ?? null;
    this.#snapshot = snapshot;
    this.damagedPageFiles = snapshot?.incoming?.damagedSlots?.length ?? 0;
    this.committedIndex = meta?.index ?? 0;
    const { image } = recovered;
    const follows = followsOn(image, meta);
    if (meta === null && !follows)
      throw new CordwoodError(
        'LOG_DAMAGED',
        `${path}: there is no intact snapshot, and the beginning of the log is missing`,
      );
    this.#image = image;
    this.lastIndex = follows ? image.lastIndex : this.committedIndex;
    this.lastTerm = follows ? image.lastTerm : (meta?.term ?? 0);
    this.lastTimeMs = follows ? recovered.lastTimeMs : 0;
    const inLog = follows ? recovered.configs.at(-1) : undefined;
    this.config =
      inLog !== undefined && inLog.index > this.committedIndex
        ? inLog.config
        : (meta?.config ?? inLog?.config ?? null);
  }

  /** Returns the state for a new directory that begins with all usable entries, followed by `extra`. */
  beginning(hardState: HardState, extra: LogSlice): Beginning {
    const [disk, image] = [this.#disk, this.#image];
    const { committedIndex, lastIndex } = this;
    return {
      hardState,
      snapshot: this.#snapshot,
      *entries() {
        yield* slicesOf(disk, image, committedIndex + 1, lastIndex);
        yield extra;
      },
    };
  }
}

/** The readable part of a stopped node's journal. */
export interface SalvagedJournal {
  /** Content of the newest whole snapshot; null: there is none. */
  readonly snapshot: (() => Iterable<Uint8Array>) | null;
  /** The records after the snapshot, up to the first that is missing. Each is valid until the next is requested. */
  records(): Iterable<LogSlice>;
}

/** Reads what remains of the journal in `path`; null: there is none. Changes nothing. */
export function salvageJournal(disk: Disk, path: string, owner: number): SalvagedJournal | null {
  if (!hasJournal(disk, path)) return null;
  const directory = `${path}/${JOURNAL_DIRECTORY}`;
  const snapshots = inspectSnapshots(disk, `${directory}/${SNAPSHOT_DIRECTORY}`, owner);
  const { snapshot, recovered } = usableFiles(disk, directory, owner, snapshots);
  const { damage, image, obsolete } = recovered;
  const logDirectory = `${directory}/${LOG_DIRECTORY}`;
  const first = Math.max(snapshot?.meta.index ?? 0, image.prevIndex) + 1;
  return {
    snapshot: snapshot === null ? null : () => snapshot.content(),
    *records() {
      yield* slicesOf(disk, image, first, image.lastIndex);
      if (damage === null || !disk.exists(logDirectory)) return;
      // The snapshot may cover the damage without covering its whole segment. A journal never replaces a record, so an
      // index is enough to place one.
      let next = Math.max(first, image.lastIndex + 1);
      for (const bytes of wholeRecords(disk, logDirectory, owner, obsolete)) {
        const index = recordIndex(bytes, 0);
        if (index > next) return;
        if (index < next) continue;
        yield { first: index, last: index, bytes };
        next++;
      }
    },
  };
}

/** Returns the best snapshot, and the log of `path` without damaged segments that this snapshot covers. */
function usableFiles(
  disk: Disk,
  path: string,
  owner: number,
  snapshots: readonly SnapshotReport[],
): { snapshot: Beginning['snapshot']; recovered: RecoveredLog } {
  const logDirectory = `${path}/${LOG_DIRECTORY}`;
  const found = findLog(disk, logDirectory, owner);
  const readable = snapshots.find(({ snapshot }) => snapshot !== null);
  const whole = snapshots.find(({ problem }) => problem === null);
  // The log may still have all that damaged pages held.
  const isCovered = found.image.lastIndex >= (readable?.snapshot!.meta.index ?? 0) && found.damage === null;
  const newest = isCovered && followsOn(found.image, whole?.snapshot!.meta ?? null) ? whole : readable;
  const { meta = null, sizeBytes: afterBytes = 0, pages = [] } = newest?.snapshot ?? {};
  const damagedSlots = newest?.damagedPages.map(({ slot }) => slot) ?? [];
  return {
    snapshot:
      meta === null
        ? null
        : {
            meta,
            incoming: { afterBytes, pages, damagedSlots },
            content: () => contentOfFile(disk, newest!.file, damagedSlots),
          },
    recovered: recoverFromSnapshot(disk, logDirectory, owner, meta, found) ?? found,
  };
}

/** Yields the entries of all blocks that verify, whatever is between them. */
function* wholeRecords(
  disk: Disk,
  directory: string,
  owner: number,
  obsolete: readonly string[],
): Generator<Uint8Array> {
  const segments = segmentsIn(disk, directory).flatMap(({ path }) => {
    const header = readSegmentHeader(disk, path);
    return typeof header === 'string' || header.owner !== owner || obsolete.includes(path)
      ? []
      : [{ path, header }];
  });
  for (const [i, { path, header }] of segments.entries()) {
    // Blocks from the successor's first on were cut off as a torn tail.
    const until = segments[i + 1]?.header.firstBlock ?? Infinity;
    const reader = new SegmentReader(disk, path);
    try {
      reader.readHeader();
      for (const block of reader.blocksFrom(header.firstBlock)) {
        if (block.header.sequence >= until) break;
        for (let at = block.start; at < block.end;) {
          const record = block.bytes.subarray(at, (at += measureRecord(block.bytes, at, block.end)));
          if (recordKind(record, 0) !== HARD_STATE_KIND) yield record;
        }
      }
    } catch (error) {
      unreadable(error);
    } finally {
      reader.close();
    }
  }
}

function* slicesOf(disk: Disk, image: LogImage, from: Index, to: Index): Generator<LogSlice> {
  for (let next = from; next <= to;) {
    const slice = readEntries(disk, image, next, to, READ_BYTES);
    yield slice;
    next = slice.last + 1;
  }
}
