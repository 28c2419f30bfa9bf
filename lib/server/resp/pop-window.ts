import type { ServerLimits } from '../limits.ts';
import { MAX_PIPELINED_RESULT_BYTES } from './reply-queue.ts';

/** A result that takes less than this part of its timeout shows that the link has room for more. */
const PROMPT_SHARE = 1 / 5;
/** The most that a follower asks for at once, because a link can slow down while the values are on their way. */
const MAX_FOLLOWER_BYTES = 2 << 20;

/**
 * Decides how many pops of one connection may be under way. Their values must fit into `pauseOutputBytes`.
 *
 * A follower receives each value from the leader. On a narrow link, the answers for all its other clients would wait behind large
 * values until they had timed out, and a pop over HTTP would lose its value. On a long link, one pop at a time would exceed the
 * client's own timeout. A follower therefore starts a pipeline with one large pop, allows one more for each prompt result, and
 * returns to one after a late result.
 */
export class PopWindow {
  /** The size of the latest result, or the size that the latest pop expects if that is larger. */
  #valueBytes = 0;
  /** The size of the results that have arrived promptly, in a row. */
  #promptBytes = 0;

  get hasLargeValues(): boolean {
    return this.#valueBytes > MAX_PIPELINED_RESULT_BYTES;
  }

  maxPops({ pauseOutputBytes }: ServerLimits, isLeader: boolean): number {
    const fitting = Math.floor(pauseOutputBytes / this.#valueBytes);
    if (isLeader || !this.hasLargeValues) return fitting;
    const earned = 1 + Math.round(this.#promptBytes / this.#valueBytes);
    return Math.min(fitting, earned, Math.floor(MAX_FOLLOWER_BYTES / this.#valueBytes));
  }

  expect(bytes: number): void {
    if (bytes > this.#valueBytes) this.#valueBytes = bytes;
  }

  /** @param tookMs Infinity if the pop was not timed */
  noteResult(bytes: number, tookMs: number, { commandTimeoutMs }: ServerLimits): void {
    this.#valueBytes = bytes;
    this.#promptBytes = tookMs < PROMPT_SHARE * commandTimeoutMs ? this.#promptBytes + bytes : 0;
  }

  /** Called when a pipeline has ended. The link may be slower when the next one begins. */
  reset(): void {
    this.#promptBytes = 0;
  }
}
