import type { Client } from '../../built-in/client.ts';
import type { Counter, ExpiringCount } from '../../data/counters/client/counter.ts';
import {
  checkSyncInterval,
  type LocalCounts,
  type Merge,
  type Read,
  SYNC_MS,
} from '../../data/counters/client/local-counts.ts';
import { checkOptions } from '../../util/check-options.ts';
import { OwnWrites } from './own-writes.ts';
import { readWindow } from './read-window.ts';
import { ANY_TEXT, CLIENT, lifetime, storedName, warner } from './shared.ts';

const warn = warner('the rate limit could not refund a request');

/** Options of a `RateLimitStore`. */
export interface RateLimitStoreOptions {
  readonly client: Client;
  /** A key prefix that separates the counters of different limiters. Default `rl:`. */
  readonly prefix?: string | undefined;
  /**
   * Counts hits in this process, and merges them with those of other replicas at this interval. A request then does not
   * wait for the cluster, but a key can exceed its limit; see `RateLimit`. Default 0: every hit is counted exactly.
   */
  readonly syncMs?: number | undefined;
}

/** The hit count of one key in its current window. */
export interface Hits {
  totalHits: number;
  resetTime: Date;
}

/**
 * Counts requests in the counters `rate:PREFIXKEY`. Without a majority, a request fails after the client's timeout, or
 * passes if the limiter has `passOnStoreError`. With `syncMs`, each replica continues to limit on its own.
 *
 * Without `syncMs`, even a refused request is a write. With it, `get` can answer from the local count. Permissions by
 * name must allow the counters with the prefix `rate:`.
 *
 * @example
 * app.use(rateLimit({ windowMs: 60_000, limit: 100, store: new RateLimitStore({ client }) }));
 */
export class RateLimitStore {
  readonly prefix: string;
  readonly #client: Client;
  /** Undefined without `syncMs`. */
  readonly #local: LocalCounts | undefined;
  readonly #syncMs: number | undefined;
  readonly #writes = new OwnWrites();
  #windowMs = 60_000;

  constructor(options: RateLimitStoreOptions) {
    checkOptions(options, { client: CLIENT, prefix: ANY_TEXT, syncMs: SYNC_MS });
    this.#local = options.syncMs ? options.client.localCounts(options.syncMs) : undefined;
    this.#syncMs = options.syncMs;
    this.#client = options.client;
    this.prefix = options.prefix ?? 'rl:';
  }

  /** Sets the length of the window. express-rate-limit calls this when it creates the limiter. */
  init({ windowMs }: { readonly windowMs: number }): void {
    this.#windowMs = lifetime(windowMs);
    checkSyncInterval(this.#syncMs, this.#windowMs);
  }

  /** Resolves to a key's hits and the end of its window, or to undefined if it has no current window. */
  async get(key: string): Promise<Hits | undefined> {
    const counter = this.#counter(key);
    const read: Read = () => this.#writes.read(counter.name, () => readWindow(counter));
    const refreshed = this.#local?.refresh(counter.name, read);
    if (refreshed !== undefined) await refreshed;
    const count = this.#local?.get(counter.name) ?? (await read());
    return count === undefined || count.value === 0 ? undefined : hitsOf(count);
  }

  /** Counts one hit, and resolves to the key's hits and the end of its window. */
  async increment(key: string): Promise<Hits> {
    return hitsOf(await this.#add(this.#counter(key), 1));
  }

  /** Refunds a request. After the end of its window there is nothing to refund. */
  async decrement(key: string): Promise<void> {
    const counter = this.#counter(key);
    if (this.#local !== undefined && (this.#local.get(counter.name)?.value ?? 0) <= 0) return;
    try {
      await this.#add(counter, -1);
    } catch (error) {
      // The limiter calls this when the response has gone. A rejection would be unhandled, and end the process.
      warn(error);
    }
  }

  /** Deletes a key's hits, so that its next hit starts a new window. */
  async resetKey(key: string): Promise<void> {
    const counter = this.#counter(key);
    this.#local?.delete(counter.name);
    await this.#writes.write(counter.name, () => counter.delete());
  }

  #add(counter: Counter, hits: number): Promise<ExpiringCount> {
    const merge = mergeInto(counter);
    return (
      this.#local?.add(counter.name, hits, this.#windowMs, merge) ??
      this.#writes.write(counter.name, () => merge(hits, this.#windowMs))
    );
  }

  #counter(key: string): Counter {
    return this.#client.counter(storedName('rate', this.prefix + key));
  }
}

/** Adds hits or refunds, and reverts refunds that leave the counter below 0. */
function mergeInto(counter: Counter): Merge {
  return async (hits, ttlMs, options) => {
    // A transaction that reads first would lose against the requests of a busy key, which would then reach its limit.
    const count = await counter.addExpiring(hits, ttlMs, options);
    const excess = Math.min(-hits, -count.value);
    return excess > 0 ? counter.addExpiring(excess, ttlMs, options) : count;
  };
}

function hitsOf({ value, remainingMs }: ExpiringCount): Hits {
  // The limiter accepts only positive counts, and an excess refund may not have been reverted yet.
  return { totalHits: Math.max(value, 1), resetTime: new Date(Date.now() + remainingMs) };
}
