import { CordwoodError } from '../../../protocol/errors.ts';
import type { NodeId } from '../../core/types.ts';
import { attempt } from '../disk/disk-error.ts';
import type { Disk } from '../disk/disk.ts';
import { doubtIn, isWhole, checkLength, checkSnapshots } from '../recovery/check-consistency.ts';
import type { LogDamage, Recovery, ShortPages, StoredSnapshot } from '../log-store.ts';
import { readDamaged, writeDamaged } from '../pages/damage-file.ts';
import { pageFilesIn, removePageFiles } from '../pages/page-directory.ts';
import { describeForeignPages, ageMarkPath, type AgeMark, readAgeMark } from '../recovery/age-mark.ts';
import { checkAge, hasNoPeers, whyNotAlone } from '../recovery/mixed-files.ts';
import { removeParity } from '../parity/parity-file.ts';
import { type RecoveredSnapshots, recoverSnapshots } from '../snapshots/snapshot-files.ts';
import { type RecoveredLog, recoverFromSnapshot, recoverLog, recoverTail } from '../recovery/log-recovery.ts';
import {
  isLossOfVotes,
  LOSS_OF_PEERS,
  MISSING,
  NO_COPY,
  VOTE_FILE,
  VoteFile,
} from '../recovery/vote-file.ts';
import { LogRemains } from '../repair/log-remains.ts';
import { removeUnfinishedLog } from '../repair/rewrite-log.ts';
import { readSegmentHeader, segmentsIn } from '../segments/segment-reader.ts';
import { type EngineOptions, LogEngine } from './log-engine.ts';
import { LogMender } from './log-mender.ts';
import { DAMAGE_FILE, LOG_DIRECTORY, PAGES_GONE_FILE, SNAPSHOT_DIRECTORY } from '../directory-layout.ts';

export interface OpenOptions extends EngineOptions {
  /** The other nodes that this one began with, or has met. Absent if they are not known. */
  readonly peers?: readonly NodeId[] | undefined;
}

export interface OpenedLogFiles {
  readonly engine: LogEngine;
  readonly mender: LogMender;
  readonly recovery: Recovery;
  readonly latest: StoredSnapshot | null;
}

/**
 * Recovers the log, snapshots and vote file of `path` together, because each of them can be whole and still be
 * inconsistent with the others. With `create`, a directory without a log gets an empty one; otherwise that is an error.
 * `onSnapshots` is called before the log is read: the newest whole snapshot stays the same whatever the log contains.
 *
 * @throws CordwoodError `LOG_DAMAGED` if the files do not belong together and no peer can help. None has been deleted then.
 */
