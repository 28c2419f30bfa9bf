import type { Runtime } from '../../util/runtime.ts';

/** How often a clock ticks while something waits on it. */
export const TICK_MS = 20;
/** Timers are this late even in an idle process. */
const LATE_MS = 5;
/**
 * One turn of the event loop uses up at most this share of a timeout, however long it takes. So a blocked
 * thread leaves a call enough turns to complete, while the calls of a merely busy process still time out on
 * schedule.
 */
const TURN_SHARE = 1 / 32;

function longestTurnOf(timeoutMs: number): number {
  return Math.max(timeoutMs * TURN_SHARE, TICK_MS) + LATE_MS;
}

/**
 * The clock of timeouts: it stands still while the thread is blocked or the process is stopped. A program that makes a
 * call and then computes for six seconds has not even sent it, and the cluster is not to blame for that.
 *
 * Leases must not use it, because they run out at the cluster meanwhile.
 */
export class RunningClock {
  /** Set while a rate holds calls back. That slows them down, and must not fail them. */
  isPaused = false;
  #tickMs: number;
  #nowMs: number;
  readonly #usualTurnMs: number;
  /**
   * The most time that one turn can count for. It is lower than usual until the last of the shorter timeouts
   * has ended.
   */
  #turnMs: number;
  #shortUntilMs = -Infinity;

  /** `timeoutMs` is the usual timeout. */
  constructor(realMs: number, timeoutMs: number) {
    this.#tickMs = this.#nowMs = realMs;
    this.#turnMs = this.#usualTurnMs = longestTurnOf(timeoutMs);
  }

  /** Prepares for a timeout that begins now and differs from the usual one. */
  allowFor(timeoutMs: number): void {
    const turnMs = longestTurnOf(timeoutMs);
    if (turnMs >= this.#usualTurnMs) return;
    this.#turnMs = Math.min(this.#turnMs, turnMs);
    this.#shortUntilMs = Math.max(this.#shortUntilMs, this.#nowMs + this.#usualTurnMs + timeoutMs);
  }

  /** Returns its time at `realMs` of `Runtime.now`. */
  at(realMs: number): number {
    if (this.isPaused) return this.#nowMs;
    return this.#nowMs + Math.min(Math.max(realMs - this.#tickMs, 0), this.#turnMs);
  }

  /**
   * Like `at`, and also advances the clock. Call it only when the event loop has turned, or when nothing
   * waits on the clock.
   */
  tick(realMs: number): number {
    this.#nowMs = this.at(realMs);
    this.#tickMs = Math.max(this.#tickMs, realMs);
    if (this.#nowMs > this.#shortUntilMs) this.#turnMs = this.#usualTurnMs;
    return this.#nowMs;
  }
}

/**
 * Like `Runtime.timer`, but the time by which a blocked thread delays one of its steps does not count. Input that is
 * ready is read before `callback` runs.
 */
export function runningTimer(runtime: Runtime, delayMs: number, callback: () => void): () => void {
  let isCancelled = false;
  let cancelStep = (): void => undefined;
  const wait = (leftMs: number): void => {
    const stepMs = Math.ceil(Math.min(leftMs, longestTurnOf(delayMs) - LATE_MS));
    const startMs = runtime.now();
    cancelStep = runtime.timer(stepMs, () => {
      const restMs = leftMs - Math.min(runtime.now() - startMs, stepMs + LATE_MS);
      if (restMs > 0) wait(restMs);
      else
        runtime.defer(() => {
          if (!isCancelled) callback();
        });
    });
  };
  wait(delayMs);
  return () => {
    isCancelled = true;
    cancelStep();
  };
}
