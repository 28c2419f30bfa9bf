import { once } from 'node:events';
import { connect, createServer, isIP, type LookupFunction, type Server, Socket } from 'node:net';
import { connect as connectSecurely, type SecureContext, type TLSSocket } from 'node:tls';

import { type Address, comparableHost } from '../../protocol/address.ts';
import { CordwoodError } from '../../protocol/errors.ts';
import { canReadShared, intoReadBuffer } from './read-buffer.ts';
import { skipChainConversion } from './tls/tls-socket.ts';
import { connectionBelow, isEncrypted } from './tls/tls-acceptor.ts';

/**
 * The two ports of a node. Every connection in lib begins in this file, which a lint rule enforces, so that settings
 * for all connections to a port are decided here.
 */
export type PortKind = 'peer' | 'client';

interface PortOptions {
  /** After this long without a byte, the kernel checks whether the other side still exists. */
  readonly dialled: { readonly keepAliveMs: number };
  readonly accepted: {
    readonly keepAliveMs: number;
    /** Whether the other side may close its half and still get answers, as `nc -N` expects. */
    readonly allowHalfOpen: boolean;
    /** Number of connections that the kernel holds until they are accepted. */
    readonly backlog: number;
  };
}

const PORTS: Readonly<Record<PortKind, PortOptions>> = {
  peer: {
    dialled: { keepAliveMs: 5_000 },
    accepted: { keepAliveMs: 5_000, allowHalfOpen: false, backlog: 511 },
  },
  client: {
    dialled: { keepAliveMs: 10_000 },
    // The kernel's default is two hours. A client whose host or network has gone would count as a connection for
    // that long.
    accepted: { keepAliveMs: 60_000, allowHalfOpen: true, backlog: 1024 },
  },
};

const NAME_FAULTS: Readonly<Record<string, string>> = {
  ENOTFOUND: 'the host name cannot be resolved (ENOTFOUND)',
  EAI_AGAIN: 'the DNS servers do not answer (EAI_AGAIN)',
};

/** An address to connect to. */
export interface Destination extends Address {
  /** If the host name has several IP addresses, these are tried after the others, and in this order. */
  readonly lastIps?: readonly string[] | undefined;
  /** Called when the look-up of the host name ends. Unlike the `lookup` event, this also happens after the socket is destroyed. */
  readonly onLookedUp?: (() => void) | undefined;
}

/** Returns the socket option that applies `lastIps` and `onLookedUp`. */
function lookupOption({ lastIps = [], onLookedUp }: Destination): { lookup?: LookupFunction } {
  if (lastIps.length === 0 && onLookedUp === undefined) return {};
  return {
    lookup(host, options, callback) {
      // A connection to an IP address need not load this module.
      const dns = process.getBuiltinModule('node:dns');
      if (lastIps.length === 0) {
        dns.lookup(host, options, (...result) => {
          onLookedUp?.();
          callback(...result);
        });
        return;
      }
      dns.lookup(host, { ...options, all: true }, (error, found) => {
        onLookedUp?.();
        if (error) {
          callback(error, []);
          return;
        }
        const ips = found.toSorted((a, b) => lastIps.indexOf(a.address) - lastIps.indexOf(b.address));
        if (options.all === true) callback(null, ips);
        else callback(null, ips[0]?.address ?? '', ips[0]?.family);
      });
    },
  };
}

/**
 * Connects to a port of a node. With `onBytes`, the connection is read into the buffer that all sockets share, and
 * there are no `data` events; the bytes are valid only during the call.
 *
 * @example
 * const socket = dial('client', { host: '127.0.0.1', port: 12380 }, (bytes) => splitter.push(bytes, onFrame));
 */
export function dial(kind: PortKind, destination: Destination, onBytes?: (bytes: Buffer) => void): Socket {
  const { host, port } = destination;
  return connect({
    host,
    port,
    ...lookupOption(destination),
    noDelay: true,
    keepAlive: true,
    keepAliveInitialDelay: PORTS[kind].dialled.keepAliveMs,
    ...(onBytes === undefined ? {} : { onread: intoReadBuffer(onBytes) }),
  });
}

/**
 * Same as `dial`, encrypted. The socket emits `secureConnect` whatever certificate the other side has: the caller must
 * check `authorizationError` and the certificate before it writes anything.
 */
