import { CordwoodError, messageOf } from '../../../protocol/errors.ts';
import type { EntryRange } from '../../../protocol/peer/peer-log-repair.ts';
import {
  recordBodyBytes,
  recordIndex,
  recordKind,
  recordTerm,
  recordTimeMs,
} from '../../../protocol/record.ts';
import {
  type Config,
  EntryKind,
  type HardState,
  type Index,
  type NodeId,
  type SnapshotMeta,
  type Term,
} from '../../core/types.ts';
import { attempt, isOutOfFiles } from '../disk/disk-error.ts';
import type { Disk } from '../disk/disk.ts';
import { doubtIn, isWhole, checkLength, checkSnapshots } from '../recovery/check-consistency.ts';
import { findLog, type RecoveredLog, recoverFromSnapshot } from '../recovery/log-recovery.ts';
import { offsetOfDamage } from '../pages/named-pages.ts';
import { describeForeignPages, ageMarkPath, readAgeMark } from '../recovery/age-mark.ts';
import { checkAge, type FoundFiles } from '../recovery/mixed-files.ts';
import { hasDamagedParity, PARITY_SUFFIX } from '../parity/parity-file.ts';
import type { LogDamage, LogEnding } from '../log-store.ts';
import { LogRemains } from '../repair/log-remains.ts';
import { type SalvagedEntries, salvageEntries } from '../repair/salvage-entries.ts';
import { inspectSnapshots, type SnapshotReport, summarize } from '../snapshots/snapshot-files.ts';
import { VOTE_FILE, VoteFile } from '../recovery/vote-file.ts';
import { HARD_STATE_KIND, decodeHardState, measureRecord } from '../segments/log-record.ts';
import { BLOCK_HEADER_BYTES, type SegmentHeader } from '../segments/segment-format.ts';
import {
  type Block,
  ownerOfSegments,
  type SegmentFile,
  SegmentReader,
  segmentsIn,
} from '../segments/segment-reader.ts';
import { needsParity } from '../parity/checked-file.ts';
import { type Identity, IDENTITY_FILE, readIdentity } from './identity.ts';
import { PEER_FILE, PeerFile } from './peer-file.ts';
import {
  hasJournal,
  LOG_DIRECTORY,
  JOURNAL_DIRECTORY,
  ownerOf,
  SNAPSHOT_DIRECTORY,
} from '../directory-layout.ts';

/** The reason of a problem that costs no data. */
export const REPAIRABLE =
  'the file is damaged, but the node repairs it at the next start, and nothing is lost';

/** Everything that can be found out about a data directory without changing it. Offsets and sizes in bytes. */
export interface DirectoryReport {
  readonly path: string;
  /** Null: the identity is missing or does not verify, see `problems`. */
  readonly identity: Identity | null;
  readonly hardState: HardState;
  /** Null: the file is missing, or neither of its copies verifies. */
  readonly votes: {
    readonly lastBlock: number;
    readonly quarantine: string | null;
  } | null;
  readonly log: {
    /** The log holds `prevIndex + 1 … lastIndex`, as far as it is whole. */
    readonly prevIndex: Index;
    readonly lastIndex: Index;
    readonly lastTerm: Term;
    /** The leader's clock in the last entries, in milliseconds since 1970; 0: there are no entries. */
    readonly lastTimeMs: number;
    /** Whether the last thing written was the mark of a clean stop. */
    readonly clean: boolean;
    readonly segments: readonly SegmentReport[];
    /** What a start can do about damage in the log; absent if there is none, or it is not known what the log held. */
    readonly repair?: RepairReport;
  };
  /** Newest first. */
  readonly snapshots: readonly SnapshotReport[];
  /** The newest configuration found, and the entry it came from. Null: the one in the identity is in force. */
  readonly config: { readonly index: Index; readonly config: Config } | null;
  /** Which data directory the node has met under each other node id. */
  readonly peers: readonly (readonly [id: NodeId, incarnation: string])[];
  /** The files of the journal, under the name that `cordwood inspect --json` gives them; null: there is none. */
  readonly merged: Pick<DirectoryReport, 'log' | 'snapshots'> | null;
  /** Files that do not verify or lack something they once had. Empty: the directory is whole. */
  readonly problems: readonly LogDamage[];
}

export interface RepairReport {
  /** The entries that must come from other nodes. If there are none, a start repairs the log without help. */
  readonly missing: readonly EntryRange[];
  /** The last entry of the log. If that is not exact, later ones may be missing too. */
  readonly ending: LogEnding;
}

