import type { EventKind } from '../../../protocol/peer/peer-summary.ts';
import type { NodeId, Role } from '../../core/types.ts';
import type { QuorumView } from '../../node/4-serve-requests/members/quorum-view.ts';

/**
 * The state of a cluster as one node knows it, with the worst problems first: the answer to `GET /v1/overview`. The
 * node does not ask other nodes for it, so it is available even without a leader or a majority. All times are
 * milliseconds since 1970.
 */
export interface Overview {
  /** The node that answers. */
  readonly node: NodeId;
  /** When this overview was created. */
  readonly time: number;
  readonly cluster: OverviewCluster;
  readonly health: OverviewHealth;
  /** The problems of all nodes with their solutions, worst first. */
  readonly findings: readonly OverviewFinding[];
  /** All members, in the order of their ids. */
  readonly nodes: readonly OverviewNode[];
  /** How many voters a write, an election and a read need. */
  readonly quorum: QuorumView;
  readonly mayFail: OverviewSpare;
  /** The CRDTs of the node that answers. Absent if it has none, and is not fetching any. */
  readonly merged?: OverviewMerged;
  /** What the leader says about the continuous backup. Absent if it ships none. */
  readonly backup?: { readonly state: 'current' | 'failing' | 'behind'; readonly text: string };
  /** Recent events, newest first. */
  readonly events: readonly OverviewEvent[];
  /** The clients of the node that answers. */
  readonly clients: OverviewClients;
}

export interface OverviewCluster {
  readonly id: string;
  /** See `ClusterLabel.clusterIdentity`. */
  readonly identity?: string;
  /** The name in the certificates of the nodes; null without TLS. */
  readonly name: string | null;
  /** The leader; null if this node knows of none. */
  readonly leader: NodeId | null;
  readonly term: number;
  /** For `expectedConfigIndex` in a change of the members. */
  readonly configIndex: number;
  /** Whether a change of the members is in progress. */
  readonly changing: boolean;
}

export type OverviewLevel = 'ok' | 'warning' | 'problem';

export interface OverviewHealth {
  readonly level: OverviewLevel;
  /** One sentence for people. */
  readonly sentence: string;
  /** Whether the cluster accepts writes, as far as the node that answers knows. */
  readonly canWrite: boolean;
  /** Whether it answers reads that include all acknowledged writes. */
  readonly canRead: boolean;
  /** Since when there has been a problem; null if there is none, or if that is not known. */
  readonly since: number | null;
}

export interface OverviewFinding {
  readonly level: 'info' | 'warning' | 'problem';
  /** As in `explain`: stable, for programs. */
  readonly code: string;
  /** The node that reports it. */
  readonly node: NodeId;
  /** The node that the finding concerns, if that is another one. */
  readonly about?: NodeId;
  readonly message: string;
  /** Null if that is not known. */
  readonly since: number | null;
  /** The steps that solve the problem, in their order. Empty if nothing needs to be done. */
  readonly steps: readonly string[];
  /** A command to copy that solves the problem. */
  readonly command?: string;
}

export interface OverviewNode {
  readonly id: NodeId;
  /** Where the other nodes reach it. */
  readonly address: string;
  /** Where clients reach it; null if this node does not know it yet. */
  readonly clientAddress: string | null;
  /** Null while it is not known. */
  readonly role: Role | null;
  /** A member that is not a voter is a learner. */
  readonly voter: boolean;
  /** The zone, whose members may all fail together; null if it is not known. */
  readonly zone: string | null;
  /** Whether the node that answers is connected with it and receives messages from it. */
  readonly reachable: boolean;
  /** The nodes that are connected with it, as far as known. */
  readonly reachedBy: readonly NodeId[];
  /** How long ago its last message arrived; 0 for the node that answers, null if there was none. */
  readonly heardMs: number | null;
  /** Number of log entries that it still has to apply; null while that is not known. */
  readonly behindEntries: number | null;
  /** How long ago the first of these was committed. */
  readonly behindMs: number | null;
  /** About how long it needs to apply them. Absent if it has no backlog, or has not reported one. */
  readonly backlogMs?: number;
  readonly diskFreeBytes: number | null;
  /** Log, snapshots and page files on its disk. */
  readonly diskUsedBytes: number | null;
  /** Data in page files and in memory, and how often the cache lacked a page. Absent while all data fits. */
  readonly paging?: {
    readonly pagedBytes: number;
    readonly cacheBytes: number;
    readonly cacheMisses: number;
  };
  /** Median duration of its latest writes to disk; null if it wrote nothing in the last second. */
  readonly syncMs: number | null;
  readonly version: string | null;
  /** When the first of its certificates expires; null without TLS. */
  readonly certificateUntil: number | null;
  readonly startedAt: number | null;
  /** Why it neither leads nor serves; null if it does. */
  readonly quarantine: string | null;
}

