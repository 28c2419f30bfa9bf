import { CordwoodError } from '../../../protocol/errors.ts';
import type { RaftCore } from '../../core/raft-core.ts';
import type { Append, EntryId, NodeId } from '../../core/types.ts';

/**
 * Returns why this node must stop instead of following the sender of `append`; null if it may follow.
 *
 * Every leader has all committed entries, unless the directories of a majority were replaced by older copies. Then this node
 * may have the only copy of acknowledged writes, and following would overwrite them. `recorded` is an entry that was committed
 * before this start.
 */
export function refusalOfLeader(
  core: Pick<RaftCore, 'commitIndex' | 'term' | 'termAt'>,
  recorded: EntryId | undefined,
  leader: NodeId,
  { entries, last, prevIndex, prevTerm, term }: Append,
): CordwoodError | null {
  const isKept =
    recorded !== undefined &&
    recorded.index > core.commitIndex &&
    core.termAt(recorded.index) === recorded.term;
  const committed = isKept ? recorded.index : core.commitIndex;
  // Logs that agree at one index agree before it.
  const index = Math.min(last, committed);
  if (term < core.term || index < prevIndex) return null;
  const theirs = index === prevIndex ? prevTerm : entries[index - prevIndex - 1]!.term;
  const own = core.termAt(index);
  // Of an entry that a snapshot has replaced, it is only known that later ones have no lower term.
  if (own < 0 ? theirs <= core.termAt(committed) : theirs === own) return null;
  return new CordwoodError(
    'LOG_DAMAGED',
    `node ${leader} leads without entry ${index}, which was committed: the other directories are older copies, and this one may ` +
      'have the only copy of acknowledged writes. Stop all nodes, and put their newest directories back or run `cordwood recover` ' +
      'with this directory alone. To give those writes up, remove this node and add it again',
  );
}
