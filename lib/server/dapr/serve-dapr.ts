import type { Socket, Server } from 'node:net';
import { chmod, lstat, mkdir, rm } from 'node:fs/promises';
import path from 'node:path';
import type { Client } from '../../client/index.ts';
import { SidecarConnection } from './sidecar-connection.ts';
import type { Grpc } from './grpc.ts';
import { Stores } from './stores.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { isServed, listenOnFile } from '../../transport/sockets.ts';

/** Higher than the cluster's own limit, so that the cluster reports a value that is too large. */
const MAX_REQUEST_BYTES = 64 << 20;
const DRAIN_MS = 5000;

export interface DaprOptions {
  /** See `loadGrpc`. */
  readonly grpc: Grpc;
  /**
   * The client may still be connecting: Dapr looks for components only when it starts, and would not find a later one.
   */
  readonly client: Promise<Client>;
  /** The Unix socket to listen on. */
  readonly socket: string;
  /** File mode of the socket. */
  readonly mode: number;
  readonly log: (line: string) => void;
}

export interface DaprServer {
  /** Returns unanswered messages to their queues, and closes all connections. */
  close(): Promise<void>;
}

/** Serves a state store and pub/sub to Dapr sidecars. */
export async function serveDapr({ grpc, client, socket, mode, log }: DaprOptions): Promise<DaprServer> {
  const { js } = grpc;
  const stores = new Stores(client);
  const closers = new Set<() => Promise<void>>();
  const accept = (peer: Socket): void => {
    const connection = new SidecarConnection(grpc, stores, log);
    // Calls do not show on which connection they came, so each connection has a server of its own.
    const own = new js.Server({ 'grpc.max_receive_message_length': MAX_REQUEST_BYTES });
    connection.addTo(own);
    const injector = own.createConnectionInjector(js.ServerCredentials.createInsecure());
    const close = async (): Promise<void> => {
      await connection.close();
      injector.drain(DRAIN_MS);
    };
    closers.add(close);
    peer.on('error', () => undefined);
    peer.once('close', () => {
      closers.delete(close);
      connection.close().then(
        () => {
          injector.destroy();
          own.forceShutdown();
        },
        () => undefined,
      );
    });
    injector.injectConnection(peer);
  };
  const server = await listenOnSocket(socket, mode, accept);
  return {
    async close() {
      const closed = new Promise((resolve) => server.close(resolve));
      await Promise.all([...closers].map((close) => close()));
      await closed;
    },
  };
}

/**
 * Listens on a Unix socket, and creates its folder if necessary. A socket that a dead process has left is replaced.
 *
 * @param mode file mode of the socket: users who may write to it can connect
 * @throws CordwoodError `ADDRESS_IN_USE` if another process serves the socket; `BAD_OPTION` if it cannot be created
 */
async function listenOnSocket(
  file: string,
  mode: number,
  onConnection: (socket: Socket) => void,
): Promise<Server> {
  try {
    await mkdir(path.dirname(file), { recursive: true });
    await removeStale(file);
    const server = await listenOnFile(file, onConnection);
    await chmod(file, mode);
    return server;
  } catch (cause) {
    if (CordwoodError.is(cause)) throw cause;
    const { code, message } = cause as NodeJS.ErrnoException;
    const hint =
      code === 'EACCES' || code === 'EPERM'
        ? `: user ${process.getuid?.()} must be able to write to ${path.dirname(file)}, as must the user of daprd`
        : '';
    throw new CordwoodError('BAD_OPTION', `cannot listen on ${file}${hint} (${message})`, { cause });
  }
}

async function removeStale(file: string): Promise<void> {
  const found = await lstat(file).catch(() => null);
  if (found === null) return;
  // An ordinary file refuses connections in the same way as an unused socket.
  if (!found.isSocket()) throw new Error('there is another file with this name');
  if (await isServed(file)) throw new CordwoodError('ADDRESS_IN_USE', `another process serves ${file}`);
  await rm(file, { force: true });
}
