import type { ErrorCode } from '../../../../protocol/errors.ts';
import type { Config, Index, NodeId, Role, Term } from '../../../core/types.ts';
import type { PagingStatus } from '../../../bytes/paging/pager.ts';
import type { ClockOffsets } from '../../1-sensors/clock/wall-clocks.ts';
import type { MemoryStatus } from '../../4-serve-requests/shortage/memory-guard.ts';
import type { LatencyCounts } from '../../1-sensors/health/latency.ts';
import type { QuorumView } from '../../4-serve-requests/members/quorum-view.ts';
import type { BackupStatus, ServiceStatus } from '../../4-serve-requests/services/node-service.ts';
import type { SnapshotCounts } from '../../3-apply-writes/snapshots/snapshots.ts';
import type { ClusterLabel } from '../../../../protocol/cluster-label.ts';

export interface PeerStatus {
  readonly id: NodeId;
  readonly peerAddress: string;
  readonly clientAddress: string | null;
  readonly connected: boolean;
  /** Highest index known to be durable on this peer; null unless this node leads. */
  readonly match: Index | null;
  /** The peer's `backlogMs`, or 0 if that is below 250 ms; null if the peer is not connected. */
  readonly backlogMs?: number | null | undefined;
  readonly voter: boolean;
}

/** The current state of a node. An index is a position in the log, counted from 1. */
export interface NodeStatus extends ClusterLabel {
  readonly id: NodeId;
  readonly role: Role;
  readonly term: Term;
  /** The leader; null if this node knows of none. */
  readonly leader: NodeId | null;
  /** Why this node knows of no leader; null if it knows one. */
  readonly whyNoLeader?: string | null | undefined;
  /** Client address of the leader, if known. */
  readonly leaderAddress: string | null;
  readonly clientAddress: string;
  /** Last index in this node's log. */
  readonly lastIndex: Index;
  /** Last index that a majority has on disk, as far as this node knows. */
  readonly commitIndex: Index;
  /** Last index that this node's machine has applied. */
  readonly appliedIndex: Index;
  /** About how long this node needs to apply the committed entries. */
  readonly backlogMs?: number | undefined;
  /** Last index that this node has on disk. */
  readonly durableIndex: Index;
  /** First index in this node's log. Earlier entries are in the snapshot only. */
  readonly firstIndex: Index;
  /** Last index that the newest snapshot covers; 0 if there is no snapshot. */
  readonly snapshotIndex: Index;
  /** Size of the log on disk. */
  readonly logBytes: number;
  /** Number of clients that the cluster remembers. */
  readonly sessions: number;
  /** The members, as this node knows them. */
  readonly config: Config;
  readonly peers: readonly PeerStatus[];
  /** Name of the state machine. */
  readonly machine: string;
  /** Version of this package, not of the machine. */
  readonly version: string;
  readonly uptimeMs: number;
  /** Set while the node may neither vote nor serve: its log is damaged, its place was taken, or it was removed. */
  readonly quarantine: string | null;
  /** The reason for `quarantine` as a code for programs: `LOG_DAMAGED`, `INCARNATION_CHANGED`, `NODE_REMOVED`. */
  readonly quarantineCode: ErrorCode | null;
  /** Free bytes on the disk of the data directory; 0 while unknown. */
  readonly diskFreeBytes: number;
  /** Disk space is so low that this node accepts no writes and should not lead. */
  readonly diskLow: boolean;
  /**
   * Disk space is so low that this node, as a follower, accepts no more entries: requests to it may wait until there is
   * space.
   */
  readonly diskFull: boolean;
  /** Why the log grows and no snapshot shortens it; null if nothing is wrong. */
  readonly snapshotTrouble?: string | null | undefined;
}

