/** The lengths of a pause, in election timeouts. */
export interface PauseRule {
  readonly first: number;
  /** Each pause is this many times as long as the previous one. Default: 1. */
  readonly growth?: number;
  readonly max?: number;
  /** This long after a pause has begun, it is over, and the next one counts as the first. Default: never. */
  readonly resetAfter?: number;
}

/** Keeps nodes that share a fault from passing leadership around at a constant rate. */
export class GrowingPause {
  readonly #rule: Required<PauseRule>;
  readonly #timeoutMs: number;
  #beganMs = -Infinity;
  #length = 0;

  constructor(rule: PauseRule, electionTimeoutMs: number) {
    this.#rule = { growth: 1, max: Infinity, resetAfter: Infinity, ...rule };
    this.#timeoutMs = electionTimeoutMs;
  }

  begin(nowMs: number): void {
    const { first, growth, max } = this.#rule;
    this.#length = this.#isReset(nowMs) ? first : Math.min(growth * this.#length, max);
    this.#beganMs = nowMs;
  }

  /** With `sinceMs`, the length of the pause is counted from that time. */
  isOver(nowMs: number, sinceMs: number = this.#beganMs): boolean {
    return this.#isReset(nowMs) || sinceMs <= nowMs - this.#length * this.#timeoutMs;
  }

  reset(): void {
    this.#beganMs = -Infinity;
  }

  #isReset(nowMs: number): boolean {
    return nowMs - this.#beganMs >= this.#rule.resetAfter * this.#timeoutMs;
  }
}