export function openLogFiles(
  disk: Disk,
  path: string,
  options: OpenOptions,
  create: boolean,
  onSnapshots: (found: RecoveredSnapshots) => void = () => undefined,
): OpenedLogFiles {
  const snapshotDirectory = `${path}/${SNAPSHOT_DIRECTORY}`;
  const logDirectory = `${path}/${LOG_DIRECTORY}`;
  const mark = ownAgeMark(disk, path, options);
  const givesUpPages = disk.exists(`${path}/${PAGES_GONE_FILE}`);
  disk.mkdir(path);
  disk.mkdir(snapshotDirectory);
  const snapshots = recoverSnapshots(disk, snapshotDirectory, options.owner, (index) => {
    const log = reachesBack(disk, logDirectory, null) ? recoverLog(disk, logDirectory, options.owner) : null;
    return log?.damage === null && log.image.lastIndex >= index;
  });
  const { replaceablePages, shortPages } = snapshots;
  const listed = attempt(() => readDamaged(disk, path));
  const known = new Set(listed);
  const named = new Set(snapshots.latest?.pages?.map(({ number }) => number));
  // The request holds only once, and the node may stop again before it has noted these files itself. A list that cannot
  // be read may have named any file.
  if (givesUpPages && shortPages !== undefined)
    attempt(() => writeDamaged(disk, path, [...new Set([...(listed ?? named), ...shortPages.numbers])]));
  const isKnown = ({ numbers }: ShortPages): boolean =>
    givesUpPages || numbers.every((number) => known.has(number));
  const votes = VoteFile.open(disk, path, options.owner);
  const files = { path, snapshots, votes, mark, isJournal: options.isJournal === true };
  // The directory may have been put together from copies of different ages.
  const keepsUnnamed = shortPages !== undefined && (shortPages.areAllMissing || !isKnown(shortPages));
  const mayBeMixed = keepsUnnamed || typeof votes === 'string' || checkAge(files) !== null;
  const lastMissingPage = Math.max(0, ...(replaceablePages?.numbers ?? []));
  const unnamed = pageFilesIn(disk, path).filter((number) => !named.has(number));
  // They take the space that the restore may need. But a snapshot that is unreadable or missing now may name them.
  if (
    unnamed.length > 0 &&
    !mayBeMixed &&
    snapshots.unreadable.length === 0 &&
    reachesBack(disk, logDirectory, snapshots.latest)
  )
    removePageFiles(disk, path, unnamed.splice(0));
  onSnapshots(snapshots);
  const { latest } = snapshots;
  const ifWhole = (rest: RecoveredLog | null): RecoveredLog | null =>
    rest !== null && isWhole(rest, snapshots, votes) && checkAge(files, rest) === null ? rest : null;
  const readLog = (): ReturnType<typeof LogEngine.recover> =>
    LogEngine.recover(
      disk,
      logDirectory,
      options,
      // A vote file or a mark shows that there was a log.
      create && typeof votes === 'string' && mark === null,
      (damaged) =>
        ifWhole(recoverFromSnapshot(disk, logDirectory, options.owner, latest?.meta ?? null, damaged)),
      // Only a node with page files keeps a long log behind its snapshot. After a loss, a member with a copy may need it.
      () =>
        latest?.pages === undefined || mayBeMixed || disk.exists(`${path}/${DAMAGE_FILE}`)
          ? null
          : ifWhole(
              recoverTail(disk, logDirectory, options.owner, latest.meta, options.sizes.maxSegmentBytes),
            ),
    );
  const damageOf = ({ engine, recovered }: ReturnType<typeof readLog>): LogDamage | null =>
    recovered.damage ?? checkSnapshots(engine, snapshots) ?? checkLength(engine, votes);
  removeUnfinishedLog(disk, logDirectory);
  let read = readLog();
  const base = { index: latest?.meta.index ?? 0, term: latest?.meta.term ?? 0 };
  const remains =
    damageOf(read) === null && !read.recovered.isTorn
      ? null
      : new LogRemains(disk, { directory: logDirectory, owner: options.owner, votes, snapshots });
  const corrected = remains?.files.corrections ?? [];
  if (corrected.length > 0) {
    remains!.files.writeCorrections();
    read = readLog();
  }
  if (typeof votes !== 'string' && votes.isCorrected)
    corrected.push({ file: votes.path, offset: 0, reason: 'a bit has flipped in both copies' });
  const { engine, recovered } = read;
  const seen = { ...files, lastSeen: remains?.lastSeen };
  if (options.peers !== undefined && hasNoPeers(options.peers, files, recovered)) {
    // Earlier versions do not record the age of `pages/`. Other files in the place of the missing ones suggest a later one.
    const isUnmarked = mark === null || mark.index < (snapshots.unreadable[0]?.index ?? 0);
    const isSwapped =
      isUnmarked &&
      replaceablePages !== undefined &&
      !isKnown(replaceablePages) &&
      unnamed.some((number) => number > lastMissingPage);
    const absent = keepsUnnamed ? shortPages : isSwapped ? replaceablePages : undefined;
    const refusal = whyNotAlone(seen, recovered, absent?.reason ?? null);
    if (refusal !== null) throw new CordwoodError('LOG_DAMAGED', refusal);
  }
  const outdated = checkAge(seen, recovered);
  // If nothing was ever written to the log, the vote file may be missing: the start that created the log did not get
  // that far.
  const isNew = create && recovered.image.lastIndex === 0 && engine.hardState.term === 0;
  const damage = outdated ?? damageOf(read) ?? remains?.doubtfulEnd ?? null;
  if (damage === null) {
    dropUnreadable(disk, snapshotDirectory, snapshots);
    if (!keepsUnnamed) removePageFiles(disk, path, unnamed.splice(0));
    finishInstall(engine, snapshots.latest);
  } else {
    engine.markDamaged(damage);
  }
  const isDoubtful = damage === null && !(isNew && typeof votes === 'string');
  const doubt = isDoubtful ? doubtIn(votes, `${path}/${VOTE_FILE}`) : null;
  if (typeof votes !== 'string') {
    engine.keepVotes(votes);
  } else if (
    votes !== MISSING &&
    (damage ?? doubt) !== null &&
    recovered.damage === null &&
    !files.isJournal
  ) {
    // The disk may read the file again later, and several nodes without one wait for an operator. Other damage
    // needs no mark yet: each start finds it again, until the reset of the log stores one.
    engine.keepVotesLater(NO_COPY);
  } else if (recovered.damage === null) {
    const { hardState, lastBlock } = engine;
    const quarantine = (damage ?? doubt)?.reason ?? null;
    engine.keepVotes(VoteFile.create(disk, path, options.owner, { hardState, lastBlock, quarantine }));
  }
  const lastTerm = damage === null ? 0 : (remains?.ending?.term ?? 0);
  // The process died before the vote file had this term, and its record in the log is lost. Nothing was said in it.
  if (lastTerm > engine.hardState.term) {
    engine.write([
      { ticket: 0, hardState: { term: lastTerm, vote: 0 }, resetTo: null, first: 0, last: 0, records: [] },
    ]);
    engine.sync();
  }
  const isUnread = [recovered.damage, ...snapshots.unreadable].some((fault) =>
    /\bEIO\b/.test(fault?.reason ?? ''),
  );
  const found: Recovery = {
    ...describe(engine, recovered, snapshots.latest),
    damage,
    doubt,
    ...(doubt !== null && isLossOfVotes(engine.quarantine) ? { lacksOnlyVotes: true } : {}),
    ...(doubt !== null && engine.quarantine === LOSS_OF_PEERS ? { lacksOnlyPeers: true } : {}),
    ...(isUnread && { isUnread }),
    ...(snapshots.repaired === undefined ? {} : { repaired: [snapshots.repaired] }),
    ...(corrected.length > 0 ? { mended: corrected } : {}),
    ...(unnamed.length > 0 ? { doubtfulPages: unnamed } : {}),
    ...(shortPages && { shortPages }),
    ...(outdated !== null || engine.image.prevIndex > base.index ? { isOutdated: true } : {}),
    ...(mark !== null && mark.term > engine.hardState.term ? { reachedTerm: mark.term } : {}),
    ...(typeof votes !== 'string' && votes.committed !== null ? { committed: votes.committed } : {}),
    ...(replaceablePages && { lastMissingPage }),
    hardStateKnown: recovered.damage === null || typeof votes !== 'string',
  };
  const repaired = (log: RecoveredLog): Recovery => ({
    ...found,
    ...describe(engine, log, latest),
    damage: null,
    doubt: doubtIn(votes, `${path}/${VOTE_FILE}`),
    mended: [...corrected, damage!],
  });
  const mender = new LogMender(
    { ...options, disk, directory: logDirectory, engine, base, describe: repaired },
    damage === null || outdated !== null ? null : remains,
  );
  if (damage === null || outdated !== null || remains === null || remains.ending === null)
    return { engine, mender, recovery: found, latest };
  // Nothing may be missing but records that are not needed any more.
  const needsNoPeer = remains.ending.isSeen && remains.doubtfulEnd === null;
  const { recovery, refusal } = mender.mend(needsNoPeer ? { end: remains.ending } : {});
  // After an earlier loss, this log is not all that the node has acknowledged.
  const ending = refusal === null && engine.quarantine === null ? { ending: remains.ending } : {};
  return { engine, mender, recovery: recovery ?? { ...found, ...ending }, latest };
}