/** A sample of a node's important figures. Durations are in milliseconds, sizes in bytes. */
export interface NodeMetrics {
  readonly status: NodeStatus;
  /** The number of findings that need a person, by code, as of a few seconds ago. A code that has cleared stays, with 0. */
  readonly findings?: Readonly<Record<string, number>>;
  /** Bytes of requests that the node has accepted and not yet settled. */
  readonly queuedBytes: number;
  readonly saturated: boolean;
  /** On the leader: calls that wait until there is something to take. */
  readonly takers: number;
  /** The retained idempotency keys, without those of CRDTs. The age is 0 if there are none. */
  readonly idempotencyKeys?: { readonly count: number; readonly oldestAgeMs: number } | undefined;
  /** How often this node saw the leader change, including changes to no leader. */
  readonly leaderChanges: number;
  readonly segments: number;
  readonly snapshotBytes: number;
  readonly snapshots: SnapshotCounts;
  /** Time from handing a write to the log until it is durable. */
  readonly sync: LatencyCounts;
  /** On the leader: time from proposing a batch until it is committed. */
  readonly commit: LatencyCounts;
  /** How far this node's clocks are ahead of the time that most nodes agree on. */
  readonly clockOffsets?: ClockOffsets;
  readonly memory?: MemoryStatus | undefined;
  /** How much of the data is in memory, and how much in page files. */
  readonly paging?: PagingStatus | undefined;
  /** What has been checked on the disk, found damaged, and repaired. */
  readonly integrity?: IntegrityStatus | undefined;
  /** The CRDTs; absent if there are none. Each service that holds data has a field with its name. */
  readonly merged?: ServiceStatus;
  /** The continuous backup; absent without `backupTo`. */
  readonly backup?: BackupStatus;
  /** The machine's own counters, by name. */
  readonly machine: Readonly<Record<string, number>>;
  /** Why the machine's `counts` failed; absent if it did not. */
  readonly machineError?: string;
  /**
   * When the certificate for other nodes, or one of the CAs that signed it, expires, in milliseconds since
   * 1970. Absent without TLS.
   */
  readonly certificateValidTo?: number;
  /** When it should have been renewed: for the last sixth of its lifetime, and 30 days at most. */
  readonly certificateOverdueAt?: number;
}

export interface MemberView {
  readonly id: NodeId;
  readonly kind: 'voter' | 'learner';
  readonly peerAddress: string;
  /** The address that the member has announced; null if this node does not know it yet. */
  readonly clientAddress: string | null;
  /** Identifies the member's data directory; null if the configuration does not name it. */
  readonly incarnation: string | null;
  /** The zone, whose members may all fail together; null if it is not known. */
  readonly zone: string | null;
  readonly leader: boolean;
  /** Whether the member answers, as seen by the node that was asked. */
  readonly live: boolean;
  /** Highest index that is durable on the member. For other members than itself, only the leader knows it. */
  readonly match: Index | null;
  /** Features that the member supports; null if this node does not know them yet. */
  readonly features: readonly string[] | null;
}

/** The configuration in force on the node that was asked. */
export interface MembersView extends ClusterLabel {
  /** The node that was asked. Absent if it runs 0.14.0. */
  readonly id?: NodeId;
  readonly leader: NodeId | null;
  /** Index of this configuration, for `expectedConfigIndex`. */
  readonly configIndex: Index;
  /** Whether a change is in progress. */
  readonly changing: boolean;
  readonly members: readonly MemberView[];
  /** Nodes that wait to be added. */
  readonly waiting: readonly { readonly id: NodeId; readonly peerAddress: string }[];
  /** Ids of former members. */
  readonly retired: readonly NodeId[];
  /** Features that are active permanently: only nodes that support them can be members. */
  readonly features: readonly string[];
  /** How many voters a write, an election and a read need. */
  readonly quorum: QuorumView;
}

/** The state of the data on a node's disk. Counts are since its start. */
export interface IntegrityStatus {
  /** All data that was on the disk at this time has been checked since. In milliseconds since 1970; 0: not yet. */
  readonly verifiedMs: number;
  /** Pages that cannot be read now, and those of them that no other node has. */
  readonly damagedPages: number;
  readonly lostPages: number;
  /** What other nodes have supplied for damaged pages. */
  readonly repairedPages: number;
  readonly repairedBytes: number;
  /** Damaged files that the node has rebuilt from their parity, or replaced with a snapshot. */
  readonly repairedFiles: number;
  /** Places in the log that the node has repaired without help from peers. */
  readonly logCorrections: number;
  /** Damaged entries of the log that other nodes have supplied. */
  readonly repairedEntries: number;
  readonly repairedEntryBytes: number;
  /** How often the node has gone back to its snapshot, to repair a page of its own or of a peer. */
  readonly rewinds: number;
  /** The free space that the node needs to receive a copy of all data; 0 if it is the only member. */
  readonly catchUpBytes: number;
  /** Whether the node has the finding `ANSWERS_DIFFER`. */
  readonly answersDiffer: boolean;
}