/** Data that every node can change locally, even without a leader. */
export interface OverviewMerged {
  /** Number of counters, sets and maps. */
  readonly names: number;
  readonly bytes: number;
  /** Whether the node accepts changes of the data now. */
  readonly canWrite: boolean;
  /** Members that may have other data, because they cannot be reached or are still exchanging it. */
  readonly apart: readonly NodeId[];
}

export interface OverviewSpare {
  /** How many more voters, including the leader, may fail before the cluster stops accepting writes. */
  readonly voters: number;
  /** The same number if the leader is not among them. */
  readonly besidesLeader: number;
  /** The same information in words, such as `one more may fail`. */
  readonly text: string;
}

export type OverviewEventKind = EventKind;

export interface OverviewEvent {
  /** The time of the event, or of its last repetition. */
  readonly time: number;
  /** The node that noticed it. */
  readonly node: NodeId;
  /** `leader`, `restart` and `members` explain changes of the figures, so they appear in the history as its marks. */
  readonly kind: OverviewEventKind;
  readonly text: string;
  /** The other node that the event concerns, if there is one. */
  readonly about?: NodeId | undefined;
  /** How often it has happened. */
  readonly times: number;
}

/** The connections to the node that answers. Those of one client are added up. */
export interface OverviewClients {
  /** Number of connections without and with TLS. */
  readonly plain: number;
  readonly tls: number;
  /** Connections without a login. */
  readonly anonymous: number;
  /** The busiest clients, at most 100. */
  readonly busiest: readonly OverviewClient[];
  /** Number of clients that are left out. */
  readonly more: number;
}

export interface OverviewClient {
  /** The name from the `--auth` file, `anonymous`, or null where identities are not checked. */
  readonly identity: string | null;
  /** Without the port. */
  readonly address: string;
  readonly protocol: 'binary' | 'http' | 'resp';
  /** How the client has proved its identity. */
  readonly via: 'token' | 'certificate' | 'none';
  readonly tls: boolean;
  readonly connections: number;
  /** Requests a second, over the last seconds. */
  readonly perSecond: number;
  /** Whether it has to wait because of its rate limit, or because it does not read its answers. */
  readonly heldBack: boolean;
}

/** The figures of one second. Null if the node was not running, or if there was nothing to measure. */
export interface OverviewFigures {
  /** Commands that the whole cluster applied, as this node saw it. */
  readonly writes: number | null;
  /** Requests of its own clients that this node answered, reads and writes. */
  readonly answered: number | null;
  /** Requests of its own clients that it refused, or whose outcome is unknown. */
  readonly refused: number | null;
  /** On the leader: median and 99th percentile of the time until a batch is on the disks of a majority. */
  readonly commitMs: number | null;
  readonly commitMostMs: number | null;
  /** Median and 99th percentile of the time until a write is on this node's disk. */
  readonly syncMs: number | null;
  readonly syncMostMs: number | null;
  /** Bytes of requests that wait. */
  readonly waitingBytes: number | null;
  /** Log entries that this node still has to apply. */
  readonly behind: number | null;
  /** Connections of clients. */
  readonly connections: number | null;
  /** Share of the time in which the node's main thread was busy, 0 to 1. */
  readonly busy: number | null;
  readonly diskFreeBytes: number | null;
}

/** The last 15 minutes of the node that answers: the answer to `GET /v1/overview/history`. */
export interface OverviewHistory {
  readonly node: NodeId;
  /** The time of the first second. */
  readonly from: number;
  /** Always 1000. */
  readonly stepMs: number;
  /** One list for each figure, all of the same length, oldest first. */
  readonly figures: { readonly [Name in keyof OverviewFigures]: readonly OverviewFigures[Name][] };
  /** Events of the kinds `leader`, `restart` and `members` in this time, oldest first. */
  readonly marks: readonly OverviewEvent[];
}

/** What `/v1/live?show=overview` sends each second. */
export interface OverviewMessage {
  readonly type: 'overview';
  readonly overview: Overview;
  /** The latest complete second of the history. */
  readonly newest: { readonly time: number; readonly figures: OverviewFigures };
}