/**
 * Reads the data directory of a node that is not running, verifies every checksum in it, and judges it as a start
 * would. Changes nothing. `visit` is called with every record of the log.
 *
 * @throws CordwoodError `BAD_OPTION` if `path` is not a data directory
 */
export function inspectDirectory(
  disk: Disk,
  path: string,
  visit?: (record: RecordReport) => void,
): DirectoryReport {
  refuseOtherDirectory(disk, path);
  const problems: LogDamage[] = [];
  const logDirectory = `${path}/${LOG_DIRECTORY}`;
  const identity = readOrReport(problems, `${path}/${IDENTITY_FILE}`, () => readIdentity(disk, path));
  const hasLog = disk.exists(logDirectory);
  // If the identity is missing, the files' own owner field is used, so that their checksums can still be verified.
  const owner =
    identity === null ? ((hasLog ? ownerOfSegments(disk, logDirectory) : undefined) ?? 0) : ownerOf(identity);

  const files = inspectFiles(disk, path, owner, problems, false, visit);
  const merged = hasJournal(disk, path)
    ? inspectFiles(disk, `${path}/${JOURNAL_DIRECTORY}`, owner, problems, true)
    : null;
  const met = readOrReport(problems, `${path}/${PEER_FILE}`, () => new PeerFile(disk, path));
  if (met?.damage) problems.push({ file: `${path}/${PEER_FILE}`, offset: 0, reason: met.damage });
  for (const file of [`${path}/${IDENTITY_FILE}`, `${path}/${PEER_FILE}`])
    problems.push(...harmlessDamageOf(disk, file, attempt(() => needsParity(disk, file)) === true));

  return {
    path,
    identity,
    ...files,
    merged: merged === null ? null : { log: merged.log, snapshots: merged.snapshots },
    peers: met?.known ?? [],
    problems,
  };
}

type FileReport = Pick<DirectoryReport, 'hardState' | 'votes' | 'log' | 'snapshots' | 'config'>;

/** Verifies log, snapshots and vote file in `path`, and adds what is wrong to `problems`. */
function inspectFiles(
  disk: Disk,
  path: string,
  owner: number,
  problems: LogDamage[],
  isJournal: boolean,
  visit?: (record: RecordReport) => void,
): FileReport {
  const logDirectory = `${path}/${LOG_DIRECTORY}`;
  const hasLog = disk.exists(logDirectory);
  const snapshots = inspectSnapshots(disk, `${path}/${SNAPSHOT_DIRECTORY}`, owner);
  const { latest, unreadable } = summarize(snapshots);
  const votes = readOrReport(problems, `${path}/${VOTE_FILE}`, () => VoteFile.open(disk, path, owner)) ?? '';

  const found = findLog(disk, logDirectory, owner);
  const rest = recoverFromSnapshot(disk, logDirectory, owner, latest?.meta ?? null, found);
  const recovered = rest !== null && isWhole(rest, { latest, unreadable }, votes) ? rest : found;
  const { image, hardState, nextBlock, covered } = recovered;
  const end = { image, hardState, lastBlock: nextBlock - 1 };
  const log = recovered.damage ?? checkSnapshots(end, { latest, unreadable }) ?? checkLength(end, votes);
  const remains =
    log === null && !recovered.isTorn
      ? null
      : new LogRemains(disk, { directory: logDirectory, owner, votes, snapshots: { latest, unreadable } });
  // One flipped bit makes the last block look like a torn write.
  const damage = log ?? remains?.files.corrections[0] ?? remains?.doubtfulEnd ?? null;
  if (damage !== null) problems.push(damage);
  const files = { path, snapshots: { latest, unreadable }, votes, isJournal, lastSeen: remains?.lastSeen };
  const mixedUp = checkAgeMark(disk, owner, files, recovered);
  if (mixedUp !== null) problems.push(mixedUp);
  const ending = damage === null ? null : remains!.ending;
  const base = latest?.meta ?? { index: 0, term: 0 };
  const repair = ending && { ending, missing: missingOf(salvageEntries(remains!.copies, base, ending)) };
  if (covered !== null)
    problems.push({
      ...covered,
      reason: `${covered.reason} (a snapshot covers it, so the node removes the file at the next start)`,
    });
  // A snapshot can have more damaged page files than a call can have arguments.
  for (const problem of snapshotProblems(disk, snapshots, log)) problems.push(problem);
  const doubt = votes === '' ? null : (doubtIn(votes, `${path}/${VOTE_FILE}`) ?? rottenCopy(disk, votes));
  if (doubt !== null) problems.push(doubt);
  return {
    hardState: typeof votes === 'string' ? hardState : newer(votes.state.hardState, hardState),
    votes: typeof votes === 'string' ? null : votes.state,
    log: {
      prevIndex: image.prevIndex,
      lastIndex: image.lastIndex,
      lastTerm: image.lastTerm,
      lastTimeMs: recovered.lastTimeMs,
      clean: recovered.clean,
      segments: hasLog ? inspectSegments(disk, logDirectory, visit) : [],
      ...(repair && { repair }),
    },
    snapshots,
    config: newestConfig(recovered.configs.at(-1) ?? null, latest?.meta ?? null),
  };
}

