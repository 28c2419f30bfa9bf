import { CordwoodError, messageOf } from '../../../../protocol/errors.ts';
import type { CallOptions } from '../../../client/options.ts';
import type { PartCalls } from '../../../client/part-calls.ts';
import { MAX_TIMER_MS, type Rule, wholeNumber } from '../../../util/check-options.ts';
import { yieldToIo } from '../../../util/runtime.ts';
import { warnProcess } from '../../../util/warn-once.ts';
import type { ExpiringCount } from './counter.ts';

/** The rule for the option `syncMs`. With 0, every hit is counted in the cluster. */
export const SYNC_MS: Rule = wholeNumber(0, MAX_TIMER_MS);

/** When this many keys are tracked, the half with the lowest counts is evicted. */
export const MAX_KEYS = 50_000;
/** A full batch is sent early. A larger one would delay the client's other commands. */
const MAX_BATCH_KEYS = 5000;
/** One in this many hits yields to the event loop, so that a loop of hits cannot starve an embedded node. */
const YIELD_EVERY_HITS = 4096;
const MAX_BACKOFF_MS = 1000;
/** How long closing the client waits for the last batch. */
const CLOSE_WAIT_MS = 1000;
const WARNING_INTERVAL_MS = 60_000;

/** Writes a key's local hits to its replicated counter, and resolves to the counter's new state. */
export type Merge = (hits: number, ttlMs: number, options?: CallOptions) => Promise<ExpiringCount>;

/** The current window of one key. Its count is `sent + unsent`. */
interface Window {
  readonly key: string;
  readonly merge: Merge;
  /** If set, the next batch calls this instead of `merge`. */
  overwrite: Merge | undefined;
  /** The counter's last known value, plus the hits that have been sent since. */
  sent: number;
  unsent: number;
  /** On the monotonic clock. */
  endMs: number;
  /** True if a merge had an unknown outcome, so the counter may lack some of `sent`. */
  isUncertain: boolean;
}

type Calls = Pick<PartCalls, 'runtime' | 'beforeClose'>;

const instances = new WeakMap<Calls, Map<number, LocalCounts>>();

/**
 * Counts rate-limit hits in memory, and merges them into replicated counters in one batch per interval. The replies
 * report the hits of other replicas. At most one batch is in flight, so an outage accumulates no requests.
 */
export class LocalCounts {
  readonly #runtime: Calls['runtime'];
  readonly #syncMs: number;
  readonly #windows = new Map<string, Window>();
  /** The windows that await a batch, oldest first. Always a subset of `#windows`. */
  readonly #due = new Set<Window>();
  readonly #abort = new AbortController();
  #batch: Promise<void> | undefined;
  #cancelTimer: (() => void) | undefined;
  /** Above 0 only if the last batch had a failure. */
  #backoffMs = 0;
  #nextWarningMs = -Infinity;
  #hits = 0;
  #isClosed = false;

  /** Returns the instance that a client's limiters with this interval share; undefined for exact counting. */
  static of(calls: Calls, syncMs = 0): LocalCounts | undefined {
    if (syncMs === 0) return undefined;
    let ofClient = instances.get(calls);
    if (ofClient === undefined) instances.set(calls, (ofClient = new Map<number, LocalCounts>()));
    if (!ofClient.has(syncMs)) ofClient.set(syncMs, new LocalCounts(calls, syncMs));
    return ofClient.get(syncMs);
  }

