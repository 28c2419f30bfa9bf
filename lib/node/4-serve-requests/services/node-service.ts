import type { Right } from '../../../../protocol/constants.ts';
import type { DecodedMap } from '../../../../protocol/msgpack/msgpack.ts';
import type { Config, Index, NodeId } from '../../../core/types.ts';
import type { DirectoryReport } from '../../../log/directory/inspect-directory.ts';
import type { Disk } from '../../../log/disk/disk.ts';
import type { JournalFiles } from '../../../log/directory/journal-files.ts';
import type { SnapshotView } from '../../../machine/state-machine.ts';
import type { JoiningNodes } from '../../0-base/peers/joining-nodes.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';
import type { Frame, FrameHandler, NodeHooks } from '../../0-base/hooks/hooks.ts';
import type { MemoryGuard } from '../shortage/memory-guard.ts';
import type { SpaceGuard } from '../../1-sensors/disk-space/space-guard.ts';
import type { AnswerRecorder } from '../../0-base/opened/answer-recorder.ts';
import type { Pipeline } from '../../2-batch-writes/pipeline.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import type { WaitLimits } from '../../0-base/loop/turn-loop.ts';
import type { Activation } from '../members/activation.ts';
import type { Membership } from '../members/membership.ts';
import type { ReadRouter } from '../read-router.ts';
import type { Waiters } from '../reads/waiters.ts';
import type { LinkChecks } from '../../3-apply-writes/links/link-checks.ts';
import type { WallClocks } from '../../1-sensors/clock/wall-clocks.ts';
import type { Applier } from '../../3-apply-writes/apply/applier.ts';
import type { Environment } from '../../0-base/opened/environment.ts';

export const SERVICE: unique symbol = Symbol.for('cordwood.service');

declare module '../../../machine/abilities.ts' {
  interface Abilities {
    /** @internal A service that each node with this part runs. Several parts may name the same one. */
    readonly [SERVICE]?: ServiceDefinition | undefined;
  }
}

/** How a node gets a service. One definition serves any number of nodes. */
export interface ServiceDefinition {
  /** The name under which the node reports the service's status. */
  readonly name: string;
  /** Present if the service keeps data in the node's journal. A node has one journal, so only one service can. */
  readonly journal?: JournalOwner;
  /** Called while the node is built. The service must not use the node's disk or network before `start`. */
  create(node: ServiceDeps): NodeService;
}

/** What `cordwood recover` needs from the service that writes the journal. */
export interface JournalOwner {
  /**
   * Combines the journals of stopped nodes, given the last configuration of their cluster. Resolves to the content of
   * the new journal's snapshot; null if there is nothing to keep.
   */
  salvage(
    disk: Disk,
    directories: readonly Pick<DirectoryReport, 'identity' | 'path'>[],
    config: Config,
  ): Promise<(() => Iterable<Uint8Array>) | null>;
  /** The same for a journal from a continuous backup, which may be older than `config`; null: there was none. */
  resume(
    content: AsyncIterable<Uint8Array> | null,
    config: Config,
  ): Promise<(() => Iterable<Uint8Array>) | null>;
}

/** The parts of its node that a service may use. */
export interface ServiceDeps extends CommonDeps {
  readonly readRouter: Pick<ReadRouter, 'barrier'>;
  readonly activation: Activation;
  readonly membership: Membership;
  readonly joiningNodes: JoiningNodes;
  readonly space: SpaceGuard;
  /** @internal */
  readonly links: Pick<LinkChecks, 'isTransferringTo'>;
  /** @internal */
  readonly wallClocks: Pick<WallClocks, 'offsets'>;
  readonly applier: Pick<Applier, 'applied'>;
  readonly waiters: Pick<Waiters, 'waiting'>;
  readonly memory: MemoryGuard;
  /** Null unless the machine is a user's. */
  readonly answerRecorder: AnswerRecorder | null;
  /** Absent if the node's environment has no place for a journal. */
  readonly journalFiles: JournalFiles | undefined;
  readonly pipeline: Pick<Pipeline, 'proposeEmpty'>;
  readonly environment: Pick<Environment, 'parent' | 'parentHistory' | 'parentEnd' | 'place' | 'lagFile'>;
  /** Not yet there while the services are created. */
  readonly services: Required<Pick<NodeService, 'backup' | 'backupVersion' | 'isBackupPartial'>>;
}

/**
 * Something that runs on a node beside its state machine, such as the autopilot of replicas. Every member is optional,
 * and the node calls only those that a service has when it is created.
 */
export interface NodeService extends NodeHooks {
  /** Reads what the service has on disk. No frame arrives before it resolves, and a rejection fails the node's start. */
  start?(): Promise<void>;

  /** Requests of clients, by `Kind`. They need no leader and cause no turn: the service answers and flushes itself. */
  readonly clientFrames?: FrameHandler<[...frame: Frame, sink: Sink]>;
  /** Admin requests, by their `op`. */
  readonly adminOps?: Readonly<Record<string, AdminOp>>;

