/**
 * Upper bounds of the classes in milliseconds, from a fast disk's sync to a stall that costs a leader its leadership.
 */
const BOUNDS_MS = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000] as const;

/** Durations so far, counted by class. */
export interface LatencyCounts {
  /** Upper bounds of the classes in milliseconds, ascending. One more class has no bound. */
  readonly boundsMs: readonly number[];
  /** How many durations fell into each class. One element longer than `boundsMs`. */
  readonly counts: readonly number[];
  readonly count: number;
  readonly sumMs: number;
}

/** Counts durations by class. Each one costs a few comparisons, and memory does not grow. */
export class Latency {
  /** The same durations, for the node's record of the last minutes. */
  readonly recent: RecentLatency = new RecentLatency();
  readonly #counts = new Array<number>(BOUNDS_MS.length + 1).fill(0);
  #count = 0;
  #sumMs = 0;

  add(durationMs: number): void {
    let at = 0;
    while (at < BOUNDS_MS.length && durationMs > BOUNDS_MS[at]!) at++;
    this.#counts[at]!++;
    this.#count++;
    this.#sumMs += durationMs;
    this.recent.add(durationMs);
  }

  /** Returns the counts as they are now. */
  counts(): LatencyCounts {
    return { boundsMs: BOUNDS_MS, counts: [...this.#counts], count: this.#count, sumMs: this.#sumMs };
  }
}

/** The shortest duration that has a class of its own, in milliseconds. */
const LEAST_MS = 0.01;
/** Each class is 9 % wider than the one before, so a percentile is accurate to 5 %. */
const CLASSES_PER_DOUBLING = 8;
/** Enough for 80 s. Longer durations count as 80 s. */
const CLASSES = 184;

/** The median and the 99th percentile of some durations. */
export interface LatencySummary {
  readonly medianMs: number;
  /** The 99th percentile. */
  readonly mostMs: number;
}

/** Durations since the last call of `take`. */
export class RecentLatency {
  readonly #counts = new Uint32Array(CLASSES);
  #count = 0;

  add(durationMs: number): void {
    const at = Math.floor(Math.log2(durationMs / LEAST_MS) * CLASSES_PER_DOUBLING);
    this.#counts[at > 0 ? Math.min(at, CLASSES - 1) : 0]!++;
    this.#count++;
  }

  /** Returns a summary of the durations since the last call, and forgets them; null if there were none. */
  drain(): LatencySummary | null {
    if (this.#count === 0) return null;
    const summary = { medianMs: this.#percentile(0.5), mostMs: this.#percentile(0.99) };
    this.#counts.fill(0);
    this.#count = 0;
    return summary;
  }

  #percentile(share: number): number {
    let left = Math.ceil(share * this.#count);
    let at = 0;
    while ((left -= this.#counts[at]!) > 0) at++;
    return LEAST_MS * 2 ** ((at + 0.5) / CLASSES_PER_DOUBLING);
  }
}
