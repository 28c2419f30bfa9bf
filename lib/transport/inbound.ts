import type { Socket } from 'node:net';
import { setImmediate } from 'node:timers';
import type { TLSSocket } from 'node:tls';
import { type Lane, PEER_MAGIC, PeerKind, PREAMBLE_BYTES, spokenVersions } from '../../protocol/constants.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { negotiateVersion } from '../../protocol/client/client-codec.ts';
import { type ConsumeRun, FrameSplitter, nextFrameEnd } from '../../protocol/frame-splitter.ts';
import { peerFrameKind } from '../../protocol/peer/peer-frame.ts';
import { decodeIntroduce, encodeIntroduction, isIntroduce } from '../../protocol/peer/introduction.ts';
import {
  decodeHello,
  decodeRefused,
  encodePeerWelcome,
  encodeRefused,
  type Hello,
  HELLO_OFFSET,
  PeerFeature,
  type PeerRefusal,
} from '../../protocol/peer/peer-handshake.ts';
import { networkOf } from '../../protocol/address.ts';
import {
  answerToForeignBytes,
  HandshakeBuffer,
  introductionTo,
  looksLikePeer,
  describeForeignBytes,
  TLS_HANDSHAKE,
} from './handshake.ts';
import type { PeerTls } from './tls/peer-tls.ts';
import { readEarly } from './tls/tls-socket.ts';
import { readShared, ReadTurn } from './read-buffer.ts';
import { maxFrameBytesOf, type TransportContext } from './transport-options.ts';

/** Callbacks from an accepted connection to the transport. */
export interface InboundHost {
  /**
   * Calls `proceed` as soon as the sender of `hello` can be judged. Before this node knows its peers, it would take each of
   * them for an unidentified connection.
   */
  whenJudgeable(hello: Hello, proceed: () => void): void;
  /** Returns why the sender of this hello is refused; null if it is welcome. */
  judge(hello: Hello): PeerRefusal | null;
  /** Returns the host at which peers reach a member; null if it is unknown. */
  hostOf(peer: number): string | null;
  established(connection: InboundConnection, hello: Hello): void;
  frame(peer: number, lane: Lane, bytes: Uint8Array, start: number, end: number): void;
  rejected(peer: number, code: string, message: string): void;
  turnedAway(peer: number, code: string, message: string): void;
  closed(connection: InboundConnection): void;
}

/** How long a connection stays open after its last message, so that a reset does not overtake the message. */
const LINGER_MS = 500;

/** A connection that a peer made to this node: the peer introduces itself, and then the node only receives on it. */
export class InboundConnection {
  readonly #context: TransportContext;
  readonly #host: InboundHost;
  #socket: Socket;
  /** The connection below any encryption, and how much of its input was the handshake. */
  readonly #raw: Socket;
  #handshakeBytes = 0;
  /** The same socket, if it is encrypted. */
  #secured: TLSSocket | null = null;
  readonly from: string;
  #handshake: HandshakeBuffer | null = new HandshakeBuffer(HELLO_OFFSET);
  #splitter: FrameSplitter | null = null;
  #turn: ReadTurn | null = null;
  #cancelTimer: (() => void) | null;
  #peer = 0;
  #lane: Lane = 0;
  #version = 0;

