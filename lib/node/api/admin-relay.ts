import { ByteWriter } from '../../../protocol/byte-writer.ts';
import { encodeErrorResponse, frameRequestId } from '../../../protocol/client/client-codec.ts';
import { Lane, Status } from '../../../protocol/constants.ts';
import { encodeAdmin, encodeAdminReply } from '../../../protocol/peer/peer-transfer.ts';
import type { NodeId } from '../../core/types.ts';
import type { Transport } from '../../transport/transport.ts';
import type { Replies } from '../loop/replies.ts';
import type { Runtime } from '../../util/runtime.ts';
import type { Sink } from '../loop/sink.ts';
import { RequestIds } from '../requests/request-ids.ts';

interface Passed {
  readonly leader: NodeId;
  readonly requestId: number;
  readonly sink: Sink;
  /**
   * The frame that ends the request at the leader if its client disconnects; null if the request is carried out anyway.
   */
  readonly end: Uint8Array | null;
}

/**
 * Passes clients' admin requests on to the leader, and its answers back. Unlike forwarded commands, they may take
 * minutes, so only the loss of the leader ends the wait. The client has its own deadline.
 */
export class AdminRelay {
  readonly #transport: Transport;
  readonly #replies: Replies;
  readonly #passed = new Map<number, Passed>();
  /** The tokens of each client's requests. */
  readonly #bySink = new Map<Sink, Set<number>>();
  readonly #tokens: RequestIds;

  constructor(transport: Transport, replies: Replies, runtime: Runtime) {
    this.#transport = transport;
    this.#replies = replies;
    this.#tokens = new RequestIds(runtime);
  }

  pass(leader: NodeId, frame: Uint8Array, sink: Sink, end: Uint8Array | null = null): void {
    const token = this.#tokens.next();
    const requestId = frameRequestId(frame, 0);
    if (this.#send(leader, token, frame)) {
      this.#passed.set(token, { leader, requestId, sink, end });
      const tokens = this.#bySink.get(sink);
      if (tokens === undefined) this.#bySink.set(sink, new Set([token]));
      else tokens.add(token);
    } else this.#refuse(sink, requestId, Status.noLeader, 'NO_LEADER', 'the leader cannot be reached');
  }

  /** Called with the leader's answer: a whole response frame in `bytes[start, end)`. */
  replied(from: NodeId, token: number, bytes: Uint8Array, start: number, end: number): void {
    const passed = this.#passed.get(token);
    if (passed?.leader !== from) return;
    this.#forget(token, passed.sink);
    passed.sink.out.bytes(bytes, start, end);
    this.#replies.touch(passed.sink);
  }

  /** Answers the request that came from `peer` under `token`. */
  answer(peer: NodeId, token: number, frame: Uint8Array): void {
    const out = new ByteWriter(frame.length + 64);
    encodeAdminReply(out, token, frame);
    this.#transport.send(peer, Lane.data, [out.take()]);
    this.#transport.flush();
  }

  /** Called when the connection to `peer` is lost. It may have carried out the requests that were sent to it. */
  lost(peer: NodeId): void {
    for (const [token, { leader, sink, requestId }] of this.#passed) {
      if (leader !== peer) continue;
      this.#forget(token, sink);
      this.#refuse(
        sink,
        requestId,
        Status.unknown,
        'OUTCOME_UNKNOWN',
        'the leader was lost before it answered',
      );
    }
  }

  detach(sink: Sink): void {
    for (const token of this.#bySink.get(sink) ?? []) {
      const { end, leader } = this.#passed.get(token)!;
      this.#passed.delete(token);
      // Nothing waits for the answer to this frame.
      if (end !== null) this.#send(leader, this.#tokens.next(), end);
    }
    this.#bySink.delete(sink);
  }

  #send(leader: NodeId, token: number, frame: Uint8Array): boolean {
    const out = new ByteWriter(frame.length + 64);
    encodeAdmin(out, token, frame);
    if (!this.#transport.send(leader, Lane.data, [out.take()])) return false;
    this.#transport.flush();
    return true;
  }

  #forget(token: number, sink: Sink): void {
    this.#passed.delete(token);
    const tokens = this.#bySink.get(sink);
    tokens?.delete(token);
    if (tokens?.size === 0) this.#bySink.delete(sink);
  }

  #refuse(sink: Sink, requestId: number, status: Status, code: string, message: string): void {
    encodeErrorResponse(sink.out, requestId, status, code, message);
    this.#replies.touch(sink);
  }
}
