import type { Levels, MemberAddress } from '../../../../protocol/client/client-codec.ts';
import type { Holdings } from '../../../machine/holdings.ts';
import type { ReplicatedState } from '../../../machine/sessions/replicated-state.ts';
import type { NodeCloseHooks } from '../../../util/close-hooks.ts';
import type { Sink } from '../../0-base/loop/replies.ts';
import type { AdminOp, NodeService, ServiceStatus } from '../../4-serve-requests/services/node-service.ts';
import type { Unready } from '../status/readiness.ts';
import type { Telemetry } from '../telemetry/telemetry.ts';

/** The one key under which a node has all that is not public. It is registered, because a process may load two copies of this package. */
export const INTERNALS: unique symbol = Symbol.for('cordwood.internals');

/** The state of a replica, for reading only. */
export type ReplicaView = Pick<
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

/** What a client needs of any node in its process, also of one that runs in another thread. */
export interface ClientInternals {
  /** The levels in force; null until the node knows them. */
  readonly levels: Levels | null;
  /** What the machine holds, which never changes. */
  readonly holdings: Holdings;
  /** What `close` waits for while the node still takes requests. */
  readonly closeHooks: NodeCloseHooks;
}

/** What a channel needs of a node in its own thread. */
export interface ChannelInternals extends ClientInternals {
  /** See `ClusterLabel.clusterIdentity`. `onLevels` reports when the node has learned it. */
  readonly clusterIdentity: string | undefined;
  /** See `Welcome.restoredFrom`. */
  readonly restoredFrom: string | undefined;
  readonly replica: ReplicaView;
  /** The operations of `admin` frames, including those of services. */
  readonly adminOps: ReadonlyMap<string, AdminOp>;
  /** Calls `listener` whenever `levels` change. Returns a function that removes it. */
  onLevels(listener: () => void): () => void;
  /**
   * Writes the answer to a local or bounded query into `sink.out` before it returns, without a flush. If it returns false, it
   * has written nothing, and the caller must use `query`.
   */
  queryNow(bytes: Uint8Array, start: number, end: number, sink: Sink): boolean;
  /** Returns the service with this name, for the layer that has defined it. */
  service(name: string): NodeService | undefined;
}

/** What a server needs of its node. */
export interface ServerInternals extends ChannelInternals {
  /** The client address of each member, for clients that must find another node. */
  readonly memberAddresses: readonly MemberAddress[];
  /** What the node can say about the cluster without asking. */
  readonly telemetry: Telemetry;
  /** Whether answers may be waiting for a slow transfer from the leader, which advances. */
  readonly isAwaitingTransfer: boolean;
  /** The node's memory limit, of which a server uses a share for its requests. */
  readonly memoryLimitBytes: number;
  /** Calls `listener` whenever `memberAddresses` change. Returns a function that removes it. */
  onMemberAddresses(listener: () => void): () => void;
  /** Calls `listener` whenever changed certificate files for other nodes were loaded or could not be. Returns a function that removes it. */
  onCertificates(listener: (outcome: 'ok' | 'failed') => void): () => void;
  /** The status of the service with this name; null if the node has none, or it can hold no data. */
  serviceStatus(name: string): ServiceStatus | null;
  /** Returns the reason why `isCaughtUp` has just resolved to false. */
  whyNotReady(): Unready;
  /**
   * Called with a 32-bit hash of the identities that the server knows. The nodes compare it: a client that is locked out of
   * one node must not get in at another.
   */
  tellIdentities(hash: number): void;
  /** Called when the server begins (1) and ends (−1) work for watchers: see `WaitingQueries.delaysApply`. */
  countFanOut(more: 1 | -1): void;
}