  constructor(context: TransportContext, host: InboundHost, socket: Socket) {
    this.#context = context;
    this.#host = host;
    this.#socket = this.#raw = socket;
    this.from = socket.remoteAddress ?? 'unknown address';
    this.#cancelTimer = this.#limitIntroduction();
    socket.on('error', () => {});
    socket.on('end', () => socket.destroy());
    socket.on('close', () => {
      this.#clearTimer();
      host.closed(this);
    });
    if (context.tls === undefined) readShared(socket, this.#onChunk);
    else this.#sniff(socket, context.tls);
  }

  /** Whether the peer encrypts the connection. */
  get isEncrypted(): boolean {
    return this.#secured !== null;
  }

  /** The peer's node id; 0 until it has introduced itself. */
  get peer(): number {
    return this.#peer;
  }

  get lane(): Lane {
    return this.#lane;
  }

  /** The bytes since the handshake. They are counted below TLS, because one record can take long on a narrow link. */
  get receivedBytes(): number {
    return this.#raw.bytesRead - this.#handshakeBytes;
  }

  destroy(): void {
    // Frames that are already in the socket must no longer be processed.
    this.#splitter = null;
    this.#handshake = null;
    this.#socket.destroy();
  }

  #limitIntroduction(): () => void {
    return this.#context.setTimer(this.#context.limits.acceptTimeoutMs, () => {
      this.#host.rejected(
        0,
        'TIMEOUT',
        `a connection from ${this.from} did not complete the peer handshake in time`,
      );
      this.#socket.destroy();
    });
  }

  readonly #onChunk = (chunk: Uint8Array): void => {
    if (this.#splitter !== null) this.#receive(this.#splitter, chunk);
    else if (this.#handshake !== null) this.#introduce(this.#handshake, chunk);
  };

  /** Reads the first byte, which tells whether the connection is encrypted. */
  #sniff(raw: Socket, tls: PeerTls): void {
    raw.once('data', (chunk: Buffer) => {
      if (chunk[0] !== TLS_HANDSHAKE) {
        readShared(raw, this.#onChunk);
        this.#onChunk(chunk);
        return;
      }
      const stopReading = readEarly(raw, chunk);
      unlessGivenUp(raw, () => {
        stopReading();
        this.#secure(raw, tls);
      });
    });
  }

  #secure(raw: Socket, tls: PeerTls): void {
    tls.accepted(raw, {
      secured: (socket) => {
        this.#socket = socket;
        this.#secured = socket;
        // The handshake may have taken long because this node is busy.
        this.#clearTimer();
        this.#cancelTimer = this.#limitIntroduction();
        socket.on('error', () => {});
        socket.on('end', () => socket.destroy());
        readShared(socket, this.#onChunk);
      },
      failed: (error) => {
        // The other side has closed the connection. This is not worth a report, as on a plain connection.
        if (error.code === 'ECONNRESET') return;
        this.#host.rejected(
          0,
          'PROTOCOL_ERROR',
          `the TLS handshake failed on a connection from ${this.from}: ${error.message}`,
        );
      },
    });
  }

  #introduce(handshake: HandshakeBuffer, chunk: Uint8Array): void {
    let hello: Hello;
    try {
      handshake.append(chunk);
      if (!looksLikePeer(handshake.bytes)) {
        this.#turnAway(handshake.bytes);
        return;
      }
      const refusal = this.#judgeEncryption(null);
      if (this.#secured !== null && refusal !== null) {
        this.#refuse(this.#certifiedPeer, refusal);
        return;
      }
      // The version is agreed on before anything is read whose form may depend on it.
      if (handshake.bytes.length >= PREAMBLE_BYTES) {
        this.#version = negotiateVersion(handshake.bytes, 0, PEER_MAGIC, spokenVersions);
      }
      if (!handshake.isWhole()) return;
      if (this.#secured !== null && peerFrameKind(handshake.bytes, HELLO_OFFSET) === PeerKind.refused) {
        this.#hearObjection(decodeRefused(handshake.bytes, HELLO_OFFSET, handshake.bytes.length));
        return;
      }
      if (this.#context.policy !== undefined && isIntroduce(handshake.bytes)) {
        if (refusal !== null) this.#refuse(0, refusal);
        else
          this.#endWith(
            encodeIntroduction(this.#context.policy.introduction(decodeIntroduce(handshake.bytes))),
          );
        return;
      }
      hello = decodeHello(handshake.bytes, HELLO_OFFSET, handshake.bytes.length);
    } catch (error) {
      if (!CordwoodError.is(error)) throw error;
      this.#host.rejected(0, error.code, `a connection from ${this.from}: ${error.message}`);
      this.#endWith(encodeRefused({ code: error.code, message: error.message }));
      return;
    }
    // With TLS, the other side has just taken part in the handshake.
    if (this.#secured !== null) this.#answer(hello);
    else
      unlessGivenUp(this.#socket, () => {
        if (this.#handshake === handshake) this.#answer(hello);
      });
  }

  #answer(hello: Hello): void {
    this.#host.whenJudgeable(hello, () => {
      if (this.#handshake !== null && !this.#socket.destroyed) this.#decide(hello);
    });
  }

  #decide(hello: Hello): void {
    const refusal = this.#judgeEncryption(hello) ?? this.#host.judge(hello);
    if (refusal === null) this.#welcome(hello);
    // A node that can encrypt does so as soon as it has this answer, so the operator need not be told.
    else if (refusal.code === 'TLS_REQUIRED' && hello.features.includes(PeerFeature.tls))
      this.#endWith(encodeRefused(refusal));
    else this.#refuse(hello.from, refusal);
  }

  /**
   * Returns why the connection is not accepted with its present encryption, or without any. `hello` is null until the
   * sender has introduced itself.
   */
  #judgeEncryption(hello: Hello | null): PeerRefusal | null {
    const { tls } = this.#context;
    if (tls === undefined) return null;
    const host = hello === null ? null : this.#host.hostOf(hello.from);
    if (this.#secured !== null) return tls.judge(this.#secured, { id: hello?.from ?? null, host });
    return tls.mayBePlain(this.#socket, host) ? null : tls.plainRefusal;
  }

  /** The id of the node that the other side's certificate names; 0 if there is none. */
  get #certifiedPeer(): number {
    return this.#secured === null ? 0 : this.#context.tls!.nodeOf(this.#secured);
  }

  /** Called when the node that has connected does not accept this node's certificate. */
  #hearObjection({ message }: PeerRefusal): void {
    const peer = this.#certifiedPeer;
    // Other codes have consequences, and are accepted only as an answer to this node's own hello.
    if (peer !== 0) this.#host.turnedAway(peer, 'BAD_CERTIFICATE', message);
    else this.#host.rejected(0, 'BAD_CERTIFICATE', `${this.from} refuses this node: ${message}`);
    this.destroy();
  }

  #refuse(peer: number, refusal: PeerRefusal): void {
    this.#host.rejected(peer, refusal.code, refusal.message);
    this.#endWith(encodeRefused(refusal));
  }

  #welcome(hello: Hello): void {
    const { limits } = this.#context;
    this.#clearTimer();
    this.#handshake = null;
    this.#handshakeBytes = this.#raw.bytesRead;
    this.#peer = hello.from;
    this.#lane = hello.lane;
    this.#splitter = new FrameSplitter(maxFrameBytesOf(limits, hello.lane), { trusted: true });
    this.#turn = new ReadTurn(this.#socket);
    this.#socket.write(
      encodePeerWelcome({ version: this.#version, ...introductionTo(this.#context, hello.from) }),
    );
    this.#host.established(this, hello);
  }

  #receive(splitter: FrameSplitter, chunk: Uint8Array): void {
    try {
      splitter.pushRuns(chunk, this.#onFrames);
      this.#turn?.took(chunk.length);
    } catch (error) {
      this.destroy();
      if (!CordwoodError.is(error)) throw error;
      this.#host.rejected(this.#peer, error.code, `node ${this.#peer}: ${error.message}`);
    }
  }

  readonly #onFrames: ConsumeRun = (bytes, start, end) => {
    // The listener may close this connection because of any frame. The rest of the chunk is then dropped.
    while (this.#splitter !== null) {
      const next = nextFrameEnd(bytes, start, end, this.#splitter.maxFrameBytes);
      if (next === -1) return start;
      this.#host.frame(this.#peer, this.#lane, bytes, start, next);
      start = next;
    }
    return end;
  };

  #turnAway(firstBytes: Uint8Array): void {
    this.#host.rejected(
      0,
      'PROTOCOL_ERROR',
      `a connection from ${this.from} ${describeForeignBytes(firstBytes)}`,
    );
    this.#endWith(answerToForeignBytes(firstBytes, this.#context.identity.clientAddress));
  }

  #endWith(bytes: Uint8Array): void {
    this.#handshake = null;
    this.#clearTimer();
    this.#cancelTimer = this.#context.setTimer(LINGER_MS, () => this.#socket.destroy());
    // Data that still arrives is read and discarded: closing with unread bytes would reset the connection, and the
    // answer would be lost with it.
    this.#socket.end(bytes);
  }

  #clearTimer(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }
}

