import type { EntryId, NodeId } from '../../core/types.ts';
import { LOG_DIRECTORY, PAGES_GONE_FILE } from '../directory-layout.ts';
import type { LogDamage } from '../log-store.ts';
import { type AgeMark, ageMarkPath } from './age-mark.ts';
import type { RecoveredSnapshots } from '../snapshots/snapshot-files.ts';
import type { RecoveredLog } from './log-recovery.ts';
import { isLossOfVotes, MISSING, VOTE_FILE, type VoteFile } from './vote-file.ts';

/*
 * Signs that a directory was half copied, or put together from copies of different ages. Each of its files may be whole.
 */

export interface FoundFiles {
  readonly path: string;
  readonly snapshots: RecoveredSnapshots;
  /** An error message if the vote file cannot be read. */
  readonly votes: VoteFile | string;
  readonly isJournal: boolean;
  readonly mark: AgeMark | null;
  /** See `LogRemains.lastSeen`: a damaged log may reach further than its readable beginning. */
  readonly lastSeen?: EntryId | undefined;
}

const PUT_BACK = 'Put back the files that belong together, and start the node again';

/**
 * Checks that the other files have advanced as far as the age mark says. Without `log`, a null result is
 * final, but reported damage must be checked again with the log.
 */
export function checkAge(
  { isJournal, lastSeen, mark, path, snapshots, votes }: FoundFiles,
  log?: Pick<RecoveredLog, 'hardState' | 'image'>,
): LogDamage | null {
  const { note = null, state = null } = typeof votes === 'string' ? {} : votes;
  // A node in quarantine knows that it lacks entries, and is fetching them.
  const isHealing = state !== null && state.quarantine !== null && !isLossOfVotes(state.quarantine);
  if (mark === null || (isHealing && !isJournal)) return null;
  const term = Math.max(state?.hardState.term ?? 0, log?.hardState.term ?? 0);
  const index = Math.max(
    note?.index ?? 0,
    snapshots.latest?.meta.index ?? 0,
    log?.image.lastIndex ?? 0,
    lastSeen?.index ?? 0,
  );
  if (mark.term <= term && mark.index <= index) return null;
  const file = ageMarkPath(path, isJournal);
  const reason =
    `${file} is newer than ${path}/${LOG_DIRECTORY}: it has seen entry ${mark.index} and term ${mark.term}, and the log ends ` +
    `with entry ${index} in term ${term}. ${PUT_BACK}. To give up the later writes, delete ${file}`;
  return { file, offset: 0, reason };
}

/**
 * Whether no other node can have this node's data. `peers` are the nodes that it was started with, or has
 * met.
 */
export function hasNoPeers(peers: readonly NodeId[], { snapshots }: FoundFiles, log: RecoveredLog): boolean {
  const [inLog, meta] = [log.configs.at(-1), snapshots.latest?.meta];
  const config = inLog !== undefined && inLog.index > (meta?.configIndex ?? 0) ? inLog.config : meta?.config;
  return (config?.members.length ?? 1) === 1 && peers.every((id) => config?.retired?.includes(id) === true);
}

/**
 * Returns why a node without peers must not start; null if it may. A node with peers starts despite the same
 * signs, because they supply what it lacks. `absentPages` describes page files that are missing or truncated,
 * and have not been given up.
 */
export function whyNotAlone(found: FoundFiles, log: RecoveredLog, absentPages: string | null): string | null {
  const { path, snapshots, votes } = found;
  const outdated = checkAge(found, log);
  if (outdated !== null) return outdated.reason;
  if (absentPages !== null)
    return (
      `the snapshot cannot be used: ${absentPages}. Check that the whole directory is mounted ` +
      'or copied, and start the node again. If page files are permanently lost, restore a backup, ' +
      `or create the empty file ${path}/${PAGES_GONE_FILE} to continue without their data`
    );
  if (log.damage !== null) return null;
  const logIndex = Math.max(log.image.lastIndex, typeof votes === 'string' ? 0 : (votes.note?.index ?? 0));
  // Only a leader's snapshot can be ahead of the log.
  if ((snapshots.latest?.meta.index ?? 0) > logIndex)
    return (
      `${path}/${LOG_DIRECTORY} is older than the snapshot: the log ends with entry ${logIndex}, ` +
      `and the snapshot with entry ${snapshots.latest!.meta.index}. ${PUT_BACK}. To continue ` +
      'from the snapshot instead, use `cordwood recover --force`'
    );
  if (votes === MISSING && !log.clean)
    return (
      `${path}/${VOTE_FILE} is missing, so the node cannot confirm that its log is ` +
      'complete. Check that the whole directory was copied, and start the node again. ' +
      'If only that file is lost, `cordwood recover` salvages the whole log'
    );
  return null;
}
