import { copyBytes, readU32 } from './byte-writer.ts';
import { FRAME_HEADER_BYTES } from './constants.ts';
import { CordwoodError } from './errors.ts';
import { releaseBuffer, takeBuffer } from './spare-buffers.ts';

/**
 * Returns the end of the frame that begins at `at`, or -1 if it is not complete in `bytes[at, end)`. The length is
 * checked as soon as its four bytes have arrived, so a caller that stops at an error never buffers data for a frame it
 * would refuse.
 *
 * @throws CordwoodError `TOO_LARGE` for a frame above `maxFrameBytes` (including its length field),
 *   `PROTOCOL_ERROR` for one too short to have a header
 *
 * @example
 * let at = start;
 * for (let next; (next = nextFrameEnd(bytes, at, end, max)) !== -1; at = next) handle(bytes, at, next);
 */
export function nextFrameEnd(bytes: Uint8Array, at: number, end: number, maxFrameBytes: number): number {
  if (end - at < 4) return -1;
  const frameBytes = readU32(bytes, at) + 4;
  if (frameBytes > maxFrameBytes || frameBytes < FRAME_HEADER_BYTES)
    throw badLength(frameBytes, maxFrameBytes);
  return at + frameBytes <= end ? at + frameBytes : -1;
}

/**
 * Processes any number of the complete frames in `bytes[start, end)`, and returns where the first incomplete frame
 * begins (`end` if there is none). The bytes are valid only during the call.
 */
export type ConsumeRun = (bytes: Uint8Array, start: number, end: number) => number;

/** Size of the buffer that is kept and reused for frames that span chunks. */
const KEPT_BUFFER_BYTES = 64 << 10;
const KEPT_TRUSTED_BYTES = 4 << 20;
const FIRST_BUFFER_BYTES = 512;

export interface SplitterOptions {
  /**
   * Whether to allocate room for a whole frame as soon as its length is known, and to keep it. This saves copying large
   * frames repeatedly. Use it only for senders that have identified themselves as members of the cluster.
   */
  readonly trusted?: boolean | undefined;
}

/**
 * Splits a stream that arrives in chunks into length-prefixed frames. Frames that are complete in a chunk are processed
 * in place, without copying. Only a frame that spans chunks is assembled in a buffer. That buffer grows with the data
 * that has arrived (to at most twice its size), never to the size that a length field announces (unless the sender is
 * `trusted`).
 *
 * An instance belongs to one connection and must not be used again after an error.
 *
 * @example
 * const splitter = new FrameSplitter(Limits.maxFrameBytes);
 * socket.on('data', (chunk) => splitter.push(chunk, (bytes, start, end) => handle(bytes, start, end)));
 */
export class FrameSplitter {
  readonly maxFrameBytes: number;
  readonly #trusted: boolean;
  readonly #keptBytes: number;
  #pending: Buffer | null = null;
  #pendingBytes = 0;

  /** `maxFrameBytes` applies to whole frames, including the length field. */
  constructor(maxFrameBytes: number, options: SplitterOptions = {}) {
    this.maxFrameBytes = maxFrameBytes;
    this.#trusted = options.trusted ?? false;
    this.#keptBytes = this.#trusted ? KEPT_TRUSTED_BYTES : KEPT_BUFFER_BYTES;
  }

  /** Number of bytes held for an incomplete frame. */
  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /** @internal The whole size of that frame; 0 if it is not known. */
  get expectedBytes(): number {
    return this.#pendingBytes < 4 ? 0 : readU32(this.#pending!, 0) + 4;
  }

  /** Adds a chunk and calls `onFrame` for each frame that is now complete. */
  push(chunk: Uint8Array, onFrame: (bytes: Uint8Array, start: number, end: number) => void): void {
    const max = this.maxFrameBytes;
    this.pushRuns(chunk, (bytes, start, end) => {
      let at = start;
      for (
        let next = nextFrameEnd(bytes, at, end, max);
        next !== -1;
        next = nextFrameEnd(bytes, at, end, max)
      ) {
        onFrame(bytes, at, next);
        at = next;
      }
      return at;
    });
  }

