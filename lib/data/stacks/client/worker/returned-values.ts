import type { Runtime } from '../../../../util/runtime.ts';

/** How often a worker returns one value because of a transient error, while its own requests succeed. */
export const MAX_RETURNS = 5;
const FIRST_PAUSE_MS = 250;
const MAX_PAUSE_MS = 4000;
/** Another worker may finish a value, and an equal value that is pushed much later is a new one. */
const KEEP_MS = 600_000;
/** Returned values are on top of the stack, so few others come between two runs of one. */
const MAX_VALUES = 100_000;

/** How often a worker has returned one value. */
export interface Returns {
  /** Decides the pause before the next return. */
  readonly all: number;
  /** Those that count towards `MAX_RETURNS`. */
  readonly counted: number;
}

export const NO_RETURNS: Returns = { all: 0, counted: 0 };

/**
 * Counts how often a worker has returned each value. Without a limit, a value whose handler always times out would stay on
 * top, and block the stack on a healthy cluster. Values have no identity, so they are known by their checksums.
 */
export class ReturnedValues {
  readonly #runtime: Runtime;
  /** In the order of `atMs`. */
  readonly #entries = new Map<number, Returns & { readonly atMs: number }>();

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** While this holds, a take needs no checksum. */
  get isEmpty(): boolean {
    if (this.#entries.size > 0) this.#prune();
    return this.#entries.size === 0;
  }

  of(checksum: number | undefined): Returns {
    return checksum === undefined ? NO_RETURNS : (this.#entries.get(checksum) ?? NO_RETURNS);
  }

  /** Takes the counts instead of adding to them, so that equal values which fail together do not use up each other's returns. */
  note(checksum: number, { all, counted }: Returns): void {
    const before = this.of(checksum);
    this.#entries.delete(checksum);
    this.#entries.set(checksum, {
      all: Math.max(all, before.all),
      counted: Math.max(counted, before.counted),
      atMs: this.#runtime.now(),
    });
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
  return Math.min(FIRST_PAUSE_MS * 2 ** count, MAX_PAUSE_MS);
}
