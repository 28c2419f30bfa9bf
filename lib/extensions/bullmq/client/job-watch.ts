import type { Outlook } from '../state/calls.ts';
import { systemRuntime } from '../../../util/runtime.ts';
import { ANSWER_MS, type BullConnection } from './bull-connection.ts';

const WAIT_MS = 20_000;
const RETRY_MS = 250;
const NOTHING_SEEN: Outlook = [-1, false, 0];

/** Called with the time at which to look for a job, in milliseconds since 1970; 0 means now. */
export type OnJobDue = (atMs: number) => void;

const watches = new WeakMap<BullConnection, Map<string, JobWatch>>();

/**
 * Tells the idle workers of a queue when there is a job, while the leader is of a release that has no lines for them. All
 * that share a connection share one waiting query. Each change wakes one of them, on every connection: when that one takes
 * a job, this is the next change.
 */
export class JobWatch {
  readonly #connection: BullConnection;
  readonly #queue: string;
  readonly #waiters = new Set<OnJobDue>();
  #seen = NOTHING_SEEN;
  #asking: AbortController | null = null;
  #users = 0;

  private constructor(connection: BullConnection, queue: string) {
    this.#connection = connection;
    this.#queue = queue;
  }

  /** Call `release` once for each call of this. */
  static acquire(connection: BullConnection, queue: string): JobWatch {
    const byQueue = watches.get(connection) ?? new Map<string, JobWatch>();
    const watch = byQueue.get(queue) ?? new JobWatch(connection, queue);
    watches.set(connection, byQueue.set(queue, watch));
    watch.#users++;
    return watch;
  }

  release(): void {
    if (--this.#users === 0) watches.get(this.#connection)!.delete(this.#queue);
    this.restart();
  }

  /** Calls `waiter` once. */
  add(waiter: OnJobDue): void {
    this.#waiters.add(waiter);
    this.#ask();
  }

  delete(waiter: OnJobDue): void {
    this.#waiters.delete(waiter);
  }

  /** Restarts the query, because a worker that stops may have been woken for a job that it will not take. */
  restart(): void {
    this.#asking?.abort();
    this.#asking = null;
    this.#seen = NOTHING_SEEN;
    this.#ask();
  }

  #ask(): void {
    if (this.#asking !== null || this.#waiters.size === 0) return;
    const asking = (this.#asking = new AbortController());
    const again = (outlook?: Outlook): void => {
      if (this.#asking !== asking) return;
      this.#asking = null;
      if (outlook !== undefined) this.#tell(outlook);
      this.#ask();
    };
    const options = { level: 'local', timeoutMs: WAIT_MS + ANSWER_MS, signal: asking.signal } as const;
    this.#connection.ask('outlook', this.#queue, [this.#seen, WAIT_MS], options).then(again, () => {
      // A worker looks for a job when its wait ends, and reports what is wrong then.
      if (this.#asking === asking) systemRuntime.timer(RETRY_MS, again, true);
    });
  }

  #tell(outlook: Outlook): void {
    if (this.#waiters.size === 0) return;
    const [, hasJob, delayedUntil] = outlook;
    const isOtherTime = delayedUntil !== 0 && delayedUntil !== this.#seen[2];
    this.#seen = outlook;
    for (const [at, waiter] of [...this.#waiters].entries()) {
      const takesJob = hasJob && at === 0;
      if (!takesJob && !isOtherTime) break;
      this.#waiters.delete(waiter);
      waiter(takesJob ? 0 : delayedUntil);
    }
  }
}