export function dialSecurely(
  kind: PortKind,
  destination: Destination & { readonly servername?: string | undefined },
  secureContext: SecureContext,
  onBytes?: (bytes: Buffer) => void,
): TLSSocket {
  const { host, port, servername = host } = destination;
  const socket = connectSecurely({
    host,
    port,
    ...lookupOption(destination),
    secureContext,
    // Proxies in front of a node use this name to choose the node. An IP address is not allowed here.
    ...(isIP(servername) === 0 ? { servername: comparableHost(servername) } : {}),
    rejectUnauthorized: false,
    checkServerIdentity: () => undefined,
    ...(onBytes === undefined ? {} : { onread: intoReadBuffer(onBytes) }),
  });
  skipChainConversion(socket);
  socket.setNoDelay(true);
  socket.setKeepAlive(true, PORTS[kind].dialled.keepAliveMs);
  return socket;
}

/**
 * Opens a port of this node; port 0 picks any free port. Listeners for `connection` that are added as soon as this
 * resolves miss none.
 *
 * @throws CordwoodError `ADDRESS_IN_USE`, or `BAD_OPTION` for an address that cannot be listened on
 */
export async function listen(kind: PortKind, { host, port }: Address): Promise<Server> {
  const { keepAliveMs, allowHalfOpen, backlog } = PORTS[kind].accepted;
  const server = createServer({
    allowHalfOpen,
    noDelay: true,
    keepAlive: true,
    keepAliveInitialDelay: keepAliveMs,
  });
  // Without `exclusive`, workers of node:cluster share the port, and clients would reach one node or another in turn.
  server.listen({ host, port, backlog, exclusive: true });
  try {
    await once(server, 'listening');
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    // `::` means all addresses, also where the kernel has no IPv6.
    if (code === 'EAFNOSUPPORT' && host === '::') return listen(kind, { host: '0.0.0.0', port });
    const isPeer = kind === 'peer';
    if (code === 'EADDRINUSE') {
      const text = `${isPeer ? 'the peer address ' : ''}${host}:${port} is in use: stop the process that listens there, or choose another port`;
      throw new CordwoodError('ADDRESS_IN_USE', text, { cause });
    }
    const why =
      code === 'EADDRNOTAVAIL'
        ? 'this host does not have that address'
        : (NAME_FAULTS[code ?? ''] ?? message);
    const text = `cannot listen ${isPeer ? 'for peers ' : ''}on ${host}:${port}: ${why}`;
    throw new CordwoodError('BAD_OPTION', text, { cause });
  }
  return server;
}

/**
 * Listens on a Unix socket, for processes of this host, and calls `onConnection` for each connection. Rejects with
 * Node's error.
 */
export async function listenOnFile(file: string, onConnection: (socket: Socket) => void): Promise<Server> {
  const server = createServer(onConnection);
  server.listen(file);
  await once(server, 'listening');
  return server;
}

/** Whether a process is listening on a Unix socket. May be wrong if this process has no permission to connect. */
export function isServed(file: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(file, () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', ({ code }: NodeJS.ErrnoException) => {
      resolve(code !== 'ECONNREFUSED' && code !== 'ENOENT');
    });
  });
}

/** Whether connections that `server` accepts are read into the buffer that all sockets share (read-buffer.ts). */
export function sharesReadBuffer(server: Server): boolean {
  return canReadShared(server, new Socket());
}

/**
 * Ends a connection and makes the kernel drop unsent data; after `destroy()` the kernel would continue to send it.
 * The exception is a socket whose shutdown is pending, which can only be destroyed.
 *
 * `resetAndDestroy()` throws on a TLS socket, so there it is called on the underlying connection, whose end also ends
 * the TLS socket.
 */
export function reset(socket: Socket): void {
  // After `end()`, Node starts the shutdown once its queued writes are done. libuv refuses a reset until that shutdown is
  // complete. Node then never closes the descriptor, and the process loops indefinitely when it tries to exit.
  const isShuttingDown = socket.writableEnded && socket.writableLength === 0 && !socket.writableFinished;
  if (isShuttingDown) socket.destroy();
  else if (!isEncrypted(socket)) socket.resetAndDestroy();
  else {
    connectionBelow(socket)?.resetAndDestroy();
    socket.destroy();
  }
}
