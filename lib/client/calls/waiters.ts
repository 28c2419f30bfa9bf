import { soon } from '../../util/runtime.ts';
import { type AbortListener, forgetAbort, listenForAbort } from './abort-signals.ts';

interface Waiter extends AbortListener {
  readonly signal: AbortSignal | undefined;
  readonly resolve: () => void;
}

/**
 * The callers that wait until there is capacity for a call. They are woken one after the other, each after the one before
 * has made its call. If three hundred were woken together, all would use the capacity of one call.
 */
export class Backpressure {
  readonly #hasRoom: () => boolean;
  readonly #waiting = new Set<Waiter>();
  #waking = false;

  constructor(hasRoom: () => boolean) {
    this.#hasRoom = hasRoom;
  }

  get size(): number {
    return this.#waiting.size;
  }

  /** `signal` must not have aborted yet. */
  wait(signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const waiter: Waiter = {
        signal,
        resolve,
        onAbort: () => {
          this.#leave(waiter);
          reject(signal?.reason as Error);
        },
      };
      this.#waiting.add(waiter);
      if (signal !== undefined) listenForAbort(signal, waiter);
      this.look();
    });
  }

  /** Wakes waiting callers if there is capacity now. */
  look(): void {
    if (!this.#waking) this.#wakeNext();
  }

  readonly #wakeNext = (): void => {
    const [first] = this.#waiting;
    this.#waking = first !== undefined && this.#hasRoom();
    if (first === undefined || !this.#waking) return;
    this.#leave(first);
    first.resolve();
    // The next caller is woken after this one has made its call.
    soon(this.#wakeNext);
  };

  #leave(waiter: Waiter): void {
    this.#waiting.delete(waiter);
    if (waiter.signal !== undefined) forgetAbort(waiter.signal, waiter);
  }
}

interface EndWaiter {
  readonly beforeOrder: number;
  left: number;
  readonly resolve: () => void;
}

/** The callers that wait until the calls made so far have ended. */
export class Drains {
  #waiting: EndWaiter[] = [];

  get size(): number {
    return this.#waiting.length;
  }

  /** Waits until the `count` calls with an order below `beforeOrder` have ended. */
  forEnd(beforeOrder: number, count: number): Promise<void> {
    return new Promise((resolve) => this.#waiting.push({ beforeOrder, left: count, resolve }));
  }

  /** A call has ended, or several that were made together have. */
  ended(order: number, count: number): void {
    for (const waiter of this.#waiting) {
      if (order >= waiter.beforeOrder) continue;
      waiter.left -= count;
      if (waiter.left === 0) waiter.resolve();
    }
    this.#waiting = this.#waiting.filter((waiter) => waiter.left > 0);
  }
}
