import { clearInterval, setInterval } from 'node:timers';
import { MemoryPool, type Reservation } from './memory-pool.ts';

/** A request or result up to this size never waits for memory: commands are small, and large ones must not keep them out. */
export const FREE_BYTES: number = 64 << 10;
/** A slower upload counts as stalled. Otherwise a few clients could keep all the memory by sending single bytes. */
const MIN_BYTES_PER_MS = 1;

/**
 * The memory for large requests, from their first bytes until their reply.
 *
 * Half of it is taken as the bytes arrive, so a client that only announces a request takes none from others. Uploads that
 * each have a part of that half could all wait forever for the rest. So an upload that finds it full waits for its whole
 * size in the other half.
 */
export class InputMemory {
  readonly wholes: MemoryPool;
  readonly silenceMs: number;
  readonly #maxArrivedBytes: number;
  #arrivedBytes = 0;

  /** @param silenceMs an upload that stalls for this long loses its memory if others wait */
  constructor(maxBytes: number, silenceMs: number) {
    this.#maxArrivedBytes = maxBytes / 2;
    this.wholes = new MemoryPool(maxBytes / 2);
    this.silenceMs = silenceMs;
  }

  get bytes(): number {
    return this.#arrivedBytes + this.wholes.workBytes;
  }

  /** Counts bytes that have arrived, if they fit. A negative number gives them back. */
  count(bytes: number): boolean {
    if (bytes > 0 && this.#arrivedBytes + bytes > this.#maxArrivedBytes) return false;
    this.#arrivedBytes += bytes;
    return true;
  }
}

/** The memory of one large request. */
export class Upload {
  readonly #memory: InputMemory;
  readonly #stallCheck: NodeJS.Timeout;
  #bytes = 0;
  #checkedBytes = 0;
  #countedBytes = 0;
  #whole: Reservation | null = null;
  #isReleased = false;

  constructor(memory: InputMemory, onStall: () => void) {
    this.#memory = memory;
    this.#stallCheck = setInterval(() => {
      const hasMoved = this.#bytes - this.#checkedBytes >= MIN_BYTES_PER_MS * memory.silenceMs;
      this.#checkedBytes = this.#bytes;
      if (!hasMoved && !this.isWaiting && memory.wholes.waiting.size > 0) onStall();
    }, memory.silenceMs).unref();
  }

  get isWaiting(): boolean {
    return this.#whole?.isWaiting === true;
  }

  /**
   * Called when the request has grown to `bytes`. Returns null if there is memory for more. Otherwise read no further until
   * the promise resolves, which it also does if the upload is released.
   *
   * @param wholeBytes the size that the request can reach
   */
  growTo(bytes: number, wholeBytes: number): Promise<void> | null {
    this.#bytes = bytes;
    if (this.#isReleased) return null;
    if (this.#whole !== null) return this.isWaiting ? this.#whole.settled() : null;
    if (this.#memory.count(bytes - this.#countedBytes)) {
      this.#countedBytes = bytes;
      return null;
    }
    this.#whole = this.#memory.wholes.reserve(wholeBytes);
    const granted = this.#whole.settled().then(() => {
      this.#uncount();
      if (!this.#isReleased) this.#stallCheck.refresh();
    });
    return this.isWaiting ? granted : null;
  }

  /** Called when all of the request has arrived. Its memory stays reserved. */
  complete(): void {
    clearInterval(this.#stallCheck);
  }

  /** Idempotent. */
  release(): void {
    this.#isReleased = true;
    this.complete();
    this.#uncount();
    this.#whole?.release();
  }

  #uncount(): void {
    this.#memory.count(-this.#countedBytes);
    this.#countedBytes = 0;
  }
}
