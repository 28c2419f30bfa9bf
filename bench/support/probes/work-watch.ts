import { createHook, executionAsyncResource } from 'node:async_hooks';
import { performance, PerformanceObserver } from 'node:perf_hooks';

/** The kinds of work of a thread, by the types of Node's resources whose callbacks belong to them. */
const KINDS: Readonly<Record<string, Work>> = {
  TCP: 'sockets',
  Pipe: 'sockets',
  Immediate: 'turns',
  Timeout: 'timers',
  Promise: 'promises',
};

/** `turns` are callbacks of `setImmediate`, such as a node's turns; `promises` mostly load modules. */
export type Work = 'sockets' | 'turns' | 'timers' | 'promises' | 'garbage' | 'other';

/** Milliseconds for each kind of work. Garbage is collected during other work, and counts for both. */
export type WorkTimes = Readonly<Partial<Record<Work, number>>>;

/** Measures how the event loop of this thread spends its time. */
export class WorkWatch {
  #times = new Map<Work, number>();
  #depth = 0;
  #sinceMs = 0;

  constructor() {
    createHook({
      before: () => {
        if (this.#depth++ === 0) this.#sinceMs = performance.now();
      },
      after: () => {
        if (--this.#depth === 0) this.#add(currentKind(), performance.now() - this.#sinceMs);
      },
    }).enable();
    // These entries arrive one turn of the event loop later.
    new PerformanceObserver((list) => {
      for (const { duration } of list.getEntries()) this.#add('garbage', duration);
    }).observe({ entryTypes: ['gc'] });
  }

  /** Returns the times since the last call. */
  take(): WorkTimes {
    const times = Object.fromEntries(this.#times);
    this.#times = new Map();
    return times;
  }

  #add(kind: Work, ms: number): void {
    this.#times.set(kind, (this.#times.get(kind) ?? 0) + ms);
  }
}

function currentKind(): Work {
  const { constructor } = executionAsyncResource();
  return KINDS[constructor.name] ?? 'other';
}
