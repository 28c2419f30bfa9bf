import type { Socket } from 'node:net';

interface Handle {
  readonly bytesWritten?: number;
  readonly writeQueueSize?: number;
  readonly _parent?: Handle | null;
}

/**
 * Returns how many bytes of a socket's output the kernel has taken. Only a change of this number has a meaning.
 *
 * A socket counts a write as unsent until its end, and so does a TLS handle. Only the TCP handle shows the progress.
 */
export function flushedBytes(socket: Socket): number {
  const own = (socket as { readonly _handle?: Handle | null })._handle;
  const tcp = own?._parent ?? own;
  return (tcp?.bytesWritten ?? 0) - (tcp?.writeQueueSize ?? 0);
}
