import { pause, type Runtime } from '../../../util/runtime.ts';

/** Lets one loop sleep until another part has work for it. */
export class Bell {
  readonly #runtime: Runtime;
  #waiting: AbortController | null = null;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Resolves at the next `ring`, or after `maxMs`. */
  wait(maxMs: number): Promise<void> {
    this.#waiting = new AbortController();
    return pause(this.#runtime, maxMs, this.#waiting.signal);
  }

  /** Costs nothing if nobody waits. */
  ring(): void {
    this.#waiting?.abort();
    this.#waiting = null;
  }
}
