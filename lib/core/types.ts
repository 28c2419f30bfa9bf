/**
 * The vocabulary of the core: its inputs, its outputs, and the messages between cores.
 *
 * Indexes, terms and node ids are plain numbers. They are safe integers (below 2^53); decoders refuse anything larger,
 * so the core never meets a value that would lose precision.
 */

/** A node's id in its cluster: a positive integer, never reused for another data directory. */
export type NodeId = number;
/** A Raft term. 0 means "no term yet". */
export type Term = number;
/** A position in the replicated log. The first entry has index 1; 0 stands before it. */
export type Index = number;

/** Names an entry, and with it all entries before it (Raft 5.3). */
export interface EntryId {
  readonly index: Index;
  readonly term: Term;
}

/** Kinds of log entries. The core looks inside `config` entries only. */
export const EntryKind = {
  /** Appended by a new leader; commits everything before it (dissertation 3.6.2, 6.4). */
  noop: 0,
  /** A batch of client commands: opaque bytes. */
  batch: 1,
  /** A membership configuration. */
  config: 2,
} as const;
export type EntryKind = (typeof EntryKind)[keyof typeof EntryKind];

/** A member and where to reach it. Opaque to the core. */
export interface Member {
  readonly id: NodeId;
  /** `host:port` of the peer listener. */
  readonly peerAddress: string;
  /**
   * Identifies the member's data directory, once known. Every replica refuses another directory under the same id, even
   * a replica that has never met the first one.
   */
  readonly incarnation?: string;
  /** Name of the place that may fail as a whole, such as a rack or a data center. Absent if it is not known. */
  readonly zone?: string;
}

/**
 * A membership configuration. With a non-empty `outgoing` it is joint: every decision needs enough of `voters` and
 * enough of `outgoing` (dissertation 4.3). How many are enough is in quorum.ts.
 */
export interface Config {
  readonly voters: readonly NodeId[];
  readonly outgoing: readonly NodeId[];
  readonly learners: readonly NodeId[];
  /** Voters of `outgoing` that become learners when the joint configuration is left. */
  readonly learnersNext: readonly NodeId[];
  /** Addresses of every node named above. */
  readonly members: readonly Member[];
  /** Ids of former members, which are never given to another node. Absent if there are none. */
  readonly retired?: readonly NodeId[];
  /**
   * Features that all members have and may rely on, in the order of their activation. They are never taken away. Absent
   * if there are none. Opaque to the core.
   */
  readonly features?: readonly string[];
  /** How many voters must have an entry on disk before it is committed. Absent: a majority. */
  readonly copies?: number;
  /** In how many different zones these voters must be. Absent: it does not matter. */
  readonly zones?: number;
  /** The `copies` of `outgoing`. */
  readonly outgoingCopies?: number;
  /**
   * Decisions of a service that some members may not know yet, oldest first. Absent if the cluster has never made
   * one. Opaque to the core.
   */
  readonly decisions?: readonly Decision[];
  /** @internal Belongs to this entry alone: the next configuration does not inherit it. */
  readonly amendment?: Amendment;
}

/**
 * @internal Changes how committed entries from `index` on are applied. So a follower is not told that those are committed
 * until it has the amendment, too.
 */
export interface Amendment {
  readonly index: Index;
  /** Null while it is being decided. Opaque to the core. */
  readonly outcome: Uint8Array | null;
  /** Set by `recover`: job ids skip ahead before the entry `index`. */
  readonly skipsIds?: true;
}

/** A decision of a service of the nodes. All nodes apply these decisions in the order of their numbers. */
export interface Decision {
  readonly number: number;
  readonly what: Uint8Array;
}

/** The core's knowledge of one entry. It never sees the entry's bytes. */
export interface EntryMeta {
  readonly term: Term;
  readonly kind: EntryKind;
  /** Size in bytes as it travels and is stored (record header, body and padding): the unit of flow control. */
  readonly sizeBytes: number;
  /** Present exactly for `EntryKind.config`. */
  readonly config?: Config;
}

export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader';

export interface VoteRequest {
  readonly kind: 'voteRequest';
  /** The term that the sender asks to lead. With a pre-vote, the sender has not entered that term yet. */
  readonly term: Term;
  readonly pre: boolean;
  readonly lastIndex: Index;
  readonly lastTerm: Term;
  /** Set if the current leader asked for this election: stickiness does not apply then (dissertation 3.10). */
  readonly transfer: boolean;
}

export interface VoteResponse {
  readonly kind: 'voteResponse';
  /** The requested term on a grant, the voter's own term on a refusal. */
  readonly term: Term;
  readonly pre: boolean;
  readonly granted: boolean;
}

