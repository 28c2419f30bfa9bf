import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { getU64, setU64 } from '../../../../../protocol/byte-writer.ts';
import { JOB_AT, type JobKey, KEY_END } from '../job-key.ts';
import type { QueueTimers } from '../queue-timers.ts';

/** The head of a claim: `| untilMs u64 | token u64 |`. */
export const CLAIM_BYTES = 16;

/**
 * The permanent failures that no program has reported yet. A lease ends with no worker at hand, so a failure waits here
 * until one claims it. If that worker does not confirm it in time, the next one gets it.
 */
export class FailureNotices {
  /** How many this process has handed out, see `Stock.taken`. It is not a part of the state. */
  claims = 0;
  readonly #unreported: KeyedMap;
  readonly #claimed: KeyedMap;
  readonly #timers: QueueTimers;

  constructor(tables: Readonly<Record<'unreported' | 'claimed', KeyedMap>>, timers: QueueTimers) {
    this.#unreported = tables.unreported;
    this.#claimed = tables.claimed;
    this.#timers = timers;
  }

  /** Adds the notice of a job, or takes it back from the worker that has claimed it. */
  add(key: JobKey): void {
    this.remove(key);
    this.#unreported.set(key.bytes, JOB_AT, KEY_END, key.bytes, 0, 0);
  }

  /** Points `key` to the first job of its queue whose notice waits. Returns false if there is none. */
  findFirst(key: JobKey): boolean {
    key.id = 0;
    return key.seekIn(this.#unreported);
  }

  claim(key: JobKey, untilMs: number, token: number): void {
    const claimed = this.#claimed;
    this.claims++;
    this.#unreported.delete(key.bytes, JOB_AT, KEY_END);
    claimed.set(key.bytes, JOB_AT, KEY_END, key.bytes, 0, 0);
    setU64(claimed.entry.page, claimed.entry.headAt, untilMs);
    setU64(claimed.entry.page, claimed.entry.headAt + 8, token);
    this.#timers.add(key, untilMs);
  }

  /** Returns the token with which a job's notice is claimed; null if it is not. */
  tokenOf(key: JobKey): number | null {
    const claimed = this.#claimed;
    if (claimed.count === 0 || !claimed.find(key.bytes, JOB_AT, KEY_END)) return null;
    return getU64(claimed.entry.page, claimed.entry.headAt + 8);
  }

  remove(key: JobKey): void {
    const claimed = this.#claimed;
    this.#unreported.delete(key.bytes, JOB_AT, KEY_END);
    if (this.tokenOf(key) === null) return;
    this.#timers.delete(key, getU64(claimed.entry.page, claimed.entry.headAt));
    claimed.delete(key.bytes, JOB_AT, KEY_END);
  }
}
