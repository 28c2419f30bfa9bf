import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { readShared } from '../../lib/transport/read-buffer.ts';
import type { ByteWriter } from '../../protocol/byte-writer.ts';
import { FrameSplitter, nextFrameEnd } from '../../protocol/frame-splitter.ts';
import { MAX_BATCH_BYTES } from './frames.ts';

const HOST = '127.0.0.1';

/** Resolves to a free port, on which it accepts connections until the process ends. */
export async function listen(onSocket: (socket: Socket) => void): Promise<number> {
  const server = createServer({ noDelay: true }, onSocket).listen(0, HOST);
  await once(server, 'listening');
  return (server.address() as AddressInfo).port;
}

export async function dial(port: number): Promise<Socket> {
  const socket = connect({ port, host: HOST, noDelay: true });
  await once(socket, 'connect');
  return socket;
}

/** Calls `onFrames` with each run of whole frames that arrives. The bytes are valid only during the call. */
export function readFrames(
  socket: Socket,
  onFrames: (bytes: Uint8Array, start: number, end: number) => void,
): void {
  const splitter = new FrameSplitter(MAX_BATCH_BYTES, { trusted: true });
  const consume = (bytes: Uint8Array, start: number, end: number): number => {
    let at = start;
    for (let next; (next = nextFrameEnd(bytes, at, end, MAX_BATCH_BYTES)) !== -1;) at = next;
    if (at > start) onFrames(bytes, start, at);
    return at;
  };
  readShared(socket, (chunk) => splitter.pushRuns(chunk, consume));
}

/** Sends what `out` holds, and empties it. */
export function flush(out: ByteWriter, socket: Socket): void {
  socket.write(out.buffer.subarray(0, out.position));
  // The socket keeps the memory of the bytes that the kernel has not taken.
  if (socket.writableLength > 0) out.leave(out.buffer.length);
  else out.clear();
}
