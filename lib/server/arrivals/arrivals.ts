import type { Socket } from 'node:net';
import { performance } from 'node:perf_hooks';
import { clearTimeout, setTimeout } from 'node:timers';
import { isLoopback } from '../../../protocol/address.ts';
import { PREAMBLE_BYTES } from '../../../protocol/constants.ts';
import { readFirst } from '../../transport/read-buffer.ts';
import { isEncrypted } from '../../transport/tls/tls-acceptor.ts';
import type { ServerState } from '../connections/server-state.ts';
import { nameRemote, readProxyHeader, remoteOf } from '../proxies.ts';
import { discardInput, inputDeadline, RoundQueue } from '../rounds.ts';
import { type Protocol, refusal, sniff, SNIFF_BYTES } from './sniff.ts';

/** More than the first request of most clients. */
const FIRST_BYTES = 4 << 10;

/** Serve connections whose protocol is known. `head` is what has been read; the socket is paused. */
type Openers = Record<'binary' | 'http' | 'resp', (socket: Socket, head: Buffer) => void>;

/** New connections, until their protocol is known. */
export class Arrivals {
  readonly #server: ServerState;
  readonly #openers: Openers;
  /** Connections whose protocol is not known yet. */
  readonly #silent = new Set<Socket>();
  readonly #waiting = new RoundQueue();
  #closed = false;

  constructor(server: ServerState, openers: Openers) {
    this.#server = server;
    this.#openers = openers;
  }

