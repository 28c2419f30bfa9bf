import net from 'node:net';

/** A listening socket that shows that its process is alive: the kernel closes it whenever and however that ends. */
export interface LiveSocket {
  readonly close: () => Promise<void>;
}

/** Listens at an address that is free; fails with `EADDRINUSE` otherwise. Does not keep the process alive. */
export async function listenAlone(address: string): Promise<LiveSocket> {
  const server = net.createServer((socket) => socket.destroy());
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject);
    // Without `exclusive`, workers of node:cluster would all get the same socket from their primary.
    server.listen({ path: address, exclusive: true }, resolve);
  });
  server.on('error', () => undefined);
  server.unref();
  return {
    close: () =>
      new Promise((resolve) => {
        server.close(() => {
          resolve();
        });
      }),
  };
}

/** Errors of a connection to a socket on which no process listens. */
const DEAD = ['ECONNREFUSED', 'ENOENT'];
/** Errors of a connection to a process that is too busy to accept more, or belongs to another user. */
const ALIVE = ['EAGAIN', 'EACCES', 'EPERM'];

/** Whether a process listens at an address. */
export function isListening(address: string): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const socket = net.connect(address);
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', (error: NodeJS.ErrnoException) => {
      const code = error.code ?? '';
      if (DEAD.includes(code)) resolve(false);
      else if (ALIVE.includes(code)) resolve(true);
      // The listener was closed while this connection waited, as when a rival withdraws its claim.
      else if (code === 'ECONNRESET') resolve(isListening(address));
      else reject(error);
    });
  });
}
