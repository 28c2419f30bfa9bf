import type { Config, Index, NodeId } from '../../../core/types.ts';
import type { CertificateOptions } from '../../../transport/certificates/certificate-store.ts';
import type { PeerNames } from '../../../transport/transport.ts';
import type { RecoveryProgress } from '../../../log/log-store.ts';
import type { StateMachine } from '../../../machine/state-machine.ts';
import type { Logger } from '../../../util/logger.ts';
import type { Runtime } from '../../../util/runtime.ts';
import type { BackupSettings } from '../../../backup/backup-settings.ts';
import type { ChangeObserver } from '../../../machine/sessions/machine-changes.ts';

/** How a node encrypts its connections with the other nodes. */
export interface NodeTlsOptions extends CertificateOptions {
  /**
   * `require`: accept only encrypted connections from other hosts. `allow`: also accept plain ones, from any program,
   * while a running cluster gets its certificates. Default `require`.
   */
  readonly peers?: 'allow' | 'require' | undefined;
  /**
   * Whether to encrypt connections between two loopback addresses, too. They never leave the host, so this is for
   * tests and measurements. Default false.
   */
  readonly loopback?: boolean | undefined;
}

/** @internal What the node of a replica knows about its settings and its volume, see lib/node/optional/replicas. */
export interface ReplicaSlot {
  /** Absent: the addresses are real ones. */
  readonly names?: PeerNames | undefined;
  /** How many voters the settings ask for. */
  readonly voters: number;
  readonly replaceAfterMs: number;
  /** Whether the next process of this replica has the same address, as one of the list. */
  readonly hasSuccessor: boolean;
  /** Whether the settings name this address. Without a list, they name every replica on the volume. */
  isListed(peerAddress: string): boolean;
  /** Whether all replicas share one volume, and the one at this address has its data there. */
  sharesVolume(peerAddress: string): boolean;
  /** Begins to read again which replicas are on the volume. */
  refresh(): void;
  /** Resolves to the addresses at which other replicas may be found. */
  addresses(): Promise<readonly string[]>;
  /** Whether the volume says that this node was closed in an orderly way. */
  hasStopped(id: NodeId): boolean;
  /** Whether the next process of this replica would take the unused directory of a voter instead of this one. */
  isVoterWaiting(): Promise<boolean>;
  /** Resolves to the paths of the directories on the volume whose nodes the cluster has removed. */
  unusedDirectories(clusterId: string, retired: readonly NodeId[]): Promise<readonly string[]>;
  /** Null if this replica cannot run other nodes: it shares no volume, or has no way to create another machine. */
  readonly standIns: StandIns | null;
  /** While stand-ins run in this process: the node that is to become the only voter. Otherwise null. */
  soleVoter(): NodeId | null;
  /** Records the voters for replicas that start later. Called often, and cheap if nothing has changed. */
  noteVoters(config: Config, configIndex: Index, incarnation: string): void;
  /** Records that the node is being closed in an orderly way. */
  noteStop(): void;
  /** Called just before the node listens: until then, its address is kept from other replicas. */
  releaseAddress(): Promise<void>;
  /** Gives up the slot. Idempotent. */
  release(): Promise<void>;
}

/** @internal Runs the nodes of voters that were closed, from their directories, beside the replica's own node. */
export interface StandIns {
  /**
   * Starts nodes of closed `voters` until their ids are `enough`, and resolves to these ids. It starts none, and resolves
   * to null, if the free directories would not do.
   */
  start(voters: readonly NodeId[], enough: (ids: readonly NodeId[]) => boolean): Promise<NodeId[] | null>;
  /** Closes those that run. */
  close(): Promise<void>;
}

