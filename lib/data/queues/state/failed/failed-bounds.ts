import { getU64, viewOf } from '../../../../../protocol/byte-writer.ts';
import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { get48, set48 } from '../../../../machine/shared/due-times.ts';
import type { JobCursor } from '../job-cursor.ts';
import { JOB_IDS_END, type JobKey } from '../job-key.ts';
import type { JobTables } from '../job-tables.ts';
import type { NumberRow } from '../number-row.ts';
import { State } from '../queue-head.ts';
import { Policy, type QueuePolicies } from '../queue-policies.ts';
import { type QueueTimers, Timer } from '../queue-timers.ts';

/** How many jobs one step puts in order or removes. It affects results, so it must never change. */
const AT_ONCE = 1000;
/** Offsets in a key of the order: | queue u32 | failedMs u48 | id u48 |. */
const [TIME_AT, ID_AT, ORDER_END] = [4, 10, 16];

/**
 * Keeps the failed jobs of a queue within `maxFailed` and `keepFailedMs`. Those that failed first go first, which is not the
 * order of their ids. So a queue with a bound has an index by time, which is filled in steps when the bound is set.
 */
export class FailedBounds {
  readonly #failed: KeyedMap;
  readonly #order: KeyedMap;
  readonly #policies: QueuePolicies;
  readonly #timers: QueueTimers;
  readonly #key = Buffer.alloc(ORDER_END);
  readonly #view = viewOf(this.#key);

  constructor(tables: JobTables, policies: QueuePolicies, timers: QueueTimers) {
    this.#failed = tables.failed;
    this.#order = tables.failedOrder;
    this.#policies = policies;
    this.#timers = timers;
  }

  /** Called for a job that has just failed permanently. */
  add(job: JobCursor): void {
    if (!isBounded(this.#policies.find(job.key))) return;
    this.#order.set(this.#keyOf(job.key, job.timeMs), 0, ORDER_END, this.#key, 0, 0);
    this.plan(job);
  }

  /** Reads the beginning of the order, if `add` would. */
  readFirst(job: JobCursor): void {
    const policy = this.#policies.find(job.key);
    if (policy !== null) this.#dueMs(job, policy);
  }

  /** Called for a job that is about to leave the failed ones. */
  remove({ key, timeMs }: JobCursor): void {
    if (this.#order.count > 0) this.#order.delete(this.#keyOf(key, timeMs), 0, ORDER_END);
  }

  /** Reads what `remove` would. */
  read({ key, timeMs }: JobCursor): void {
    if (this.#order.count > 0) this.#order.find(this.#keyOf(key, timeMs), 0, ORDER_END);
  }

  /** Sets the timer of the cursor's queue for the next thing to do. */
  plan(job: JobCursor): void {
    const policy = this.#policies.open(job.key);
    // Jobs that fail without a bound are not put in order.
    if (!isBounded(policy)) policy.set(Policy.orderedTo, 0);
    const dueMs = this.#dueMs(job, policy);
    const timer = this.#timers.keyOf(Timer.bounds, job.key.queue);
    if (policy.get(Policy.timerMs) > 0) this.#timers.delete(timer, policy.get(Policy.timerMs) - 1);
    policy.set(Policy.timerMs, dueMs === null ? 0 : dueMs + 1);
    if (dueMs !== null) this.#timers.add(timer, dueMs);
  }

  /** Handles that timer. `discard` must remove the job `job.key`. */
  step(job: JobCursor, nowMs: number, discard: () => void): void {
    const policy = this.#policies.open(job.key);
    const { entry } = this.#order;
    if (policy.get(Policy.orderedTo) < JOB_IDS_END) this.#putInOrder(job.key, policy);
    else
      for (let i = 0; i < AT_ONCE && (this.#dueMs(job, policy) ?? Infinity) <= nowMs; i++) {
        job.key.id = get48(entry.page, entry.keyAt + ID_AT);
        discard();
      }
    this.plan(job);
  }

  #putInOrder(key: JobKey, policy: NumberRow): void {
    const failed = this.#failed;
    key.id = policy.get(Policy.orderedTo);
    for (let i = 0; i < AT_ONCE; i++, key.id++) {
      if (!key.seekIn(failed)) {
        key.id = JOB_IDS_END;
        break;
      }
      const failedMs = getU64(failed.entry.page, failed.entry.headAt + 2);
      this.#order.set(this.#keyOf(key, failedMs), 0, ORDER_END, this.#key, 0, 0);
    }
    policy.set(Policy.orderedTo, key.id);
  }

  /**
   * Returns when the next step is due, or null if never. Once all jobs are indexed, this leaves
   * `#order.entry` at the oldest failed job.
   */
  #dueMs({ key, queue }: JobCursor, policy: NumberRow): number | null {
    const order = this.#order;
    if (!isBounded(policy)) return null;
    if (policy.get(Policy.orderedTo) < JOB_IDS_END) return 0;
    if (queue.count(State.failed) === 0) return null;
    order.seek(this.#keyOf(key, 0), 0, TIME_AT);
    if (queue.count(State.failed) > (policy.get(Policy.maxFailed) || Infinity)) return 0;
    const keepMs = policy.get(Policy.keepFailedMs);
    return keepMs === 0 ? null : get48(order.entry.page, order.entry.keyAt + TIME_AT) + keepMs;
  }

  #keyOf({ queue, id }: JobKey, failedMs: number): Uint8Array {
    this.#view.setUint32(0, queue);
    set48(this.#view, TIME_AT, failedMs);
    set48(this.#view, ID_AT, id);
    return this.#key;
  }
}

function isBounded(policy: NumberRow | null): boolean {
  return policy !== null && policy.get(Policy.maxFailed) + policy.get(Policy.keepFailedMs) > 0;
}
