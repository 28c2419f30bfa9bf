const LONGEST_PAUSE_MS = 3_600_000;

/** Limits how often the same message is emitted. The pause for each key doubles, and starts over after a long silence. */
export class RepeatLimiter {
  readonly #firstPauseMs: number;
  readonly #maxKeys: number;
  /** Never has more than `#maxKeys` entries. */
  readonly #last = new Map<string, { readonly atMs: number; readonly pauseMs: number }>();

  constructor(firstPauseMs: number, maxKeys: number) {
    this.#firstPauseMs = firstPauseMs;
    this.#maxKeys = maxKeys;
  }

  /** Returns whether the message may be emitted now, and if so, counts it. While `maxKeys` keys are pausing, new keys wait too. */
  admits(key: string, nowMs: number): boolean {
    const last = this.#last.get(key);
    if (last === undefined ? !this.#makeRoom(nowMs) : nowMs < last.atMs + last.pauseMs) return false;
    const startsOver = last === undefined || nowMs >= last.atMs + last.pauseMs + LONGEST_PAUSE_MS;
    const pauseMs = startsOver ? this.#firstPauseMs : Math.min(2 * last.pauseMs, LONGEST_PAUSE_MS);
    this.#last.set(key, { atMs: nowMs, pauseMs });
    return true;
  }

  #makeRoom(nowMs: number): boolean {
    if (this.#last.size < this.#maxKeys) return true;
    for (const [key, { atMs, pauseMs }] of this.#last)
      if (nowMs >= atMs + pauseMs) return this.#last.delete(key);
    return false;
  }
}
