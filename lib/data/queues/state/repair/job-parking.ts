import { copyOf } from '../../../../../protocol/byte-writer.ts';
import type { Parking } from '../../../../machine/loss-handling.ts';
import { set48 } from '../../../../machine/shared/due-times.ts';
import type { JobCursor } from '../job-cursor.ts';
import { JOB_AT, JobKey, KEY_END } from '../job-key.ts';
import type { JobStore } from '../job-store.ts';
import { State } from '../queue-head.ts';
import { ASIDE_MS, HELD_MS } from '../successors.ts';

/**
 * Parks waiting jobs that cannot be read, because each would fail every take of its queue. A parked job is
 * delayed until `ASIDE_MS`, and keeps its key, its group and its damaged body. When it can be read again, it
 * returns to its place.
 */
export class JobParking implements Parking {
  readonly #jobs: JobStore;
  readonly #job: JobCursor;

  constructor(jobs: JobStore) {
    this.#jobs = jobs;
    this.#job = jobs.cursor();
  }

  isInTheWay(owner: number, key: Uint8Array): boolean {
    const { store, tables } = this.#jobs;
    const isOfJob = [tables.waiting, tables.ranked, tables.extras].includes(store.maps[owner]!);
    return (
      isOfJob && key.length === KEY_END - JOB_AT && this.#find(key, State.waiting) && this.#hasQueue(key)
    );
  }

  keys(most: number): Uint8Array[] {
    const [from, before] = [ASIDE_MS, HELD_MS].map((timeMs) => {
      const { bytes, view } = new JobKey();
      set48(view, 0, timeMs);
      return bytes.subarray(0, JOB_AT);
    });
    const keys: Uint8Array[] = [];
    if (this.#jobs.tables.delayed.count === 0) return keys;
    for (
      const cursor = this.#jobs.tables.timers.cursor({ from, before });
      keys.length < most && cursor.next();
    ) {
      const key = copyOf(cursor.key.buffer, JOB_AT, KEY_END);
      if (this.#hasQueue(key)) keys.push(key);
    }
    return keys;
  }

  read(key: Uint8Array): void {
    if (!this.#find(key, State.delayed)) return;
    this.#jobs.readBody(this.#job);
    this.#job.extras.notes();
  }

  move(keys: readonly Uint8Array[], isBack: boolean, nowMs: number): void {
    const [jobs, job] = [this.#jobs, this.#job];
    for (const key of keys) {
      job.key.bytes.set(key, JOB_AT);
      if (!jobs.openQueueOf(job) || !jobs.read(job, isBack ? State.delayed : State.waiting)) continue;
      if (!isBack) jobs.moveUnread(job, State.delayed, ASIDE_MS);
      else if (job.timeMs === ASIDE_MS) jobs.moveUnread(job, State.waiting, nowMs);
    }
  }

  #find(key: Uint8Array, state: State): boolean {
    this.#job.key.bytes.set(key, JOB_AT);
    return this.#jobs.read(this.#job, state);
  }

  /**
   * Whether the job's queue exists. The jobs of a dropped queue remain for a while, because they are removed
   * in steps.
   */
  #hasQueue(key: Uint8Array): boolean {
    return this.#jobs.names.find(key, 0, 4);
  }
}
