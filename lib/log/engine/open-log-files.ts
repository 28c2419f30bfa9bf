import { CordwoodError } from '../../../protocol/errors.ts';
import type { NodeId } from '../../core/types.ts';
import { DAMAGE_FILE, LOG_DIRECTORY, SNAPSHOT_DIRECTORY } from '../directory-layout.ts';
import type { Disk } from '../disk/disk.ts';
import type { LogDamage, Recovery, StoredSnapshot } from '../log-store.ts';
import { removePageFiles } from '../pages/page-directory.ts';
import { removeParity } from '../parity/parity-file.ts';
import { doubtIn, isWhole } from '../recovery/check-consistency.ts';
import { type RecoveredLog, recoverFromSnapshot, recoverTail } from '../recovery/log-recovery.ts';
import { checkAge } from '../recovery/mixed-files.ts';
import { isLossOfVotes, LOSS_OF_PEERS, NO_COPY, VOTE_FILE, VoteFile } from '../recovery/vote-file.ts';
import { LogRemains } from '../repair/log-remains.ts';
import { removeUnfinishedLog } from '../repair/rewrite-log.ts';
import type { RecoveredSnapshots } from '../snapshots/snapshot-files.ts';
import { type DirectorySurvey, lastMissingPageOf, surveyDirectory } from './directory-survey.ts';
import { damageIn, type DirectoryVerdict, type FoundLog, verdictOn } from './directory-verdict.ts';
import { type EngineOptions, LogEngine } from './log-engine.ts';
import { LogRebuilder } from './log-rebuilder.ts';

export interface OpenOptions extends EngineOptions {
  /** The other nodes that this one began with, or has met. Absent if they are not known. */
  readonly peers?: readonly NodeId[] | undefined;
}

export interface OpenedLogFiles {
  readonly engine: LogEngine;
  readonly rebuilder: LogRebuilder;
  readonly recovery: Recovery;
  readonly latest: StoredSnapshot | null;
}

interface ReadLog extends FoundLog {
  readonly engine: LogEngine;
  readonly remains: LogRemains | null;
  /** The flipped bits that have been corrected. */
  readonly corrected: readonly LogDamage[];
}

/** A directory that has been read and judged. */
interface Opening {
  readonly disk: Disk;
  readonly options: OpenOptions;
  readonly survey: DirectorySurvey;
  readonly log: ReadLog;
  readonly verdict: DirectoryVerdict;
}

/**
 * Recovers the log, snapshots and vote file of `path` together, because each of them can be whole and still be
 * inconsistent with the others. With `create`, a directory without a log gets an empty one; otherwise that is an error.
 * `onSnapshots` is called before the log is read: the newest whole snapshot stays the same whatever the log contains.
 *
 * The tables in directory-verdict.ts decide what happens to the files. Three kinds of files are deleted before that:
 * - Files without data: unfinished ones, a fulfilled `pages-gone`, and an age mark that another node has left.
 * - `obsoletePages`, on a nearly full disk. `onSnapshots` starts to restore the state while the log is read, and that may
 *   need their space.
 * - Segments before a reset, or segments that the snapshot covers. The engine removes them when it opens the log, and the
 *   verdict needs the opened log.
 *
 * @throws CordwoodError `LOG_DAMAGED` if the files do not belong together and no peer can help. No other file has been
 * deleted then.
 */
export function openLogFiles(
  disk: Disk,
  path: string,
  options: OpenOptions,
  create: boolean,
  onSnapshots: (found: RecoveredSnapshots) => void = () => undefined,
): OpenedLogFiles {
  const survey = surveyDirectory(disk, path, options);
  removePageFiles(disk, path, survey.obsoletePages);
  onSnapshots(survey.snapshots);
  const log = readAndCorrectLog(disk, survey, options, create);

  const verdict = verdictOn(survey, log, create, options.peers);
  if (typeof verdict === 'string') throw new CordwoodError('LOG_DAMAGED', verdict);

  const { engine } = log;
  const { doubtfulPages, snapshots } = survey;
  const opening = { disk, options, survey, log, verdict };
  if (verdict.badSnapshots === 'delete') dropUnreadable(disk, `${path}/${SNAPSHOT_DIRECTORY}`, snapshots);
  if (verdict.doubtfulPages === 'delete') removePageFiles(disk, path, doubtfulPages);
  if (verdict.damage === null) finishInstall(engine, snapshots.latest);
  else engine.markDamaged(verdict.damage);
  keepVotes(opening);
  if (verdict.damage !== null) restoreLastTerm(log);
  return { engine, ...beginRepair(opening, recoveryOf(opening)), latest: snapshots.latest };
}

/** Reads the log, and reads it again if flipped bits could be corrected. */
function readAndCorrectLog(
  disk: Disk,
  survey: DirectorySurvey,
  options: OpenOptions,
  create: boolean,
): ReadLog {
  const { path, snapshots, votes } = survey;
  const directory = `${path}/${LOG_DIRECTORY}`;
  removeUnfinishedLog(disk, directory);
  let log = readLog(disk, survey, options, create);
  const remains =
    damageIn(log, survey) !== null || log.recovered.isTorn
      ? new LogRemains(disk, { directory, owner: options.owner, votes, snapshots })
      : null;
  const corrected = remains?.files.corrections ?? [];
  if (corrected.length > 0) {
    remains!.files.writeCorrections();
    log = readLog(disk, survey, options, create);
  }
  if (typeof votes !== 'string' && votes.isCorrected)
    corrected.push({ file: votes.path, offset: 0, reason: 'a bit has flipped in both copies' });
  return { ...log, remains, corrected };
}