/** Reports an age mark that belongs to another node, or that is newer than the other files. */
function checkAgeMark(
  disk: Disk,
  owner: number,
  files: Omit<FoundFiles, 'mark'>,
  log: RecoveredLog,
): LogDamage | null {
  const { isJournal, path } = files;
  const mark = attempt(() => readAgeMark(disk, ageMarkPath(path, isJournal)));
  return mark !== null && mark.owner !== owner && !isJournal
    ? { file: ageMarkPath(path), offset: 0, reason: describeForeignPages(path) }
    : checkAge({ ...files, mark }, log);
}

/** Returns the damage in snapshots, their parity and their page files. The file that `reported` names is not listed again. */
function snapshotProblems(
  disk: Disk,
  snapshots: readonly SnapshotReport[],
  reported: LogDamage | null,
): LogDamage[] {
  const problems: LogDamage[] = [];
  for (const { path: file, reason } of summarize(snapshots).unreadable)
    if (reported?.file !== file) problems.push({ file, offset: 0, reason });
  for (const { file, snapshot, isMended = false } of snapshots)
    if (snapshot !== null) problems.push(...harmlessDamageOf(disk, file, isMended));
  for (const { path: file, reason } of snapshots.flatMap(({ damagedPages }) => damagedPages))
    problems.push({ file, offset: offsetOfDamage(reason), reason });
  return problems;
}

/**
 * Refuses a path without a data directory. Check this before locking, because a lock writes to the directory, even
 * though it leaves nothing behind.
 *
 * @throws CordwoodError `BAD_OPTION`
 */
export function refuseOtherDirectory(disk: Disk, path: string): void {
  const isOfNode = (at: string): boolean =>
    disk.exists(`${at}/${IDENTITY_FILE}`) || disk.exists(`${at}/${LOG_DIRECTORY}`);
  if (isOfNode(path)) return;
  // The `dataDir` of replicas has a numbered directory for each.
  const inside = attempt(() =>
    disk
      .readdir(path)
      .filter((name) => /^\d+$/.test(name))
      .map((name) => `${path}/${name}`)
      .filter(isOfNode),
  );
  const hint = inside?.length ? `. It contains these node data directories: ${inside.sort().join(' ')}` : '';
  throw new CordwoodError(
    'BAD_OPTION',
    `${path} is not a data directory: it contains neither an identity file nor a log${hint}`,
  );
}

function missingOf({ lost, guessed }: SalvagedEntries): EntryRange[] {
  return [...lost, ...guessed.map((index) => ({ first: index, last: index }))].sort(
    (a, b) => a.first - b.first,
  );
}

function readOrReport<T>(problems: LogDamage[], file: string, read: () => T): T | null {
  try {
    return read();
  } catch (error) {
    if (isOutOfFiles(error)) throw error;
    problems.push({ file, offset: 0, reason: messageOf(error) });
    return null;
  }
}

/** Reports damage that a start repairs, because a file and its parity can each rebuild the other. */
function harmlessDamageOf(disk: Disk, path: string, isRebuilt: boolean): LogDamage[] {
  const files = [
    ...(isRebuilt ? [path] : []),
    ...(hasDamagedParity(disk, path) ? [path + PARITY_SUFFIX] : []),
  ];
  return files.map((file) => ({ file, offset: 0, reason: REPAIRABLE }));
}

function rottenCopy(disk: Disk, votes: VoteFile | string): LogDamage | null {
  if (typeof votes === 'string') return null;
  const reason = votes.check(disk);
  return reason === null ? null : { file: votes.path, offset: 0, reason };
}

function newer(a: HardState, b: HardState): HardState {
  return a.term >= b.term ? a : b;
}

function newestConfig(
  inLog: { readonly index: Index; readonly config: Config } | null,
  snapshot: SnapshotMeta | null,
): DirectoryReport['config'] {
  if (inLog !== null && inLog.index > (snapshot?.configIndex ?? 0)) return inLog;
  if (snapshot === null || snapshot.configIndex === 0) return null;
  return { index: snapshot.configIndex, config: snapshot.config };
}