  /**
   * Passes the longest possible runs to `consume`: first a pending frame, if the beginning of `chunk` completes it,
   * then all the rest of `chunk`. Bytes that `consume` leaves are kept for the next call. `consume` finds the frames
   * with `nextFrameEnd`, so it can process whole runs without a call for each frame.
   */
  pushRuns(chunk: Uint8Array, consume: ConsumeRun): void {
    const end = chunk.length;
    let at = 0;
    if (this.#pendingBytes > 0) {
      at = this.#complete(chunk, consume);
      if (at === -1) return;
    }
    if (at < end) at = consume(chunk, at, end);
    if (at < end) {
      // This refuses a bad length even if `consume` did not examine the rest.
      if (nextFrameEnd(chunk, at, end, this.maxFrameBytes) !== -1) {
        throw new CordwoodError('PROTOCOL_ERROR', 'a whole frame was left unread');
      }
      this.#keep(chunk, at, end);
    }
  }

  /** Adds bytes from `chunk` to the pending frame. Returns the position after it, or -1 if it is still incomplete. */
  #complete(chunk: Uint8Array, consume: ConsumeRun): number {
    let at = 0;
    if (this.#pendingBytes < 4) {
      at = Math.min(4 - this.#pendingBytes, chunk.length);
      this.#keep(chunk, 0, at);
      if (this.#pendingBytes < 4) return -1;
      nextFrameEnd(this.#pending!, 0, 4, this.maxFrameBytes);
    }
    const frameBytes = readU32(this.#pending!, 0) + 4;
    const next = Math.min(at + frameBytes - this.#pendingBytes, chunk.length);
    this.#keep(chunk, at, next);
    if (this.#pendingBytes < frameBytes) return -1;

    const buffer = this.#pending!;
    // `consume` may push again only after this call. Resetting the state first keeps the splitter valid if `consume`
    // throws.
    this.#pendingBytes = 0;
    const isKept = buffer.length <= this.#keptBytes;
    if (!isKept) this.#pending = null;
    consume(buffer, 0, frameBytes);
    if (!isKept) releaseBuffer(buffer);
    return next;
  }

  #keep(chunk: Uint8Array, start: number, end: number): void {
    const needed = this.#pendingBytes + end - start;
    let buffer = this.#pending;
    if (buffer === null || buffer.length < needed) {
      let size = Math.max(FIRST_BUFFER_BYTES, roundUp(needed));
      // The length was already checked when the frame was found to be incomplete.
      if (this.#trusted && this.#pendingBytes === 0 && needed >= 4) {
        size = Math.max(size, roundUp(readU32(chunk, start) + 4));
      }
      const grown = takeBuffer(size);
      if (buffer !== null) {
        copyBytes(buffer, 0, this.#pendingBytes, grown, 0);
        releaseBuffer(buffer);
      }
      this.#pending = buffer = grown;
    }
    copyBytes(chunk, start, end, buffer, this.#pendingBytes);
    this.#pendingBytes = needed;
  }
}

/** Returns the next power of two, so that frames of similar size share one buffer. */
function roundUp(bytes: number): number {
  return 2 ** Math.ceil(Math.log2(bytes));
}

function badLength(frameBytes: number, maxFrameBytes: number): CordwoodError {
  if (frameBytes <= maxFrameBytes) {
    return new CordwoodError('PROTOCOL_ERROR', `frame of ${frameBytes} bytes is too short for a header`);
  }
  // A short length in the wrong byte order amounts to 16 MiB or more: a common first mistake when writing a client.
  const hint = frameBytes >= 1 << 24 ? ' (lengths are little-endian)' : '';
  return new CordwoodError('TOO_LARGE', `frame of ${frameBytes} bytes; the limit is ${maxFrameBytes}${hint}`);
}