/**
 * Continues with a connection whose first bytes have been read, unless the other side has closed it. After this node
 * was stopped for a while, there are many connections that its peers gave up long ago. Their end is read one round of
 * the event loop after their first bytes.
 */
function unlessGivenUp(socket: Socket, proceed: () => void): void {
  setImmediate(() =>
    setImmediate(() => {
      if (!socket.destroyed) proceed();
    }),
  );
}

/** A connection that has not introduced itself. */
export interface Unidentified {
  /** The address from which it comes. */
  readonly from: string;
}

/** Accepted connections that have not introduced themselves, oldest first. Their number is limited. */
export class UnidentifiedConnections<Connection extends Unidentified> {
  readonly #max: number;
  /** The connections, each with the network from which it comes. */
  readonly #networks = new Map<Connection, string>();

  constructor(max: number) {
    this.#max = max;
  }

  delete(connection: Connection): void {
    this.#networks.delete(connection);
  }

  /** Adds a connection. Returns one that must be closed to make room; null: there is enough room. */
  add(connection: Connection): Connection | null {
    const evicted = this.#networks.size < this.#max ? null : this.#toEvict();
    if (evicted !== null) this.#networks.delete(evicted);
    this.#networks.set(connection, networkOf(connection.from));
    return evicted;
  }

  /**
   * Returns the oldest connection from the network with the most connections. Peers introduce themselves at once, so
   * the oldest connection is not from a peer. With TLS, peers need some time for this, during which hundreds of
   * connections may arrive from other networks. If the new one were refused instead, a few silent connections, renewed
   * at each deadline, could keep every peer out.
   */
  #toEvict(): Connection | null {
    const counts = new Map<string, number>();
    for (const network of this.#networks.values()) counts.set(network, (counts.get(network) ?? 0) + 1);
    const most = Math.max(...counts.values());
    for (const [connection, network] of this.#networks) if (counts.get(network) === most) return connection;
    return null;
  }
}
