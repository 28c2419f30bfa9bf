import { performance } from 'node:perf_hooks';
import type { TransportLimits } from './transport-options.ts';

/** After a connection is lost, it redials at once, then after 1, 2, 4 and 8 ms, before the back-off begins. */
const QUICK_REDIALS = 5;
/** How many times in a row a connection may be lost shortly after it was made and still be redialled at once. */
const MAX_YOUNG_LOSSES = 3;

/** Maximum time for a peer to answer, as a multiple of `dialTimeoutMs`. */
const MAX_TIMEOUT_FACTOR = 4;

/** Decides how long a lane waits before it dials again, and for how long it then waits for an answer. */
export class RedialPace {
  readonly #limits: TransportLimits;
  readonly #random: () => number;
  #backoffMs: number;
  #connectedAtMs = 0;
  #quickRedials = 0;
  #youngLosses = 0;
  /** Number of pauses since one was cut short. */
  #pausesSinceCut = 2;
  /** Set after a working connection was lost, until there is evidence of what happened to the peer. */
  #lost = false;
  #answerMs: number;

  constructor(limits: TransportLimits, random: () => number = Math.random) {
    this.#limits = limits;
    this.#random = random;
    this.#backoffMs = limits.minRedialMs;
    this.#answerMs = limits.dialTimeoutMs;
  }

  /** How long a peer may take to answer once it has been reached. */
  get answerMs(): number {
    return this.#answerMs;
  }

  /**
   * Called when a peer was reached but did not answer in time. It gets more time at the next attempt. Otherwise a
   * process on a busy host would start to work on each connection, and finish none before it is given up.
   */
  unanswered(): void {
    this.#answerMs = Math.min(2 * this.#answerMs, MAX_TIMEOUT_FACTOR * this.#limits.dialTimeoutMs);
  }

  /** Restarts the back-off from its beginning. */
  hurry(): void {
    this.#backoffMs = this.#limits.minRedialMs;
  }

  /**
   * Called when the peer shows during a pause that it is running. Returns whether to dial at once. Two pauses in a row are
   * not cut short: if the peer sends frames but accepts no connections, each frame would cause another dial.
   */
  cutShort(): boolean {
    if (this.#pausesSinceCut < 2) return false;
    this.#pausesSinceCut = 0;
    return true;
  }

  /** Called when a connection works. */
  connected(): void {
    this.#connectedAtMs = performance.now();
    this.#lost = false;
    this.#answerMs = this.#limits.dialTimeoutMs;
  }

  /** For how long the present connection has worked. */
  get connectedMs(): number {
    return performance.now() - this.#connectedAtMs;
  }

  /** Called when a connection that worked has ended, or is given up. */
  lost(): void {
    this.#youngLosses = this.connectedMs < this.#limits.minRenewedAgeMs ? this.#youngLosses + 1 : 0;
    this.#lost = true;
    // If connections are lost as soon as they are up, the cause persists. After several in a row, do not hurry.
    if (this.#youngLosses > MAX_YOUNG_LOSSES) return;
    this.hurry();
    this.#pausesSinceCut = 2;
    this.#quickRedials = QUICK_REDIALS;
  }

  /**
   * Called when a port refuses connections. Returns whether this is the first sign that the peer's process has ended.
   */
  portRefused(): boolean {
    if (!this.#lost) return false;
    this.#lost = false;
    this.#quickRedials = 0;
    return true;
  }

  /** Called when one node has refused the other, which cannot be resolved within milliseconds. */
  rejected(): void {
    this.#quickRedials = 0;
    this.#lost = false;
    this.#backoffMs = this.#limits.maxRedialMs;
  }

  /** Returns the time to wait before the next dial; 0: none. */
  next(): number {
    if (this.#quickRedials > 0) {
      // For a moment the kernel may still accept connections for a dying process and then reset them: retry at once
      // until the answer is clear.
      const delayMs =
        this.#quickRedials === QUICK_REDIALS ? 0 : 1 << (QUICK_REDIALS - 1 - this.#quickRedials);
      this.#quickRedials--;
      return delayMs;
    }
    this.#lost = false;
    this.#pausesSinceCut++;
    const delayMs = this.#backoffMs * (0.5 + this.#random() / 2);
    this.#backoffMs = Math.min(this.#backoffMs * 2, this.#limits.maxRedialMs);
    return delayMs;
  }
}
