import type { Address } from '../../protocol/address.ts';
import { Lane } from '../../protocol/constants.ts';
import type { PeerWelcome, PeerRefusal } from '../../protocol/peer/peer-handshake.ts';
import type { AckChannel } from '../log/log-store.ts';
import {
  type DialFault,
  dialFault,
  faultCode,
  noAnswer,
  TRANSIENT_FAULTS,
  unreachedText,
} from './dial-fault.ts';
import { LaneOutput } from './lane-output.ts';
import type { LinkEncryption } from './tls/link-encryption.ts';
import { type DialHost, PeerDial } from './peer-dial.ts';
import { RedialPace } from './redial-pace.ts';
import { maxFrameBytesOf, type TransportContext } from './transport-options.ts';

/** Callbacks from a lane to the transport. */
export interface LaneHost {
  up(peer: number, lane: Lane, welcome: PeerWelcome): void;
  down(peer: number, lane: Lane): void;
  /** The connection was lost and the port refuses a new one. */
  portClosed(peer: number): void;
  /** No peer could be reached at the peer's address. */
  unreached(peer: number, fault: DialFault): void;
  /** This node refuses the peer, or cannot use its address. */
  rejected(peer: number, code: string, message: string): void;
  /** The peer refused this node. */
  turnedAway(peer: number, code: string, message: string): void;
}

/** What the lanes to one peer share. */
interface Link {
  readonly peer: number;
  readonly encryption: LinkEncryption;
}

/**
 * A new connection that will replace the one in use. Once the peer has accepted it, the old one only delivers the frames
 * that were sent on it, and new frames wait.
 */
interface Successor {
  readonly connection: PeerDial;
  /** Set once the peer has accepted the new connection. */
  welcome: PeerWelcome | null;
  /** Set if it encrypts a plain lane. Null: it replaces an encrypted connection that may be dead. */
  readonly onEncrypted: ((isEncrypted: boolean) => void) | null;
}

/** `rejected`: a process answered, but the two do not work together. */
type State = 'idle' | 'dialling' | 'rejected' | 'up' | 'waiting' | 'closed';

/** Whether a lane connects only when its first frame is sent. Many clusters never use these lanes. */
export function isOnDemand(lane: Lane): boolean {
  return lane === Lane.bulk || lane === Lane.messages;
}

/** The outgoing connection of one lane to one peer: dials, redials, and replaces connections that may be dead. */
export class OutgoingLane implements DialHost {
  readonly #context: TransportContext;
  readonly #host: LaneHost;
  readonly #peer: number;
  readonly #encryption: LinkEncryption;
  readonly #lane: Lane;
  #address: Address;
  #state: State = 'idle';
  #connection: PeerDial | null = null;
  #successor: Successor | null = null;
  #cancelTimer: (() => void) | null = null;

  readonly #output: LaneOutput;
  readonly #pace: RedialPace;

  constructor(context: TransportContext, host: LaneHost, link: Link, lane: Lane, address: Address) {
    this.#context = context;
    this.#host = host;
    this.#peer = link.peer;
    this.#encryption = link.encryption;
    this.#lane = lane;
    this.#address = address;
    this.#pace = new RedialPace(context.limits);
    this.#output = new LaneOutput(context.limits, lane);
    if (!isOnDemand(lane)) this.#dial();
  }

  get queuedBytes(): number {
    return this.#output.queuedBytes;
  }

  /** Total number of bytes that have ever been queued. */
  get totalBytes(): number {
    return this.#output.totalBytes;
  }

  get isUp(): boolean {
    return this.#state === 'up';
  }

  /** Whether the lane is up without TLS. */
  get isPlain(): boolean {
    return this.#state === 'up' && this.#connection?.target.encrypted === false;
  }

