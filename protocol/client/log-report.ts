import type { Index, NodeId, Role, Term } from '../../lib/core/types.ts';
import type { ClusterLabel } from '../cluster-label.ts';

/* The response to the admin operation `log`. Its texts are for people, and their wording may change in any release. */

export const DEFAULT_LOG_ENTRIES = 20;
export const MAX_LOG_ENTRIES = 100;

export interface LogQuery {
  /** The node to describe. Default: the node that receives the request. */
  readonly node?: NodeId | undefined;
  /** The first index. Default: the index from which `limit` entries reach the end of the log. */
  readonly from?: Index | undefined;
  readonly limit?: number | undefined;
}

/** How far an entry has progressed on one node. An entry that is `writing` is neither durable there nor committed. */
export type EntryState = 'writing' | 'stored' | 'committed' | 'applied';

export interface EntryContent {
  /** `unread`: the entry exists, but could not be read within the limits of this request. */
  readonly kind: 'commands' | 'noop' | 'tick' | 'config' | 'unread';
  /** The first commands of a batch, or one line that describes any other entry. Truncated, with no control characters. */
  readonly lines: readonly string[];
  /** The number of commands that `lines` omits. */
  readonly more: number;
}

export interface ReportedEntry extends EntryContent {
  readonly index: Index;
  readonly term: Term;
  readonly state: EntryState;
  readonly bytes: number;
}

export interface RaftEvent {
  /** Milliseconds since 1970, by the clock of the node that recorded the event. */
  readonly time: number;
  readonly kind: 'start' | 'election' | 'truncation' | 'snapshot';
  readonly term: Term;
  readonly text: string;
}

/** One node's Raft state and log entries at a single instant. */
export interface NodeLog extends ClusterLabel {
  readonly id: NodeId;
  readonly state: 'up';
  readonly role: Role;
  readonly term: Term;
  /** The candidate that this node voted for in `term`; null if it has not voted. */
  readonly vote: NodeId | null;
  readonly leader: NodeId | null;
  /** Earlier entries exist only in the snapshot. */
  readonly firstIndex: Index;
  readonly lastIndex: Index;
  readonly durableIndex: Index;
  readonly commitIndex: Index;
  readonly appliedIndex: Index;
  readonly peers: readonly {
    readonly id: NodeId;
    readonly clientAddress: string | null;
    readonly connected: boolean;
  }[];
  /** In ascending order, without gaps. */
  readonly entries: readonly ReportedEntry[];
  /** Oldest first. */
  readonly events: readonly RaftEvent[];
}

/** A node whose log is unavailable. */
export interface MissingLog {
  readonly id: NodeId;
  readonly state: keyof typeof PROBLEMS;
  readonly problem: string;
}

export type LogReport = NodeLog | MissingLog;

const PROBLEMS = {
  unreachable: 'down or unreachable',
  silent: 'paused or not responding',
} as const;

export function missingLog(id: NodeId, state: MissingLog['state']): MissingLog {
  return { id, state, problem: PROBLEMS[state] };
}

/** Returns the HTTP path for a query. */
export function logPath(query: LogQuery): string {
  const given = Object.entries(query).filter(([, value]) => value !== undefined);
  return `/v1/admin/log?${given.map(([name, value]) => `${name}=${String(value)}`).join('&')}`;
}
