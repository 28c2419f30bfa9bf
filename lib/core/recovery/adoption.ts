/**
 * Adoption: a node with a whole log takes a more up-to-date one from nodes that do not lead. Damaged nodes vote for no log
 * that is behind theirs, and may need a snapshot that only this node has, and that only a leader can send.
 */
import { becomeFollower, hasLost } from '../elections/election.ts';
import { firstNew, takeEntries } from '../replication.ts';
import type { CoreState } from '../state.ts';
import type { Append, EntryId, Index } from '../types.ts';

/** Whether this node may take the log that ends with `end` from nodes that do not lead. */
export function mayAdopt(s: CoreState, { index, term }: EntryId): boolean {
  const isIdle = s.leader === 0 && s.role !== 'candidate' && s.installing === null && !hasLost(s);
  return isIdle && s.log.isUpToDate(index, term) && s.log.termAt(index) !== term;
}

/**
 * Takes the end of a log that is more up to date than this one, as `handleAppend` would, but commits and acknowledges nothing.
 * The result is a log that a leader once had. It has all committed entries of this one, or the election restriction would
 * not hold either (Raft 5.4.1). Returns the first new index, or 0.
 */
export function adopt(s: CoreState, m: Append): Index {
  const end = { index: m.last, term: m.entries.at(-1)?.term ?? 0 };
  if (!mayAdopt(s, end) || s.log.termAt(m.prevIndex) !== m.prevTerm) return 0;
  const first = firstNew(s, m);
  if (end.term > s.term) becomeFollower(s, end.term, 0);
  // The leader of this term may count on what it has verified.
  if (first <= s.verifiedIndex) return 0;
  takeEntries(s, m, first);
  return first;
}
