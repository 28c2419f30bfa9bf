// Imported because the global `performance` is a getter, which would run at each use.
import { performance } from 'node:perf_hooks';
import type { Status } from '../constants.ts';
import { CordwoodError, errorCodeOfStatus } from '../errors.ts';
import { FrameSplitter, nextFrameEnd } from '../frame-splitter.ts';
import type { ErrorBody } from './client-codec.ts';
import {
  frameKind,
  frameRequestId,
  type HeaderMistake,
  isPoll,
  isReadKind,
  isWriteKind,
  readMistake,
  writeMistake,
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
  /** A run of `frames` write frames with valid headers. Either all or none of them have the flag `POLL`. */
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

  /** @internal The whole size of that frame; 0 if it is not known. */
  get expectedBytes(): number {
    return this.#splitter.expectedBytes;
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
    let isRunOfPolls = false;
    let singles = 0;
    let at = start;
    for (;;) {
      const next = nextFrameEnd(bytes, at, end, max);
      if (next === -1) break;
      const kind = frameKind(bytes, at);
      const isWrite = isWriteKind(kind);
      const mistake = isWrite ? writeMistake(bytes, at, next) : readMistake(bytes, at, next);
      if (mistake === null) kinds[kind]!++;
      if (isWrite && mistake === null) {
        if (isPoll(bytes, at) !== isRunOfPolls) {
          if (runFrames > 0) handler.onWrites(bytes, runStart, at, runFrames);
          isRunOfPolls = !isRunOfPolls;
          runStart = at;
          runFrames = 0;
        }
        at = next;
        runFrames++;
        if (at - runStart < MAX_RUN_BYTES) continue;
        handler.onWrites(bytes, runStart, at, runFrames);
      } else {
        if (runFrames > 0) handler.onWrites(bytes, runStart, at, runFrames);
        if (mistake === null) handler.onQuery(bytes, at, next);
        else this.#refuse(bytes, at, mistake);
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

  #refuse(bytes: Uint8Array, at: number, { status, message }: HeaderMistake): void {
    const kind = frameKind(bytes, at);
    if (!isWriteKind(kind) && !isReadKind(kind))
      throw new CordwoodError('PROTOCOL_ERROR', `frame of unknown kind 0x${kind.toString(16)}`);
    const code = errorCodeOfStatus(status) ?? 'MALFORMED';
    this.#handler.onMalformed(frameRequestId(bytes, at), status, { code, message });
  }
}
