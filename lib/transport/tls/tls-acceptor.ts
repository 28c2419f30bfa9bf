import type { Socket } from 'node:net';
import { createServer, type SecureContextOptions, type Server, type TLSSocket } from 'node:tls';

/** Callbacks for the result of a handshake. */
export interface HandshakeListener {
  readonly secured: (socket: TLSSocket) => void;
  /** Called when the handshake has failed and the connection has been closed. */
  readonly failed: (error: NodeJS.ErrnoException) => void;
}

/**
 * Performs the accepting side of TLS handshakes on connections that are already open, so that one port can
 * serve both plain and encrypted clients.
 *
 * The caller must limit the duration of a handshake, and check `authorizationError` for the other side's
 * certificate.
 */
export class TlsAcceptor {
  /** The server never listens. Connections are passed to it once their first bytes show that they are encrypted. */
  readonly #server: Server;
  readonly #listeners = new WeakMap<Socket, HandshakeListener>();
  /** The open connections by their endpoints, in case Node does not reveal which one a TLS socket uses. */
  readonly #byEndpoints = new Map<string, Socket>();

  /** @param requestCert whether to ask the other side for a certificate; it may still present none */
  constructor(options: SecureContextOptions, requestCert: boolean) {
    this.#server = createServer({ ...options, handshakeTimeout: 0, requestCert, rejectUnauthorized: false });
    this.#server.on('secureConnection', (socket) => this.#listenerOf(socket)?.secured(socket));
    this.#server.on('tlsClientError', (error, socket) => {
      const listener = this.#listenerOf(socket);
      // After this event, Node leaves the connection open.
      socket.destroy();
      listener?.failed(error);
    });
  }

  /** Uses other certificates from the next connection on. */
  renew(options: SecureContextOptions): void {
    this.#server.setSecureContext(options);
  }

  /** Begins the handshake. Bytes that were already read from the connection must have been put back. */
  accept(raw: Socket, listener: HandshakeListener): void {
    this.#listeners.set(raw, listener);
    if (!raw.destroyed && raw.remotePort !== undefined) {
      const endpoints = endpointsOf(raw);
      this.#byEndpoints.set(endpoints, raw);
      raw.once('close', () => {
        if (this.#byEndpoints.get(endpoints) === raw) this.#byEndpoints.delete(endpoints);
      });
    }
    this.#server.emit('connection', raw);
  }

  #listenerOf(socket: TLSSocket): HandshakeListener | undefined {
    const raw = connectionBelow(socket) ?? this.#byEndpoints.get(endpointsOf(socket));
    if (raw === undefined) return undefined;
    connectionsBelow.set(socket, raw);
    return this.#listeners.get(raw);
  }
}

/** The connections below the TLS sockets that were accepted, or dialled to a peer. */
export const connectionsBelow: WeakMap<Socket, Socket> = new WeakMap();

/** No two open TCP connections have the same endpoints. */
function endpointsOf({ localAddress, localPort, remoteAddress, remotePort }: Socket): string {
  return [localAddress, localPort, remoteAddress, remotePort].join(' ');
}

export function isEncrypted(socket: Socket): socket is TLSSocket {
  return (socket as { readonly encrypted?: boolean }).encrypted === true;
}

/** Returns the plain connection that a TLS socket uses. Node keeps it in a property that is not documented. */
export function connectionBelow(socket: Socket): Socket | null {
  return (socket as { readonly _parent?: Socket | null })._parent ?? connectionsBelow.get(socket) ?? null;
}
