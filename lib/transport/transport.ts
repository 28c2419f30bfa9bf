import type { Address } from '../../protocol/address.ts';
import type { Lane } from '../../protocol/constants.ts';
import type { IntroduceRequest, Introduction } from '../../protocol/peer/introduction.ts';
import type { PeerIntroduction, PeerRefusal } from '../../protocol/peer/peer-handshake.ts';
import type { Member, NodeId } from '../core/types.ts';
import type { AckChannel } from '../log/log-store.ts';
import type { DialFault } from './dial-fault.ts';

/** Carries frames to peers, in order on each lane while a connection lasts; frames are lost with their connection. */
export interface Transport {
  /**
   * Queues one frame, whose parts are sent one after another. Parts of less than 32 KiB are copied at once; longer ones
   * must not change until they have been sent. Returns `false` if the frame was dropped, because the lane is down or
   * its queue is full.
   */
  send(peer: NodeId, lane: Lane, parts: readonly Uint8Array[]): boolean;
  /** Writes everything queued since the last flush, with one write for each connection. */
  flush(): void;
  /** Connects to exactly these peers from now on. */
  setPeers(members: readonly Member[]): void;
  /**
   * Replaces the connection of a lane with a new one. When the network loses data, neither end is notified, and TCP
   * retries after pauses of up to two minutes.
   */
  renew(peer: NodeId, lane: Lane): void;
  /**
   * Returns the channel on which the log can send acks directly to `peer`, in order with everything else on
   * the data lane. Null: there is none now. The channel is valid until something is sent on that lane.
   */
  ackChannel?(peer: NodeId): AckChannel | null;
  /** Bytes queued for `peer` on `lane` that the kernel has not taken yet. */
  queuedBytes(peer: NodeId, lane: Lane): number;
  /** Bytes that were ever queued for `peer` on `lane`; they count from zero again if `peer` was removed meanwhile. */
  totalBytes(peer: NodeId, lane: Lane): number;
  /** Bytes that have ever arrived from `peer` on `lane`, including those of incomplete frames, but not handshakes. */
  receivedBytes(peer: NodeId, lane: Lane): number;
  /** The client address (`host:port`) that a peer announced in its handshake. */
  clientAddress(peer: NodeId): string | undefined;
  /** Why this node or `peer` last refused the other, if that was recent. */
  refusalOf?(peer: NodeId): PeerRefusal | undefined;
  /** Whether there is an unencrypted connection with `peer` although this node has a certificate. */
  isPlain?(peer: NodeId): boolean;
  /** Whether any peer has a connection to this node that it has dialled itself. */
  isReached?(): boolean;
  /** Why `peer` could not be reached at the last attempt; undefined: it was reached, or not dialled yet. */
  faultOf?(peer: NodeId): DialFault | undefined;
  close(): Promise<void>;
}

export interface TransportEvents {
  /**
   * A frame from `peer` has arrived: `bytes[start, end)` begins at its length field. The bytes are valid only during
   * the call. If the callback throws a `CordwoodError`, that connection is closed.
   */
  onFrame(peer: NodeId, lane: Lane, bytes: Uint8Array, start: number, end: number): void;
  /** A lane to `peer` can be used. */
  onUp(peer: NodeId, lane: Lane): void;
  /** A lane to `peer` was lost; frames queued on it may not have arrived. */
  onDown(peer: NodeId, lane: Lane): void;
  /** The peer sends on a new connection from now on; what it sent on the old one may not have arrived. */
  onRedialled?(peer: NodeId, lane: Lane): void;
  /** The peer's process has ended: its connection was lost and its port refuses a new one at once. */
  onRefused(peer: NodeId): void;
  /** This node refuses a peer (other cluster, node id, incarnation …). Called once per cause, for the operator. */
  onRejected(peer: NodeId, code: string, message: string): void;
  /** Like `onRejected`, if `peer` refused this node. If this is absent, `onRejected` is called instead. */
  onTurnedAway?(peer: NodeId, code: string, message: string): void;
}

/** The node's decisions about its peers. The transport calls these methods. */
export interface PeerPolicy {
  /**
   * Called for every peer that passed the transport's own checks, whichever side dialled. A refusal is sent to the
   * peer. If it returns null, `setPeers` must have been called with that peer.
   */
  judge(other: PeerIntroduction): PeerRefusal | null;
  /**
   * Called for a peer that says it belongs to another cluster. Returns a more helpful refusal, if there is one; the
   * peer is refused in any case.
   */
  judgeForeigner?(other: PeerIntroduction): PeerRefusal | null;
  /** See `ClusterLabel.clusterIdentity`. */
  readonly clusterIdentity?: string | undefined;
  /** Index of the configuration in force. */
  readonly configIndex: number;
  /** The cluster's time, as far as this node knows it. */
  readonly timeMs: number;
  /** The answer to a request for this node's introduction. */
  introduction(request?: IntroduceRequest): Introduction;
}

/** How this node identifies itself to peers in the handshake. */
export interface PeerIdentity {
  readonly clusterId: string;
  readonly nodeId: NodeId;
  /** Random, created with the data directory: distinguishes a wiped node from the one it replaces. */
  readonly incarnation: string;
  /** `host:port` at which clients reach this node. */
  readonly clientAddress: string;
  /** This field and the next two are announced as in `PeerIntroduction`. */
  readonly peerAddress?: string;
  readonly leaseMs?: number;
  readonly priority?: number;
  /** Features of the node itself; the transport adds its own. */
  readonly features?: readonly string[];
}

/** Finds peers whose addresses in the configuration are only names, because their real addresses change. */
export interface PeerNames {
  /** Returns the last known address of a peer. */
  readonly locate: (name: string) => Address;
  /** Resolves to where a peer listens now. Rejects with `UNREACHABLE` if it does not. */
  readonly find: (name: string) => Promise<string>;
  /** Returns where a peer listens or last listened, for messages; undefined if that is not known. */
  readonly describe: (name: string) => string | undefined;
  /** Called with the address at which this node listens. */
  readonly onListening: (address: Address) => void;
}
