import type { Levels, MemberAddress } from '../../../../protocol/client/client-codec.ts';
import type { NodeId } from '../../../core/types.ts';
import type { Holdings } from '../../../machine/holdings.ts';
import type { ReplicatedState } from '../../../machine/sessions/replicated-state.ts';
import type { PollOutcome } from '../../../transport/certificates/polled-files.ts';
import type { NodeCloseHooks } from '../../../util/close-hooks.ts';
import type { Finding } from '../../../util/finding.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import type { LeaderInfo } from '../../5-leadership/leader-watch.ts';
import type { AdminOp, ServiceStatus } from '../../4-serve-requests/services/node-service.ts';
import type { Explanation } from '../status/explain.ts';
import type { NodeMetrics, NodeStatus } from '../status/status.ts';
import type { Telemetry } from '../telemetry/telemetry.ts';
import type { Backup, BackupOptions } from '../../7-repair/files/backup.ts';
import type { Unready } from '../status/readiness.ts';
import type { NodeService } from '../../4-serve-requests/services/node-service.ts';

/**
 * The interface of a node for the server and in-process clients. `RaftNode` implements it. They also use members that are not
 * public, so a stand-in must forward all that it does not replace to a `RaftNode`, as a `Proxy` does.
 */
export interface Requests {
  /**
   * Takes a run of whole write frames, `bytes[start, end)`, which `RequestReader` has checked and delimited. The bytes
   * are copied before the call returns. Each frame is answered with one response frame through `sink`: in order within
   * one run, in any order among different runs.
   */
  submit(bytes: Uint8Array, start: number, end: number, sink: Sink): void;
  /**
   * Takes one whole frame that is not a write: a query, ping, status or admin request. It is copied and answered as
   * above.
   */
  query(bytes: Uint8Array, start: number, end: number, sink: Sink): void;
  /**
   * @internal Writes the answer to a local or bounded query into `sink.out` before it returns, without a flush. If it returns
   * false, it has written nothing, and the caller must use `query`.
   */
  queryNow?(bytes: Uint8Array, start: number, end: number, sink: Sink): boolean;
  /** Called when the sink is gone: its outstanding answers are dropped. What was submitted may still be applied. */
  detach(sink: Sink): void;
  /** Whether too much is in flight: read no more requests until `onRoom` calls. */
  readonly saturated: boolean;
  /**
   * Calls `callback` once, when there is capacity again (at once if there is). An error that it throws later is
   * reported as uncaught. Returns a function that ends the wait.
   */
  onRoom(callback: () => void): () => void;
  /** Calls `listener` whenever the leader changes (also with null). Returns a function that removes it. */
  onLeader(listener: (leader: LeaderInfo | null) => void): () => void;
  /**
   * The leader, as far as this node knows; null if there is none. For a moment, an old leader may still believe that it
   * leads.
   */
  readonly leader: LeaderInfo | null;
  /** @internal The levels in force; null until the node knows them. */
  readonly levels?: Levels | null | undefined;
  /** @internal Calls `listener` whenever `levels` change. Returns a function that removes it. */
  onLevels?(listener: () => void): () => void;
  /** @internal The client address of each member, for clients that must find another node. */
  readonly memberAddresses?: readonly MemberAddress[] | undefined;
  /** @internal Calls `listener` whenever `memberAddresses` change. Returns a function that removes it. */
  onMemberAddresses?(listener: () => void): () => void;
  /** Returns the current state of this node. */
  status(): NodeStatus;
  /** See `RaftNode.metrics`. Absent if this object counts nothing. */
  metrics?(): NodeMetrics;
  /** @internal See `RaftNode.service`. */
  service?(name: string): NodeService | undefined;
  /** See `merged` of the `RaftNode` of `cordwood`. Absent if there are no CRDTs here. */
  merged?(): ServiceStatus | null;
  /** @internal See `RaftNode.adminOps`. Absent if there are no services. */
  readonly adminOps?: ReadonlyMap<string, AdminOp>;

  /** See `RaftNode.isCaughtUp`. */
  isCaughtUp?(): Promise<boolean>;
  /** @internal See `RaftNode.whyNotReady`. */
  whyNotReady?(): Unready;
  /** See `RaftNode.backup`. Absent if there is nothing to back up. */
  backup?(options: BackupOptions): Promise<Backup>;
  /** See `RaftNode.explain`. Absent if this object explains nothing. */
  explain?(): Explanation;
  /** See `RaftNode.addFindings`. Absent if this object explains nothing. */
  addFindings?(source: () => readonly Finding[]): () => void;
  /** See `RaftNode.reloadCertificates`. Absent if there are no other nodes. */
  reloadCertificates?(): Promise<PollOutcome | null>;
  /** See `RaftNode.onCertificates`. */
  onCertificates?(listener: (outcome: 'ok' | 'failed') => void): () => void;
  /** See `RaftNode.tellIdentities`. */
  tellIdentities?(hash: number): void;
  /** @internal See `RaftNode.telemetry`. */
  readonly telemetry?: Telemetry;
  /** Resolves when no more requests are taken, for whatever reason. Absent if that never happens automatically. */
  readonly closed?: Promise<void>;
  /** @internal What `close` waits for while the node still takes requests. */
  readonly closeHooks?: Pick<NodeCloseHooks, 'add' | 'note' | 'onExit'> & Partial<NodeCloseHooks>;
  /** Why the node stopped without being closed, if it did. */
  readonly failure?: Error | null;
  /** See `StateMachine.keeps`. Absent if that is not known. */
  readonly keeps?: readonly string[];
  /** @internal Whether answers may be waiting for a slow transfer from the leader, which advances. */
  readonly isAwaitingTransfer?: boolean;
  /** @internal The state of this replica, for reading only. */
  readonly replica?: Pick<
    ReplicatedState,
    | 'machine'
    | 'features'
    | 'nonceOf'
    | 'knowsKey'
    | 'takenBytes'
    | 'largeTake'
    | 'isRepeat'
    | 'appliedIndex'
    | 'termStart'
    | 'timeMs'
  >;
  /** @internal The node's memory limit, of which a server uses a share for its requests. */
  readonly memoryLimitBytes?: number;
  /** @internal The node itself, if this is a view of a part of its data. */
  readonly whole?: Requests;
  readonly clusterId: string;
  /** @internal See `ClusterLabel.clusterIdentity`. `onLevels` reports when the node has learned it. */
  readonly clusterIdentity?: string | undefined;
  /** @internal See `Welcome.restoredFrom`. */
  readonly restoredFrom?: string | undefined;
  /** @internal Told when a server begins (1) and ends (−1) work for watchers: see `WaitingQueries.delaysApply`. */
  countFanOut?(more: 1 | -1): void;
  readonly id: NodeId;
  readonly maxFrameBytes: number;
}

const holdings = new WeakMap<Requests, Holdings>();

/** Returns what the machine of a node holds, which never changes. A stand-in for a node may say less. */
export function holdingsOf(node: Requests): Holdings {
  let known = node.replica?.machine ?? holdings.get(node);
  if (known === undefined) {
    const name = (node.status as Requests['status'] | undefined)?.call(node).machine;
    holdings.set(node, (known = { name, keeps: node.keeps?.length === 0 ? undefined : node.keeps }));
  }
  return known;
}
