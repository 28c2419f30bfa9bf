/** Smaller buffers are allocated and collected normally. */
const SHARED_FROM = 1 << 20;

/**
 * Memory for the saved states of one machine. A buffer that was given back is reused for the next state.
 *
 * It is a SharedArrayBuffer although only one thread uses it, because the runtime counts all other memory. From 64 MB
 * on, the runtime would interrupt the process for a garbage collection over the millions of objects in the state, which
 * takes longer than writing them (measured: half of the time of a snapshot).
 */
export class StateMemory {
  #spare: Buffer | null = null;

  readonly allocate = (bytes: number): Buffer => {
    const spare = this.#spare;
    if (spare !== null && spare.length >= bytes) {
      this.#spare = null;
      return spare;
    }
    return bytes < SHARED_FROM ? Buffer.allocUnsafeSlow(bytes) : Buffer.from(new SharedArrayBuffer(bytes));
  };

  /** Takes back the memory of a state that is no longer read. */
  giveBack({ buffer }: Uint8Array): void {
    if (buffer.byteLength >= SHARED_FROM && buffer.byteLength >= (this.#spare?.length ?? 0))
      this.#spare = Buffer.from(buffer);
  }
}