/** Sent by the leader to a follower. The driver attaches the records of `prevIndex + 1 … last`. */
export interface Append {
  readonly kind: 'append';
  readonly term: Term;
  readonly prevIndex: Index;
  readonly prevTerm: Term;
  readonly commit: Index;
  /** Last index carried; equals `prevIndex` in an empty append. */
  readonly last: Index;
  /** On receipt: one meta for each carried record. Empty on the sending side. */
  readonly entries: readonly EntryMeta[];
}

export interface AppendAck {
  readonly kind: 'appendAck';
  readonly term: Term;
  /** Highest index that is durable on the follower and verified against the leader's log in this term. */
  readonly match: Index;
  readonly rejected: boolean;
  /** In rejections: the `prevIndex` that did not match. */
  readonly prevIndex: Index;
  /** In rejections: the highest index at which the logs may still agree, and its term (0: unknown). */
  readonly hintIndex: Index;
  readonly hintTerm: Term;
}

/** Returns an ack which says that everything up to `match` is durable. */
export function ackOf(term: Term, match: Index): AppendAck {
  return { kind: 'appendAck', term, match, rejected: false, prevIndex: 0, hintIndex: 0, hintTerm: 0 };
}

export interface Heartbeat {
  readonly kind: 'heartbeat';
  readonly term: Term;
  /** min(leader's commit, the receiver's match), so never more than the receiver surely has. */
  readonly commit: Index;
  /** Highest read sequence that the sender wants confirmed; 0 if there is none. */
  readonly readSeq: number;
  /** The leader's clock when the heartbeat was sent. The follower returns it unchanged in the ack. */
  readonly sentAtMs: number;
  /** How long the leader will be silent now; 0 if no longer than usual (quiescence.ts). At most `MAX_REST_MS`. */
  readonly restMs: number;
}

export interface HeartbeatAck {
  readonly kind: 'heartbeatAck';
  readonly term: Term;
  readonly readSeq: number;
  readonly sentAtMs: number;
}

/**
 * Sent to all members when a leader is needed. A quiescent leader speaks up, or is missed if it does not
 * (quiescence.ts).
 */
export interface Rouse {
  readonly kind: 'rouse';
  readonly term: Term;
}

/** Sent by the leader to the node that is to lead next: campaign now, without a pre-vote. */
export interface TimeoutNow {
  readonly kind: 'timeoutNow';
  readonly term: Term;
}

/** Sent by a follower to the leader: which index must I have applied to answer reads that came before this message? */
export interface ReadRequest {
  readonly kind: 'readRequest';
  readonly term: Term;
  readonly token: number;
  /** An earlier request has had no answer, so its connection may be stalled. Only for the sender's driver: it is not encoded. */
  readonly isRepeat?: true;
}

export interface ReadResponse {
  readonly kind: 'readResponse';
  readonly term: Term;
  readonly token: number;
  /** Index to wait for; 0 when the read is refused. */
  readonly index: Index;
  readonly ok: boolean;
}

/**
 * Sent by a follower to the leader: my log lacks something that I acknowledged, so forget what I said (quarantine.ts).
 */
export interface LostLog {
  readonly kind: 'lostLog';
  readonly term: Term;
  /** Random number that names the loss; never 0. */
  readonly nonce: number;
}

/** Sent by the leader to a follower: I have forgotten what you said. */
export interface Refetch {
  readonly kind: 'refetch';
  readonly term: Term;
  /**
   * The nonce of the `lostLog` that this message answers; 0 if the leader itself has noticed that the follower lost
   * `index`.
   */
  readonly nonce: number;
  /** Once the follower holds everything up to here, its votes count again. */
  readonly index: Index;
}

export type Message =
  | VoteRequest
  | VoteResponse
  | Append
  | AppendAck
  | Heartbeat
  | HeartbeatAck
  | Rouse
  | TimeoutNow
  | ReadRequest
  | ReadResponse
  | LostLog
  | Refetch;

/** Term and vote. They are durable before anything that depends on them leaves the node (Raft figure 2). */
export interface HardState {
  readonly term: Term;
  /** The node that this one voted for in `term`; 0 if there is none. */
  readonly vote: NodeId;
}

/** Describes the log that a snapshot replaces. */
export interface SnapshotMeta {
  readonly index: Index;
  readonly term: Term;
  readonly config: Config;
  /** Index of the entry `config` came from; 0 for the bootstrap configuration. */
  readonly configIndex: Index;
}
