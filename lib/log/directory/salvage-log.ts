import { CordwoodError } from '../../../protocol/errors.ts';
import { RECORD_HEADER_BYTES } from '../../../protocol/constants.ts';
import { decodeConfig } from '../../../protocol/peer/config-codec.ts';
import type { EntryRange } from '../../../protocol/peer/peer-log-repair.ts';
import { recordBodyBytes, recordIndex, recordKind, recordTimeMs } from '../../../protocol/record.ts';
import {
  type Config,
  type EntryId,
  EntryKind,
  type HardState,
  type Index,
  type SnapshotMeta,
  type Term,
} from '../../core/types.ts';
import { attempt, unreadable } from '../disk/disk-error.ts';
import type { Disk } from '../disk/disk.ts';
import type { LogImage } from '../segments/log-image.ts';
import { readEntries } from '../segments/log-reader.ts';
import { encodeRecord, HARD_STATE_KIND, measureRecord } from '../segments/log-record.ts';
import { readSegmentHeader, SegmentReader, segmentsIn } from '../segments/segment-reader.ts';
import { findLog, followsOn, type RecoveredLog, recoverFromSnapshot } from '../recovery/log-recovery.ts';
import { VoteFile } from '../recovery/vote-file.ts';
import type { LogSlice } from '../log-store.ts';
import { bytesOfCopy, EntryCopies, type EntryCopy } from '../repair/entry-copies.ts';
import { LogRemains } from '../repair/log-remains.ts';
import { salvageEntries } from '../repair/salvage-entries.ts';
import { OrderBridge } from '../repair/order-bridge.ts';
import { type LostEntries, type StandIn, standInsOf } from '../repair/stand-ins.ts';
import { contentOfFile } from '../snapshots/snapshot-file.ts';
import { inspectSnapshots, type SnapshotReport, summarize } from '../snapshots/snapshot-files.ts';
import type { Identity } from './identity.ts';
import { type DirectoryReport, inspectDirectory } from './inspect-directory.ts';
import { identityFromLog, storedIdentity } from './lost-identity.ts';
import type { Beginning } from './new-directory.ts';
import {
  hasJournal,
  LOG_DIRECTORY,
  JOURNAL_DIRECTORY,
  ownerOf,
  SNAPSHOT_DIRECTORY,
} from '../directory-layout.ts';

const READ_BYTES = 4 << 20;

/** An entry that is kept although it is only likely to be right. */
export interface DoubtfulEntry {
  readonly index: Index;
  readonly size: number;
  /** See `EntryCopy.doubt`. `replaced`: the lost entries may have replaced it, and some before it. */
  readonly why: NonNullable<EntryCopy['doubt']> | 'replaced';
}

/**
 * The usable part of a stopped node's directory, damaged or not: the newest whole snapshot, and the entries that follow
 * it, also after damage. Changes nothing.
 */
export class SalvagedLog {
  readonly report: DirectoryReport;
  readonly identity: Identity;
  readonly hardState: HardState;
  /** Index of the last entry. */
  lastIndex: Index;
  lastTerm: Term;
  /** Everything up to here was committed, because snapshots contain only committed entries. 0: there is no snapshot. */
  readonly committedIndex: Index;
  /** The leader's clock in the last entries, in milliseconds since 1970; 0 if it is not known. */
  lastTimeMs: number;
  /** The newest configuration up to `lastIndex`; null: the one in the identity. */
  config: Config | null;
  lost: readonly LostEntries[] = [];
  doubtful: readonly DoubtfulEntry[] = [];
  /** How many of the page files that a new directory would get have records that do not verify. */
  readonly damagedPageFiles: number;
  /** How much the snapshot lacks. It begins as `damagedPageFiles`: only a machine can count the places, and see gaps. */
  lostPlaces: number;
  readonly #disk: Disk;
  readonly #snapshot: Beginning['snapshot'];
  readonly #image: LogImage;
  /** The entries after the snapshot, if they had to be put together. Otherwise they are those of `#image`. */
  #entries: readonly EntryCopy[] | null = null;

