/** Decides what the driver of a node in quarantine does next. The driver only stores, asks and fetches. */
import { becomeFollower, resetElectionTimer } from '../elections/election.ts';
import { invariant } from '../invariant.ts';
import type { CoreState, StoredLog } from '../state.ts';
import type { EntryId, Index, NodeId, Term } from '../types.ts';
import { type EndVerdict, judgeEnds, reaches, unusedTerm } from './log-ends.ts';
import { isHealed, type Quarantine } from './quarantine.ts';

export type RecoveryStep =
  /** The leader has found the acknowledged entry `index` missing. Store the mark, then call `enterQuarantine`. */
  | { readonly kind: 'mark'; readonly index: Index }
  /** Ask all members where their logs end, and pass the answers to `endReported`. Later answers may end a doubt. */
  | Exclude<EndVerdict, { readonly kind: 'bounded' }>
  /** Another member's log has later entries, and this node votes for it. Keep asking, because that log may change. */
  | { readonly kind: 'behind' }
  /** Atomically replace the damaged log by the log that ends with `end`, then call `logRebuilt`. */
  | { readonly kind: 'rebuild'; readonly end: EntryId }
  /** Clear the mark, then call `markCleared`. */
  | { readonly kind: 'unmark' };

/** See `RaftCore.recover`. */
export function recover(s: CoreState, members: readonly NodeId[]): RecoveryStep | null {
  if (s.lossNoticed !== 0) return { kind: 'mark', index: s.lossNoticed };
  const q = s.quarantine;
  if (q === null) return null;
  // The decision stands while the mark is being cleared: from now on, the node is like one that has lost nothing.
  if (q.isOver || isHealed(s, q)) return unmark(q);
  if (q.keepsLog && q.ending!.isExact) return rebuild(s, q.lostEnd!);
  // A leader settles everything, and a new term would only depose it.
  if (s.leader !== 0) return null;
  if (q.keepsLog) return recoverEnd(s, q, members);
  return q.lacksOnlyVotes ? recoverVotes(s, q, members) : null;
}

/** For a damaged log whose end is only a lower bound. */
function recoverEnd(s: CoreState, q: Quarantine, members: readonly NodeId[]): RecoveryStep | null {
  const verdict = judgeEnds(s, q, q.ending!, members);
  if (verdict.kind !== 'bounded') return verdict;
  q.lostEnd = verdict.end;
  return rebuild(s, verdict.end);
}

/** For a whole log that may once have been longer, because the vote file, which records its length, was lost. */
function recoverVotes(s: CoreState, q: Quarantine, members: readonly NodeId[]): RecoveryStep | null {
  if (s.installing !== null || s.durableIndex < s.log.lastIndex) return null;
  const own = { index: s.log.lastIndex, term: s.log.lastTerm };
  const verdict = judgeEnds(s, q, own, members);
  if (verdict.kind !== 'bounded') return verdict;
  if (!hasDurableTerm(s, (q.unusedTerm ??= unusedTerm(s, q)))) return null;
  q.lostEnd = verdict.end;
  return reaches(own, verdict.end) ? unmark(q) : { kind: 'behind' };
}

/** An entry must not be in a log before its term is. */
function rebuild(s: CoreState, end: EntryId): RecoveryStep | null {
  return hasDurableTerm(s, end.term) ? { kind: 'rebuild', end } : null;
}

function unmark(q: Quarantine): RecoveryStep {
  q.isOver = true;
  return { kind: 'unmark' };
}

/** Enters `term` if it is a later one, and returns whether the disk has reached it. */
function hasDurableTerm(s: CoreState, term: Term): boolean {
  if (term > s.term) becomeFollower(s, term, 0);
  return s.durableTerm >= term;
}

/** Takes the rebuilt log in place of the snapshot alone, with which the core was started. */
export function logRebuilt(s: CoreState, log: StoredLog): void {
  invariant(s.quarantine?.keepsLog === true, 'LOG_RANGE', 'the damaged log was not kept');
  invariant(s.quarantine.lostEnd !== null, 'LOG_RANGE', 'the log was rebuilt before its end was known');
  s.loadLog(log);
  leaveQuarantine(s);
}

/** Another quarantine may have begun while the mark was being cleared, and that one continues. */
export function markCleared(s: CoreState): void {
  if (s.quarantine?.isOver === true) leaveQuarantine(s);
}

function leaveQuarantine(s: CoreState): void {
  s.quarantine = null;
  resetElectionTimer(s);
}
