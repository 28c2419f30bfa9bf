const EVERY_MS = 5_000;

/** Says every few seconds how far something is that takes minutes. */
export class LongSteps {
  readonly #say: (line: string) => void;
  readonly #startedMs = performance.now();
  #saidMs = -Infinity;

  constructor(say: (line: string) => void) {
    this.#say = say;
  }

  /** A step has begun whose end cannot be foreseen. */
  begin(step: string): void {
    this.#saidMs = performance.now();
    this.#say(`${((this.#saidMs - this.#startedMs) / 1000).toFixed(0)} s: ${step}`);
  }

  /** Called as often as you like. */
  at(step: string, doneBytes: number, allBytes?: number): void {
    if (performance.now() - this.#saidMs < EVERY_MS) return;
    const all = allBytes === undefined ? '' : ` of ${Math.floor(allBytes / (1 << 20))}`;
    this.begin(`${step}, ${Math.floor(doneBytes / (1 << 20))}${all} MiB`);
  }
}
