import type { Runtime } from '../../util/runtime.ts';

/** How much too early an item may be called, so that it shares a timer with others. */
const EARLY_MS = 5;
const MAX_ITEMS = 64;

const ofRuntime = new WeakMap<Runtime, SharedTimers>();

/**
 * One timer for many items that are due at about the same time. Nearly all of them are cancelled before, and a separate
 * timer or closure for each would take longer than everything else that a client does for a lock.
 *
 * @example
 * const timer = SharedTimers.of(runtime).at(dueMs);
 * const place = timer.add(renew, lock);
 * timer.cancel(place);
 */
export class SharedTimers {
  readonly #runtime: Runtime;
  #last: SharedTimer | null = null;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  static of(runtime: Runtime): SharedTimers {
    let timers = ofRuntime.get(runtime);
    if (timers === undefined) ofRuntime.set(runtime, (timers = new SharedTimers(runtime)));
    return timers;
  }

  /** Returns a timer that ends at `dueMs` on the runtime's clock, or up to `EARLY_MS` before. Add one item to it. */
  at(dueMs: number): SharedTimer {
    if (this.#last?.takes(dueMs) !== true) this.#last = new SharedTimer(this.#runtime, dueMs);
    return this.#last;
  }
}

export class SharedTimer {
  readonly #dueMs: number;
  readonly #items: unknown[] = [];
  /** What is called with each item; null: it was cancelled. */
  readonly #callbacks: (((item: never) => void) | null)[] = [];
  readonly #cancel: () => void;
  /** Number of items that have neither been called nor cancelled. */
  #left = 0;
  #hasEnded = false;

  constructor(runtime: Runtime, dueMs: number) {
    this.#dueMs = dueMs;
    const onTime = (): void => {
      this.#hasEnded = true;
      for (const [place, item] of this.#items.entries()) this.#callbacks[place]?.(item as never);
    };
    // A program may close its client while it holds a lock, and must not stay until the lock would be renewed.
    this.#cancel = runtime.timer(Math.max(0, dueMs - runtime.now()), onTime, true);
  }

  takes(dueMs: number): boolean {
    const earlyMs = dueMs - this.#dueMs;
    return !this.#hasEnded && earlyMs >= 0 && earlyMs <= EARLY_MS && this.#items.length < MAX_ITEMS;
  }

  /** Has `callback` called with `item`. Returns its place, for `cancel`. */
  add<Item>(callback: (item: Item) => void, item: Item): number {
    this.#left++;
    this.#callbacks.push(callback);
    return this.#items.push(item) - 1;
  }

  /** Has no effect if the timer has ended. */
  cancel(place: number): void {
    if (this.#callbacks[place] === null) return;
    this.#callbacks[place] = null;
    this.#items[place] = null;
    if (--this.#left > 0 || this.#hasEnded) return;
    this.#hasEnded = true;
    this.#cancel();
  }
}
