/**
 * `cordwood/rate-limiter-flexible`: a limiter for rate-limiter-flexible. See docs/moving-from-redis.md.
 *
 * @module cordwood/rate-limiter-flexible
 */
import flexible, {
  type IRateLimiterStoreOptions,
  type RateLimiterRes,
  type RateLimiterStoreAbstract,
} from 'rate-limiter-flexible';
import type { Client, Counter, ExpiringCount } from '../client/index.ts';
import { checkOptions } from '../util/check-options.ts';
import { readWindow } from './read-window.ts';
import { CLIENT, lifetime, storedName } from './shared.ts';

/** The base class of limiters with a store. rate-limiter-flexible has its type, but exports only its subclasses. */
export const StoreLimiter: typeof RateLimiterStoreAbstract = Object.getPrototypeOf(
  flexible.RateLimiterRedis,
) as typeof RateLimiterStoreAbstract;
/** Stands for a duration of 0, which never ends. */
const FOREVER_MS = lifetime(Infinity);

/**
 * Counts points in the counters `rate:KEYPREFIX:KEY`. Without a majority, a call rejects with an `Error` after the client's
 * timeout, or goes to the `insuranceLimiter`.
 *
 * @example
 * const logins = new RateLimiterCordwood({ storeClient: client, points: 5, duration: 60 });
 */
export class RateLimiterCordwood extends StoreLimiter {
  readonly #client: Client;

  constructor(options: Omit<IRateLimiterStoreOptions, 'storeClient'> & { readonly storeClient: Client }) {
    super(options);
    checkOptions({ storeClient: options.storeClient }, { storeClient: CLIENT });
    this.#client = options.storeClient;
  }

  /** @internal */
  async _upsert(
    key: string,
    points: number | string,
    durationMs: number,
    replaces = false,
  ): Promise<ExpiringCount> {
    const [counter, value] = [this.#counter(key), Number(points)];
    const ttlMs = durationMs > 0 ? lifetime(durationMs) : FOREVER_MS;
    if (!replaces) return counter.addExpiring(value, ttlMs);
    await this.#client.transaction((tx) => {
      tx.counter(counter.name).delete();
      tx.counter(counter.name).add(value, { ttlMs });
    });
    return { value, remainingMs: ttlMs };
  }

  /** @internal */
  async _get(key: string): Promise<ExpiringCount | null> {
    return (await readWindow(this.#counter(key))) ?? null;
  }

  /** @internal */
  _delete(key: string): Promise<boolean> {
    return this.#counter(key).delete();
  }

  /** @internal */
  _getRateLimiterRes(_key: string, changed: number, { value, remainingMs }: ExpiringCount): RateLimiterRes {
    const leftMs = remainingMs > FOREVER_MS / 2 ? -1 : remainingMs;
    return new flexible.RateLimiterRes(Math.max(this.points - value, 0), leftMs, value, value === changed);
  }

  /** Without a `keyPrefix`, the key arrives as the program gave it. */
  #counter(key: string | number): Counter {
    return this.#client.counter(storedName('rate', String(key)));
  }
}