  /** @throws CordwoodError `LOG_DAMAGED` if nothing in `path` is usable, `BAD_OPTION` if it is not a data directory */
  constructor(disk: Disk, path: string, otherPaths: readonly string[] = []) {
    const report = inspectDirectory(disk, path);
    const others = (): Identity[] => otherPaths.flatMap((other) => storedIdentity(disk, other) ?? []);
    const identity = report.identity ?? storedIdentity(disk, path) ?? identityFromLog(disk, report, others());
    this.report = { ...report, identity };
    const { snapshots, hardState } = report;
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
    this.lostPlaces = this.damagedPageFiles = snapshot?.incoming?.damagedSlots?.length ?? 0;
    this.committedIndex = meta?.index ?? 0;
    const { image } = recovered;
    const follows = followsOn(image, meta);
    this.#image = image;
    this.lastIndex = follows ? image.lastIndex : this.committedIndex;
    this.lastTerm = follows ? image.lastTerm : (meta?.term ?? 0);
    this.lastTimeMs = follows ? recovered.lastTimeMs : 0;
    const inLog = follows ? recovered.configs.at(-1) : undefined;
    this.config =
      inLog !== undefined && inLog.index > this.committedIndex
        ? inLog.config
        : (meta?.config ?? inLog?.config ?? null);
    if (recovered.damage !== null || this.report.log.repair !== undefined) this.completeFrom([]);
    if (meta === null && !follows && this.#entries === null)
      throw new CordwoodError(
        'LOG_DAMAGED',
        `${path}: there is no intact snapshot, and the beginning of the log is missing`,
      );
  }

  /** Whether the log was damaged, and is known to be all that the node has acknowledged now. */
  get isRepaired(): boolean {
    const { log, votes } = this.report;
    const { isExact = false, index = 0 } = log.repair?.ending ?? {};
    return (
      isExact &&
      this.lastIndex >= index &&
      this.lost.length + this.doubtful.length === 0 &&
      votes?.quarantine === null
    );
  }

  /**
   * Reads past damage, using copies from those of `others` that this node has met. With `end`, the log is
   * extended to that entry.
   */
  completeFrom(others: readonly SalvagedLog[], end?: EntryId): void {
    if (end === undefined && this.#entries === null && others.length > 0) return;
    const copies = new EntryCopies();
    copies.lastResortFrom = 0;
    copies.isForOperator = true;
    const remains = this.#remains(copies, 0);
    // A node that came back empty may have other entries under the same indexes and terms.
    const isMet = ({ identity }: SalvagedLog): boolean =>
      this.report.peers.some(([id, met]) => id === identity.nodeId && met === identity.incarnation);
    for (const other of others.filter(isMet)) other.#remains(copies, other.identity.nodeId);
    const base = this.#snapshot?.meta ?? { index: 0, term: 0 };
    const { index, term } = end ?? remains.lastSeen;
    if (!remains.isUnderstood || index <= base.index) return;
    const { entries, lost, guessed } = salvageEntries(copies, base, {
      index,
      term: term || this.hardState.term,
    });
    // Compacted entries can come only from a snapshot. A log that lacks them would produce a state that never
    // existed.
    const compacted = Math.max(remains.firstIndex - 1, this.#unreadableIndex());
    if (entries.every(({ isWhole }) => !isWhole) || (lost[0] !== undefined && lost[0].first <= compacted))
      return;
    this.#entries = entries;
    this.doubtful = entries.flatMap(({ index, size, doubt }) => {
      const why = doubt ?? (guessed.includes(index) ? 'replaced' : undefined);
      return why === undefined ? [] : [{ index, size, why }];
    });
    this.lost = withTimes(lost, entries, base);
    ({ index: this.lastIndex, term: this.lastTerm } = entries.at(-1)!);
    this.config = this.#snapshot?.meta.config ?? null;
    for (const record of this.salvagedRecords()) {
      this.lastTimeMs = Math.max(this.lastTimeMs, recordTimeMs(record, 0));
      if (recordKind(record, 0) === EntryKind.config) this.config = configIn(record);
    }
  }

  /**
   * Extends the log to the end of `best`, unless that adds lost or doubtful entries that are sound in `best`.
   */
  catchUpWith(best: SalvagedLog, others: readonly SalvagedLog[]): void {
    const { lastIndex, lastTerm, lastTimeMs, config, lost, doubtful } = this;
    if (lastIndex === best.lastIndex && lastTerm === best.lastTerm && this.#entries === null) return;
    const entries = this.#entries;
    this.completeFrom(others, { index: best.lastIndex, term: best.lastTerm });
    const isAsGood =
      this.lost.every((own) => best.lost.some(({ first, last }) => first <= own.first && own.last <= last)) &&
      this.doubtful.every((own) => best.doubtful.some(({ index }) => index === own.index));
    if (isAsGood) return;
    this.#entries = entries;
    Object.assign(this, { lastIndex, lastTerm, lastTimeMs, config, lost, doubtful });
  }

  /** Yields the records that were put together. Each is valid until the next is requested. */
  salvagedRecords(): Generator<Uint8Array> {
    return recordsOf(this.#entries ?? []);
  }

  /** Returns the state for a new directory that begins with all entries, followed by `extra`. Lost ones are empty by default. */
  beginning(
    hardState: HardState,
    extra: LogSlice,
    standIns: ReadonlyMap<Index, StandIn> = new Map(),
  ): Beginning {
    const [disk, image, entries] = [this.#disk, this.#image, this.#entries];
    const { committedIndex, lastIndex } = this;
    return {
      hardState,
      snapshot: this.#snapshot,
      *entries() {
        yield* entries === null
          ? slicesOf(disk, image, committedIndex + 1, lastIndex)
          : slicesOfCopies(entries, standIns);
        yield extra;
      },
    };
  }

  #remains(copies: EntryCopies, witness: number): LogRemains {
    const { path } = this.report;
    const owner = ownerOf(this.identity);
    return new LogRemains(this.#disk, {
      directory: `${path}/${LOG_DIRECTORY}`,
      owner,
      votes: attempt(() => VoteFile.open(this.#disk, path, owner)) ?? '',
      // The entries before this node's snapshot may be just what another one lacks.
      snapshots: { latest: witness === 0 ? this.#snapshot : null, unreadable: [] },
      copies,
      witness,
    });
  }

  /** The last entry of a newer snapshot that cannot be read, unless the log has had all before it; else 0. */
  #unreadableIndex(): Index {
    const isFromStart = this.report.log.segments[0]?.sequence === 1;
    return isFromStart ? 0 : (summarize(this.report.snapshots).unreadable[0]?.index ?? 0);
  }
}

/** What a damaged log has after its snapshot. */
export interface SalvagedTail {
  readonly end: SnapshotMeta;
  /** `slices` has stand-ins for these entries. */
  readonly lost: readonly EntryRange[];
  readonly slices: Iterable<LogSlice>;
}

/** Reads the log in `path` past its damage. Returns null if nothing follows `base`. `term` is the node's. */
export function salvageTail(
  disk: Disk,
  path: string,
  owner: number,
  base: SnapshotMeta,
  term: Term,
): SalvagedTail | null {
  const { copies, firstIndex, isUnderstood, lastSeen } = new LogRemains(disk, {
    directory: `${path}/${LOG_DIRECTORY}`,
    owner,
    votes: '',
    snapshots: { latest: { meta: base }, unreadable: [] },
  });
  if (!isUnderstood || lastSeen.index <= base.index || firstIndex > base.index + 1) return null;
  copies.lastResortFrom = 0;
  const { entries, lost } = salvageEntries(copies, base, { ...lastSeen, term: lastSeen.term || term });
  let end = base;
  for (const entry of entries) {
    end = { ...end, index: entry.index, term: entry.term };
    const record = entry.isWhole ? bytesOfCopy(entry) : null;
    if (record !== null && recordKind(record, 0) === EntryKind.config)
      end = { ...end, config: configIn(record), configIndex: entry.index };
  }
  const standIns = standInsOf(withTimes(lost, entries, base), recordsOf(entries), null);
  return end === base ? null : { end, lost, slices: slicesOfCopies(entries, standIns) };
}

function withTimes(lost: readonly EntryRange[], entries: readonly EntryCopy[], base: EntryId): LostEntries[] {
  const timeOf = (at: Index): number => {
    const entry = entries[at - base.index - 1];
    return entry === undefined ? 0 : recordTimeMs(bytesOfCopy(entry), 0);
  };
  return lost.map((range) => ({
    ...range,
    beginsTerm:
      entries[range.last - base.index - 1]!.term > (entries[range.first - base.index - 2] ?? base).term,
    afterMs: timeOf(range.first - 1),
    beforeMs: timeOf(range.last + 1),
  }));
}

function* recordsOf(entries: readonly EntryCopy[]): Generator<Uint8Array> {
  for (const entry of entries) if (entry.isWhole) yield bytesOfCopy(entry);
}

function configIn(record: Uint8Array): Config {
  return decodeConfig(record, RECORD_HEADER_BYTES, RECORD_HEADER_BYTES + recordBodyBytes(record, 0));
}

function* slicesOfCopies(
  entries: readonly EntryCopy[],
  standIns: ReadonlyMap<Index, StandIn>,
): Generator<LogSlice> {
  let [records, bytes, lastMs] = [[] as Uint8Array[], 0, 0];
  let bridge: OrderBridge | undefined;
  for (const [i, entry] of entries.entries()) {
    const { index, term, isWhole } = entry;
    // The byte 1 in entry 1 says that sessions are numbered by the clock.
    const empty = { kind: EntryKind.noop, timeMs: lastMs, body: new Uint8Array(index === 1 ? [1] : []) };
    const { kind, timeMs, body } = standIns.get(index) ?? empty;
    let record = isWhole ? Buffer.from(bytesOfCopy(entry)) : encodeRecord(kind, term, index, timeMs, body);
    lastMs = recordTimeMs(record, 0);
    if (!isWhole) (bridge ??= new OrderBridge(recordsOf(entries.slice(i)))).noteLoss();
    else if (bridge?.repair(record) === true) {
      const frames = record.subarray(RECORD_HEADER_BYTES, RECORD_HEADER_BYTES + recordBodyBytes(record, 0));
      record = encodeRecord(EntryKind.batch, term, index, lastMs, frames);
    }
    records.push(record);
    bytes += record.length;
    if (bytes < READ_BYTES && entry !== entries.at(-1)) continue;
    yield { first: index + 1 - records.length, last: index, bytes: Buffer.concat(records) };
    [records, bytes] = [[], 0];
  }
}

/** The readable part of a stopped node's journal. */
export interface SalvagedJournal {
  /** Whether all of its files could be read and verified. */
  readonly isWhole: boolean;
  /** Content of the newest whole snapshot; null: there is none. */
  readonly snapshot: (() => Iterable<Uint8Array>) | null;
  /** The records after the snapshot, up to the first that is missing. Each is valid until the next is requested. */
  records(): Iterable<LogSlice>;
}

/** Reads what remains of the journal in `path`; null: there is none. Changes nothing. */
export function salvageJournal(disk: Disk, path: string, owner: number): SalvagedJournal | null {
  return hasJournal(disk, path) ? salvageJournalIn(disk, `${path}/${JOURNAL_DIRECTORY}`, owner) : null;
}

/** The same for the folder of the journal itself. */
export function salvageJournalIn(disk: Disk, directory: string, owner: number): SalvagedJournal {
  const snapshots = inspectSnapshots(disk, `${directory}/${SNAPSHOT_DIRECTORY}`, owner);
  const { snapshot, recovered } = usableFiles(disk, directory, owner, snapshots);
  const { damage, image, obsolete } = recovered;
  const logDirectory = `${directory}/${LOG_DIRECTORY}`;
  const first = Math.max(snapshot?.meta.index ?? 0, image.prevIndex) + 1;
  return {
    isWhole: damage === null && snapshots.every(({ problem }) => problem === null),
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
  // Prefer an older, intact snapshot if the log can rebuild everything that the newer one's damaged pages
  // held.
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
