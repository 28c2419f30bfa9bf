import { CordwoodError, messageOf } from '../../../../protocol/errors.ts';
import { unwatched } from '../../../client/calls/command-watch.ts';
import type { CallOptions } from '../../../client/options.ts';
import type { PartCalls } from '../../../client/part-calls.ts';
import { badOption, MAX_TIMER_MS, type Rule, wholeNumber } from '../../../util/check-options.ts';
import { yieldToIo } from '../../../util/runtime.ts';
import { warnProcess } from '../../../util/warn-once.ts';
import type { ExpiringCount } from './counter.ts';
import { UnsentHits } from './unsent-hits.ts';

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
/** How long `set` waits for its commit, and a call for a read. Then the local state answers, as without a majority. */
const SET_WAIT_MS = 1000;
const READ_WAIT_MS = 250;
/** A window with less time left may have ended in the cluster by the time its batch arrives. */
const ENDING_MS = 250;
const WARNING_INTERVAL_MS = 60_000;

/** Writes a key's local hits to its replicated counter, and resolves to the counter's new state. */
export type Merge = (hits: number, ttlMs: number, options?: CallOptions) => Promise<ExpiringCount>;

/** Resolves to the state of a key's replicated counter, without creating it; undefined if nothing is counted. */
export type Read = () => Promise<ExpiringCount | undefined>;

/** Blocks a key when a hit takes its count in the cluster to `threshold`. A local count never stores a block. */
export interface BlockRule {
  readonly threshold: number;
  readonly ttlMs: number;
  /** Stores the block. It must be idempotent. */
  readonly store: Merge;
}

/** A count and a lifetime that replace the counter's. Unlike hits, they are retried until they are stored. */
interface Overwrite {
  readonly store: Merge;
  readonly onSettled?: () => void;
}

/** The current window of one key. Its count is `sent` plus the unsent hits. */
interface Window {
  readonly key: string;
  readonly merge: Merge;
  /** If set, the next batch stores `sent` with it, and a later batch merges the unsent hits. */
  overwrite: Overwrite | undefined;
  /** The counter's last known value, plus the hits that have been sent since. */
  sent: number;
  unsent: UnsentHits | undefined;
  /** The rule of the latest hit that had one. */
  rule: BlockRule | undefined;
  /** True if only the local count has reached the rule's threshold so far. */
  isBlockedLocally: boolean;
  /** On the monotonic clock. After a block, this is not the end of a window of the limiter's own duration. */
  endMs: number;
  /** The part of `sent` that the counter may lack, because a merge had an unknown outcome. */
  uncertain: number;
  /** When the cluster last answered, or was last asked in vain; `Infinity` while a write is in flight. */
  syncedMs: number;
  /** The running read, which concurrent calls share. */
  reading: Promise<boolean> | undefined;
  /** True if the program has deleted or replaced the count, so that a merge in flight must not start a block. */
  isRevoked: boolean;
}

/**
 * Hits would be discarded if their window ended before they are sent.
 *
 * @throws CordwoodError `BAD_OPTION`
 */
