import type { Socket } from 'node:net';
import { performance } from 'node:perf_hooks';
import { clearTimeout, setTimeout } from 'node:timers';
import { isEncrypted } from '../../transport/tls/tls-acceptor.ts';
import type { ClientSockets } from '../connections/client-sockets.ts';
import { FirstBytes } from './first-bytes.ts';
import { discardInput, RoundQueue } from '../connections/read-turns.ts';
import { refusal, type Protocol } from './sniff.ts';
import type { DoorLog } from '../door-log.ts';
import type { ServerLimits } from '../limits.ts';
import type { Networks } from '../proxies/networks.ts';
import { remoteOf } from '../proxies/remote.ts';
import type { ServerTls } from '../tls/server-tls.ts';

/** Serves connections whose protocol is known. */
export interface Openers {
  openBinary(socket: Socket, head: Buffer): void;
  openHttp(socket: Socket, head: Buffer): void;
  openResp(socket: Socket, head: Buffer): void;
}

export interface ArrivalsParts {
  readonly sockets: ClientSockets;
  /** See `discardInput`. */
  readonly discarding: RoundQueue;
  readonly limits: Pick<ServerLimits, 'handshakeTimeoutMs' | 'closeGraceMs'>;
  /** Null if the server has no certificate. */
  readonly tls: ServerTls | null;
  /** Proxies that may name the client of a connection; null if there are none. */
  readonly proxies: Networks | null;
  readonly log: DoorLog;
}

/** New connections, until their protocol is known. */
export class Arrivals {
  readonly #parts: ArrivalsParts;
  readonly #openers: Openers;
  readonly #firstBytes = new FirstBytes();
  readonly #waiting = new RoundQueue();
  #closed = false;

  constructor(parts: ArrivalsParts, openers: Openers) {
    this.#parts = parts;
    this.#openers = openers;
  }

  accept(socket: Socket): void {
    const { limits, sockets } = this.#parts;
    // A peer may simply close by resetting the connection; 'close' follows.
    socket.on('error', () => {});
    if (this.#closed) socket.destroy();
    else {
      // A proxy has many clients, and its PROXY header names the client of this connection.
      const isProxied = this.#isProxy(socket);
      if (!isProxied && !sockets.admitFrom(socket)) return;
      sockets.admit(socket);
      this.#readFirstBytes(socket, performance.now() + limits.handshakeTimeoutMs, isProxied);
    }
  }

  /**
   * Whether a connection is plain although it must be encrypted. A proxy may have decrypted the data that it passes on.
   */
  mustEncrypt(socket: Socket): boolean {
    return this.#parts.tls?.mustEncrypt(socket) === true && !this.#isProxy(socket);
  }

  /** See `IntakeDoor.isExposed`. */
  isExposed(socket: Socket): boolean {
    return this.#parts.tls?.isExposed(socket) === true && !this.#isProxy(socket);
  }

  /** Closes the connections that have not sent anything yet, and all new ones. */
  close(): void {
    this.#closed = true;
    this.#firstBytes.destroySilent();
    this.#parts.tls?.close();
  }

  #isProxy(socket: Socket): boolean {
    return this.#parts.proxies?.has(socket.remoteAddress ?? '') === true;
  }

  /**
   * Passes the socket to the protocol that the client uses. One deadline covers TLS and everything up to the first
   * request.
   */
  #readFirstBytes(socket: Socket, deadline: number, isProxied: boolean): void {
    const { sockets, tls } = this.#parts;
    const serve = (protocol: Protocol, head: Buffer | null, leftMs: number): void => {
      if (this.#closed) socket.destroy();
      if (socket.destroyed) return;
      if (protocol === 'http') this.#openers.openHttp(socket, head!);
      else if (protocol === 'tls' && tls !== null && !isEncrypted(socket))
        tls.accept(socket, head!, leftMs, (encrypted, waitedMs) => {
          encrypted.on('error', () => {});
          sockets.places.encrypted(encrypted, socket);
          this.#readFirstBytes(encrypted, deadline + waitedMs, false);
        });
      else if (protocol === 'binary' && !this.mustEncrypt(socket)) this.#openers.openBinary(socket, head!);
      else if (protocol === 'resp' && !this.mustEncrypt(socket)) this.#openers.openResp(socket, head!);
      else this.#refuse(socket, protocol, head !== null);
    };
    // The time that a client waits for its turn does not count against it. Encrypted connections have already waited
    // for their handshakes.
    const onProtocol = (protocol: Protocol, head: Buffer | null): void => {
      const leftMs = Math.max(1, deadline - performance.now());
      if (protocol === 'tls' || isEncrypted(socket)) serve(protocol, head, leftMs);
      else this.#waiting.add(() => serve(protocol, head, leftMs));
    };
    const onClient = (): void => void sockets.admitFrom(socket);
    const leftMs = Math.max(1, deadline - performance.now());
    this.#firstBytes.read(socket, leftMs, onProtocol, isProxied ? onClient : undefined);
  }

  #refuse(socket: Socket, protocol: Protocol, hasSent: boolean): void {
    const { discarding, limits, log } = this.#parts;
    const needsTls = this.mustEncrypt(socket);
    const why = needsTls
      ? 'a client connects without TLS, which is required'
      : 'a client speaks another protocol';
    // Browsers open connections ahead of time, and never use some of them.
    if (hasSent) log.warn('refuse', { remote: remoteOf(socket).address, protocol }, why);
    socket.on('end', () => socket.destroy());
    socket.end(refusal(protocol, { needsTls, isEncrypted: isEncrypted(socket) }));
    const timer = setTimeout(() => socket.destroy(), limits.closeGraceMs);
    socket.once('close', () => clearTimeout(timer));
    discardInput(socket, discarding);
  }
}