  send(parts: readonly Uint8Array[]): boolean {
    if (this.#state !== 'up') {
      if (!isOnDemand(this.#lane)) return false;
      if (this.#state === 'idle') this.#dial();
      if (this.#state !== 'dialling') return false;
    }
    let bytes = 0;
    for (const part of parts) bytes += part.length;
    const { maxFrameBytes } = this.#output;
    if (bytes <= maxFrameBytes) return this.#output.add(parts, bytes);
    const message = `a frame of ${bytes} bytes exceeds the frame size limit of node ${this.#peer} (${maxFrameBytes} bytes)`;
    this.#host.rejected(this.#peer, 'TOO_LARGE', message);
    return false;
  }

  /** Hands everything queued to the kernel in one write. */
  flush(): void {
    if (this.#state === 'up' && !this.#successor?.welcome) this.#output.flush();
  }

  /** Lends the connection to the log for its acks; null: there is none, or it still has unsent data. */
  lend(): AckChannel | null {
    return this.#state === 'up' && !this.#successor?.welcome ? this.#output.lend() : null;
  }

  /**
   * Called when the peer has shown that it is running. If it `hasDialled` this node, connection attempts that began
   * earlier are pointless too.
   */
  nudge(hasDialled: boolean): void {
    if (this.#state === 'waiting') {
      if (hasDialled || this.#pace.cutShort()) this.#redial();
    } else if (hasDialled && this.#state === 'dialling' && this.#connection?.isStale === true) {
      this.#connection.abandon();
      this.#dial();
    }
  }

  setAddress(address: Address): void {
    this.#address = address;
    this.#pace.hurry();
    if (this.#state !== 'idle' && this.#state !== 'closed') this.#replaceConnection();
  }

  /** Abandons the present connection and makes a new one. */
  renew(): void {
    if (this.#state !== 'up') return;
    this.#pace.lost();
    this.#replaceConnection();
  }

  /**
   * Replaces a connection that has been up for at least `minAgeMs` and may be dead. If the new one requires a TLS
   * handshake, the old one is used meanwhile, because a node that was stopped for a while must answer its peers at
   * once.
   */
  replace(minAgeMs: number): void {
    if (this.#state !== 'up' || this.#pace.connectedMs < minAgeMs) return;
    if (this.#connection?.target.encrypted !== true) this.#replaceConnection();
    else this.#successor ??= { connection: this.#connect(true, true), welcome: null, onEncrypted: null };
  }

  /**
   * Replaces a plain connection with an encrypted one without losing frames: the new connection is used only after the
   * old one has delivered everything. `onEncrypted` is called with the result.
   */
  encrypt(onEncrypted: (isEncrypted: boolean) => void): void {
    this.#successor = { connection: this.#connect(true, true), welcome: null, onEncrypted };
  }

  /** Closes the lane permanently. Data that the kernel has not taken yet has `graceMs` to be sent. */
  close(graceMs: number): Promise<void> {
    const socket = this.#connection?.socket ?? null;
    const wasUp = this.#state === 'up';
    if (wasUp) this.flush();
    this.#state = 'closed';
    this.#clearTimer();
    this.#dropSuccessor();
    this.#output.drop();
    if (socket === null) return Promise.resolve();
    return new Promise((resolve) => {
      socket.once('close', () => {
        this.#clearTimer();
        resolve();
      });
      if (!wasUp || socket.writableLength === 0) socket.destroy();
      else {
        this.#cancelTimer = this.#context.setTimer(graceMs, () => socket.destroy());
        socket.end(() => socket.destroy());
      }
    });
  }

  // — DialHost —

  welcomed(connection: PeerDial, welcome: PeerWelcome): void {
    const encryption = this.#encryption;
    encryption.heard(welcome.features);
    if (connection.target.encrypted) encryption.resetFailures();
    if (connection === this.#successor?.connection) this.#drain(this.#successor, welcome);
    else if (!connection.target.encrypted && encryption.isWanted(this.#address.host)) {
      // This connection was needed only to learn that the peer accepts encrypted ones.
      connection.abandon();
      this.#dial();
    } else this.#onUp(connection, welcome);
  }

  refused(connection: PeerDial, { code, message }: PeerRefusal, byPeer: boolean): void {
    const encryption = this.#encryption;
    const isSuccessor = connection === this.#successor?.connection;
    // Once the two nodes have refused each other, the old connection must not be used any longer.
    if (isSuccessor && this.#successor?.onEncrypted === null) {
      this.#replaceConnection();
      return;
    }
    if (code === 'TLS_REQUIRED' && encryption.demanded(connection.target.encrypted) && !isSuccessor) {
      connection.abandon();
      this.#dial();
      return;
    }
    const mayWorkNext = code === 'BAD_CERTIFICATE' && encryption.certificateRefused();
    if (!isSuccessor) {
      this.#pace.rejected();
      if (mayWorkNext) this.#pace.hurry();
      this.#state = 'rejected';
    }
    if (byPeer) this.#host.turnedAway(this.#peer, code, message);
    else this.#host.rejected(this.#peer, code, message);
  }

  closed(connection: PeerDial, error: Error | null): void {
    const successor = this.#successor;
    if (connection === successor?.connection) {
      this.#successor = null;
      // The old connection has already been ended, so nothing more can be sent on it.
      if (successor.welcome !== null) this.#connection?.socket.destroy();
      successor.onEncrypted?.(false);
    } else if (successor !== null && successor.welcome !== null) this.#takeOver(successor, error === null);
    else this.#onClose(connection, error);
  }

  #replaceConnection(): void {
    const wasUp = this.#state === 'up';
    // The connection is abandoned, because its end says nothing about the peer. It is reset so that the kernel stops
    // sending data that is no longer wanted.
    this.#connection?.abandon(wasUp);
    this.#output.drop();
    this.#dial();
    if (wasUp) this.#host.down(this.#peer, this.#lane);
  }

  /** The message lane waits for its next frame, because most clusters seldom use it. */
  #redial(): void {
    this.#clearTimer();
    if (this.#lane === Lane.messages) this.#state = 'idle';
    else this.#dial();
  }

  #dial(): void {
    this.#clearTimer();
    this.#dropSuccessor();
    this.#state = 'dialling';
    this.#output.use(null);
    this.#connection = this.#connect(this.#encryption.isWanted(this.#address.host), false);
  }

  #connect(encrypted: boolean, succeeds: boolean): PeerDial {
    const target = { peer: this.#peer, lane: this.#lane, address: this.#address, encrypted, succeeds };
    return new PeerDial(this.#context, target, this.#pace.answerMs, this);
  }

  #onUp(connection: PeerDial, welcome: PeerWelcome): void {
    this.#clearTimer();
    this.#state = 'up';
    this.#output.use(connection.socket);
    this.#pace.connected();
    const ownMaxBytes = maxFrameBytesOf(this.#context.limits, this.#lane);
    this.#output.maxFrameBytes = Math.min(ownMaxBytes, welcome.maxFrameBytes);
    if (this.#lane === Lane.bulk) this.#watchIdle();
    this.flush();
    this.#host.up(this.#peer, this.#lane, welcome);
  }

  /** Ends the old connection after the frames that were sent on it. New frames wait in the queue. */
  #drain(successor: Successor, welcome: PeerWelcome): void {
    successor.welcome = welcome;
    const { socket } = this.#connection!;
    // A connection that may be dead gets as much time as the new one took to open.
    const drainMs =
      successor.onEncrypted === null ? successor.connection.ageMs : this.#context.limits.dialTimeoutMs;
    this.#cancelTimer = this.#context.setTimer(drainMs, () => socket.destroy(noAnswer()));
    this.#output.end();
  }

  /** Called when the old connection has closed. `isDelivered`: the peer has read everything that was sent on it. */
  #takeOver(successor: Successor, isDelivered: boolean): void {
    const { connection, welcome } = successor;
    this.#successor = null;
    this.#connection = connection;
    if (isDelivered) {
      this.#clearTimer();
      this.#output.use(connection.socket);
      this.#pace.connected();
      this.flush();
    } else {
      this.#output.drop();
      this.#state = 'dialling';
      this.#host.down(this.#peer, this.#lane);
      // The listener may have closed the lane, or have started another dial.
      if (!connection.socket.destroyed) this.#onUp(connection, welcome!);
    }
    successor.onEncrypted?.(true);
  }

  #dropSuccessor(): void {
    const successor = this.#successor;
    this.#successor = null;
    successor?.connection.abandon();
    successor?.onEncrypted?.(false);
  }

  #onClose(connection: PeerDial, error: Error | null): void {
    const hadFrames = this.#output.waitingBytes > 0;
    this.#connection = null;
    this.#output.drop();
    this.#clearTimer();
    // If the successor were welcomed during the pause before the next dial, it would have no connection to replace.
    this.#dropSuccessor();
    if (this.#state === 'closed') return;
    const wasUp = this.#state === 'up';
    const wasDialling = this.#state === 'dialling';
    const errorCode = error === null ? undefined : faultCode(error);
    this.#state = 'waiting';
    if (wasUp) this.#pace.lost();
    const isPortClosed = errorCode === 'ECONNREFUSED' && this.#pace.portRefused();
    if (errorCode === 'ECONNREFUSED') this.#encryption.resetFailures();
    else if (wasDialling && connection.isReached) {
      // If a peer does not answer at all, the reason is not TLS: it may have been stopped for a while.
      if (errorCode === 'ETIMEDOUT') this.#pace.unanswered();
      else if (connection.target.encrypted) this.#encryption.failed();
    }
    const delayMs = this.#pace.next();
    if (delayMs === 0) this.#redial();
    else this.#cancelTimer = this.#context.setTimer(delayMs, () => this.#redial());
    const named = dialFault(this.#address, error);
    const address = this.#context.names?.describe(named.address);
    const fault = address === undefined ? named : { ...named, address, tried: [] };
    if (wasDialling) this.#host.unreached(this.#peer, fault);
    if (errorCode !== undefined && !TRANSIENT_FAULTS.has(errorCode))
      this.#host.rejected(this.#peer, 'UNREACHABLE', unreachedText(this.#peer, fault));
    // Called last, because the listener may close the lane or send on it.
    if (wasUp || hadFrames) this.#host.down(this.#peer, this.#lane);
    if (isPortClosed) this.#host.portClosed(this.#peer);
  }

  #watchIdle(): void {
    const { totalBytes } = this;
    this.#cancelTimer = this.#context.setTimer(this.#context.limits.bulkIdleMs, () => {
      if (this.totalBytes > totalBytes || this.queuedBytes > 0) this.#watchIdle();
      else {
        this.#cancelTimer = null;
        this.#state = 'idle';
        this.#connection?.abandon();
        this.#connection = null;
        this.#output.drop();
      }
    });
  }

  #clearTimer(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }
}
