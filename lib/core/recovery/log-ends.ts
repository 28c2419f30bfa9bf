/**
 * Where the log of a node ended, if the node itself cannot tell: it asks every member, and takes the most up-to-date log.
 * docs/internals/consensus.md has the argument, in rules 10 to 12.
 *
 * An end is *certain* if nothing suggests that the log was once longer, and is otherwise only a lower bound. A *bound* is
 * the end of a log that has every committed entry which this node may have lost.
 */
import type { CoreState } from '../state.ts';
import type { Config, EntryId, NodeId, Term } from '../types.ts';
import type { Quarantine } from './quarantine.ts';

/** The entry with which a damaged log ended. */
export interface DamagedEnd extends EntryId {
  /** Otherwise the log reached at least this far: a power cut may have lost the note of later blocks. */
  readonly isExact: boolean;
  /** Whether the last block is whole and nothing suggests a later one. A start without damage knows no more than that. */
  readonly isSeen: boolean;
}

/** What a member says about its log. */
export interface EndReport {
  /** Null if the member has lost an unknown part of its log. */
  readonly end: EntryId | null;
  /** Whether `end` is certain. */
  readonly isExact: boolean;
  /** The member's current term. */
  readonly term: Term;
}

/** What a member's disk holds. */
export interface StoredEnd {
  /** What the node has lost according to its quarantine mark: nothing, only its vote file, or log entries. */
  readonly mark: 'none' | 'votes' | 'entries';
  readonly isDamaged: boolean;
  /** The last entry of the log, or of the snapshot if the log is damaged. */
  readonly last: EntryId;
  /** Null if the log is whole, or if nothing is known about its end. */
  readonly ending: DamagedEnd | null;
}

/** What the reports so far allow. */
export type EndVerdict =
  | { readonly kind: 'ask'; readonly silent: readonly NodeId[] }
  /** This node and `others` may have lost every copy of a committed entry. Only an operator can accept that. */
  | { readonly kind: 'inDoubt'; readonly others: readonly NodeId[] }
  | { readonly kind: 'bounded'; readonly end: EntryId };

/** Whether a log that ends with `a` is at least as up to date as one that ends with `b` (Raft 5.4.1). */
export function reaches(a: EntryId, b: EntryId): boolean {
  return a.term > b.term || (a.term === b.term && a.index >= b.index);
}

/** Returns the end of the log that would win an election. */
export function laterOf(a: EntryId, b: EntryId): EntryId {
  const { index, term } = reaches(a, b) ? a : b;
  return { index, term };
}

export function isCertain(ending: DamagedEnd | null): boolean {
  return ending !== null && (ending.isExact || ending.isSeen);
}

/**
 * Returns what a member reports. The caller must look at the disk only after all writes that were queued
 * before the query: a leader sends entries while it writes them, so it may count on an ack for an entry that
 * is still queued.
 */
export function endToReport({ mark, isDamaged, last, ending }: StoredEnd): Omit<EndReport, 'term'> {
  if (mark === 'entries') return { end: null, isExact: false };
  if (!isDamaged) return { end: last, isExact: mark === 'none' };
  // The snapshot may have been installed after the log's last entry.
  return {
    end: ending === null ? null : laterOf(ending, last),
    isExact: mark === 'none' && isCertain(ending),
  };
}

/** See `RaftCore.endReported`. */
export function endReported(s: CoreState, from: NodeId, { end, isExact, term }: EndReport): void {
  if (end !== null) s.quarantine?.reports.set(from, { end, isExact, term });
}

/**
 * Judges the reports of `members` for a node whose log reached at least `own`. A majority would not do: the one other node
 * that has an entry which was committed with this node's help may be the one that is silent.
 */
export function judgeEnds(s: CoreState, q: Quarantine, own: EntryId, members: readonly NodeId[]): EndVerdict {
  const silent = members.filter((id) => !q.reports.has(id));
  if (silent.length > 0) return { kind: 'ask', silent };
  const others = members.filter((id) => !q.reports.get(id)!.isExact);
  // Any two nodes count as a quorum, because the entries that changed the members or the number of copies may be lost too.
  if (!isCertain(q.ending) && (others.length > 0 || commitsAlone(q.config, s.id)))
    return { kind: 'inDoubt', others };
  return { kind: 'bounded', end: [...q.reports.values()].map(({ end }) => end).reduce(laterOf, own) };
}

/** Whether one copy is enough for a commit in `config`, or once its change of members is complete. */
function commitsAlone({ voters }: Config, id: NodeId): boolean {
  return voters.length === 1 && voters[0] === id;
}

/** Returns a term in which this node cannot have voted, whatever it has forgotten: a candidate has reached its own term. */
export function unusedTerm(s: CoreState, q: Quarantine): Term {
  return 1 + Math.max(s.term, ...[...q.reports.values()].map(({ term }) => term));
}
