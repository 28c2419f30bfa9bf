// Decides what a start does with a node's files. Nothing here reads or changes the disk.
import type { NodeId } from '../../core/types.ts';
import type { LogDamage } from '../log-store.ts';
import { checkLength, checkSnapshots, doubtIn, type LogEnd } from '../recovery/check-consistency.ts';
import type { RecoveredLog } from '../recovery/log-recovery.ts';
import { checkAge, type FoundFiles, hasNoPeers, whyNotAlone } from '../recovery/mixed-files.ts';
import { MISSING, VOTE_FILE } from '../recovery/vote-file.ts';
import type { LogRemains } from '../repair/log-remains.ts';
import type { DirectorySurvey } from './directory-survey.ts';

/** The log as it was read. */
export interface FoundLog {
  readonly engine: LogEnd;
  readonly recovered: RecoveredLog;
  /** Null if the log was whole and had no torn block when it was first read. */
  readonly remains: Pick<LogRemains, 'doubtfulEnd' | 'ending' | 'lastSeen'> | null;
}

/** What the cases depend on. */
interface Facts {
  /** Another file proves that the node once had a newer log. */
  readonly isOutdated: boolean;
  /** The log is outdated, has bad records, or lacks something that the snapshots or the vote file refer to. */
  readonly isDamaged: boolean;
  /** The log's own records do not verify, so its latest term and vote may be lost. */
  readonly hasBadRecords: boolean;
  /** What the remains of a damaged log show of its last entry. If that was only `noted`, later ones may be missing. */
  readonly end: 'seen' | 'noted' | 'unknown';
  /** See `DirectorySurvey.absentPages`. */
  readonly lacksPages: boolean;
  readonly voteFile: 'valid' | 'missing' | 'unreadable';
  /** The caller may create the log, and nothing was ever written to it. */
  readonly isNew: boolean;
  readonly isJournal: boolean;
}

/** The first case whose facts all hold applies. Each table has a case for every combination of facts. */
type Cases<Decision> = readonly { readonly when: Partial<Facts>; readonly decision: Decision }[];

interface LogDecision {
  /**
   * - `use`: the log is whole.
   * - `repair alone`: rebuild it now from its remains. Peers are needed only if a lost entry is still needed.
   * - `repair with peers`: rebuild it now only if its end is exact. Otherwise peers must say where it ended.
   * - `offer remains`: it must be replaced. Until then, peers can fetch the entries that are left.
   * - `replace`: it must be replaced, and its remains are not used.
   */
  readonly log: 'use' | 'repair alone' | 'repair with peers' | 'offer remains' | 'replace';
  /** The snapshots that count as unreadable. */
  readonly badSnapshots: 'keep' | 'delete';
  readonly doubtfulPages: 'keep' | 'delete';
}

/** The verdict deletes nothing beside a damaged log: an operator or a repair may need the file that looks useless. */
const KEEP_ALL = { badSnapshots: 'keep', doubtfulPages: 'keep' } as const;

/** `whyNotAlone` comes first: a node without peers refuses to start in several of these cases, such as the first. */
const LOG_CASES: Cases<LogDecision> = [
  // A repair would restore the end of the old log, which would then look whole without the later entries.
  { when: { isOutdated: true }, decision: { log: 'replace', ...KEEP_ALL } },
  { when: { isDamaged: true, end: 'seen' }, decision: { log: 'repair alone', ...KEEP_ALL } },
  { when: { isDamaged: true, end: 'noted' }, decision: { log: 'repair with peers', ...KEEP_ALL } },
  { when: { isDamaged: true, end: 'unknown' }, decision: { log: 'offer remains', ...KEEP_ALL } },
  // From here on the log is whole, so it has every entry that an unreadable snapshot covers.
  { when: { lacksPages: true }, decision: { log: 'use', badSnapshots: 'delete', doubtfulPages: 'keep' } },
  { when: { lacksPages: false }, decision: { log: 'use', badSnapshots: 'delete', doubtfulPages: 'delete' } },
];