function readLog(
  disk: Disk,
  survey: DirectorySurvey,
  options: OpenOptions,
  create: boolean,
): Pick<ReadLog, 'engine' | 'recovered'> {
  const { mark, mayBeMixed, path, snapshots, votes } = survey;
  const { latest } = snapshots;
  const { owner, sizes } = options;
  const directory = `${path}/${LOG_DIRECTORY}`;
  const ifWhole = (rest: RecoveredLog | null): RecoveredLog | null =>
    rest !== null && isWhole(rest, snapshots, votes) && checkAge(survey, rest) === null ? rest : null;
  return LogEngine.recover(
    disk,
    directory,
    options,
    // A vote file or a mark shows that there was a log.
    create && typeof votes === 'string' && mark === null,
    (damaged) => ifWhole(recoverFromSnapshot(disk, directory, owner, latest?.meta ?? null, damaged)),
    // Only a node with page files keeps a long log behind its snapshot. After a loss, a member with a copy may need it.
    () =>
      latest?.pages === undefined || mayBeMixed || disk.exists(`${path}/${DAMAGE_FILE}`)
        ? null
        : ifWhole(recoverTail(disk, directory, owner, latest.meta, sizes.maxSegmentBytes)),
  );
}

/** Gives the engine its vote file, or tells it how to continue without one. */
function keepVotes({ disk, log: { engine }, options, survey, verdict }: Opening): void {
  const create = (quarantine: string | null): VoteFile => {
    const { hardState, lastBlock } = engine;
    return VoteFile.create(disk, survey.path, options.owner, { hardState, lastBlock, quarantine });
  };
  switch (verdict.voteFile) {
    case 'use':
      engine.keepVotes(survey.votes as VoteFile);
      break;
    case 'create':
      engine.keepVotes(create(null));
      break;
    case 'create in quarantine':
      engine.keepVotes(create((verdict.damage ?? verdict.doubt)!.reason));
      break;
    case 'replace later':
      engine.keepVotesLater(NO_COPY);
      break;
    case 'none':
  }
}

/**
 * The process may have died before the vote file had the term of the last entry, and the log's record of that term may be
 * lost. The node has then sent no message in that term, so it has cast no vote.
 */
function restoreLastTerm({ engine, remains }: ReadLog): void {
  const term = remains?.ending?.term ?? 0;
  if (term <= engine.hardState.term) return;
  engine.write([{ ticket: 0, hardState: { term, vote: 0 }, resetTo: null, first: 0, last: 0, records: [] }]);
  engine.sync();
}

/** Returns the report of the start, as it is before any repair of the log. */
function recoveryOf({ log, survey, verdict }: Opening): Recovery {
  const { corrected, engine, recovered } = log;
  const { doubtfulPages, mark, snapshots, votes } = survey;
  const { latest, repaired, replaceablePages, shortPages, unreadable } = snapshots;
  const { damage, doubt } = verdict;
  const isUnread = [recovered.damage, ...unreadable].some((fault) => /\bEIO\b/.test(fault?.reason ?? ''));
  const isOutdated = verdict.log === 'replace' || engine.image.prevIndex > (latest?.meta.index ?? 0);
  const committed = typeof votes === 'string' ? null : votes.committed;
  return {
    ...describe(engine, recovered, latest),
    damage,
    doubt,
    ...(doubt !== null && isLossOfVotes(engine.quarantine) && { lacksOnlyVotes: true }),
    ...(doubt !== null && engine.quarantine === LOSS_OF_PEERS && { lacksOnlyPeers: true }),
    ...(isUnread && { isUnread }),
    ...(repaired !== undefined && { repaired: [repaired] }),
    ...(corrected.length > 0 && { corrections: corrected }),
    ...(verdict.doubtfulPages === 'keep' && doubtfulPages.length > 0 && { doubtfulPages }),
    ...(shortPages && { shortPages }),
    ...(isOutdated && { isOutdated }),
    ...(mark !== null && mark.term > engine.hardState.term && { reachedTerm: mark.term }),
    ...(committed && { committed }),
    ...(replaceablePages && { lastMissingPage: lastMissingPageOf(snapshots) }),
    hardStateKnown: verdict.voteFile !== 'none',
  };
}

/** Creates the `LogRebuilder`, and repairs the log at once if that needs no peer. Returns the report after that. */
function beginRepair(opening: Opening, found: Recovery): Pick<OpenedLogFiles, 'rebuilder' | 'recovery'> {
  const { disk, log, options, survey, verdict } = opening;
  const { corrected, engine, remains } = log;
  const { path, snapshots, votes } = survey;
  const { latest } = snapshots;
  const base = { index: latest?.meta.index ?? 0, term: latest?.meta.term ?? 0 };
  const describeRepaired = (repaired: RecoveredLog): Recovery => ({
    ...found,
    ...describe(engine, repaired, latest),
    damage: null,
    doubt: doubtIn(votes, `${path}/${VOTE_FILE}`),
    corrections: [...corrected, verdict.damage!],
  });
  const isRepairable = verdict.log === 'repair alone' || verdict.log === 'repair with peers';
  const rebuilder = new LogRebuilder(
    { ...options, disk, directory: `${path}/${LOG_DIRECTORY}`, engine, base, describe: describeRepaired },
    isRepairable || verdict.log === 'offer remains' ? remains : null,
  );
  if (!isRepairable) return { rebuilder, recovery: found };
  const ending = remains!.ending!;
  const { recovery, refusal } = rebuilder.rebuild(verdict.log === 'repair alone' ? { end: ending } : {});
  // After an earlier loss, this log is not all that the node has acknowledged.
  const peersCanRepair = refusal === null && engine.quarantine === null;
  return { rebuilder, recovery: recovery ?? { ...found, ...(peersCanRepair && { ending }) } };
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
