import {
  encodeErrorResponse,
  frameRequestId,
  patchRequestId,
} from '../../../protocol/client/client-codec.ts';
import { Status } from '../../../protocol/constants.ts';
import { type ErrorCode, errorCodeOfStatus } from '../../../protocol/errors.ts';
import { readU32 } from '../../../protocol/byte-writer.ts';
import type { Sink } from './sink.ts';
import type { NodeId } from '../../core/types.ts';
import { refusedChannel } from '../../util/diagnostics.ts';

/** The sinks that were written to in this turn. Each of them is flushed once, at the end of the turn. */
export class Replies {
  /**
   * The first `#count` of these are in use; the space after them is kept. With hundreds of connections, a `Set` took
   * longer than an answer.
   */
  readonly #touched: (Sink | null)[] = [];
  #count = 0;
  /**
   * Returns why there is no leader, as this node sees it. Called once in each turn, however many requests are refused
   * for that reason.
   */
  whyNoLeader: () => string | null = () => null;
  #why: string | null | undefined;
  readonly #node: NodeId;

  constructor(node: NodeId) {
    this.#node = node;
  }

  touch(sink: Sink): void {
    if (sink.awaitsFlush === true) return;
    sink.awaitsFlush = true;
    this.#touched[this.#count++] = sink;
  }

  forget(sink: Sink): void {
    sink.awaitsFlush = false;
  }

  /** Gives every frame of a run the same answer. */
  refuseRun(
    bytes: Uint8Array,
    start: number,
    end: number,
    sink: Sink,
    status: Status,
    message: string,
    code: ErrorCode = errorCodeOfStatus(status) ?? 'OUTCOME_UNKNOWN',
  ): void {
    if (start >= end) return;
    const text = (status === Status.noLeader ? this.reason() : null) ?? message;
    const { out } = sink;
    const first = out.position;
    encodeErrorResponse(out, frameRequestId(bytes, start), status, code, text);
    // A leader that loses its leadership refuses a hundred thousand requests at once, and the answers differ in only
    // one number.
    const answer = out.buffer.subarray(first, out.position);
    let count = 1;
    for (let at = start + readU32(bytes, start) + 4; at < end; at += readU32(bytes, at) + 4) {
      count++;
      const next = out.position;
      out.bytes(answer);
      patchRequestId(out, next, frameRequestId(bytes, at));
    }
    this.touch(sink);
    if (refusedChannel.hasSubscribers)
      refusedChannel.publish({ node: this.#node, code, message: text, count });
  }

  /** Why this node has no leader; null if it has one. Determined once in each turn. */
  reason(): string | null {
    if (this.#why === undefined) this.#why = this.whyNoLeader();
    return this.#why;
  }

  flush(): void {
    this.#why = undefined;
    const touched = this.#touched;
    for (let i = 0; i < this.#count; i++) {
      const sink = touched[i]!;
      touched[i] = null;
      if (sink.awaitsFlush !== true) continue;
      sink.awaitsFlush = false;
      sink.flush();
    }
    this.#count = 0;
  }
}