export function checkSyncInterval(syncMs: number | undefined, windowMs: number): void {
  if (syncMs === undefined || syncMs < windowMs) return;
  throw badOption(
    'syncMs',
    `must be shorter than the window of ${windowMs} ms, or each replica would limit on its own: use a small fraction of it`,
  );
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
  /** Whether a block is due, so that the next batch does not wait for the interval. */
  #isUrgent = false;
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
  add(key: string, hits: number, ttlMs: number, merge: Merge, rule?: BlockRule): Promise<ExpiringCount> {
    // No batch follows a close. The client either counts the hit or rejects it with `CLOSED`.
    if (this.#isClosed) return merge(hits, ttlMs);
    const nowMs = this.#runtime.now();
    const window = this.#current(key, nowMs) ?? this.#open(key, nowMs + ttlMs, merge);
    const before = valueOf(window);
    (window.unsent ??= new UnsentHits(nowMs, ttlMs)).add(hits, rule !== undefined);
    if (rule !== undefined) {
      window.rule = rule;
      if (before < rule.threshold && before + hits >= rule.threshold) {
        window.isBlockedLocally = this.#isUrgent = true;
        // An unsent overwrite takes its lifetime from the window.
        if (window.overwrite === undefined) window.endMs = nowMs + rule.ttlMs;
      }
    }
    const count = countOf(window, nowMs);
    this.#enqueue(window);
    if (++this.#hits % YIELD_EVERY_HITS === 0) return yieldToIo(this.#runtime).then(() => count);
    return Promise.resolve(count);
  }

  /**
   * Starts a new window with the count `value`, and sends it with `store` at once. Resolves when it is stored, unless the
   * cluster is unavailable: then the window applies locally, and is retried.
   */
  async set(key: string, value: number, ttlMs: number, merge: Merge, store: Merge): Promise<ExpiringCount> {
    if (this.#isClosed) return store(value, ttlMs);
    this.delete(key);
    const window = this.#open(key, this.#runtime.now() + ttlMs, merge);
    const settled = new Promise<void>((onSettled) => this.#overwrite(window, value, { store, onSettled }));
    if (this.#backoffMs === 0) await this.#waitAtMost(SET_WAIT_MS, settled);
    return { value, remainingMs: ttlMs };
  }

  /** Returns the count of a key's current window, if it has one here. */
  get(key: string): ExpiringCount | undefined {
    const nowMs = this.#runtime.now();
    const window = this.#isClosed ? undefined : this.#current(key, nowMs);
    return window && countOf(window, nowMs);
  }

  /**
   * Brings a window up to date if it has been idle for an interval, because another replica may have reset or blocked its
   * key. With `longerThanMs`, only a window with more time left is read. Returns undefined if there is nothing to wait for.
   * Otherwise it resolves to false if the program has deleted or replaced the count in the meantime.
   */
  refresh(key: string, read: Read, longerThanMs = 0): Promise<boolean> | undefined {
    const window = this.#windows.get(key);
    if (window === undefined || window.reading !== undefined) return window?.reading;
    const nowMs = this.#runtime.now();
    if (window.endMs - nowMs <= longerThanMs || nowMs - window.syncedMs < this.#syncMs) return undefined;
    if (this.#isClosed || this.#backoffMs > 0 || this.#due.has(window)) return undefined;
    const askedMs = (window.syncedMs = nowMs);
    const adopted = read().then(
      (count) => {
        if (window.syncedMs !== askedMs || this.#due.has(window)) return;
        this.#adopt(window, count ?? { value: 0, remainingMs: 0 }, Infinity);
      },
      () => undefined,
    );
    return (window.reading = this.#waitAtMost(READ_WAIT_MS, adopted).then(() => {
      window.reading = undefined;
      return !window.isRevoked;
    }));
  }

  /** Discards a key's window. Returns whether it had changes that the cluster lacks. */
  delete(key: string): boolean {
    const window = this.#windows.get(key);
    if (window === undefined) return false;
    window.isRevoked = true;
    const wasDue = this.#due.has(window);
    this.#forget(window);
    return wasDue && window.endMs > this.#runtime.now();
  }

  #forget(window: Window): void {
    this.#windows.delete(window.key);
    this.#due.delete(window);
    window.overwrite?.onSettled?.();
  }

  #current(key: string, nowMs: number): Window | undefined {
    const window = this.#windows.get(key);
    return window !== undefined && window.endMs > nowMs ? window : undefined;
  }

  #open(key: string, endMs: number, merge: Merge): Window {
    const ended = this.#windows.get(key);
    if (ended !== undefined) this.#forget(ended);
    if (this.#windows.size >= MAX_KEYS) this.#evict();
    const window: Window = {
      key,
      merge,
      overwrite: undefined,
      sent: 0,
      unsent: undefined,
      rule: undefined,
      isBlockedLocally: false,
      endMs,
      uncertain: 0,
      syncedMs: -Infinity,
      reading: undefined,
      isRevoked: false,
    };
    this.#windows.set(key, window);
    return window;
  }

  /**
   * Evicts by count rather than by age, so that a flood of new keys does not unblock a key that is over its limit. Blocks
   * that the cluster lacks come last.
   */
  #evict(): void {
    const nowMs = this.#runtime.now();
    const weightOf = (window: Window): number => {
      if (window.endMs <= nowMs) return 0;
      return window.overwrite !== undefined || window.isBlockedLocally ? Number.MAX_VALUE : valueOf(window);
    };
    const windows = [...this.#windows.values()].sort((a, b) => weightOf(a) - weightOf(b));
    for (const window of windows.slice(0, MAX_KEYS / 2)) this.#forget(window);
  }

  #overwrite(window: Window, value: number, overwrite: Overwrite): void {
    window.sent = value;
    window.overwrite = overwrite;
    this.#isUrgent = true;
    this.#enqueue(window);
  }

  #enqueue(window: Window): void {
    if (this.#due.size === 0 && !this.#isClosed) this.#startTimer();
    this.#due.add(window);
    this.#sendIfDue();
  }

  #waitAtMost(ms: number, done: Promise<void>): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.#runtime.timer(ms, resolve);
      void done.then(cancel).then(resolve);
    });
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
    const isEarly = (this.#isUrgent || this.#due.size >= MAX_BATCH_KEYS) && this.#backoffMs === 0;
    if (this.#cancelTimer !== undefined && !isEarly) return;
    this.#batch = unwatched(() => this.#sendBatch()).then((succeeded) => {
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
      if (window.endMs > nowMs) merges.push(this.#send(window, nowMs));
      else window.overwrite?.onSettled?.();
    }
    this.#isUrgent &&= this.#due.size > 0;
    return !(await Promise.all(merges)).includes(false);
  }

  async #send(window: Window, nowMs: number): Promise<boolean> {
    const { overwrite, unsent } = window;
    window.syncedMs = Infinity;
    try {
      if (overwrite !== undefined) await this.#store(window, overwrite, nowMs);
      else if (unsent !== undefined) await this.#merge(window, unsent, nowMs);
      return true;
    } catch (error) {
      this.#report(error);
      return false;
    } finally {
      window.syncedMs = this.#runtime.now();
      overwrite?.onSettled?.();
      const hasMore = window.overwrite !== undefined || window.unsent !== undefined;
      if (hasMore && this.#windows.get(window.key) === window) this.#enqueue(window);
    }
  }

  async #store(window: Window, overwrite: Overwrite, nowMs: number): Promise<void> {
    const count = await overwrite.store(window.sent, remainingMsOf(window, nowMs), {
      signal: this.#abort.signal,
    });
    window.overwrite = undefined;
    this.#adopt(window, count, 0);
  }

  async #merge(window: Window, unsent: UnsentHits, nowMs: number): Promise<void> {
    const { rule, isBlockedLocally } = window;
    // The counter may have been deleted. A new one must get the limiter's own duration, and not the rest of a block.
    const leftMs = remainingMsOf(window, nowMs);
    const ttlMs = Math.min(
      unsent.remainingMs(nowMs),
      leftMs < ENDING_MS && !isBlockedLocally ? leftMs : Infinity,
    );
    window.sent += unsent.total;
    window.unsent = undefined;
    window.isBlockedLocally = false;
    let count: ExpiringCount;
    try {
      count = await window.merge(unsent.total, ttlMs, { signal: this.#abort.signal });
    } catch (error) {
      if (CordwoodError.is(error) && error.outcome === 'unknown') {
        // Retrying an addition that may have run could count its hits twice. Its block must not be lost with it.
        window.uncertain += Math.max(unsent.total, 0);
        if (isBlockedLocally) window.overwrite = { store: rule!.store };
      } else {
        window.sent -= unsent.total;
        window.unsent = unsent.followedBy(window.unsent);
        window.isBlockedLocally ||= isBlockedLocally;
      }
      throw error;
    }
    this.#adopt(window, count, unsent.ttlMs);
    if (rule !== undefined && !window.isRevoked && unsent.crosses(rule.threshold, count.value))
      this.#block(window, count.value, rule);
  }

  /** If the window ended or was evicted while its merge was in flight, the key's next window gets the block. */
  #block({ key, merge }: Window, value: number, { ttlMs, store }: BlockRule): void {
    const endMs = this.#runtime.now() + ttlMs;
    const window = this.#windows.get(key) ?? this.#open(key, endMs, merge);
    if (window.overwrite !== undefined) return;
    window.endMs = endMs;
    this.#overwrite(window, value, { store });
  }

  /** A counter with more than `blockAboveMs` left is a block, which applies whatever its value. */
  #adopt(window: Window, { value, remainingMs }: ExpiringCount, blockAboveMs: number): void {
    const nowMs = this.#runtime.now();
    // A lower value normally means a reset or refund by another replica. At the end of a window, it means that the
    // counter expired before the batch arrived, and adopting it would grant the limit a second time.
    const isEnding = window.endMs - nowMs < this.#syncMs;
    const mayLackHits = value >= window.sent - window.uncertain;
    if (value < window.sent && (isEnding || mayLackHits) && remainingMs <= blockAboveMs) return;
    window.sent = value;
    window.uncertain = 0;
    window.endMs = Math.max(nowMs + remainingMs, window.isBlockedLocally ? window.endMs : 0);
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

function valueOf({ sent, unsent }: Window): number {
  return sent + (unsent?.total ?? 0);
}

function countOf(window: Window, nowMs: number): ExpiringCount {
  return { value: valueOf(window), remainingMs: remainingMsOf(window, nowMs) };
}
