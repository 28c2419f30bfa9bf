import type { Runtime } from '../../util/runtime.ts';

/** Long enough for a meaningful share, and short compared with anything that an operator would notice. */
const SAMPLE_MS = 20;
/**
 * Share of busy time from which a thread counts as full. A leader with hundreds of connections and one call on each
 * reaches 0.8 and more; with as many calls on few connections, it stays below half.
 */
const FULL_SHARE = 0.7;

/**
 * Measures whether this thread has more work than it can do. If so, anything that saves it work makes everything
 * faster.
 */
export class LoopLoad {
  readonly #runtime: Runtime;
  #sinceMs: number;
  #busyMs: number;
  #isFull = false;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
    this.#sinceMs = runtime.now();
    this.#busyMs = runtime.busyMs();
  }

  isFull(now: number): boolean {
    const passedMs = now - this.#sinceMs;
    if (passedMs < SAMPLE_MS) return this.#isFull;
    const busyMs = this.#runtime.busyMs();
    this.#isFull = busyMs - this.#busyMs >= FULL_SHARE * passedMs;
    this.#sinceMs = now;
    this.#busyMs = busyMs;
    return this.#isFull;
  }
}
