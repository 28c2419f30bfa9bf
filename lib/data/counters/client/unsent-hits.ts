/**
 * Further spans are merged into the last span. That may start a block that an exact count would not, but
 * never misses one.
 */
const MAX_SPANS = 32;

/** The hits of one key that have not been sent yet, and which of them can start a block. */
export class UnsentHits {
  /** The sum of all hits. Refunds are negative. */
  total = 0;
  /** The limiter's own duration. */
  readonly ttlMs: number;
  readonly #firstMs: number;
  /** The values of `total` before and after each series of hits that can start a block. */
  #spans: [from: number, to: number][] | undefined;

  constructor(nowMs: number, ttlMs: number) {
    this.#firstMs = nowMs;
    this.ttlMs = ttlMs;
  }

  add(hits: number, canBlock: boolean): void {
    if (canBlock && hits > 0) this.#addSpan(this.total, this.total + hits);
    this.total += hits;
  }

  /** Returns the time that a counter would have left if the first hit had created it. */
  remainingMs(nowMs: number): number {
    return Math.max(Math.round(this.#firstMs + this.ttlMs - nowMs), 1);
  }

  /** Whether a hit that can start a block has taken the counter to `threshold`, if all hits have taken it to `value`. */
  crosses(threshold: number, value: number): boolean {
    const needed = threshold - (value - this.total);
    return this.#spans?.some(([from, to]) => from < needed && needed <= to) === true;
  }

  /** Appends the hits that were made while these were in flight, and returns this object. */
  followedBy(later: UnsentHits | undefined): this {
    if (later === undefined) return this;
    for (const [from, to] of later.#spans ?? []) this.#addSpan(this.total + from, this.total + to);
    this.total += later.total;
    return this;
  }

  #addSpan(from: number, to: number): void {
    const spans = (this.#spans ??= []);
    const last = spans.at(-1);
    const touches = last !== undefined && from <= last[1] && to >= last[0];
    if (last === undefined || (!touches && spans.length < MAX_SPANS)) spans.push([from, to]);
    else [last[0], last[1]] = [Math.min(last[0], from), Math.max(last[1], to)];
  }
}
