import type { ByteWriter } from '../../../protocol/byte-writer.ts';
import { frameRequestId } from '../../../protocol/client/client-codec.ts';
import { frameEnd } from '../../../protocol/client/write-frame.ts';
import { defaultSessionLimits } from '../../machine/sessions/session-table.ts';
import type { MemoryPool, Reservation } from '../memory/memory-pool.ts';

/**
 * The memory for the large pops of one binary connection. A refused client gets no place in a line, because memory that is
 * kept for it would lie unused until its retry.
 */
export class ConnectionPops {
  readonly #pool: MemoryPool;
  /** The pop whose estimate is counted. Further pops join it, because their session limits them. */
  #started: { readonly requestId: number; readonly estimate: Reservation } | null = null;
  /** An empty reservation that waits while the client is refused, so that metrics and findings count it. */
  #refused: Reservation | null = null;

  constructor(pool: MemoryPool) {
    this.#pool = pool;
  }

  /** See `Sink.admitsPop`. */
  admits(requestId: number, valueBytes: number, count: number): boolean {
    if (this.#started !== null) return true;
    if (this.#pool.isFull) {
      if (this.#refused?.isWaiting !== true) this.#refused = this.#pool.reserve(0);
      return false;
    }
    const mostBytes = Math.max(valueBytes, defaultSessionLimits.maxSessionBytes);
    this.#started = { requestId, estimate: this.#pool.keep(Math.min(count * valueBytes, mostBytes)) };
    return true;
  }

  /** Counts response frames with popped values until the result is released. */
  keep(frames: ByteWriter): Reservation {
    return this.#pool.keep(frames.position);
  }

  /** Releases the estimate if these response frames answer its pop. */
  onAnswers({ buffer, position }: ByteWriter): void {
    for (let at = 0; at < position && this.#started !== null; at = frameEnd(buffer, at))
      if (frameRequestId(buffer, at) === this.#started.requestId) this.release();
  }

  readonly release = (): void => {
    this.#started?.estimate.release();
    this.#refused?.release();
    this.#started = this.#refused = null;
  };
}
