import { CordwoodError } from '../../../protocol/errors.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { Append, EntryId, Index, NodeId } from '../../core/types.ts';

/**
 * Returns why this node must stop instead of following the sender of `append`; null if it may follow.
 *
 * Every leader has all committed entries, unless the directories of a majority were replaced by older copies. Then this node
 * may have the only copy of acknowledged writes, and following would overwrite them. `recorded` is an entry that was committed
 * before this start.
 */
export function refusalOfLeader(
  core: Pick<RaftCore, 'commitIndex' | 'commitLimit' | 'term' | 'termAt'>,
  recorded: EntryId | undefined,
  leader: NodeId,
  { commit, entries, last, prevIndex, prevTerm, term }: Append,
): CordwoodError | null {
  if (term < core.term) return null;
  // Older copies may reach the same term once more, and then their entries look like ours. But a leader's commit index only grows,
  // unless it withholds it because of an amendment.
  if (recorded?.term === term && commit > 0 && commit < Math.min(recorded.index, core.commitLimit(prevIndex)))
    return twoHistories(leader, recorded.index);
  const isKept =
    recorded !== undefined &&
    recorded.index > core.commitIndex &&
    core.termAt(recorded.index) === recorded.term;
  const committed = isKept ? recorded.index : core.commitIndex;
  // Logs that agree at one index agree before it.
  const index = Math.min(last, committed);
  if (index < prevIndex) return null;
  const theirs = index === prevIndex ? prevTerm : entries[index - prevIndex - 1]!.term;
  const own = core.termAt(index);
  // Of an entry that a snapshot has replaced, it is only known that later ones have no lower term.
  if (own < 0 ? theirs <= core.termAt(committed) : theirs === own) return null;
  return twoHistories(leader, index);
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
