import type { Socket } from 'node:net';
import { performance } from 'node:perf_hooks';
import type { TLSSocket } from 'node:tls';

import { type Address, formatAddress } from '../../protocol/address.ts';
import { type Lane, PeerKind, spokenVersions } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { peerFrameKind } from '../../protocol/peer/peer-frame.ts';
import {
  decodePeerWelcome,
  decodeRefused,
  encodeHello,
  encodeObjection,
  type PeerWelcome,
  type PeerRefusal,
} from '../../protocol/peer/peer-handshake.ts';
import { foreignAnswer, limitAnswer, noAnswer } from './dial-fault.ts';
import { HandshakeBuffer, introductionTo, judgeWelcome } from './handshake.ts';
import { dial, reset } from './sockets.ts';
import { type TransportContext } from './transport-options.ts';

/** Callbacks from a connection to the lane that made it. */
export interface DialHost {
  /** The two nodes have accepted each other. */
  welcomed(connection: PeerDial, welcome: PeerWelcome): void;
  /** One of the two nodes has refused the other. `byPeer`: it was the peer. The connection is ending. */
  refused(connection: PeerDial, refusal: PeerRefusal, byPeer: boolean): void;
  /** The connection has ended, or was never made. Not called after `abandon`. */
  closed(connection: PeerDial, error: Error | null): void;
}

export interface DialTarget {
  readonly peer: number;
  readonly lane: Lane;
  readonly address: Address;
  readonly encrypted: boolean;
  /** Whether this connection replaces another one of the lane, which still delivers its last frames. */
  readonly succeeds: boolean;
}

/** How long a connection stays open after a refusal, so that the peer can read it. */
const LINGER_MS = 500;

/**
 * A connection to a peer, from the dial to its end: encrypts it if required, introduces this node, reads the answer.
 */
export class PeerDial {
  readonly target: DialTarget;
  /** The socket to write to: the encrypted one as soon as there is one. */
  socket: Socket;
  /** Whether the peer's host has accepted the connection. The peer itself may be frozen, or busy. */
  isReached = false;
  readonly #context: TransportContext;
  readonly #answerMs: number;
  #host: DialHost | null;
  #fault: Error | null = null;
  readonly #raw: Socket;
  readonly #sinceMs = performance.now();
  #state: 'asking' | 'welcomed' | 'refused' = 'asking';
  #cancelLimit: () => void;

