// Imported because the global `performance` is a getter, which would run at each use.
import { performance } from 'node:perf_hooks';
import { Kind, Limits, Status, WRITE_HEADER_BYTES } from '../constants.ts';
import { CordwoodError, errorCodeOfStatus } from '../errors.ts';
import { FrameSplitter, nextFrameEnd } from '../frame-splitter.ts';
import type { ErrorBody } from './client-codec.ts';
import {
  checkReadFrame,
  checkWriteFrame,
  frameFlags,
  frameKind,
  frameRequestId,
  frameSeq,
  frameSession,
  frameWindow,
  isWriteKind,
} from './client-frame.ts';

/**
 * Writes are handed on at once when they reach this size, give or take one frame. Each such piece becomes one batch and
 * goes to peers in one frame, however much a client sends in one piece.
 */
const MAX_RUN_BYTES = 1 << 20;

/** How many requests are served one by one between two looks at the clock. */
const UNCLOCKED = 32;

/** Takes the requests that a `RequestReader` finds. The bytes are valid only during the call. */
export interface RequestHandler {
  /** A run of `frames` write frames with valid headers. */
  onWrites(bytes: Uint8Array, start: number, end: number, frames: number): void;
  /** One frame of any other kind, with a valid header. */
  onQuery(bytes: Uint8Array, start: number, end: number): void;
  /** A frame with a wrong header, which must be answered with `status`. The frames after it are handled as usual. */
  onMalformed(requestId: number, status: Status, error: ErrorBody): void;
}

/**
 * Takes the bytes of one client as they arrive, cuts frames out of them in place, checks their headers, and hands on
 * runs of writes and single queries. Connections and clients in the node's own process both use it.
 *
 * @example
 * socket.on('data', (chunk) => reader.feed(chunk));
 */
export class RequestReader {
  readonly #handler: RequestHandler;
  readonly #splitter: FrameSplitter;
  readonly #kinds: Float64Array;
  #deadlineMs = Infinity;
  /** How much of the last chunk was taken. */
  #taken = 0;

  /** @param kinds counts the valid frames of each kind */
  constructor(handler: RequestHandler, maxFrameBytes: number, kinds: Float64Array = new Float64Array(256)) {
    this.#handler = handler;
    this.#splitter = new FrameSplitter(maxFrameBytes);
    this.#kinds = kinds;
  }

  /** Bytes held of a frame that has not arrived completely. */
  get pendingBytes(): number {
    return this.#splitter.pendingBytes;
  }

  /**
   * Takes in `chunk`, which is free again when this returns. Stops after `maxMs`, because small requests can cost a
   * thousand times as much as their bytes suggest.
   *
   * @returns how much of `chunk` was taken; the rest must be fed before anything else
   * @throws CordwoodError `TOO_LARGE`, `PROTOCOL_ERROR`: the stream cannot be understood any further, and the
   *   connection must be closed
   */
  feed(chunk: Uint8Array, maxMs: number = Infinity): number {
    this.#deadlineMs = maxMs === Infinity ? Infinity : performance.now() + maxMs;
    this.#taken = chunk.length;
    this.#splitter.pushRuns(chunk, this.#consume);
    return this.#taken;
  }

