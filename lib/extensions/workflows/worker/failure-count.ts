import { MapInTransaction } from '../../../data/maps/client/map-in-transaction.ts';
import type { RunStore } from '../client/run-store.ts';
import { FAILURES_KEY } from '../layout.ts';

const GATHER_MS = 1000;

/** Adds a worker's failed attempts to the workflow's total. All workers share that key, so no commit of a run depends on it. */
export class FailureCount {
  readonly #store: RunStore;
  #count = 0;
  #isClosed = false;
  #flushing: Promise<void> | undefined;
  #cancel: (() => void) | undefined;

  constructor(store: RunStore) {
    this.#store = store;
  }

  add(): void {
    if (this.#isClosed) return;
    this.#count++;
    this.#cancel ??= this.#store.calls.runtime.timer(GATHER_MS, () => {
      this.#flushing = this.#flush();
    });
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([this.#flushing, this.#flush()]);
  }

  /** Never rejects. A count that could not be stored is added with the next failure. */
  async #flush(): Promise<void> {
    const [store, count] = [this.#store, this.#count];
    this.#cancel?.();
    this.#cancel = undefined;
    this.#count = 0;
    if (count === 0) return;
    await store
      .commit(
        async (attempt) => {
          const map = new MapInTransaction<number>(attempt, store.name);
          map.put(FAILURES_KEY, ((await map.get(FAILURES_KEY)) ?? 0) + count);
        },
        { timeoutMs: GATHER_MS },
      )
      .catch(() => (this.#count += count));
  }
}