  /** On the leader, before a change that is not forced: throws if removing these members would lose data. */
  checkRemoval?(leaving: readonly NodeId[]): void;
  /** On the leader, just before such a change is proposed: resolves when nothing is lost with these members. */
  prepareRemoval?(leaving: readonly NodeId[], limits: WaitLimits): Promise<void>;

  /** Called when the node has caught up: resolves when it may count as ready. Rejects if `limits` end the wait. */
  ready?(limits: WaitLimits): Promise<void>;
  /** Looks for its own files, and begins to write again those that are gone. `close` waits for that. */
  checkFiles?(): Promise<void>;
  /** Called at a stop. Waits for files that are being replaced, and resolves to whether `checkFiles` has yet to see them. */
  settleFiles?(): Promise<boolean>;
  /** For status pages and metrics; null if the service holds no data on this node and can accept none. */
  status?(): ServiceStatus | null;
  /** Bytes of data in memory that are in no snapshot of the machine. */
  memoryBytes?(): number;
  /** The journal's section of a backup; null if there is nothing to save. Asked only of the journal's owner. */
  backup?(): SnapshotView | null;
  /** A number that changes whenever that section does; null if there is none. */
  backupVersion?(): number | null;
  /** Whether that section would lack data that this node is still fetching from the others. */
  isBackupPartial?(): boolean;
  /** The service still needs the entries after this one. They are kept as far as there is room. Must be cheap. */
  keepsLogAfter?(): Index;
  /** Resolves when no file of the service has data that was deleted before this call. */
  vacuum?(): Promise<void>;
  /** For metrics, of the service that ships the continuous backup. */
  backupStatus?(): BackupStatus;

  /** First step of an orderly shutdown, while the node still takes part and may still lead. */
  leave?(): Promise<void>;
  /** Called just before the node's turns end, also after a failure. Must be idempotent. */
  stop?(): void;
}

/** An operation of `admin` frames. Unless it is local, other nodes pass it on to the leader. */
export interface AdminOp {
  /** The permission that a client needs. */
  readonly right: Right;
  /** The response contains users' data, so the client also needs the permission `read`. */
  readonly showsData?: boolean;
  /** The fields that the request may have, besides `op`. */
  readonly fields: readonly string[];
  /** Any node answers the request locally, without the leader. */
  readonly isLocal?: boolean;
  /** The request is part of an ordinary command and administers nothing. */
  readonly isRoutine?: boolean;
  /**
   * A request with an idempotency key waits until the leader knows all earlier keys. Only for operations that
   * are never needed to rescue a cluster.
   */
  readonly awaitsKeys?: boolean;
  /** A node that passed the request on answers only when it has what the leader committed. */
  readonly catchesUp?: boolean;
  /**
   * For a request with an idempotency key: describes the state before its first attempt, as a msgpack value other than
   * nil. An operation needs this unless it can be run again at any later time without harm.
   */
  checkpoint?(): unknown;
  /** For a request that waits: returns the request that ends it at the leader if its client disconnects. */
  cancellation?(request: DecodedMap): { readonly op: string };
  /** Reads all fields before it returns, and executes the request. */
  run(request: DecodedMap, call: AdminCall): object | Promise<object>;
}

/** The circumstances of one admin request. */
export interface AdminCall {
  /** Whether the client has disconnected. */
  readonly isGone: () => boolean;
  /** Set if an earlier attempt with the same key has left no answer, and may have run: the checkpoint before that. */
  readonly checkpoint?: unknown;
}

/** How far the continuous backup has come, as far as one node knows. */
export interface BackupStatus {
  /** Whether this node leads, and so ships. `history`, `shippedIndex` and `baseMs` are 0 or null on other nodes. */
  readonly isShipping: boolean;
  /**
   * The age of the oldest committed change that a restore would lack; 0 if there is none. A follower knows only of those that
   * it could not ship while it led. Changes of large CRDTs count from when their next copy is due.
   */
  readonly lagMs: number;
  /** The name of the history that it writes to. */
  readonly history: string | null;
  /** The last entry that can be restored; 0 if none is known to be. */
  readonly shippedIndex: Index;
  /** When the newest base was taken, in milliseconds since 1970. */
  readonly baseMs: number | null;
  /** Whether one of its tasks has failed, and has not succeeded since. */
  readonly isFailing: boolean;
  /** Bases and log that this process has shipped, before compression. */
  readonly shippedBytes: number;
  /** Requests of this process to the store that have failed, including those that succeeded when they were repeated. */
  readonly failedRequests: number;
}

/** How the data of a service on two nodes compares. */
export type PeerStanding =
  /** Both had the same data when they last compared it. */
  | 'equal'
  /** They are exchanging missing data, or have not compared it yet. */
  | 'differs'
  /** There is no connection. */
  | 'away';

/** The data that a service keeps on a node. Sizes in bytes. */
export interface ServiceStatus {
  /** Why this node accepts no changes now; null if it does. */
  readonly refusal: string | null;
  /** Number of named values, such as counters, sets and maps. */
  readonly names: number;
  readonly memoryBytes: number;
  readonly diskBytes: number;
  readonly peers: readonly { readonly id: NodeId; readonly standing: PeerStanding }[];
}
