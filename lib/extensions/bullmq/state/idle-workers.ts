import { readInput } from '../../../machine/defined/read-input.ts';
import type { Stock } from '../../../machine/state-machine.ts';
import { topicOf, type Topics } from '../../../machine/topics.ts';
import { BullLevel, List, type NewJob } from './calls.ts';
import { queueKey } from './encoding.ts';
import type { QueueRecord } from './records.ts';
import type { Store } from './store.ts';

/** If workers have waited for more queues than this, all are forgotten. That costs each at most one needless attempt. */
const MAX_QUEUES = 100_000;
/** A larger command is not read in advance. */
const MAX_READ_BYTES = 1 << 16;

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
  /** Null without a node. */
  topics: Topics | null = null;
  readonly #queues = new Map<string, Watched>();

  stock(store: Store, queue: QueueRecord): Stock {
    let watched = this.#queues.get(queue.name);
    if (watched === undefined) {
      if (this.#queues.size >= MAX_QUEUES) this.#queues.clear();
      this.#queues.set(queue.name, (watched = { takes: 0, knownDueMs: 0 }));
    }
    const isStopped = queue.isPaused || queue.isMaxed;
    if (!isStopped && queue.hasWaiting) {
      const waiting = queue.count(List.wait) + queue.count(List.prioritized);
      return { ready: Math.min(waiting, freeSlots(queue)), taken: watched.takes };
    }
    // Under rules 1, a queue that is stopped does not tell its workers when a job is due.
    const dueMs =
      isStopped && store.rules < BullLevel.boundedSteps ? null : store.firstMs(queue, List.delayed);
    return { ready: dueMs === null || dueMs === watched.knownDueMs ? 0 : 1, taken: watched.takes };
  }

  /** Call it with the queues of each command and tick. Only their workers and readers of events are checked again. */
  notice(queues: readonly QueueRecord[]): void {
    for (const { name, takes, knownDueMs } of queues) {
      if (this.topics !== null) withBytes(name, this.#touch);
      const watched = this.#queues.get(name);
      if (watched === undefined) continue;
      watched.takes += takes;
      watched.knownDueMs = knownDueMs ?? watched.knownDueMs;
    }
  }

  readonly #touch = (bytes: Uint8Array, start: number, end: number): void =>
    this.topics?.touch(bytes, start, end);
}

export function topicOfQueue(name: string): number {
  return withBytes(name, topicOf);
}

function withBytes<T>(name: string, use: (bytes: Uint8Array, start: number, end: number) => T): T {
  const key = queueKey(name);
  return typeof key === 'string'
    ? use(Buffer.from(key), 0, Buffer.byteLength(key))
    : use(key.buffer, 0, key.position);
}

function freeSlots(queue: QueueRecord): number {
  return queue.concurrency < 0 ? Infinity : Math.max(queue.concurrency - queue.count(List.active), 0);
}

/** Returns how many jobs of the `add` or `batch` in `bytes[start, end)` workers could probably take at once. */
export function supplies(
  store: Store,
  queue: QueueRecord,
  bytes: Uint8Array,
  start: number,
  end: number,
): number {
  // If jobs wait although workers do, a limit holds them back.
  if (queue.isPaused || queue.hasWaiting || end - start > MAX_READ_BYTES) return 0;
  const isReady = ([id, , , , , placement]: NewJob): boolean =>
    !(placement?.delay ?? placement?.awaitsChildren ?? placement?.deduplication) &&
    (id === null || store.job(queue, id) === undefined);
  try {
    const [, name, [, input]] = readInput(bytes, start, end) as [number, string, [string, unknown]];
    const calls = (name === 'add' ? [[name, [input]]] : input) as [name: string, inputs: [NewJob[]]][];
    const jobs = calls.flatMap(([call, [added]]) => (call === 'add' ? added : []));
    return Math.min(jobs.filter(isReady).length, freeSlots(queue));
  } catch {
    // The command will be refused.
    return 0;
  }
}