/** @throws CordwoodError `LOG_DAMAGED` if the page files are another node's, which may have no other copy of them */
function ownAgeMark(disk: Disk, path: string, { isJournal, owner }: OpenOptions): AgeMark | null {
  const found = readAgeMark(disk, ageMarkPath(path, isJournal));
  if (found === null || found.owner === owner) return found;
  if (pageFilesIn(disk, path).length > 0) throw new CordwoodError('LOG_DAMAGED', describeForeignPages(path));
  disk.unlink(ageMarkPath(path, isJournal));
  return null;
}

/** Whether the log begins at `latest` or before. Otherwise there may have been a newer snapshot. */
function reachesBack(disk: Disk, logDirectory: string, latest: StoredSnapshot | null): boolean {
  const [first] = disk.exists(logDirectory) ? segmentsIn(disk, logDirectory) : [];
  const header = first && readSegmentHeader(disk, first.path);
  return typeof header === 'object' && header.prevIndex <= (latest?.meta.index ?? 0);
}

/** Removes snapshots that cannot be read. They are not needed: the log reaches back far enough. */
function dropUnreadable(disk: Disk, directory: string, snapshots: RecoveredSnapshots): void {
  if (snapshots.unreadable.length === 0) return;
  for (const { path } of snapshots.unreadable) {
    removeParity(disk, path);
    disk.unlink(path);
  }
  disk.syncDirectory(directory);
}

/**
 * Completes an installation that was interrupted after the received snapshot was durable but before the log was
 * restarted after it.
 */
function finishInstall(engine: LogEngine, latest: StoredSnapshot | null): void {
  if (latest === null) return;
  const { index, term } = latest.meta;
  const { image } = engine;
  if (index <= image.lastIndex && image.termAt(index) === term) return;
  engine.write([{ ticket: 0, hardState: null, resetTo: { index, term }, first: 0, last: 0, records: [] }]);
}

function describe(
  engine: LogEngine,
  recovered: RecoveredLog,
  latest: StoredSnapshot | null,
): Omit<Recovery, 'damage' | 'doubt' | 'hardStateKnown'> {
  const { image } = engine;
  return {
    hardState: engine.hardState,
    snapshot: latest?.meta ?? null,
    prevIndex: image.prevIndex,
    prevTerm: image.prevTerm,
    lastIndex: image.lastIndex,
    termRuns: [...image.runs],
    sizes: image.listOf('sizeOf'),
    checksums: image.listOf('checksumOf'),
    configs: recovered.configs.filter(({ index }) => index > image.prevIndex && index <= image.lastIndex),
    lastTimeMs: recovered.lastTimeMs,
    covered: recovered.covered,
  };
}
