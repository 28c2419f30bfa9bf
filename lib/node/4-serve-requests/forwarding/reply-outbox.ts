import { Lane } from '../../../../protocol/constants.ts';
import type { NodeId } from '../../../core/types.ts';
import type { CommonDeps } from '../../1-sensors/common-deps.ts';

/** The limit for all peers together. */
const MAX_BYTES = 1 << 20;

/**
 * Keeps replies to forwarded requests until the data lane to their follower is connected. Each direction has its own
 * connection, so a restarted follower can forward a request before the leader can reply. The follower cannot detect the
 * loss of that reply, and its client would wait until its timeout.
 *
 * A reply that arrives too late is harmless, because the follower ignores unknown tokens.
 */
export class ReplyOutbox {
  readonly #deps: Pick<CommonDeps, 'transport'>;
  /** Maps each frame to its recipient, oldest first. */
  readonly #frames = new Map<Uint8Array, NodeId>();
  #bytes = 0;

  constructor(deps: Pick<CommonDeps, 'transport'>) {
    this.#deps = deps;
  }

  /** Takes ownership of `frame`. If the outbox is full, the oldest replies are discarded. */
  keep(peer: NodeId, frame: Uint8Array): void {
    if (frame.length > MAX_BYTES) return;
    this.#frames.set(frame, peer);
    this.#bytes += frame.length;
    for (const oldest of this.#frames.keys()) {
      if (this.#bytes <= MAX_BYTES) break;
      this.#remove(oldest);
    }
  }

  /** Called when the data lane to `peer` has connected. */
  sendTo(peer: NodeId): void {
    for (const [frame, recipient] of this.#frames) {
      if (recipient !== peer) continue;
      this.#remove(frame);
      this.#deps.transport.send(peer, Lane.data, [frame]);
    }
  }

  /** Called when `peer` has made a new data connection. It no longer awaits earlier replies, and may be a new process. */
  discard(peer: NodeId): void {
    for (const [frame, recipient] of this.#frames) if (recipient === peer) this.#remove(frame);
  }

  #remove(frame: Uint8Array): void {
    this.#frames.delete(frame);
    this.#bytes -= frame.length;
  }
}
