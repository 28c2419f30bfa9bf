import type { ByteWriter } from '../../../protocol/byte-writer.ts';

/**
 * The destination of the answers to some requests: a client connection, a peer that forwarded them, or an in-process
 * client. The node writes response frames into `out`, and calls `flush` once at the end of a turn in which it wrote
 * any.
 */
export interface Sink {
  readonly out: ByteWriter;
  flush(): void;
  /** Whether too many answers wait to be sent. Answers that can be given later are then given later. */
  readonly full?: boolean;
  /** False once the client has lost the right to read: a query that has waited is then refused. */
  readonly mayRead?: boolean;
  /**
   * Set if the requests come from another node, which took this one for the leader. They are not passed on a second
   * time: two nodes that take each other for the leader would pass them back and forth forever.
   */
  readonly forwarded?: boolean;
  /** Told of a run of which some requests are refused at once, while the others may be answered later. */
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

/**
 * The recipient of a request's answer. All requests of a sink share one, whose `sink` becomes null when the sink is
 * gone. So its requests need not be searched for: ten thousand clients can vanish at once, and each search would go
 * through the requests of all.
 */
export type Recipient = NonNullable<Sink['recipient']>;

export function recipientOf(sink: Sink): Recipient {
  return (sink.recipient ??= { sink });
}

/** Called when the sink is gone: its pending requests get no answer. */
export function dismiss(sink: Sink): void {
  if (sink.recipient === undefined) return;
  sink.recipient.sink = null;
  sink.recipient = undefined;
}
