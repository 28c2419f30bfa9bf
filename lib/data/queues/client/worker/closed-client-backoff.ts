import { isOfClosedClient } from '../failure.ts';

const FIRST_REST_MS = 500;
const LONGEST_REST_MS = 10_000;
/** One success proves little, because only some jobs may use the closed client. */
const SUCCESSES_TO_RECOVER = 20;

/**
 * Slows down a worker whose handlers keep using a closed client, as happens when a program shuts down in the wrong order. Each
 * such failure is immediate and costs an attempt, so at full speed the worker would fail its whole queue.
 */
export class ClosedClientBackoff {
  /** The rest after the next such failure. It is 0 for the first one, which may concern only its own job. */
  #nextRestMs = 0;
  #successesInRow = 0;

  noteSuccess(): void {
    if (this.#nextRestMs > 0 && ++this.#successesInRow >= SUCCESSES_TO_RECOVER) this.#nextRestMs = 0;
  }

  /** Notes a handler's error, and returns how long its slot rests before it takes another job. */
  restMsAfter(error: unknown): number {
    if (!isOfClosedClient(error)) return 0;
    const restMs = this.#nextRestMs;
    this.#nextRestMs = Math.min(Math.max(2 * restMs, FIRST_REST_MS), LONGEST_REST_MS);
    this.#successesInRow = 0;
    return restMs;
  }
}
