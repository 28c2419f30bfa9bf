import type { KeyedEntry } from '../../../bytes/keyed/keyed-entry.ts';
import { endOf, isKept } from './map-entries.ts';

/** Decides which entries have expired at one moment. The deletion of such an entry can be late. */
export class Expiry {
  readonly #clock: { readonly timeMs: number };
  readonly #graceEndMs: number;
  #timeMs: number | undefined;

  constructor(clock: { readonly timeMs: number }, graceEndMs: number) {
    this.#clock = clock;
    this.#graceEndMs = graceEndMs;
  }

  /** Reading a query's clock takes time, and most entries do not expire. */
  get timeMs(): number {
    return (this.#timeMs ??= this.#clock.timeMs);
  }

  /** Whether a timer that is due may belong to a kept entry, which has not expired. */
  get isInGrace(): boolean {
    return this.timeMs < this.#graceEndMs;
  }

  /**
   * Returns when an entry expires; 0: never. A kept entry gets its grace period even before a tick has
   * prolonged it.
   */
  endOf(entry: KeyedEntry): number {
    const endMs = endOf(entry);
    return endMs < this.#graceEndMs && isKept(entry) ? this.#graceEndMs : endMs;
  }

  hasExpired(entry: KeyedEntry): boolean {
    const endMs = this.endOf(entry);
    return endMs !== 0 && endMs <= this.timeMs;
  }
}
