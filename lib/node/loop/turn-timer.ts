import { MAX_TIMER_MS } from '../../util/check-options.ts';
import type { Runtime } from '../../util/runtime.ts';

/** The timer that starts a node's turns when nothing else does. */
export class TurnTimer {
  readonly #runtime: Runtime;
  readonly #fired: (now: number) => boolean;
  readonly #wake: () => void;
  #cancelTimer: (() => void) | null = null;
  /** When the timer fires; never later than a turn is due. */
  #firesAtMs = Infinity;
  /** When a turn is due if nothing happens first. */
  #dueMs = Infinity;

  /** `fired` gets the time at which the timer fires, and returns whether that alone is a reason for a turn. */
  constructor(runtime: Runtime, fired: (now: number) => boolean, wake: () => void) {
    this.#runtime = runtime;
    this.#fired = fired;
    this.#wake = wake;
  }

  /** Returns how late the timer is; negative if it is not late. It is late only if the process itself stalled. */
  lateMs(now: number): number {
    return now - this.#firesAtMs;
  }

  /**
   * Sets when the next turn is due. A timer that fires earlier is left alone, because setting a new one in every turn
   * would cost more. When it fires, it is set to the current due time, without a turn: otherwise, an idle follower
   * would spend half of its turns on that.
   */
  arm(dueMs: number): void {
    this.#dueMs = dueMs;
    if (this.#firesAtMs <= dueMs) return;
    this.#cancelTimer?.();
    const nowMs = this.#runtime.now();
    // The due time may be two of the longest election timeouts away. Timers cannot count that far: they would fire at
    // once, forever.
    const delayMs = Math.min(Math.max(Math.ceil(dueMs - nowMs), 0), MAX_TIMER_MS);
    this.#firesAtMs = Math.min(dueMs, nowMs + delayMs);
    this.#cancelTimer = this.#runtime.timer(delayMs, () => {
      const now = this.#runtime.now();
      const turnWanted = this.#fired(now);
      this.#firesAtMs = Infinity;
      if (!turnWanted && now < this.#dueMs) this.arm(this.#dueMs);
      else this.#wake();
    });
  }

  cancel(): void {
    this.#cancelTimer?.();
  }
}