/** One segment file, as far as it verifies. */
export interface SegmentReport {
  readonly file: string;
  readonly sequence: number;
  readonly fileBytes: number;
  /** Size up to the end of the last whole block. */
  readonly usedBytes: number;
  /** Why the header could not be read; null: it was read. */
  readonly problem: string | null;
  /** Whether the log was emptied at the beginning of this segment, after `prevIndex`. */
  readonly reset: boolean;
  readonly prevIndex: Index;
  readonly prevTerm: Term;
  readonly firstBlock: number;
  /** Number of whole blocks. */
  readonly blocks: number;
  /** Number of records of each kind in those blocks, including records that were replaced. */
  readonly batches: number;
  readonly noops: number;
  readonly configs: number;
  readonly hardStates: number;
  /** Lowest and highest index of the segment's records; 0: it has none. */
  readonly firstIndex: Index;
  readonly lastIndex: Index;
}

/** One record and its position. */
export interface RecordReport {
  readonly file: string;
  readonly offset: number;
  readonly block: number;
  readonly kind: 'noop' | 'batch' | 'config' | 'hardState' | 'unknown';
  readonly term: Term;
  /** 0 for a hard state. */
  readonly index: Index;
  readonly timeMs: number;
  readonly bodyBytes: number;
  /** Only for a hard state. */
  readonly vote?: number;
}

const KIND_NAMES: ReadonlyMap<number, RecordReport['kind']> = new Map([
  [EntryKind.noop, 'noop'],
  [EntryKind.batch, 'batch'],
  [EntryKind.config, 'config'],
  [HARD_STATE_KIND, 'hardState'],
]);

/** Reads every segment of `directory` as far as its blocks verify; calls `visit` per record. Changes nothing. */
export function inspectSegments(
  disk: Disk,
  directory: string,
  visit?: (record: RecordReport) => void,
): SegmentReport[] {
  return segmentsIn(disk, directory).map((file) => inspectSegment(disk, file, visit));
}

function inspectSegment(
  disk: Disk,
  { path, sequence }: SegmentFile,
  visit: ((record: RecordReport) => void) | undefined,
): SegmentReport {
  const reader = new SegmentReader(disk, path);
  const counts = { noop: 0, batch: 0, config: 0, hardState: 0, unknown: 0 };
  let header: SegmentHeader | string = 'the segment cannot be read';
  let blocks = 0;
  let firstIndex = 0;
  let lastIndex = 0;
  try {
    header = reader.readHeader();
    for (let number = typeof header === 'string' ? -1 : header.firstBlock; number >= 0; number++) {
      const block = reader.next(number);
      if (block === null) break;
      blocks++;
      for (const record of recordsOf(block, path)) {
        counts[record.kind]++;
        if (record.kind !== 'hardState') {
          firstIndex = firstIndex === 0 ? record.index : Math.min(firstIndex, record.index);
          lastIndex = Math.max(lastIndex, record.index);
        }
        visit?.(record);
      }
    }
  } catch {
    // A place that the disk cannot read ends the segment here, as rot would; the result of recovery reports it.
  } finally {
    reader.close();
  }
  const whole = typeof header === 'string' ? null : header;
  return {
    file: path,
    sequence,
    fileBytes: reader.fileBytes,
    usedBytes: whole === null ? 0 : reader.position,
    problem: typeof header === 'string' ? header : null,
    reset: whole?.reset ?? false,
    prevIndex: whole?.prevIndex ?? 0,
    prevTerm: whole?.prevTerm ?? 0,
    firstBlock: whole?.firstBlock ?? 0,
    blocks,
    batches: counts.batch,
    noops: counts.noop,
    configs: counts.config,
    hardStates: counts.hardState,
    firstIndex,
    lastIndex,
  };
}

function* recordsOf(block: Block, file: string): Generator<RecordReport> {
  const { bytes, start, end, offset, header } = block;
  for (let at = start; at < end; at += measureRecord(bytes, at, end)) {
    const kind = recordKind(bytes, at);
    const vote = kind === HARD_STATE_KIND ? decodeHardState(bytes, at)?.vote : undefined;
    yield {
      file,
      offset: offset + BLOCK_HEADER_BYTES + (at - start),
      block: header.sequence,
      kind: KIND_NAMES.get(kind) ?? 'unknown',
      term: recordTerm(bytes, at),
      index: recordIndex(bytes, at),
      timeMs: recordTimeMs(bytes, at),
      bodyBytes: recordBodyBytes(bytes, at),
      ...(vote === undefined ? {} : { vote }),
    };
  }
}