  accept(socket: Socket): void {
    const { limits, sockets } = this.#server;
    // A peer may simply close by resetting the connection; 'close' follows.
    socket.on('error', () => {});
    if (this.#closed) socket.destroy();
    else {
      // A proxy has many clients, and its PROXY header names the client of this connection.
      const isProxied = this.#server.isProxy(socket);
      if (!isProxied && !sockets.admitFrom(socket)) return;
      sockets.admit(socket);
      this.#serve(socket, performance.now() + limits.handshakeTimeoutMs, isProxied);
    }
  }

  /** Closes the connections that have not sent anything yet, and all new ones. */
  close(): void {
    this.#closed = true;
    for (const socket of this.#silent) socket.destroy();
    this.#server.tls?.close();
  }

  /**
   * Passes the socket to the protocol that the client uses. One deadline covers TLS and everything up to the first
   * request.
   */
  #serve(socket: Socket, deadline: number, isProxied: boolean): void {
    const { sockets, tls } = this.#server;
    const open = (protocol: Protocol, head: Buffer | null, leftMs: number): void => {
      if (this.#closed) socket.destroy();
      if (socket.destroyed) return;
      if (protocol === 'http') this.#openers.http(socket, head!);
      else if (protocol === 'tls' && tls !== null && !isEncrypted(socket))
        tls.handshakes.open(socket, head!, leftMs, (encrypted, waitedMs) => {
          encrypted.on('error', () => {});
          sockets.places.encrypted(encrypted, socket);
          this.#serve(encrypted, deadline + waitedMs, false);
        });
      else if ((protocol === 'binary' || protocol === 'resp') && !this.#server.mustEncrypt(socket))
        this.#openers[protocol](socket, head!);
      else this.#refuse(socket, protocol, head !== null);
    };
    // The time that a client waits for its turn does not count against it. Encrypted connections have already waited
    // for their handshakes.
    const onProtocol = (protocol: Protocol, head: Buffer | null): void => {
      const leftMs = Math.max(1, deadline - performance.now());
      if (protocol === 'tls' || isEncrypted(socket)) open(protocol, head, leftMs);
      else this.#waiting.add(() => open(protocol, head, leftMs));
    };
    this.#readProtocol(socket, Math.max(1, deadline - performance.now()), isProxied, onProtocol);
  }

  /**
   * Calls `onProtocol` with the protocol and everything that was read; the socket is paused then. It is not called for a
   * connection that closes without having sent anything.
   *
   * The binary protocol is reported with its whole preamble, unless the rest of that does not arrive.
   *
   * @param timeoutMs after this time an unknown protocol counts as `more`
   * @param mayBeProxied whether a PROXY header may come first
   */
  #readProtocol(
    socket: Socket,
    timeoutMs: number,
    mayBeProxied: boolean,
    onProtocol: (protocol: Protocol, head: Buffer | null) => void,
  ): void {
    let head: Buffer | null = null;
    let decided = false;
    /** What the protocol counts as if nothing more arrives. */
    let undecided: Protocol = 'more';
    const decide = (protocol: Protocol): void => {
      if (decided) return;
      decided = true;
      stopWaiting();
      this.#silent.delete(socket);
      stopReading?.();
      socket.off('data', onData);
      socket.off('end', onEnd);
      socket.off('close', onClose);
      socket.pause();
      onProtocol(protocol, head);
    };
    const onData = (chunk: Buffer): void => {
      head = head === null ? chunk : Buffer.concat([head, chunk]);
      if (mayBeProxied) {
        const header = readProxyHeader(head);
        if (header === 'more') return;
        if (header === 'bad') {
          decide('bad-proxy');
          return;
        }
        mayBeProxied = false;
        if (header !== 'none') {
          if (header.client !== null) {
            nameRemote(socket, header.client);
            if (!this.#server.sockets.admitFrom(socket)) return;
          }
          head = header.length === head.length ? null : head.subarray(header.length);
          if (head === null) return;
        }
      }
      const protocol = sniff(head.subarray(0, SNIFF_BYTES));
      if (protocol === 'binary' && head.length < PREAMBLE_BYTES) undecided = protocol;
      else if (protocol !== 'more') decide(protocol);
    };
    // Port scanners and health checks connect and send nothing. They are not logged.
    const onEnd = (): void => {
      if (head === null) socket.destroy();
      else decide(undecided === 'more' ? 'other' : undecided);
    };
    const onClose = (): void => {
      decided = true;
      stopWaiting();
      this.#silent.delete(socket);
    };
    let stopWaiting = inputDeadline(timeoutMs, () => {
      const { loopbackSilenceMs } = this.#server.limits;
      if (head !== null || loopbackSilenceMs === undefined || !this.#mayBePerson(socket)) decide(undecided);
      else stopWaiting = inputDeadline(loopbackSilenceMs, () => decide(undecided));
    });
    const stopReading = isEncrypted(socket) ? null : readFirst(socket, FIRST_BYTES, onData);
    if (stopReading === null) socket.on('data', onData);
    else socket.resume();
    socket.on('end', onEnd);
    socket.on('close', onClose);
    this.#silent.add(socket);
  }

  /** Whether a silent connection may belong to somebody on this host who is still typing a first line. */
  #mayBePerson(socket: Socket): boolean {
    const server = this.#server;
    return (
      isLoopback(socket.remoteAddress ?? '') &&
      !isEncrypted(socket) &&
      !server.isProxy(socket) &&
      !server.mustEncrypt(socket)
    );
  }

  #refuse(socket: Socket, protocol: Protocol, hasSent: boolean): void {
    const { discarding, limits, log } = this.#server;
    const needsTls = this.#server.mustEncrypt(socket);
    const why = needsTls
      ? 'rejected a client that connected without TLS, which is required'
      : 'rejected a client that uses an unsupported protocol';
    // Browsers open connections ahead of time, and never use some of them.
    if (hasSent) log.warn('refuse', { remote: remoteOf(socket).address, protocol }, why);
    socket.on('end', () => socket.destroy());
    // A silent client may be about to begin TLS, and would conclude from any text that this port has none.
    if (!hasSent && this.#server.tls !== null && !isEncrypted(socket)) socket.end();
    else socket.end(refusal(protocol, { needsTls, isEncrypted: isEncrypted(socket) }));
    const timer = setTimeout(() => socket.destroy(), limits.closeGraceMs);
    socket.once('close', () => clearTimeout(timer));
    discardInput(socket, discarding);
  }
}
