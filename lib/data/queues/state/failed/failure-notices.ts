import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { getU64, setU64 } from '../../../../../protocol/byte-writer.ts';
import { JOB_AT, type JobKey, KEY_END } from '../job-key.ts';
import type { QueueTimers } from '../queue-timers.ts';

/** The head of a notice that waits: `| firstToken u64 |`, the token of its first claim; 0: it has had none. */
export const NOTICE_BYTES = 8;
/** The head of a claim: `| firstToken u64 | untilMs u64 |`. */
export const CLAIM_BYTES = 16;

/**
 * The permanent failures that no program has reported yet. A job can fail with no worker present, as when its
 * lease ends, so the failure waits here until a worker claims it. If that worker does not confirm it in time,
 * the next one gets it.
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
    const unreported = this.#unreported;
    const firstToken = this.#firstTokenOf(key);
    this.remove(key);
    unreported.set(key.bytes, JOB_AT, KEY_END, key.bytes, 0, 0);
    setU64(unreported.entry.page, unreported.entry.headAt, firstToken);
  }

  /** Points `key` to the first job of its queue whose notice waits. Returns false if there is none. */
  findFirst(key: JobKey): boolean {
    key.id = 0;
    return key.seekIn(this.#unreported);
  }

  claim(key: JobKey, untilMs: number, token: number): void {
    const claimed = this.#claimed;
    const firstToken = this.#firstTokenOf(key) || token;
    this.claims++;
    this.#unreported.delete(key.bytes, JOB_AT, KEY_END);
    claimed.set(key.bytes, JOB_AT, KEY_END, key.bytes, 0, 0);
    setU64(claimed.entry.page, claimed.entry.headAt, firstToken);
    setU64(claimed.entry.page, claimed.entry.headAt + 8, untilMs);
    this.#timers.add(key, untilMs);
  }

  /** Whether the notice of a job still waits for its first claim. */
  isUnseen(key: JobKey): boolean {
    return this.#unreported.find(key.bytes, JOB_AT, KEY_END) && this.#firstTokenOf(key) === 0;
  }

  /** Whether the notice of a job exists, which it does until a worker confirms it. */
  isPending(key: JobKey): boolean {
    return this.isClaimed(key) || this.#unreported.find(key.bytes, JOB_AT, KEY_END);
  }

  isClaimed({ bytes }: JobKey): boolean {
    return this.#claimed.count > 0 && this.#claimed.find(bytes, JOB_AT, KEY_END);
  }

  /**
   * Removes a notice that was reported, also if the claim has ended: a callback that always takes longer would otherwise be
   * called forever. Returns false for the token of an earlier failure of the job.
   */
  confirm(key: JobKey, token: number): boolean {
    const isReported = token >= (this.#firstTokenOf(key) || Infinity);
    if (isReported) this.remove(key);
    return isReported;
  }

  remove(key: JobKey): void {
    const claimed = this.#claimed;
    this.#unreported.delete(key.bytes, JOB_AT, KEY_END);
    if (!this.isClaimed(key)) return;
    this.#timers.delete(key, getU64(claimed.entry.page, claimed.entry.headAt + 8));
    claimed.delete(key.bytes, JOB_AT, KEY_END);
  }

  #firstTokenOf(key: JobKey): number {
    const map = this.isClaimed(key) ? this.#claimed : this.#unreported;
    return map.find(key.bytes, JOB_AT, KEY_END) ? getU64(map.entry.page, map.entry.headAt) : 0;
  }
}