  readonly #consume = (bytes: Uint8Array, start: number, end: number): number => {
    const handler = this.#handler;
    const kinds = this.#kinds;
    const max = this.#splitter.maxFrameBytes;
    let runStart = start;
    let runFrames = 0;
    let singles = 0;
    let at = start;
    for (;;) {
      const next = nextFrameEnd(bytes, at, end, max);
      if (next === -1) break;
      const kind = frameKind(bytes, at);
      const isWrite = isWriteKind(kind);
      const status = isWrite ? checkWriteFrame(bytes, at, next) : checkReadFrame(bytes, at, next);
      if (status === Status.ok) kinds[kind]!++;
      if (isWrite && status === Status.ok) {
        at = next;
        runFrames++;
        if (at - runStart < MAX_RUN_BYTES) continue;
        handler.onWrites(bytes, runStart, at, runFrames);
      } else {
        if (runFrames > 0) handler.onWrites(bytes, runStart, at, runFrames);
        if (status === Status.ok) handler.onQuery(bytes, at, next);
        else this.#refuse(bytes, at, next, status);
        at = next;
        if (++singles % UNCLOCKED === 0 && performance.now() >= this.#deadlineMs) {
          this.#taken = at;
          return end;
        }
      }
      runStart = at;
      runFrames = 0;
    }
    if (runFrames > 0) handler.onWrites(bytes, runStart, at, runFrames);
    return at;
  };

  #refuse(bytes: Uint8Array, start: number, end: number, status: Status): void {
    const kind = frameKind(bytes, start);
    if (!isWriteKind(kind) && (kind < Kind.query || kind > Kind.keyedMergedWrite))
      throw new CordwoodError('PROTOCOL_ERROR', `frame of unknown kind 0x${kind.toString(16)}`);
    const code = errorCodeOfStatus(status) ?? 'MALFORMED';
    const message = headerMistake(bytes, start, end);
    this.#handler.onMalformed(frameRequestId(bytes, start), status, { code, message });
  }
}

/**
 * Explains what is wrong with the whole frame `bytes[start, end)`, which `checkWriteFrame` or `checkReadFrame` has
 * refused. It helps people who write a client and need to know more than that the frame is malformed.
 *
 * @example
 * headerMistake(frame, 0, frame.length); // 'window is not below seq'
 */
export function headerMistake(bytes: Uint8Array, start: number, end: number): string {
  const kind = frameKind(bytes, start);
  if (isWriteKind(kind)) return writeMistake(bytes, start, end, kind);
  if (bytes[start + 6] !== 0 || bytes[start + 7] !== 0) {
    return 'the reserved bytes are not 0, which only a query of level 2 may have';
  }
  if (kind === Kind.query) return `this node knows no consistency level ${frameFlags(bytes, start)}`;
  return 'flags is not 0';
}

function writeMistake(bytes: Uint8Array, start: number, end: number, kind: number): string {
  const frameBytes = end - start;
  if (frameBytes < WRITE_HEADER_BYTES) {
    return `the header of a write has ${WRITE_HEADER_BYTES} bytes; this frame has ${frameBytes}`;
  }
  if (frameFlags(bytes, start) !== 0) return 'flags is not 0';
  if (bytes[start + 6] !== 0 || bytes[start + 7] !== 0) return 'the reserved bytes are not 0';
  const window = frameWindow(bytes, start);
  const session = frameSession(bytes, start);
  const seq = frameSeq(bytes, start);
  if (session > Number.MAX_SAFE_INTEGER) return 'session is 2^53 or more: numbers are little-endian';
  if (seq > Number.MAX_SAFE_INTEGER) return 'seq is 2^53 or more: numbers are little-endian';
  switch (kind) {
    case Kind.openSession:
      return 'session, seq and window of openSession are not 0';
    case Kind.closeSession:
    case Kind.keepAlive:
      if (session === 0) return 'session is 0';
      if (frameBytes > WRITE_HEADER_BYTES) return 'there is a body, and this kind has none';
      if (kind === Kind.closeSession) return 'seq and window of closeSession are not 0';
      return window > seq ? 'window is above seq' : windowTooLarge(window);
    case Kind.command:
    case Kind.keyedCommand:
      if (session === 0 && (seq !== 0 || window !== 0)) return 'seq and window are not 0, but session is';
      if (session !== 0 && seq === 0) return 'seq is 0: in a session it begins at 1';
      if (session !== 0 && window >= seq) return 'window is not below seq';
      if (window > Limits.maxSessionWindow) return windowTooLarge(window);
      return `the key must have 1 to ${Limits.maxIdempotencyKeyBytes} bytes, and its length before it as a little-endian u16`;
    default:
      return `this node knows no write of kind 0x${kind.toString(16)}`;
  }
}

function windowTooLarge(window: number): string {
  return `window is ${window}; the limit is ${Limits.maxSessionWindow}`;
}
