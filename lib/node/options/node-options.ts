import type { Config, Index, NodeId } from '../../core/types.ts';
import type { CertificateOptions } from '../../transport/certificates/certificate-store.ts';
import type { PeerNames } from '../../transport/transport.ts';
import type { RecoveryProgress } from '../../log/log-store.ts';
import type { StateMachine } from '../../machine/state-machine.ts';
import type { Logger } from '../../util/logger.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { BackupSettings } from '../../backup/backup-settings.ts';
import type { ChangeObserver } from '../../machine/sessions/machine-changes.ts';

/** How a node encrypts its connections with the other nodes. */
export interface NodeTlsOptions extends CertificateOptions {
  /**
   * `allow`: encrypt connections with nodes that support it, and accept plain ones. `require`: accept only encrypted
   * ones. To secure a running cluster, first give every node its certificate, and require TLS when `explain` shows no
   * plain connection. Only `require` keeps out an attacker who can change the data between the nodes. Default `allow`.
   */
  readonly peers?: 'allow' | 'require' | undefined;
  /**
   * Whether to encrypt connections between two loopback addresses, too. They never leave the host, so this is for
   * tests and measurements. Default false.
   */
  readonly loopback?: boolean | undefined;
}

/** @internal What the node of a replica knows about its settings and its volume, see lib/node/replicas. */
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
  /** This node's id: its position in `cluster`, counted from 1. */
  readonly id: NodeId;
  /**
   * Peer addresses (`host:port`; a scheme is ignored). The Nth belongs to node N. The list must be the same on every
   * node and at every start, or the start fails with `WRONG_CLUSTER`. Once the members have been changed, the
   * configuration in the log is used instead, and the node reads only its own address here. With a machine that has parts, such
   * as `builtInMachine()`, another list is a warning in the log, and is read in that way, too.
   */
  readonly cluster: readonly string[];
  /** Data directory, created if it does not exist. Only one process at a time can use it. */
  readonly dataDir: string;
  /**
   * How long to wait for the directory and the peer port if another process still has them, as in `pm2 reload` or an
   * overlapping deployment. That process is asked to pass its leadership on meanwhile. Default 0: the start fails at
   * once, with `DIRECTORY_LOCKED` or `ADDRESS_IN_USE`.
   */
  readonly takeoverMs?: number | undefined;
  /** @internal Set for the node of a replica. */
  readonly slot?: ReplicaSlot | undefined;
  /** The state machine to replicate. It holds the state, so each start needs a new one. */
  readonly machine: StateMachine;
  /**
   * Runs the node in a worker thread, so that a program that computes for seconds causes no election: docs/embedding.md,
   * "A thread for the node". Only for the `RaftNode` of `cordwood`, without a `machine`. Default false.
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
  /** Certificates for connections between nodes: docs/security.md, "TLS between nodes". Default: they are plain. */
  readonly tls?: NodeTlsOptions | undefined;
  /** Separates clusters that happen to use the same addresses, or replicas that use the same `dataDir`. */
  readonly clusterName?: string | undefined;
  /**
   * Join a running cluster. With a new directory, the node asks the other addresses in `cluster` which cluster it is,
   * starts empty and without a vote, and waits to be added (`cordwood member add`). With an existing directory, this
   * option has no effect. `cluster` then names some members and this node's own address: the Nth if `id` is a place in
   * the list, otherwise the last.
   */
  readonly join?: boolean | undefined;
  /** Address at which the other nodes reach a joining node, if it differs from the one in `cluster`. */
  readonly peerAddress?: string | undefined;
  /** How long a joining node waits for a member to answer. Default 60,000. */
  readonly joinTimeoutMs?: number | undefined;
  /**
   * Wait until this host has the node's peer address and its name resolves, as after a power cut. Default false: the
   * start fails with `BAD_OPTION`.
   */
  readonly waitForAddress?: boolean | undefined;
  /** @internal Refuse any other `cluster` than the first, as long as the members have not changed. */
  readonly checksList?: boolean | undefined;
  /** Ends the wait for a member to answer, or for the address; the start then fails with `ABORTED`. */
  readonly joinSignal?: AbortSignal | undefined;
  /**
   * Among voters that are caught up, the one with the highest priority should lead: other leaders transfer leadership
   * to it. A whole number from 0 to 1,000,000. Default 0.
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
   * Holds back a new `version` of the machine until `admin.activateFeatures()` or `cordwood activate`. Until then the new
   * code runs with the old `meta.version`, and every node can go back. One member that has the option is
   * enough. Default false: a version begins as soon as all members run it.
   */
  readonly holdVersion?: boolean | undefined;
  /**
   * Refuses the commands of your own machine or parts with `UNSUPPORTED` while this node leads and knows that replicas
   * disagree, as they do if a command reads a clock. Default false: it warns, and goes on.
   */
  readonly refuseWhileDiverged?: boolean | undefined;
  /**
   * Time between heartbeats. Default 100. An idle leader sends one every seven tenths of `electionTimeoutMs`, if that
   * is longer.
   */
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
   * Log bytes after which a snapshot is due (or twice what a snapshot has to write again, if that is more). Each node adds
   * up to half as much again, so that the nodes do not all write at once. Default 256 MiB. Setting this option
   * disables the default of `snapshotReplayMs`.
   */
  readonly snapshotLogBytes?: number | undefined;
  /**
   * Limits the startup time: a snapshot is due when replaying the log since the last one would take this long, or ten times
   * as long as the snapshot, if that is more. Each node adds up to half as much again. Default 200, unless
   * `snapshotLogBytes` is set.
   */
  readonly snapshotReplayMs?: number | undefined;
  /**
   * Disk space that the log prepares while it is idle, so that it overwrites instead of growing under load: a fifth
   * more throughput with many calls in flight. Once the log has been compacted, it overwrites its own files anyway. The
   * default, which is also the minimum, is 1 MiB, plus the next file (4 to 64 MiB) once the current one is half full.
   */
  readonly logAheadBytes?: number | undefined;
  /**
   * Below this much free disk space, the node refuses writes (`DISK_FULL`). Default: a tenth of the disk, at most 256
   * MiB.
   */
  readonly minFreeBytes?: number | undefined;
  /**
   * The memory that the whole process may take. The node moves data to disk, or else refuses it (`MEMORY_FULL`), before it
   * gets there: docs/sizing.md, "Memory". Default: the limit of the container, or the memory of the host; the caches of
   * all nodes in the process then take a quarter of that at most.
   */
  readonly maxMemoryBytes?: number | undefined;
  /**
   * Keeps a continuous backup, from which any moment of the last days can be restored: `s3://bucket/path`, a directory that
   * all nodes share, or settings. Give all nodes the same. A store that is down stops no write (docs/backup.md).
   */
  readonly backupTo?: string | BackupSettings | undefined;
  /** Called repeatedly with the progress while the node reads its data directory, which can take a while. */
  readonly onProgress?: ((progress: RecoveryProgress) => void) | undefined;
  /** Without one, what endangers data or needs a person is a process warning (docs/warnings.md). */
  readonly logger?: Logger | undefined;
  /** Clock, timers and random numbers, for tests and the simulator. */
  readonly runtime?: Runtime | undefined;
}
