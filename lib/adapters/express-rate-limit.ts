/**
 * `cordwood/express-rate-limit`: a store for express-rate-limit. See docs/moving-from-redis.md.
 *
 * @module cordwood/express-rate-limit
 */
import type { Client, Counter, ExpiringCount } from '../client/index.ts';
import { checkOptions } from '../util/check-options.ts';
import { readWindow } from './read-window.ts';
import { ANY_TEXT, CLIENT, lifetime, storedName, warner } from './shared.ts';

const warn = warner('the rate limit could not refund a request');

/** Options of a `RateLimitStore`. */
export interface RateLimitStoreOptions {
  readonly client: Client;
  /** Keeps the counts of several limiters apart. Default `rl:`. */
  readonly prefix?: string | undefined;
}

/** The requests of one key in its present window. */
export interface Hits {
  totalHits: number;
  resetTime: Date;
}

/**
 * Counts requests in the counters `rate:PREFIXKEY`. Without a majority, a request fails after the client's timeout, or
 * passes if the limiter has `passOnStoreError`.
 *
 * @example
 * app.use(rateLimit({ windowMs: 60_000, limit: 100, store: new RateLimitStore({ client }) }));
 */
export class RateLimitStore {
  readonly prefix: string;
  readonly #client: Client;
  #windowMs = 60_000;

  constructor(options: RateLimitStoreOptions) {
    checkOptions(options, { client: CLIENT, prefix: ANY_TEXT });
    this.#client = options.client;
    this.prefix = options.prefix ?? 'rl:';
  }

  init({ windowMs }: { readonly windowMs: number }): void {
    this.#windowMs = lifetime(windowMs);
  }

  async get(key: string): Promise<Hits | undefined> {
    const count = await readWindow(this.#counter(key));
    return count && hitsOf(count);
  }

  async increment(key: string): Promise<Hits> {
    return hitsOf(await this.#counter(key).addExpiring(1, this.#windowMs));
  }

  /** Refunds a request. After the end of its window there is nothing to refund. */
  async decrement(key: string): Promise<void> {
    const counter = this.#counter(key);
    try {
      // A transaction that looks first would lose against the requests of a busy key, which would then reach its limit.
      const { value } = await counter.addExpiring(-1, this.#windowMs);
      if (value < 0) await counter.addExpiring(1, this.#windowMs);
    } catch (error) {
      // The limiter calls this when the response has gone. A rejection would be unhandled, and end the process.
      warn(error);
    }
  }

  async resetKey(key: string): Promise<void> {
    await this.#counter(key).delete();
  }

  #counter(key: string): Counter {
    return this.#client.counter(storedName('rate', this.prefix + key));
  }
}

function hitsOf({ value, remainingMs }: ExpiringCount): Hits {
  // The limiter takes only positive counts, and a refund too many may not have been taken back yet.
  return { totalHits: Math.max(value, 1), resetTime: new Date(Date.now() + remainingMs) };
}