  /** @param answerMs how long the peer may take for each answer once it has been reached */
  constructor(context: TransportContext, target: DialTarget, answerMs: number, host: DialHost) {
    this.#context = context;
    this.target = target;
    this.#answerMs = answerMs;
    this.#host = host;
    const { address } = target;
    const raw = dial('peer', context.names?.locate(formatAddress(address.host, address.port)) ?? address);
    this.#raw = raw;
    this.socket = raw;
    if (target.encrypted) this.#encrypt(raw);
    else {
      this.#follow(raw);
      this.#introduce();
    }
    const { limits, setTimer } = context;
    this.#cancelLimit = limitAnswer(raw, target.address.host, limits.dialTimeoutMs, setTimer, () =>
      this.socket.destroy(noAnswer()),
    );
    raw.once('connect', () => {
      this.isReached = true;
      this.#waitAgain();
    });
  }

  /** Age of the connection. */
  get ageMs(): number {
    return performance.now() - this.#sinceMs;
  }

  /** Whether nothing at all has been received for so long that the connection may be dead. */
  get isStale(): boolean {
    return this.#raw.bytesRead === 0 && this.ageMs > this.#context.limits.dialTimeoutMs;
  }

  /** Ends the connection without telling its host. With `dropUnsent`, the connection is ended by `reset`. */
  abandon(dropUnsent = false): void {
    this.#host = null;
    this.#cancelLimit();
    if (dropUnsent) reset(this.socket);
    else this.socket.destroy();
  }

  #encrypt(raw: Socket): void {
    const onClose = (): void => this.#onClose();
    raw.on('error', (error) => (this.#fault ??= error));
    raw.on('close', onClose);
    // Wait for this event: while Node tries several addresses of a name, it replaces the handle below the socket.
    raw.once('connect', () => {
      raw.off('close', onClose);
      const socket = this.#context.tls!.dialled(raw);
      this.socket = socket;
      this.#follow(socket);
      socket.once('secureConnect', () => {
        this.#waitAgain();
        this.#examine(socket);
      });
    });
  }

  /**
   * Restarts the timeout for the peer's next answer. With TLS there is one more answer than without, and a busy peer
   * needs time for each.
   */
  #waitAgain(): void {
    this.#cancelLimit();
    this.#cancelLimit = this.#context.setTimer(this.#answerMs, () => this.socket.destroy(noAnswer()));
  }

  #follow(socket: Socket): void {
    const reply = new HandshakeBuffer(0);
    socket.on('error', (error) => (this.#fault = error));
    socket.on('end', () => socket.destroy());
    socket.on('data', (chunk: Buffer) => {
      // A peer answers the hello and sends nothing else on a connection it accepted.
      if (this.#state === 'welcomed') socket.destroy();
      else if (this.#state === 'asking') this.#readReply(reply, chunk);
    });
    socket.on('close', () => this.#onClose());
    // `LaneOutput` sets the timeout of a plain socket when the kernel has left something unsent.
    socket.on('timeout', () => (socket.writableLength === 0 ? socket.setTimeout(0) : socket.destroy()));
  }

  /** Checks the peer's certificate before the peer learns anything about this node. */
  #examine(socket: TLSSocket): void {
    const { peer, address } = this.target;
    const refusal = this.#context.tls!.judge(socket, { id: peer, host: address.host, isDialled: true });
    if (refusal === null) {
      this.#introduce();
      return;
    }
    // Tell the peer too, because its operator may have to fix the problem.
    socket.end(encodeObjection(refusal));
    this.#refuse(refusal, false, LINGER_MS);
  }

  #introduce(): void {
    const { peer, lane, succeeds } = this.target;
    const hello = { ...introductionTo(this.#context, peer), lane, ...(succeeds ? { succeeds } : {}) };
    this.socket.write(encodeHello(hello));
  }

  #readReply(reply: HandshakeBuffer, chunk: Uint8Array): void {
    const { peer } = this.target;
    try {
      reply.append(chunk);
      if (!reply.isWhole()) return;
      if (peerFrameKind(reply.bytes, 0) === PeerKind.refused) {
        this.#refuse(decodeRefused(reply.bytes, 0, reply.bytes.length), true);
        return;
      }
      const welcome = decodePeerWelcome(reply.bytes, 0, reply.bytes.length);
      const { lowest, highest } = spokenVersions;
      const objection =
        welcome.version >= lowest && welcome.version <= highest
          ? this.#judge(welcome)
          : {
              code: 'INCOMPATIBLE_VERSION',
              message: `node ${peer} chose version ${welcome.version} of the peer protocol, which this node does not support`,
            };
      // The node may have dropped this peer while judging it.
      if (this.socket.destroyed) return;
      if (objection !== null) {
        this.#refuse(objection, false);
        return;
      }
      this.#state = 'welcomed';
      this.#cancelLimit();
      this.#host?.welcomed(this, welcome);
    } catch (error) {
      if (!CordwoodError.is(error)) throw error;
      const answer = foreignAnswer(reply.bytes);
      const message = `the address of node ${peer} is not the peer address of a node: ${answer ?? error.message}`;
      this.#refuse({ code: answer === null ? error.code : 'PROTOCOL_ERROR', message }, false);
    }
  }

  #judge(welcome: PeerWelcome): PeerRefusal | null {
    const { identity, policy } = this.#context;
    return judgeWelcome(welcome, identity, this.target.peer) ?? policy?.judge(welcome) ?? null;
  }

  #refuse(refusal: PeerRefusal, byPeer: boolean, lingerMs = 0): void {
    this.#state = 'refused';
    this.#cancelLimit();
    const { socket } = this;
    if (lingerMs === 0) socket.destroy();
    else this.#cancelLimit = this.#context.setTimer(lingerMs, () => socket.destroy());
    this.#host?.refused(this, refusal, byPeer);
  }

  #onClose(): void {
    this.#cancelLimit();
    const host = this.#host;
    this.#host = null;
    host?.closed(this, this.#fault);
  }
}
