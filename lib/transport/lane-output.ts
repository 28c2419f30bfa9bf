import type { Socket } from 'node:net';
import type { Lane } from '../../protocol/constants.ts';
import { copyBytes } from '../../protocol/byte-writer.ts';
import type { AckChannel } from '../log/log-store.ts';
import { DirectAckSocket } from '../log/thread/direct-ack-socket.ts';
import { StallWatch } from './stall-watch.ts';
import { isEncrypted } from './tls/tls-acceptor.ts';
import { maxFrameBytesOf, type SetTimer, systemTimer, type TransportLimits } from './transport-options.ts';

/** The output queue of a lane, with its size limit and its connection. */
export class LaneOutput {
  /** Total number of bytes that have ever been added. */
  totalBytes = 0;
  /** Maximum size of a frame that the peer accepts. */
  maxFrameBytes: number;
  /** A connection whose peer accepts no bytes for this long is closed. */
  readonly #stallTimeoutMs: number;
  readonly #maxQueuedBytes: number;
  readonly #setTimer: SetTimer;
  readonly #queue = new WriteQueue();
  #socket: Socket | null = null;
  /** The same socket, once it has been lent. */
  #lent: DirectAckSocket | null = null;
  /** Null unless the socket is encrypted. */
  #stallWatch: StallWatch | null = null;

  constructor(limits: TransportLimits, lane: Lane, setTimer: SetTimer = systemTimer) {
    this.#setTimer = setTimer;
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
    this.#stallWatch =
      socket !== null && isEncrypted(socket)
        ? new StallWatch(socket, this.#stallTimeoutMs, this.#setTimer)
        : null;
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
    // write.
    if (socket.writableLength === 0) return;
    if (this.#stallWatch !== null) this.#stallWatch.start();
    else if (!socket.timeout) socket.setTimeout(this.#stallTimeoutMs);
  }

  /** Lends the connection to the log for its acks; null: there is none, or it still has unsent data. */
  lend(): AckChannel | null {
    const socket = this.#socket;
    // A socket that has just been destroyed stays in place until its 'close' event, in a later phase of the event loop.
    if (socket === null || socket.destroyed || this.#queue.bytes > 0) return null;
    if (isEncrypted(socket)) return this.#channelInThread(socket);
    if (socket.writableLength > 0) return null;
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

  /** Only this thread can encrypt, so the ack is sent like any other frame, and follows what the socket still holds. */
  #channelInThread(socket: Socket): AckChannel {
    const { totalBytes } = this;
    return {
      send: (frame) => {
        const isLent = this.#socket === socket && socket.writable && this.totalBytes === totalBytes;
        if (!isLent || !this.add([frame], frame.length)) return false;
        this.flush();
        return true;
      },
    };
  }
}

/** Parts shorter than this are copied together, because one write of many small buffers costs more than the copy. */
const COPIED_PART_BYTES: number = 32 << 10;
const OUT_BYTES: number = 128 << 10;

/** Data waiting to be written to one socket: long parts as they are, short ones copied together in order. */
class WriteQueue {
  /** The queue consists of these parts, followed by `#out` from `#outStart` to `#outEnd`. */
  #parts: Uint8Array[] = [];
  #partsBytes = 0;
  /** What precedes `#outStart` may still be read: it is one of the parts, or the socket has not sent it. */
  #out: Buffer | null = null;
  #outStart = 0;
  #outEnd = 0;

  get bytes(): number {
    return this.#partsBytes + this.#outEnd - this.#outStart;
  }

  /** Adds a part. A long one must not change until `socket` has taken it; a short one may change once this returns. */
  add(part: Uint8Array, socket: Socket | null): void {
    if (part.length >= COPIED_PART_BYTES) {
      this.#sealOut();
      this.#parts.push(part);
      this.#partsBytes += part.length;
      return;
    }
    // Usually the kernel has taken everything. A TLS socket reports that only in the next iteration of the event loop.
    if (this.bytes === 0 && (socket === null || socket.writableLength === 0))
      this.#outStart = this.#outEnd = 0;
    if (this.#out === null || this.#outEnd + part.length > OUT_BYTES) {
      this.#sealOut();
      this.#out = Buffer.allocUnsafeSlow(OUT_BYTES);
      this.#outStart = this.#outEnd = 0;
    }
    copyBytes(part, 0, part.length, this.#out, this.#outEnd);
    this.#outEnd += part.length;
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
    } else if (this.#outEnd > this.#outStart) socket.write(this.#takeOut());
  }

  clear(): void {
    this.#parts = [];
    this.#partsBytes = 0;
    this.#outStart = this.#outEnd;
  }

  #sealOut(): void {
    if (this.#outEnd === this.#outStart) return;
    const part = this.#takeOut();
    this.#parts.push(part);
    this.#partsBytes += part.length;
  }

  #takeOut(): Buffer {
    const bytes = this.#out!.subarray(this.#outStart, this.#outEnd);
    this.#outStart = this.#outEnd;
    return bytes;
  }
}
