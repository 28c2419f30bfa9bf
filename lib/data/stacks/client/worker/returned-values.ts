import type { Runtime } from '../../../../util/runtime.ts';

/** How often a worker returns one value because of a transient error, while its own requests succeed. */
export const MAX_RETURNS = 5;
const FIRST_PAUSE_MS = 250;
/** Another worker may finish a value, and an equal value that is pushed much later is a new one. */
const KEEP_MS = 600_000;
/** Returned values are on top of the stack, so few others come between two runs of one. */
const MAX_VALUES = 100_000;

/**
 * Counts how often a worker has returned each value. Without a limit, a value whose handler always times out would stay on
 * top, and block the stack on a healthy cluster. Values have no identity, so they are known by their checksums.
 */
export class ReturnedValues {
  readonly #runtime: Runtime;
  /** In the order of `atMs`. */
  readonly #entries = new Map<number, { readonly count: number; readonly atMs: number }>();

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** While this holds, a take needs no checksum. */
  get isEmpty(): boolean {
    if (this.#entries.size > 0) this.#prune();
    return this.#entries.size === 0;
  }

  countOf(checksum: number | undefined): number {
    return checksum === undefined ? 0 : (this.#entries.get(checksum)?.count ?? 0);
  }

  /** Takes the count instead of adding to it, so that equal values which fail together do not use up each other's returns. */
  note(checksum: number, count: number): void {
    const highest = Math.max(count, this.countOf(checksum));
    this.#entries.delete(checksum);
    this.#entries.set(checksum, { count: highest, atMs: this.#runtime.now() });
  }

  forget(checksum: number | undefined): void {
    if (checksum !== undefined) this.#entries.delete(checksum);
  }

  #prune(): void {
    const oldestMs = this.#runtime.now() - KEEP_MS;
    for (const [checksum, { atMs }] of this.#entries) {
      if (atMs >= oldestMs && this.#entries.size <= MAX_VALUES) return;
      this.#entries.delete(checksum);
    }
  }
}

/** Returns the pause before a value that has been returned `count` times is returned again. */
export function returnPauseMs(count: number): number {
  return FIRST_PAUSE_MS * 2 ** count;
}
