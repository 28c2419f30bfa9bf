import type { Socket } from 'node:net';
import type { Lane } from '../../protocol/constants.ts';
import { copyBytes } from '../../protocol/byte-writer.ts';
import { DirectAckSocket } from '../log/thread/direct-ack-socket.ts';
import { isEncrypted } from './tls/tls-acceptor.ts';
import { maxFrameBytesOf, type TransportLimits } from './transport-options.ts';

/** The output queue of a lane, with its size limit and its connection. */
export class LaneOutput {
  /** Total number of bytes that have ever been added. */
  totalBytes = 0;
  /** Maximum size of a frame that the peer accepts. */
  maxFrameBytes: number;
  /** A connection whose peer accepts no bytes for this long is closed. */
  readonly #stallTimeoutMs: number;
  readonly #maxQueuedBytes: number;
  readonly #queue = new WriteQueue();
  #socket: Socket | null = null;
  /** The same socket, once it has been lent. */
  #lent: DirectAckSocket | null = null;

  constructor(limits: TransportLimits, lane: Lane) {
    this.maxFrameBytes = maxFrameBytesOf(limits, lane);
    this.#maxQueuedBytes = limits.maxQueuedBytes[lane];
    this.#stallTimeoutMs = limits.stallTimeoutMs;
  }

  /** Number of bytes that have not been handed to the socket. */
  get waitingBytes(): number {
    return this.#queue.bytes;
  }

  /** Number of bytes that the kernel has not taken. */
  get queuedBytes(): number {
    return this.#queue.bytes + (this.#socket?.writableLength ?? 0);
  }

  /**
   * Sets the connection for everything that is sent from now on. Null: frames wait in the queue for the next
   * connection.
   */
  use(socket: Socket | null): void {
    this.#socket = socket;
    this.#lent = null;
  }

  /** Adds a frame of `bytes` bytes. Returns false if too much is waiting; a single frame always has room. */
  add(parts: readonly Uint8Array[], bytes: number): boolean {
    const queued = this.queuedBytes;
    if (queued > 0 && queued + bytes > this.#maxQueuedBytes) return false;
    for (const part of parts) this.#queue.add(part, this.#socket);
    this.totalBytes += bytes;
    return true;
  }

  /** Drops the connection and the frames that have not been handed to it. */
  drop(): void {
    this.use(null);
    this.#queue.clear();
  }

  /** Hands everything to the kernel in one write. */
  flush(): void {
    const socket = this.#socket!;
    if (this.#lent !== null && this.#queue.bytes > 0) {
      const rest = this.#lent.reclaim();
      if (rest === null) {
        socket.destroy();
        return;
      }
      if (rest.length > 0) socket.write(rest);
    }
    this.#queue.writeTo(socket);
    // The timeout starts only when the kernel has left something unsent, because a socket's timer restarts with each
    // write. Under TLS, `PeerDial` looks for progress twice in that time.
    if (socket.writableLength > 0 && !socket.timeout)
      socket.setTimeout(isEncrypted(socket) ? this.#stallTimeoutMs / 2 : this.#stallTimeoutMs);
  }

  /** Lends the connection to another thread for sending; null: there is none, or it still has unsent data. */
  lend(): DirectAckSocket | null {
    const socket = this.#socket;
    // A socket that has just been destroyed stays in place until its 'close' event, in a later phase of the event loop.
    if (socket === null || socket.destroyed || this.queuedBytes > 0) return null;
    this.#lent ??= DirectAckSocket.of(socket);
    this.#lent?.lend();
    return this.#lent;
  }

  /** Sends everything, then ends the connection. Frames added later wait for the next connection. */
  end(): void {
    this.flush();
    this.#lent?.reclaim();
    this.#socket!.end();
  }
}

/** Parts shorter than this are copied together, because one write of many small buffers costs more than the copy. */
const COPIED_PART_BYTES: number = 32 << 10;
const OUT_BYTES: number = 128 << 10;
const SMALL_BYTES = 1024;

/** Data waiting to be written to one socket: long parts as they are, short ones copied together in order. */
class WriteQueue {
  /** The queue consists of these parts, followed by what has been copied to `#out`. */
  #parts: Uint8Array[] = [];
  #partsBytes = 0;
  #out: Buffer | null = null;
  /** A buffer that was written from and that the socket may still read. */
  #lent: Buffer | null = null;
  #outBytes = 0;

  get bytes(): number {
    return this.#partsBytes + this.#outBytes;
  }

  /** Adds a part. A long one must not change until `socket` has taken it; a short one may change once this returns. */
  add(part: Uint8Array, socket: Socket | null): void {
    if (part.length >= COPIED_PART_BYTES) {
      this.#sealOut();
      this.#parts.push(part);
      this.#partsBytes += part.length;
      return;
    }
    if (this.#outBytes + part.length > OUT_BYTES) this.#sealOut();
    this.#out ??= this.#takeBack(socket) ?? Buffer.allocUnsafeSlow(OUT_BYTES);
    copyBytes(part, 0, part.length, this.#out, this.#outBytes);
    this.#outBytes += part.length;
  }

  /** Hands everything to the kernel in one write. */
  writeTo(socket: Socket): void {
    if (this.#parts.length > 0) {
      this.#sealOut();
      const parts = this.#parts;
      this.#parts = [];
      this.#partsBytes = 0;
      socket.cork();
      for (const part of parts) socket.write(part);
      socket.uncork();
    } else if (this.#outBytes > 0) {
      const out = this.#out!;
      socket.write(out.subarray(0, this.#outBytes));
      this.#outBytes = 0;
      // Usually the kernel has taken all of it before write() returns, and then the buffer can be reused.
      if (socket.writableLength > 0) {
        this.#lent = out;
        this.#out = null;
      }
    }
  }

  clear(): void {
    this.#parts = [];
    this.#partsBytes = 0;
    this.#outBytes = 0;
  }

  #takeBack(socket: Socket | null): Buffer | null {
    if (socket !== null && socket.writableLength > 0) return null;
    const buffer = this.#lent;
    this.#lent = null;
    return buffer;
  }

  #sealOut(): void {
    if (this.#outBytes === 0) return;
    const out = this.#out!.subarray(0, this.#outBytes);
    this.#partsBytes += this.#outBytes;
    this.#outBytes = 0;
    if (out.length < SMALL_BYTES) {
      // Usually this is the header before a long part: too little to give up the whole buffer for.
      this.#parts.push(Buffer.from(out));
      return;
    }
    this.#parts.push(out);
    this.#out = null;
  }
}
