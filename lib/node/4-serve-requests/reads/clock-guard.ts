import type { Runtime } from '../../../util/runtime.ts';

/**
 * Notices when the monotonic clock cannot be trusted: it stops while a virtual machine is suspended, and the wall clock
 * does not. Code that relied on an hour not having passed must then start again. A step of the wall clock (NTP, an
 * operator) looks the same here, and costs no more than that.
 */
export class ClockGuard {
  readonly #runtime: Runtime;
  readonly #toleranceMs: number;
  readonly #anchorMs: number;
  #skewMs: number;
  #anchoredMs: number;

  /** Notices when the clocks diverge by more than `toleranceMs` within `anchorMs`. */
  constructor(runtime: Runtime, toleranceMs: number, anchorMs: number) {
    this.#runtime = runtime;
    this.#toleranceMs = toleranceMs;
    this.#anchorMs = anchorMs;
    this.#anchoredMs = runtime.now();
    this.#skewMs = runtime.wallNow() - this.#anchoredMs;
  }

  /** Whether the clocks have advanced equally since the last anchor. After `false`, the comparison starts from here. */
  check(nowMs: number): boolean {
    const skew = this.#runtime.wallNow() - nowMs;
    const sound = Math.abs(skew - this.#skewMs) <= this.#toleranceMs;
    // Do not set a new anchor at every check, or many small steps would go unnoticed.
    if (!sound || nowMs - this.#anchoredMs >= this.#anchorMs) {
      this.#skewMs = skew;
      this.#anchoredMs = nowMs;
    }
    return sound;
  }
}
