import type { Socket } from 'node:net';
import type { DetailedPeerCertificate, TLSSocket } from 'node:tls';

/** More than any client sends before its first answer. */
const MAX_BYTES = 64 << 10;

/**
 * Reads a connection while it is queued for its handshake, so that this node notices if the client closes it: a
 * handshake without a client would cost as much as any other. Returns a function that stops reading, pauses the socket
 * and puts everything back into it.
 *
 * @param head the bytes that have been read already
 */
export function readEarly(socket: Socket, head: Buffer): () => void {
  const chunks = [head];
  let bytes = head.length;
  const onData = (chunk: Buffer): void => {
    chunks.push(chunk);
    bytes += chunk.length;
    if (bytes > MAX_BYTES) socket.pause();
  };
  const onEnd = (): void => void socket.destroy();
  socket.on('data', onData);
  socket.on('end', onEnd);
  socket.resume();
  return () => {
    socket.off('data', onData);
    socket.off('end', onEnd);
    socket.pause();
    socket.unshift(Buffer.concat(chunks));
  };
}

/**
 * Prevents Node.js from converting the other side's whole certificate chain to objects at the end of a handshake. Node
 * does this for `checkServerIdentity`, which this package does not use, and it takes a fifth of the CPU time of a
 * handshake. That matters when thousands of clients reconnect at once. `getPeerX509Certificate` still works.
 */
export function skipChainConversion(socket: TLSSocket): void {
  socket.getPeerCertificate = (): DetailedPeerCertificate => ({}) as DetailedPeerCertificate;
}

/**
 * Closes a TLS socket whose input ends because its connection was reset. If the reset meets the last write of the handshake,
 * Node reports no error: the input ends as if the client still waited for its answers, and no later write ever completes.
 */
export function closeWhenReset(socket: Socket): void {
  socket.once('end', () => {
    // `remoteAddress` would not do, because Node remembers it.
    const { _handle: handle } = socket as {
      readonly _handle?: { getpeername?(out: object): unknown } | null;
    };
    const status = handle?.getpeername?.({});
    if (typeof status === 'number' && status < 0) socket.destroy();
  });
}

type Done = (error?: Error | null) => void;
interface Chunk {
  readonly chunk: Buffer | string;
  readonly encoding: BufferEncoding;
}

/** Streams set this property to show whether all chunks are bytes. */
type Chunks = readonly Chunk[] & { readonly allBuffers?: boolean | undefined };

/** The encoding that streams pass for chunks of bytes. */
const BYTES = 'buffer' as BufferEncoding;

/** The methods through which streams pass on writes. Node documents them for implementers of streams. */
interface Implementation {
  _write(chunk: Buffer | string, encoding: BufferEncoding, done: Done): void;
  _writev: ((chunks: Chunks, done: Done) => void) | null;
}

/**
 * At most this much of a TLS socket's output is encrypted before the kernel has taken it. Node keeps the buffer of the
 * largest piece until the connection ends.
 */
export const PIECE_BYTES: number = 64 << 10;

/**
 * Makes a TLS socket write long output in pieces.
 *
 * TLS encrypts each write as a whole and keeps the result until it is sent. An answer of 64 MiB would take twice its
 * memory, and all other connections would wait while it is encrypted.
 */
export function writeInPieces(socket: Socket): void {
  const target = socket as unknown as Implementation;
  const write = target._write.bind(socket);
  const writeMany = target._writev?.bind(socket);

  const writePieces = (bytes: Buffer, from: number, done: Done): void => {
    const to = from + PIECE_BYTES;
    const after: Done = (error) => {
      if (error || to >= bytes.length) done(error);
      else writePieces(bytes, to, done);
    };
    write(bytes.subarray(from, to), BYTES, after);
  };
  target._write = (chunk, encoding, done) => {
    if (chunk.length <= PIECE_BYTES) write(chunk, encoding, done);
    else writePieces(typeof chunk === 'string' ? Buffer.from(chunk, encoding) : chunk, 0, done);
  };

  if (writeMany === undefined) return;
  const writeFrom = (chunks: Chunks, from: number, done: Done): void => {
    let to = from;
    for (let bytes = 0; to < chunks.length; to++) {
      bytes += chunks[to]!.chunk.length;
      if (bytes > PIECE_BYTES) break;
    }
    to = Math.max(to, from + 1);
    const after: Done = (error) => {
      if (error || to === chunks.length) done(error);
      else writeFrom(chunks, to, done);
    };
    const { chunk, encoding } = chunks[from]!;
    // Consecutive chunks are kept in one write, because each write costs a record and a system call.
    if (to > from + 1) writeMany(partOf(chunks, from, to), after);
    else target._write(chunk, encoding, after);
  };
  target._writev = (chunks, done) => writeFrom(chunks, 0, done);
}

function partOf(chunks: Chunks, from: number, to: number): Chunks {
  if (from === 0 && to === chunks.length) return chunks;
  return Object.assign(chunks.slice(from, to), { allBuffers: chunks.allBuffers });
}
