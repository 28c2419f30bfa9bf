// Imported because the global `performance` is a getter, which would run at each use.
import { performance } from 'node:perf_hooks';
import {
  checkReadFrame,
  checkWriteFrame,
  encodeErrorResponse,
  frameRequestId,
  isWriteKind,
} from '../../../protocol/client/client-codec.ts';
import { Kind, Status } from '../../../protocol/constants.ts';
import { CordwoodError, errorCodeOfStatus } from '../../../protocol/errors.ts';
import { FrameSplitter, nextFrameEnd } from '../../../protocol/frame-splitter.ts';
import { headerMistake } from '../../../protocol/client/header-mistake.ts';
import type { Sink } from '../loop/sink.ts';
import { refusedChannel } from '../../util/diagnostics.ts';
import type { Requests } from './requests.ts';

/**
 * Writes are handed on at once when they reach this size, give or take one frame. Each such piece becomes one batch and
 * goes to peers in one frame, however much a client sends in one piece.
 */
const MAX_RUN_BYTES = 1 << 20;

/** How many requests are served one by one between two looks at the clock. */
const UNCLOCKED = 32;

const READS: ReadonlySet<number> = new Set([
  Kind.query,
  Kind.ping,
  Kind.status,
  Kind.admin,
  Kind.login,
  Kind.mergedWrite,
  Kind.mergedRead,
  Kind.keyedMergedWrite,
]);

/**
 * Takes the bytes of one client as they arrive, cuts frames out of them in place, and hands on runs of writes and
 * single queries. What it hands on has valid headers. A frame with wrong fields is answered here, and the frames after
 * it are handled as usual.
 *
 * @example
 * socket.on('data', (chunk) => reader.feed(chunk));
 */
export class ClientFrameReader {
  readonly #requests: Requests;
  readonly #sink: Sink;
  readonly #splitter: FrameSplitter;
  /** Whether a request was answered here, so that the answer must also be flushed here. */
  #answered: boolean = false;
  #deadlineMs = Infinity;
  /** How much of the last chunk was taken. */
  #taken = 0;

  constructor(requests: Requests, sink: Sink) {
    this.#requests = requests;
    this.#sink = sink;
    this.#splitter = new FrameSplitter(requests.maxFrameBytes);
  }

  /** Bytes held of a frame that has not arrived completely. */
  get pendingBytes(): number {
    return this.#splitter.pendingBytes;
  }

  /**
   * Takes in `chunk`, which is free again when this returns.
   *
   * @throws CordwoodError `TOO_LARGE`, `PROTOCOL_ERROR`: the stream cannot be understood any further, and the
   *   connection must be closed
   */
  feed(chunk: Uint8Array): void {
    this.feedFor(chunk, Infinity);
  }

  /**
   * Like `feed`, but stops after `maxMs`, because small requests can cost a thousand times as much as their bytes
   * suggest. Returns how much of `chunk` was taken; the rest must be fed before anything else.
   */
  feedFor(chunk: Uint8Array, maxMs: number): number {
    this.#deadlineMs = maxMs === Infinity ? Infinity : performance.now() + maxMs;
    this.#taken = chunk.length;
    try {
      this.#splitter.pushRuns(chunk, this.#consume);
    } finally {
      this.#flushAnswers();
    }
    return this.#taken;
  }

  #flushAnswers(): void {
    if (!this.#answered) return;
    this.#answered = false;
    this.#sink.flush();
  }

  readonly #consume = (bytes: Uint8Array, start: number, end: number): number => {
    const max = this.#splitter.maxFrameBytes;
    let runStart = start;
    let at = start;
    let single = 0;
    for (;;) {
      const next = nextFrameEnd(bytes, at, end, max);
      if (next === -1) break;
      const kind = bytes[at + 4]!;
      let status: Status = Status.ok;
      if (isWriteKind(kind)) {
        status = checkWriteFrame(bytes, at, next);
        if (status === Status.ok) {
          at = next;
          if (at - runStart >= MAX_RUN_BYTES) {
            this.#requests.submit(bytes, runStart, at, this.#sink);
            runStart = at;
          }
          continue;
        }
      }
      if (at > runStart) this.#requests.submit(bytes, runStart, at, this.#sink);
      if (status === Status.ok) status = this.#read(bytes, at, next, kind);
      if (status !== Status.ok) this.#refuse(bytes, at, next, status);
      at = runStart = next;
      if (++single % UNCLOCKED === 0 && performance.now() >= this.#deadlineMs) {
        this.#taken = at;
        return end;
      }
    }
    if (at > runStart) this.#requests.submit(bytes, runStart, at, this.#sink);
    return at;
  };

  #read(bytes: Uint8Array, start: number, end: number, kind: number): Status {
    if (!READS.has(kind)) {
      throw new CordwoodError('PROTOCOL_ERROR', `frame of unknown kind 0x${kind.toString(16)}`);
    }
    const status = checkReadFrame(bytes, start, end);
    if (status === Status.ok) this.#requests.query(bytes, start, end, this.#sink);
    return status;
  }

  #refuse(bytes: Uint8Array, start: number, end: number, status: Status): void {
    const code = errorCodeOfStatus(status) ?? 'MALFORMED';
    const why = headerMistake(bytes, start, end);
    encodeErrorResponse(this.#sink.out, frameRequestId(bytes, start), status, code, why);
    this.#answered = true;
    if (refusedChannel.hasSubscribers)
      refusedChannel.publish({ node: this.#requests.id, code, message: why, count: 1 });
  }
}
