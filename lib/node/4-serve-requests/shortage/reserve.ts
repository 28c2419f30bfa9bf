/** Enough for the largest request. */
export const RESERVE_BYTES: number = 8 << 20;

/**
 * By how much the data may grow during one shortage. Workers must be able to empty their queues, and report on the way.
 * But results and logs that are kept would grow until the kernel kills the node. So the data may exceed the least that it
 * has been in this shortage by a fixed amount, and what is removed refills the reserve.
 */
export class Reserve {
  readonly #heldBytes: () => number;
  #leastBytes = Infinity;
  #trustedBytes = 0;

  constructor(heldBytes: () => number) {
    this.#heldBytes = heldBytes;
  }

  /** Whether the data may grow by `bytes` more. */
  covers(bytes: number): boolean {
    return this.#grownBytes() + bytes <= RESERVE_BYTES;
  }

  /** Whether the data has grown by more than `covers` can have allowed, so that commands must have been underestimated. */
  get isOverdrawn(): boolean {
    return this.#grownBytes() > 2 * RESERVE_BYTES;
  }

  /**
   * Reserves `bytes` for a command that no part has classified, if that much is left. This budget is never
   * refilled, because the machine may not report its size.
   */
  takeOnTrust(bytes: number): boolean {
    if (this.#trustedBytes + bytes > RESERVE_BYTES) return false;
    this.#trustedBytes += bytes;
    return true;
  }

  #grownBytes(): number {
    const heldBytes = this.#heldBytes();
    this.#leastBytes = Math.min(this.#leastBytes, heldBytes);
    return heldBytes - this.#leastBytes;
  }
}
