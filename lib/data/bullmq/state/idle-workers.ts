import type { Stock } from '../../../machine/state-machine.ts';
import { List } from './calls.ts';
import type { QueueRecord } from './records.ts';
import type { Store } from './store.ts';

/** If workers have waited for more queues than this, all are forgotten. That costs each at most one needless attempt. */
const MAX_QUEUES = 100_000;

interface Watched {
  takes: number;
  /** When the first delayed job is due, as an idle worker was told; 0 if none may know. */
  knownDueMs: number;
}

/**
 * Says how many idle workers of a queue the leader should wake: one for each job, and one to learn when the first delayed
 * job is due, which then sets its own timer. Redis's marker does the same. This is no replicated state.
 */
export class IdleWorkers {
  readonly #queues = new Map<string, Watched>();

  stock(store: Store, queue: QueueRecord): Stock {
    let watched = this.#queues.get(queue.name);
    if (watched === undefined) {
      if (this.#queues.size >= MAX_QUEUES) this.#queues.clear();
      this.#queues.set(queue.name, (watched = { takes: 0, knownDueMs: 0 }));
    }
    const isStopped = queue.isPaused || queue.isMaxed;
    if (!isStopped && queue.hasWaiting) {
      const slots = queue.concurrency < 0 ? Infinity : queue.concurrency - queue.count(List.active);
      const waiting = queue.count(List.wait) + queue.count(List.prioritized);
      return { ready: Math.min(waiting, slots), taken: watched.takes };
    }
    // Under rules 1, a queue that is stopped does not tell its workers when a job is due.
    const dueMs = isStopped && store.rules < 2 ? null : store.firstMs(queue, List.delayed);
    return { ready: dueMs === null || dueMs === watched.knownDueMs ? 0 : 1, taken: watched.takes };
  }

  /** Call it with the queues of each command. */
  notice(queues: Iterable<QueueRecord>): void {
    if (this.#queues.size === 0) return;
    for (const { name, takes, knownDueMs } of queues) {
      const watched = this.#queues.get(name);
      if (watched === undefined) continue;
      watched.takes += takes;
      watched.knownDueMs = knownDueMs ?? watched.knownDueMs;
    }
  }
}
