import { CordwoodError } from '../../../protocol/errors.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import { type Append, type EntryId, EntryKind, type Index, type NodeId } from '../../core/types.ts';

type OwnLog = Pick<RaftCore, 'commitIndex' | 'lastIndex' | 'prevIndex' | 'sizeAt' | 'term' | 'termAt'>;

/**
 * Returns why this node must stop instead of following the sender of `append`; null if it may follow.
 *
 * Every leader has all committed entries, unless the directories of a majority were replaced by older copies. Then this node
 * may have the only copy of acknowledged writes, and following would overwrite them. `recorded` is an entry that was committed
 * before this start.
 */
export function refusalOfLeader(
  core: OwnLog,
  recorded: EntryId | undefined,
  leader: NodeId,
  append: Append,
): CordwoodError | null {
  const { commit, entries, last, prevIndex, prevTerm, term } = append;
  if (term < core.term) return null;
  const rewritten = firstRewritten(core, append);
  if (rewritten !== 0) return twoHistories(leader, rewritten);
  const isKept =
    recorded !== undefined &&
    (recorded.index <= core.commitIndex || core.termAt(recorded.index) === recorded.term);
  // Older copies may reach the same term once more, and then their entries look like ours. But a leader's commit index only grows.
  // One that differs from `last` proves nothing: it may be held back for an amendment that this node has yet to get.
  if (isKept && recorded.term === term && commit === last && commit < recorded.index)
    return twoHistories(leader, recorded.index);
  const committed = Math.max(isKept ? recorded.index : 0, core.commitIndex);
  // Logs that agree at one index agree before it.
  const index = Math.min(last, committed);
  if (index < prevIndex) return null;
  const theirs = index === prevIndex ? prevTerm : entries[index - prevIndex - 1]!.term;
  const own = core.termAt(index);
  // Of an entry that a snapshot has replaced, it is only known that later ones have no lower term.
  if (own < 0 ? theirs <= core.termAt(committed) : theirs === own) return null;
  return twoHistories(leader, index);
}

/**
 * Returns the first entry that has our index and term, but another size; 0 if there is none. A leader writes each index once, so
 * that term was led twice. This still tells once the older copies have committed more than this node has.
 */
function firstRewritten(core: OwnLog, { entries, last, prevIndex }: Append): Index {
  const end = Math.min(last, core.lastIndex);
  for (let index = Math.max(prevIndex, core.prevIndex) + 1; index <= end; index++) {
    const { kind, sizeBytes, term } = entries[index - prevIndex - 1]!;
    // Of the entries that the core has made itself, it only estimates the size.
    if (kind === EntryKind.batch && term === core.termAt(index) && sizeBytes !== core.sizeAt(index))
      return index;
  }
  return 0;
}

/** The older copies commit entries of their own, so either side may meet this, and neither can tell which it is. */
function twoHistories(leader: NodeId, index: Index): CordwoodError {
  return new CordwoodError(
    'LOG_DAMAGED',
    `node ${leader} leads without entry ${index}, which was committed: some directories were replaced by older copies, so there ` +
      'are two histories. Stop all nodes, keep all directories, and put the newest ones back. If they are gone, run ' +
      '`cordwood recover` with only the directory whose history is to stay; `cordwood inspect` shows how far each one reaches',
  );
}
