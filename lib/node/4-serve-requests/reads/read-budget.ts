import type { Runtime } from '../../../util/runtime.ts';

const MAX_READS = 512;
/** Includes the time that the callers spend between their reads. */
const MAX_MS = 5;

/**
 * Limits the reads that are answered synchronously in one iteration of the event loop. A program that awaits such reads in
 * a loop runs only microtasks, so without a limit the node would neither read its sockets nor send heartbeats.
 */
export class ReadBudget {
  readonly #runtime: Pick<Runtime, 'now' | 'defer'>;
  /** Above 0 exactly while a reset is scheduled. */
  #reads = 0;
  #untilMs = 0;
  readonly #reset = (): void => {
    this.#reads = 0;
  };

  constructor(runtime: Pick<Runtime, 'now' | 'defer'>) {
    this.#runtime = runtime;
  }

  /** Counts a read. Returns false if it must wait for the node's next turn. */
  take(): boolean {
    const nowMs = this.#runtime.now();
    if (this.#reads++ === 0) {
      this.#untilMs = nowMs + MAX_MS;
      this.#runtime.defer(this.#reset);
    }
    return this.#reads <= MAX_READS && nowMs < this.#untilMs;
  }
}
