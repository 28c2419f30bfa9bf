import type { Notice } from './client-control.ts';

/** Well below the silence after which a client leaves a node. */
const INTERVAL_MS = 100;

/**
 * Decides when a node tells a client how much of its input has arrived. A ping cannot show that an upload advances,
 * because it waits behind that upload. There is no timer: a notice always proves that bytes have moved.
 */
export class UploadReporter {
  readonly #now: () => number;
  #received = 0;
  #nextMs = -Infinity;
  /** Whether the latest notice said that a frame is incomplete. */
  #wasIncomplete = false;

  constructor(now: () => number) {
    this.#now = now;
  }

  /** Counts bytes that were read. `isIncomplete`: they end within a frame. Returns the notice to send, if one is due. */
  count(bytes: number, isIncomplete: boolean): Notice | null {
    const received = (this.#received += bytes);
    if (!isIncomplete) {
      if (!this.#wasIncomplete) return null;
      this.#wasIncomplete = false;
      return { received };
    }
    const nowMs = this.#now();
    if (nowMs < this.#nextMs) return null;
    this.#nextMs = nowMs + INTERVAL_MS;
    this.#wasIncomplete = true;
    return { received, incomplete: true };
  }
}
