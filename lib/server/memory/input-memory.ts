import { clearInterval, setInterval } from 'node:timers';
import { MemoryPool, type Reservation } from './memory-pool.ts';

/** A request or result up to this size never waits for memory: commands are small, and large ones must not keep them out. */
export const FREE_BYTES: number = 64 << 10;
/** Requests and results up to each of these sizes, such as values and pages, do not wait behind larger ones. */
export const MAX_VALUE_BYTES: number = 256 << 10;
export const MAX_PAGE_BYTES: number = 1280 << 10;
/** A slower upload counts as stalled. Otherwise a few clients could keep all the memory by sending single bytes. */
const MIN_BYTES_PER_MS = 1;

/**
 * The memory for large requests, from their first bytes until their reply.
 *
 * Half of it is charged as the bytes arrive, so a client that only announces a request takes no memory from
 * others. That half grows while the node has memory to spare. Uploads that each hold a part of it could
 * deadlock waiting for the rest, so an upload that finds it full waits for its whole size in the other half.
 */
export class InputMemory {
  readonly wholes: MemoryPool;
  readonly #values: MemoryPool;
  readonly #pages: MemoryPool;
  readonly silenceMs: number;
  readonly #maxArrivedBytes: number;
  readonly #spareBytes: () => number;
  #arrivedBytes = 0;
  #overdrawnBytes = 0;

  /**
   * @param silenceMs an upload that stalls for this long loses its memory if others wait
   * @param extraBytes further memory for the smaller uploads, which otherwise wait in the same line as the largest
   * @param spareBytes returns how many bytes may have arrived, if that is more than half of `maxBytes`
   */
  constructor(
    maxBytes: number,
    silenceMs: number,
    extraBytes: number = 0,
    spareBytes: () => number = () => 0,
  ) {
    this.#spareBytes = spareBytes;
    this.#maxArrivedBytes = maxBytes / 2;
    this.wholes = new MemoryPool(maxBytes / 2);
    this.#values = extraBytes > 0 ? new MemoryPool(extraBytes / 2) : this.wholes;
    this.#pages = extraBytes > 0 ? new MemoryPool(extraBytes / 2) : this.wholes;
    this.silenceMs = silenceMs;
  }

  get bytes(): number {
    return this.pools.reduce(
      (sum, { workBytes }) => sum + workBytes,
      this.#arrivedBytes + this.#overdrawnBytes,
    );
  }

  get pools(): MemoryPool[] {
    return this.#values === this.wholes ? [this.wholes] : [this.#values, this.#pages, this.wholes];
  }

  /** Returns the line in which a request of this size waits. */
  poolOf(bytes: number): MemoryPool {
    if (bytes <= MAX_VALUE_BYTES) return this.#values;
    return bytes <= MAX_PAGE_BYTES ? this.#pages : this.wholes;
  }

  /** Counts the bytes of an upload that skips its line, if they fit into another half. A negative number gives them back. */
  overdraw(bytes: number): boolean {
    if (bytes > 0 && this.#overdrawnBytes + bytes > this.#maxArrivedBytes) return false;
    this.#overdrawnBytes += bytes;
    return true;
  }

  /** Counts bytes that have arrived, if they fit. A negative number gives them back. */
  count(bytes: number): boolean {
    const total = this.#arrivedBytes + bytes;
    if (bytes > 0 && total > this.#maxArrivedBytes && total > this.#spareBytes()) return false;
    this.#arrivedBytes = total;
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
  #overdrawnBytes = 0;
  #whole: Reservation | null = null;
  #isReleased = false;

  constructor(memory: InputMemory, onStall: () => void) {
    this.#memory = memory;
    this.#stallCheck = setInterval(() => {
      const hasMoved = this.#bytes - this.#checkedBytes >= MIN_BYTES_PER_MS * memory.silenceMs;
      this.#checkedBytes = this.#bytes;
      if (!hasMoved && !this.isWaiting && memory.pools.some(({ waiting }) => waiting.size > 0)) onStall();
    }, memory.silenceMs).unref();
  }

  get isWaiting(): boolean {
    return this.#whole?.isWaiting === true;
  }

  /** Ends the wait for memory, unless too many other uploads have done so. Returns whether it has. */
  skipLine(): boolean {
    const whole = this.#whole;
    if (whole?.isWaiting !== true || !this.#memory.overdraw(whole.wantedBytes)) return false;
    this.#overdrawnBytes = whole.wantedBytes;
    whole.pool.grantNow(whole);
    return true;
  }

  /**
   * Called when the request has grown to `bytes`. Returns null if there is memory for more. Otherwise read no further until
   * the promise resolves, which it also does if the upload is released.
   *
   * @param wholeBytes the size that the request can reach
   * @param perByte the memory that it needs for each byte
   */
  growTo(bytes: number, wholeBytes: number, perByte: number = 1): Promise<void> | null {
    this.#bytes = bytes;
    if (this.#isReleased) return null;
    if (this.#whole !== null) return this.isWaiting ? this.#whole.settled() : null;
    if (this.#memory.count(perByte * bytes - this.#countedBytes)) {
      this.#countedBytes = perByte * bytes;
      return null;
    }
    this.#whole = this.#memory.poolOf(wholeBytes).reserve(perByte * wholeBytes);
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
    this.#memory.overdraw(-this.#overdrawnBytes);
    this.#overdrawnBytes = 0;
  }

  #uncount(): void {
    this.#memory.count(-this.#countedBytes);
    this.#countedBytes = 0;
  }
}
