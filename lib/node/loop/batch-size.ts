/**
 * Applying a full batch should not take longer. A thread that needs many milliseconds in a row is interrupted where
 * others want its core, and each time it waits for the turns of all of them. Now and then V8 throws compiled code away,
 * and the next batch takes ten times as long.
 */
const APPLY_MS = 1;
/** At first, nothing is compiled yet. */
const FIRST_BYTES = 64 << 10;
const LEAST_BYTES = 32 << 10;
/** The thread may wait for a core while it applies a batch. The fastest of this many did not. */
const COMPARED = 4;

/**
 * How large a batch may grow. Nothing else happens on a node while it applies one: a megabyte of small commands takes two
 * milliseconds, and ten or more while their code is new. So the size follows from how long the last batches took.
 */
export class BatchSize {
  readonly #leastBytes: number;
  readonly #mostBytes: number;
  #bytes: number;
  /** Milliseconds for each byte of the last full batches. */
  readonly #speeds: number[] = [];

  constructor(mostBytes: number) {
    this.#leastBytes = Math.min(LEAST_BYTES, mostBytes);
    this.#mostBytes = mostBytes;
    this.#bytes = Math.min(FIRST_BYTES, mostBytes);
  }

  /** A batch that has reached this size is full. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Called when a batch of `bytes` has been applied. */
  applied(bytes: number, tookMs: number): void {
    // What a small batch takes says little about its bytes.
    if (bytes < this.#bytes / 2) return;
    this.#speeds.push(tookMs / bytes);
    if (this.#speeds.length > COMPARED) this.#speeds.shift();
    const fitting = APPLY_MS / Math.min(...this.#speeds);
    this.#bytes = Math.max(this.#leastBytes, Math.min(fitting, this.#mostBytes));
  }
}
