/** With two, the next pair can leave when the second has brought its job, or earlier with another call. */
const MAX_TAKES = 2;
/** After takes in vain, up to this many jobs go without. */
const MAX_SKIPPED = 1023;

/**
 * Counts the takes that an idle worker has sent in advance, and decides whether it sends more. The leader holds them for a
 * moment, and puts one behind the next push instead of calling the worker. They find nothing if the stream pauses, or if
 * they go through a follower, and then cost an entry.
 */
export class Prefetch {
  /** Takes that have no answer yet. */
  takes = 0;
  #skipped = 0;
  #backoff = 0;

  /** How many more may be sent. */
  get room(): number {
    return MAX_TAKES - this.takes;
  }

  /** Called when a job of a stream has succeeded. */
  allows(): boolean {
    if (this.#skipped === 0) return true;
    this.#skipped--;
    return false;
  }

  answered(hasFound: boolean): void {
    this.takes--;
    if (hasFound) this.#backoff >>= 1;
    else {
      this.#skipped = this.#backoff;
      this.#backoff = Math.min(2 * this.#backoff + 1, MAX_SKIPPED);
    }
  }
}
