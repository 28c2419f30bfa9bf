import type { ListenWait } from './listen-patiently.ts';
import { Lane, MAX_PEER_BODY_BYTES } from '../../protocol/constants.ts';
import type { PeerRefusal } from '../../protocol/peer/peer-handshake.ts';
import type { PeerTls } from './tls/peer-tls.ts';
import type { PeerIdentity, PeerNames, PeerPolicy, TransportEvents } from './transport.ts';
import { systemRuntime } from '../util/runtime.ts';

export interface TcpTransportOptions {
  readonly identity: PeerIdentity;
  /** Address on which to listen for peers; port 0 picks any free port. */
  readonly listen: { readonly host: string; readonly port: number };
  /** What to wait for if that port cannot be opened yet. */
  readonly listenWait?: ListenWait | undefined;
  /** Absent: peers are dialled at their addresses. */
  readonly names?: PeerNames | undefined;
  readonly events: TransportEvents;
  /** Replaces the handshake's refusal with a more helpful one. */
  readonly explain?: (peer: number, refusal: PeerRefusal) => PeerRefusal;
  /** The node's own decision about its peers. Without it, exactly the peers passed to `setPeers` are accepted. */
  readonly policy?: PeerPolicy;
  readonly limits?: Partial<TransportLimits>;
  /** Encrypts connections with peers. Absent: all are plain. */
  readonly tls?: PeerTls | undefined;
  /** Starts a timer and returns a function that cancels it. Default: `setTimeout`. */
  readonly setTimer?: SetTimer;
}

export type SetTimer = (delayMs: number, callback: () => void) => () => void;

export interface TransportLimits {
  /** Time within which an accepted connection must have introduced itself. */
  readonly acceptTimeoutMs: number;
  /** Time within which a dialled connection must be open and answered. */
  readonly dialTimeoutMs: number;
  readonly minRedialMs: number;
  readonly maxRedialMs: number;
  /** A peer is reported as unreachable after this long; until then, it may just be starting. */
  readonly tellUnreachedMs: number;
  /** A connection whose peer takes no bytes for this long is closed. */
  readonly stallTimeoutMs: number;
  /** When a peer reconnects, this node replaces its own connection too, unless that is younger than this. */
  readonly minRenewedAgeMs: number;
  /** If encrypted connections to a peer have failed and plain ones are used, encryption is tried again after this. */
  readonly encryptAgainMs: number;
  /** The bulk lane is closed after this long without use. */
  readonly bulkIdleMs: number;
  /** Maximum size of a frame that this node accepts. It is announced to peers. */
  readonly maxFrameBytes: number;
  /** Maximum number of bytes queued on each lane to one peer. */
  readonly maxQueuedBytes: readonly [control: number, data: number, bulk: number, messages: number];
  /** Maximum number of accepted connections that have not introduced themselves. */
  readonly maxUnidentified: number;
}

/** Frames of the control lane are small; a large one would delay heartbeats. */
const MAX_CONTROL_FRAME_BYTES: number = 1 << 20;

const defaults: TransportLimits = {
  acceptTimeoutMs: 5_000,
  dialTimeoutMs: 2_000,
  minRedialMs: 50,
  maxRedialMs: 1_000,
  tellUnreachedMs: 10_000,
  stallTimeoutMs: 10_000,
  minRenewedAgeMs: 1_000,
  encryptAgainMs: 10_000,
  bulkIdleMs: 30_000,
  maxFrameBytes: MAX_PEER_BODY_BYTES + (64 << 10),
  maxQueuedBytes: [1 << 20, 64 << 20, 8 << 20, 32 << 20],
  maxUnidentified: 64,
};

/** The options with the defaults filled in, shared by the parts of the transport. */
export interface TransportContext extends TcpTransportOptions {
  readonly limits: TransportLimits;
  readonly setTimer: SetTimer;
}

export function transportContext(options: TcpTransportOptions): TransportContext {
  return { setTimer: systemTimer, ...options, limits: { ...defaults, ...options.limits } };
}

/** Largest frame accepted on a lane. */
export function maxFrameBytesOf(limits: TransportLimits, lane: Lane): number {
  return lane === Lane.control
    ? Math.min(MAX_CONTROL_FRAME_BYTES, limits.maxFrameBytes)
    : limits.maxFrameBytes;
}

export const systemTimer: SetTimer = (delayMs, callback) => systemRuntime.timer(delayMs, callback);