/**
 * - `use`: the file is valid.
 * - `create`: write a new file now.
 * - `create in quarantine`: the same, with the damage or the doubt as the reason for a quarantine.
 * - `replace later`: start in quarantine, and replace the file only when its content has to change.
 * - `none`: continue without a vote file.
 */
type VoteDecision = 'use' | 'create' | 'create in quarantine' | 'replace later' | 'none';

const VOTE_CASES: Cases<VoteDecision> = [
  { when: { voteFile: 'valid' }, decision: 'use' },
  // Both records of the term and the vote are lost. A new file would present a guess as a fact.
  { when: { hasBadRecords: true }, decision: 'none' },
  // The start that created the log did not get as far as the vote file.
  { when: { isNew: true, isDamaged: false }, decision: 'create' },
  // The disk may read the file again later, and several nodes without one wait for an operator. Other damage needs no mark
  // yet: each start finds it again, until the reset of the log stores one.
  { when: { voteFile: 'unreadable', isJournal: false }, decision: 'replace later' },
  { when: {}, decision: 'create in quarantine' },
];

/** What a start does with the files of a directory, and why. */
export interface DirectoryVerdict extends LogDecision {
  readonly voteFile: VoteDecision;
  /** Null if and only if the decision for the log is `use`. */
  readonly damage: LogDamage | null;
  /** Set if the log is whole, but may once have been longer. */
  readonly doubt: LogDamage | null;
}

/**
 * Returns the verdict, or the reason why the node must not start: its files do not belong together, and no peer can supply
 * the right ones. For `create` and `peers`, see `openLogFiles`.
 */
export function verdictOn(
  survey: DirectorySurvey,
  log: FoundLog,
  create: boolean,
  peers: readonly NodeId[] | undefined,
): DirectoryVerdict | string {
  const { absentPages, isJournal, path, swappedPages, votes } = survey;
  const { engine, recovered, remains } = log;
  const files = { ...survey, lastSeen: remains?.lastSeen };
  if (peers !== undefined && hasNoPeers(peers, files, recovered)) {
    const refusal = whyNotAlone(files, recovered, (absentPages ?? swappedPages)?.reason ?? null);
    if (refusal !== null) return refusal;
  }
  const outdated = checkAge(files, recovered);
  const damage = outdated ?? damageIn(log, survey) ?? remains?.doubtfulEnd ?? null;
  const facts: Facts = {
    isOutdated: outdated !== null,
    isDamaged: damage !== null,
    hasBadRecords: recovered.damage !== null,
    end: endOf(remains),
    lacksPages: absentPages !== null,
    voteFile: typeof votes !== 'string' ? 'valid' : votes === MISSING ? 'missing' : 'unreadable',
    isNew: create && recovered.image.lastIndex === 0 && engine.hardState.term === 0,
    isJournal,
  };
  const voteFile = decide(VOTE_CASES, facts);
  const doubt = damage === null && voteFile !== 'create' ? doubtIn(votes, `${path}/${VOTE_FILE}`) : null;
  return { ...decide(LOG_CASES, facts), voteFile, damage, doubt };
}

/** Returns what the log's own records, the snapshots or the vote file show to be wrong with the log; null if nothing is. */
export function damageIn(
  { engine, recovered }: Omit<FoundLog, 'remains'>,
  { snapshots, votes }: FoundFiles,
): LogDamage | null {
  return recovered.damage ?? checkSnapshots(engine, snapshots) ?? checkLength(engine, votes);
}

function endOf(remains: FoundLog['remains']): Facts['end'] {
  if (!remains?.ending) return 'unknown';
  return remains.ending.isSeen && remains.doubtfulEnd === null ? 'seen' : 'noted';
}

function decide<Decision>(cases: Cases<Decision>, facts: Facts): Decision {
  const holds = ([name, value]: [string, unknown]): boolean => facts[name as keyof Facts] === value;
  return cases.find(({ when }) => Object.entries(when).every(holds))!.decision;
}