/** Options of `RaftNode.start`. */
export interface NodeOptions {
  /** This node's ID: its position in `cluster`, counted from 1. */
  readonly id: NodeId;
  /**
   * Peer addresses (`host:port`). The Nth address belongs to node N. The list must be the same
   * on every node and at every start, or startup fails with `WRONG_CLUSTER`. After a membership change, the node
   * uses the configuration in its log, and reads only its own address from this list. A program's only node may
   * come back with another address.
   */
  readonly cluster: readonly string[];
  /** Data directory, created if it does not exist. Only one process at a time can use it. */
  readonly dataDir: string;
  /**
   * How long to wait for another process to release the data directory and the peer port, as during `pm2 reload` or
   * an overlapping deployment. Meanwhile, that process is asked to transfer its leadership. Default 0: startup
   * fails immediately with `DIRECTORY_LOCKED` or `ADDRESS_IN_USE`.
   */
  readonly takeoverMs?: number | undefined;
  /** @internal Set for the node of a replica. */
  readonly slot?: ReplicaSlot | undefined;
  /** The state machine to replicate. It holds the state, so each start needs a new one. */
  readonly machine: StateMachine;
  /**
   * Runs the node in a worker thread, so that blocking the application's event loop for seconds does not trigger an
   * election: see docs/embedding.md, "A thread for the node". Supported only by the `RaftNode` exported from
   * `cordwood`, and only without `machine`. Default false.
   *
   * The thread takes about 50 MiB, and you can change the option at any restart. It also excludes `backupTo.store`.
   * Clients stay in your thread, and cannot renew locks or job leases while it is blocked.
   */
  readonly thread?: boolean | undefined;
  /** @internal For the simulator, which compares what replicas apply. */
  readonly observer?: ChangeObserver | undefined;
  /**
   * `host:port` where clients reach this node. The node announces it to its peers, and to clients that look for the
   * leader.
   */
  readonly clientAddress?: string | undefined;
  /** Address to listen on for peers, if it differs from the one in `cluster`. */
  readonly peerListen?: string | undefined;
  /** Certificates for connections between nodes: see docs/security.md, "TLS between nodes". Default: no encryption. */
  readonly tls?: NodeTlsOptions | undefined;
  /**
   * Declares that only trusted programs can reach the peer port. Without this option or `tls`, startup fails with
   * `BAD_OPTION` unless the node listens on a loopback address. Default false.
   */
  readonly trustedNetwork?: boolean | undefined;
  /**
   * The same on all nodes of a cluster. The data directory and the backups record it. A node refuses the directory, the
   * members and the continuous backup of a cluster with another name, or without one, with `WRONG_CLUSTER`.
   */
  readonly clusterName?: string | undefined;
  /**
   * The previous `clusterName`, when renaming a cluster or a copy; `''` if it had none.
   *
   * Start each node once with this option, and then remove it: as long as it is set, a node also accepts the directories, the
   * members and the backup of a cluster with that name.
   */
  readonly formerClusterName?: string | undefined;
  /**
   * Joins a running cluster. With a new data directory, the node obtains the cluster's identity from the other
   * addresses in `cluster`, starts empty and without a vote, and waits to be added (`cordwood member add`). With an
   * existing directory, this option has no effect. For a joining node, `cluster` lists some members and the node's
   * own address. Its own address is the one at position `id`, or the last one if the list is shorter than that.
   */
  readonly join?: boolean | undefined;
  /** Address at which the other nodes reach a joining node, if it differs from the one in `cluster`. */
  readonly peerAddress?: string | undefined;
  /** How long a joining node waits for a member to answer. Default 60,000. */
  readonly joinTimeoutMs?: number | undefined;
  /**
   * Wait until the node's peer address resolves and is assigned to this host, which can take time after a power
   * failure. Default false: startup fails with `BAD_OPTION` if the address is unavailable.
   */
  readonly waitForAddress?: boolean | undefined;
  /** @internal Refuse another `cluster` than the first even for a single node, as long as the members have not changed. */
  readonly checksList?: boolean | undefined;
  /** Aborts the wait caused by `join` or `waitForAddress`. Startup then fails with `ABORTED`. */
  readonly joinSignal?: AbortSignal | undefined;
  /**
   * Leadership priority. A leader transfers leadership to the caught-up voter with the highest priority, if that is
   * higher than its own. An integer from 0 to 1,000,000. Default 0.
   */
  readonly priority?: number | undefined;
  /**
   * Serve `lease` reads without asking a quorum. Set it on all nodes or on none (docs/operations.md, "Reads", says how
   * to switch it). A follower that acknowledges a heartbeat then votes for no other node for an election timeout, not
   * even after a restart or if the leader's process is gone. So a failed leader is replaced after a timeout, not within
   * milliseconds. Default false.
   */
  readonly leaseReads?: boolean | undefined;
  /**
   * Defers activation of a new machine `version` until `admin.activateFeatures()` or `cordwood activate`. Until
   * then, the new code runs with the old `meta.version`, and every node can be rolled back. Setting the option on
   * one member is sufficient. Default false: a version is activated as soon as all members run it.
   */
  readonly holdVersion?: boolean | undefined;
  /** The heartbeat interval. Default 100. An idle leader uses 70% of `electionTimeoutMs` instead, if that is longer. */
  readonly heartbeatMs?: number | undefined;
  /**
   * Base t of the randomised election timeout [t, 1.5t). Default 1000. With `leaseReads`, a node must have been down
   * for the old timeout before it starts with a shorter one.
   */
  readonly electionTimeoutMs?: number | undefined;
  /**
   * How long the leader of an idle cluster may pause its heartbeats to save CPU time. Any request, on any node, ends
   * the pause. While the cluster is idle, replacing a frozen or disconnected leader takes this much longer, so leave it
   * at 0 if your program depends on leadership itself. At most 60,000. Default 0: no pause.
   */
  readonly restMs?: number | undefined;
  /** Largest size of a batch. Default 1 MiB, at most 8 MiB. */
  readonly maxBatchBytes?: number | undefined;
  /**
   * Bytes of requests that the node has accepted and not yet settled; beyond this limit it is `saturated`. Queries of
   * clients that do not read their answers may use the same amount again; beyond that, the node disconnects the clients
   * that hold the most. Default 32 MiB.
   */
  readonly maxUncommittedBytes?: number | undefined;
  /**
   * The number of log bytes that triggers a snapshot. The threshold is at least twice the amount of data that a
   * snapshot has to rewrite. Each node adds up to 50% jitter, so that the nodes do not all write snapshots at once.
   * Default 256 MiB. Setting this option disables the default of `snapshotReplayMs`.
   */
  readonly snapshotLogBytes?: number | undefined;
  /**
   * Limits startup time by triggering a snapshot when replaying the log since the last snapshot would take this
   * long. The threshold is at least ten times the duration of a snapshot. Each node adds up to 50% jitter. Default
   * 200, unless `snapshotLogBytes` is set.
   */
  readonly snapshotReplayMs?: number | undefined;
  /** @internal For benchmarks: forces the way in which followers catch up. Default: whichever is faster. */
  readonly catchUpBy?: 'log' | 'snapshot' | undefined;
  /**
   * Disk space that the log preallocates while idle, so that its files need not grow under load. This increases
   * throughput by 20% with many calls in flight. After compaction, the log reuses its files regardless of this
   * option. The default and minimum is 1 MiB, plus the next file (4 to 64 MiB) once the current file is half full.
   */
  readonly logAheadBytes?: number | undefined;
  /**
   * Below this much free disk space, the node refuses writes (`DISK_FULL`). Default: a tenth of the disk, at most 256
   * MiB.
   */
  readonly minFreeBytes?: number | undefined;
  /**
   * The memory limit for the whole process, at least 200 MiB. Before the limit is reached, the node pages data to disk or, failing
   * that, rejects new data with `MEMORY_FULL`: see docs/sizing.md, "Memory". Default: the container's memory limit
   * or the host's memory, of which the caches of all nodes in the process use at most 25%.
   */
  readonly maxMemoryBytes?: number | undefined;
  /**
   * Enables continuous backup for point-in-time recovery. The value is `s3://bucket/path`, a directory that all
   * nodes share, or a `BackupSettings` object. Use the same value on every node. An outage of the backup store does
   * not block writes (docs/backup.md).
   */
  readonly backupTo?: string | BackupSettings | undefined;
  /** Called repeatedly with the progress while the node reads its data directory, which can take a while. */
  readonly onProgress?: ((progress: RecoveryProgress) => void) | undefined;
  /**
   * The node's logger. Without a logger, conditions that endanger data or need an operator are emitted as process
   * warnings (docs/findings.md).
   */
  readonly logger?: Logger | undefined;
  /** Clock, timers and random numbers, for tests and the simulator. */
  readonly runtime?: Runtime | undefined;
}
