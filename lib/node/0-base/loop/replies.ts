import {
  encodeErrorResponse,
  frameRequestId,
  patchRequestId,
} from '../../../../protocol/client/client-codec.ts';
import { Status } from '../../../../protocol/constants.ts';
import { type ErrorCode, errorCodeOfStatus } from '../../../../protocol/errors.ts';
import { type ByteWriter, copyOf } from '../../../../protocol/byte-writer.ts';
import { frameEnd } from '../../../../protocol/client/write-frame.ts';
import type { NodeId } from '../../../core/types.ts';
import { refusedChannel } from '../../../util/diagnostics.ts';

/**
 * The destination of the answers to some requests: a client connection, a peer that forwarded them, or an in-process
 * client. The node writes response frames into `out`, and calls `flush` before the end of a turn in which it wrote
 * any.
 */
export interface Sink {
  /** A view of its buffer is valid only until the next write, because a buffer that it has outgrown may be reused. */
  readonly out: ByteWriter;
  flush(): void;
  /** Whether too many answers wait to be sent. The node then postpones the answers that can wait. */
  readonly full?: boolean;
  /** Whether the client still has the permission for a query that has waited. Otherwise the query is refused. */
  mayRead?(frame: Uint8Array): boolean;
  /**
   * Set if the requests come from another node, which took this one for the leader. They are not passed on a second
   * time: two nodes that take each other for the leader would pass them back and forth forever.
   */
  readonly forwarded?: boolean;
  /** @internal The id of that node. */
  readonly peer?: number;
  /** @internal If set, its commands enter the log only through this node, while it leads in this term. */
  readonly ifTerm?: number | undefined;
  /** @internal Told when a query begins to wait for a change (1), and when that ends (−1), unless the sink is detached. */
  countWaiting?(more: number): void;
  /**
   * @internal Asked when an answer above `LARGE_ANSWER_BYTES` to a query has been written to `out`. If the sink has no memory
   * for it, it removes the answer, returns false, and calls `answerAgain` once it has the memory or is gone. The node then
   * answers without asking, even if the sink is full. `isLocal` says that the query has the level at which watchers read.
   */
  admitsAnswer?(bytes: number, isLocal: boolean, answerAgain: () => void): boolean;
  /** @internal Asks for the memory of an answer above `LARGE_ANSWER_BYTES` that can be written only once. */
  reserveAnswer?(bytes: number): AnswerMemory;
  /** Told of a run whose requests may be answered in different turns: some are refused at once, or it spans several entries. */
  answerTogether?(bytes: Uint8Array, start: number, end: number): void;
  /** Set if the sink was written to in this turn. This mark belongs to the node; other code must not set it. */
  awaitsFlush?: boolean;
  /**
   * The recipient of the answers to the sink's requests, see `Recipient`. Like `awaitsFlush`, this belongs to the node.
   */
  recipient?: { sink: Sink | null } | undefined;
  /** Closes the client's connection, because too many answers wait for it to read them. */
  cutOff?(why: string): void;
}

/** @internal The memory for one answer, or a place in the line for it. Its owner must call `use` or `release`. */
export interface AnswerMemory {
  isGranted(): boolean;
  /** Resolves when the memory has been granted or released. */
  settled(): Promise<void>;
  /** Called when the answer has been written. The sink releases the memory once it has sent the answer. */
  use(bytes: number): void;
  release(): void;
}

/**
 * The recipient of a request's answer. All requests of a sink share one, whose `sink` becomes null when the sink is
 * gone. So its requests need not be searched for: ten thousand clients can vanish at once, and each search would go
 * through the requests of all.
 */
export type Recipient = NonNullable<Sink['recipient']>;

export function recipientOf(sink: Sink): Recipient {
  return (sink.recipient ??= { sink });
}

/** Smaller answers never wait for memory. */
export const LARGE_ANSWER_BYTES: number = 64 << 10;

/** Called when the sink is gone: its pending requests get no answer. */
export function dismiss(sink: Sink): void {
  if (sink.recipient === undefined) return;
  sink.recipient.sink = null;
  sink.recipient = undefined;
}

/** The sinks that were written to in this turn. Each of them is flushed once for all that a step of the turn has written. */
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
    alone = false,
  ): void {
    if (start >= end) return;
    // The reason of this turn may be older than a removal, and would make a permanent refusal sound temporary.
    const text = (status === Status.noLeader && code !== 'NODE_REMOVED' ? this.reason() : null) ?? message;
    const { out } = sink;
    const first = out.position;
    encodeErrorResponse(out, frameRequestId(bytes, start), status, code, text, alone);
    // A leader that loses its leadership refuses a hundred thousand requests at once, and the answers differ in only
    // one number.
    const answer = copyOf(out.buffer, first, out.position);
    let count = 1;
    for (let at = frameEnd(bytes, start); at < end; at = frameEnd(bytes, at)) {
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

/** Closes a connection at once, and drops all work that is left for it. */
export type CutOff = (why: string) => void;

/**
 * When the limit is exceeded, this share of it (1/8) is freed in addition, so that it is not exceeded again at once.
 */
const FREED_SHARE = 8;

/**
 * Closes the connections with the most bytes, one after the other, until `bytes()`, the sum for all of them, is well
 * below `maxBytes`.
 */
export function closeLargest<T>(
  connections: Iterable<T>,
  weightOf: (connection: T) => number,
  end: (connection: T) => void,
  bytes: () => number,
  maxBytes: number,
): void {
  const heaviestFirst = [...connections].sort((a, b) => weightOf(b) - weightOf(a));
  for (const connection of heaviestFirst) {
    if (bytes() <= maxBytes - maxBytes / FREED_SHARE) return;
    end(connection);
  }
}
