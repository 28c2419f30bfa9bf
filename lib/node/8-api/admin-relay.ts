import { ByteWriter, copyOf } from '../../../protocol/byte-writer.ts';
import { encodeErrorResponse, frameRequestId } from '../../../protocol/client/client-codec.ts';
import { Lane, Status } from '../../../protocol/constants.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import { peerFrame } from '../../../protocol/peer/peer-frame.ts';
import { encodeAdmin } from '../../../protocol/peer/peer-transfer.ts';
import type { NodeId } from '../../core/types.ts';
import type { Sink } from '../0-base/loop/replies.ts';
import { RequestIds } from '../4-serve-requests/forwarding/forwarder.ts';
import type { CommonDeps } from '../1-sensors/common-deps.ts';

/** Takes a whole response frame, and may keep it. */
export type Respond = (response: Uint8Array) => void;

interface Passed {
  readonly leader: NodeId;
  readonly requestId: number;
  readonly client: Sink;
  readonly respond: Respond;
  /** The frame that ends the request at the leader if its client disconnects; null if it cannot be cancelled. */
  readonly end: Uint8Array | null;
  /** Since when another node is known to lead. */
  deposedMs: number;
}

/**
 * Passes clients' admin requests on to the leader, and its answers back. Unlike forwarded commands, they may take
 * minutes, so only the loss of the leader ends the wait. The client has its own deadline.
 */
export class AdminRelay {
  readonly #deps: Pick<CommonDeps, 'core' | 'transport'>;
  readonly #passed = new Map<number, Passed>();
  /** The tokens of each client's requests. */
  readonly #byClient = new WeakMap<Sink, Set<number>>();
  readonly #tokens: RequestIds;

  constructor(deps: Pick<CommonDeps, 'core' | 'transport' | 'runtime'>) {
    this.#deps = deps;
    this.#tokens = new RequestIds(deps.runtime);
  }

  pass(frame: Uint8Array, client: Sink, respond: Respond, end: Uint8Array | null = null): void {
    this.ask(this.#deps.core.leader, frame, client, respond, end);
  }

  /** Like `pass`, but to any node. A node other than the leader must answer immediately. */
  ask(
    leader: NodeId,
    frame: Uint8Array,
    client: Sink,
    respond: Respond,
    end: Uint8Array | null = null,
  ): void {
    const token = this.#tokens.next();
    const requestId = frameRequestId(frame, 0);
    if (this.#send(leader, token, frame)) {
      this.#passed.set(token, { leader, requestId, client, respond, end, deposedMs: Infinity });
      this.#byClient.set(client, (this.#byClient.get(client) ?? new Set<number>()).add(token));
    } else respond(errorResponse(requestId, new CordwoodError('NO_LEADER', 'the leader cannot be reached')));
  }

  /** Called with the leader's answer: a whole response frame in `bytes[start, end)`. */
  replied(from: NodeId, token: number, bytes: Uint8Array, start: number, end: number): void {
    if (this.#passed.get(token)?.leader === from) this.#remove(token).respond(copyOf(bytes, start, end));
  }

  /** Called when the connection to `peer` is lost. The peer may have executed the requests that were sent to it. */
  lost(peer: NodeId): void {
    for (const [token, { leader }] of this.#passed)
      if (leader === peer) this.#giveUp(token, 'the connection to the leader was lost before it answered');
  }

  /**
   * Fails the waits (`waitToTake`) that were relayed to a leader whose answers `mayBeLost`. A client that
   * missed its notification would wait until its timeout although a value is available, and a retry is
   * harmless. Other requests stay pending: they may still be running, and a former leader answers the request
   * that deposed it.
   */
  endWaits(mayBeLost: (leader: NodeId) => boolean): void {
    for (const [token, { leader, end }] of this.#passed)
      if (end !== null && mayBeLost(leader))
        this.#giveUp(token, "the leader's response to the forwarded request may have been lost");
  }

  /** Called periodically. Gives up the requests to a node that has not answered for `graceMs` since it was deposed. */
  expire(nowMs: number, graceMs: number): void {
    const { leader } = this.#deps.core;
    for (const [token, passed] of this.#passed) {
      if (leader === 0 || leader === passed.leader) passed.deposedMs = Infinity;
      else passed.deposedMs = Math.min(passed.deposedMs, nowMs);
      if (nowMs - passed.deposedMs > graceMs)
        this.#giveUp(token, 'the request was forwarded to the former leader, which has not answered');
    }
  }

  /** Called when this node stops. */
  close(): void {
    for (const token of this.#passed.keys())
      this.#giveUp(token, 'the node stopped before the leader answered');
  }

  detach(client: Sink): void {
    for (const token of this.#byClient.get(client) ?? []) {
      const { end, leader } = this.#remove(token);
      // Nothing waits for the answer to this frame.
      if (end !== null) this.#send(leader, this.#tokens.next(), end);
    }
  }

  #send(leader: NodeId, token: number, frame: Uint8Array): boolean {
    const { transport } = this.#deps;
    if (!transport.send(leader, Lane.data, peerFrame(encodeAdmin, token, frame))) return false;
    transport.flush();
    return true;
  }

  #giveUp(token: number, why: string): void {
    const { requestId, respond } = this.#remove(token);
    respond(errorResponse(requestId, new CordwoodError('OUTCOME_UNKNOWN', why)));
  }

  /** Returns a request and forgets it. */
  #remove(token: number): Passed {
    const passed = this.#passed.get(token)!;
    this.#passed.delete(token);
    this.#byClient.get(passed.client)!.delete(token);
    return passed;
  }
}

export function errorResponse(requestId: number, error: CordwoodError): Uint8Array {
  const out = new ByteWriter(128);
  encodeErrorResponse(out, requestId, statusOfError(error), error.code, error.message);
  return out.take();
}

/** Returns the status that makes a client do the right thing: try again, ask again, or report. */
function statusOfError(error: CordwoodError): Status {
  if (error.outcome === 'unknown') return Status.unknown;
  switch (error.code) {
    case 'NOT_LEADER':
    case 'NO_LEADER':
      return Status.noLeader;
    case 'SHUTTING_DOWN':
      return Status.shuttingDown;
    case 'UNSUPPORTED':
      return Status.unsupported;
    case 'MALFORMED':
      return Status.malformed;
    default:
      return Status.refused;
  }
}