  private constructor(calls: Calls, syncMs: number) {
    this.#runtime = calls.runtime;
    this.#syncMs = syncMs;
    calls.beforeClose?.(() => this.#close());
  }

  /** Number of keys in memory. */
  get size(): number {
    return this.#windows.size;
  }

  /** Counts hits. If the key has no current window, it starts one of `ttlMs`. */
  add(key: string, hits: number, ttlMs: number, merge: Merge): Promise<ExpiringCount> {
    // No batch follows a close. The client either counts the hit or rejects it with `CLOSED`.
    if (this.#isClosed) return merge(hits, ttlMs);
    const nowMs = this.#runtime.now();
    const window = this.#current(key, nowMs) ?? this.#open(key, nowMs + ttlMs, merge);
    const count = this.#count(window, hits, nowMs);
    if (++this.#hits % YIELD_EVERY_HITS === 0) return yieldToIo(this.#runtime).then(() => count);
    return Promise.resolve(count);
  }

  /** Starts a new window with the count `value`. The next batch stores it with `overwrite`. */
  set(key: string, value: number, ttlMs: number, merge: Merge, overwrite: Merge): Promise<ExpiringCount> {
    if (this.#isClosed) return overwrite(value, ttlMs);
    const nowMs = this.#runtime.now();
    const window = this.#open(key, nowMs + ttlMs, merge);
    window.overwrite = overwrite;
    return Promise.resolve(this.#count(window, value, nowMs));
  }

  /** Returns the count of a key's current window, if it has one here. The next batch refreshes it. */
  get(key: string): ExpiringCount | undefined {
    const nowMs = this.#runtime.now();
    const window = this.#isClosed ? undefined : this.#current(key, nowMs);
    return window && this.#count(window, 0, nowMs);
  }

  /** Discards a key's window, including its unsent hits. Returns whether it had a current one. */
  delete(key: string): boolean {
    const window = this.#windows.get(key);
    if (window === undefined) return false;
    this.#windows.delete(key);
    this.#due.delete(window);
    return window.endMs > this.#runtime.now();
  }

  #current(key: string, nowMs: number): Window | undefined {
    const window = this.#windows.get(key);
    return window !== undefined && window.endMs > nowMs ? window : undefined;
  }

  #open(key: string, endMs: number, merge: Merge): Window {
    this.delete(key);
    if (this.#windows.size >= MAX_KEYS) this.#evict();
    const window = { key, merge, overwrite: undefined, sent: 0, unsent: 0, endMs, isUncertain: false };
    this.#windows.set(key, window);
    return window;
  }

  /** Evicts by count rather than by age, so that a flood of new keys does not unblock a key that is over its limit. */
  #evict(): void {
    const nowMs = this.#runtime.now();
    const weightOf = ({ sent, unsent, endMs }: Window): number => (endMs > nowMs ? sent + unsent : 0);
    const windows = [...this.#windows.values()].sort((a, b) => weightOf(a) - weightOf(b));
    for (const { key } of windows.slice(0, MAX_KEYS / 2)) this.delete(key);
  }

  #count(window: Window, hits: number, nowMs: number): ExpiringCount {
    window.unsent += hits;
    if (this.#due.size === 0) this.#startTimer();
    this.#due.add(window);
    this.#sendIfDue();
    return { value: window.sent + window.unsent, remainingMs: remainingMsOf(window, nowMs) };
  }

  #startTimer(): void {
    this.#cancelTimer?.();
    const onTime = (): void => {
      this.#cancelTimer = undefined;
      this.#sendIfDue();
    };
    this.#cancelTimer = this.#runtime.timer(Math.max(this.#syncMs, this.#backoffMs), onTime, true);
  }

  #sendIfDue(): void {
    if (this.#batch !== undefined || this.#due.size === 0 || this.#isClosed) return;
    const isFull = this.#due.size >= MAX_BATCH_KEYS && this.#backoffMs === 0;
    if (this.#cancelTimer !== undefined && !isFull) return;
    this.#batch = this.#sendBatch().then((succeeded) => {
      this.#batch = undefined;
      this.#backoffMs = succeeded ? 0 : Math.min(2 * (this.#backoffMs || this.#syncMs), MAX_BACKOFF_MS);
      if (succeeded) this.#sendIfDue();
      else if (!this.#isClosed) this.#startTimer();
    });
  }

  /** Resolves to whether all merges succeeded. They are made in one turn, so they share a log entry and an fsync. */
  async #sendBatch(): Promise<boolean> {
    const nowMs = this.#runtime.now();
    const merges: Promise<boolean>[] = [];
    for (const window of this.#due) {
      if (merges.length === MAX_BATCH_KEYS) break;
      this.#due.delete(window);
      if (window.endMs > nowMs) merges.push(this.#merge(window, remainingMsOf(window, nowMs)));
    }
    return !(await Promise.all(merges)).includes(false);
  }

  async #merge(window: Window, ttlMs: number): Promise<boolean> {
    const hits = window.unsent;
    window.sent += hits;
    window.unsent = 0;
    try {
      const count = await (window.overwrite ?? window.merge)(hits, ttlMs, { signal: this.#abort.signal });
      window.overwrite = undefined;
      this.#adopt(window, count);
      return true;
    } catch (error) {
      const mayHaveRun = CordwoodError.is(error) && error.outcome === 'unknown';
      // Retrying an addition that may have run could count its hits twice. An overwrite is idempotent.
      if (mayHaveRun && window.overwrite === undefined) window.isUncertain = true;
      else {
        window.sent -= hits;
        window.unsent += hits;
        if (this.#windows.get(window.key) === window) this.#due.add(window);
      }
      this.#report(error);
      return false;
    }
  }

  #adopt(window: Window, { value, remainingMs }: ExpiringCount): void {
    const nowMs = this.#runtime.now();
    // A lower value normally means a reset or refund by another replica. At the end of a window, it means that the
    // counter expired before the batch arrived, and adopting it would grant the limit a second time.
    const isEnding = window.endMs - nowMs < this.#syncMs;
    if (value < window.sent && (isEnding || window.isUncertain)) return;
    window.sent = value;
    window.endMs = nowMs + remainingMs;
  }

  #report(error: unknown): void {
    if (CordwoodError.is(error) && error.code === 'CLOSED') this.#isClosed = true;
    const nowMs = this.#runtime.now();
    if (this.#isClosed || nowMs < this.#nextWarningMs) return;
    this.#nextWarningMs = nowMs + WARNING_INTERVAL_MS;
    warnProcess(
      'CORDWOOD_RATE_LIMIT_SYNC',
      'rate-limit counts could not be merged, so this process enforces the limit from ' +
        `its local counts until a retry succeeds: ${messageOf(error)}`,
    );
  }

  #close(): Promise<void> | undefined {
    this.#isClosed = true;
    this.#cancelTimer?.();
    return this.#batch === undefined && this.#due.size === 0 ? undefined : this.#sendRemaining();
  }

  async #sendRemaining(): Promise<void> {
    const cancel = this.#runtime.timer(CLOSE_WAIT_MS, () => this.#abort.abort());
    await this.#batch;
    for (let succeeded = true; succeeded && this.#due.size > 0;) succeeded = await this.#sendBatch();
    cancel();
  }
}

function remainingMsOf({ endMs }: Window, nowMs: number): number {
  return Math.max(Math.round(endMs - nowMs), 1);
}
