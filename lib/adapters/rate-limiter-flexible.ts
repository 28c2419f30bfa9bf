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
import { warnIgnored } from '../client/calls/check-call.ts';
import type { Client, Counter, ExpiringCount } from '../client/index.ts';
import { type LocalCounts, type Merge, SYNC_MS } from '../data/counters/client/local-counts.ts';
import { checkOptions, givenOf } from '../util/check-options.ts';
import { nearName } from '../util/text.ts';
import { OwnWrites } from './own-writes.ts';
import { readWindow } from './read-window.ts';
import { CLIENT, lifetime, storedName } from './shared.ts';

/** The base class of limiters with a store. rate-limiter-flexible has its type, but exports only its subclasses. */
export const StoreLimiter: typeof RateLimiterStoreAbstract = Object.getPrototypeOf(
  flexible.RateLimiterRedis,
) as typeof RateLimiterStoreAbstract;
/** Stands for a duration of 0, which never ends. */
const FOREVER_MS = lifetime(Infinity);
/** `syncMs`, and the options that rate-limiter-flexible declares for all stores. */
const KNOWN_OPTIONS: readonly string[] = [
  'syncMs',
  'storeClient',
  'keyPrefix',
  'points',
  'duration',
  'execEvenly',
  'execEvenlyMinDelayMs',
  'blockDuration',
  'blockOnConsumed',
  'inMemoryBlockOnConsumed',
  'inMemoryBlockDuration',
  'insuranceLimiter',
  'storeType',
  'dbName',
  'tableName',
  'tableCreated',
] satisfies (keyof IRateLimiterStoreOptions | 'syncMs')[];

/**
 * Counts points in the counters `rate:KEYPREFIX:KEY`. Without a majority, a call rejects with an `Error` after the client's
 * timeout, or goes to the `insuranceLimiter`. With `syncMs`, each replica continues to limit on its own.
 *
 * @example
 * const logins = new RateLimiterCordwood({ storeClient: client, points: 5, duration: 60 });
 */
export class RateLimiterCordwood extends StoreLimiter {
  readonly #client: Client;
  /** Undefined without `syncMs`. */
  readonly #local: LocalCounts | undefined;
  readonly #writes = new OwnWrites();
  /** A transaction is not sent immediately, so later commands for its key must wait in order not to overtake it. */
  readonly #transactions = new OwnWrites();

  constructor(
    options: Omit<IRateLimiterStoreOptions, 'storeClient'> & {
      readonly storeClient: Client;
      /**
       * Counts hits in this process, and merges them with those of other replicas at this interval. A request then does not
       * wait for the cluster, but a key can exceed its limit; see docs/web.md. Default 0: every hit is counted exactly.
       */
      readonly syncMs?: number | undefined;
    },
  ) {
    super(options);
    const { storeClient, syncMs } = options;
    checkOptions({ storeClient, syncMs }, { storeClient: CLIENT, syncMs: SYNC_MS });
    // Version 0.4.0 accepted any option, so an unknown one is not an error. The base class has a property for each
    // option that it uses, which covers the options of other versions of rate-limiter-flexible.
    for (const name of Object.keys(givenOf(options))) {
      if (KNOWN_OPTIONS.includes(name) || Reflect.has(this, name)) continue;
      const meant = nearName(name, KNOWN_OPTIONS);
      warnIgnored(name, meant === undefined ? 'remove it' : `did you mean ${meant}?`, 'RateLimiterCordwood');
    }
    this.#client = storeClient;
    this.#local = syncMs ? storeClient.localCounts(syncMs) : undefined;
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
    const { name } = counter;
    const local = this.#local;
    // The counter rejects invalid points, which must not enter a local count.
    if (local === undefined || !Number.isSafeInteger(value))
      return replaces
        ? this.#overwrite(name)(value, ttlMs)
        : this.#write(name, () => counter.addExpiring(value, ttlMs));
    const merge = this.#mergeInto(counter);
    return replaces
      ? local.set(name, value, ttlMs, merge, this.#overwrite(name))
      : local.add(name, value, ttlMs, merge);
  }

  /** @internal */
  async _get(key: string): Promise<ExpiringCount | null> {
    const counter = this.#counter(key);
    const count =
      this.#local?.get(counter.name) ?? (await this.#writes.read(counter.name, () => readWindow(counter)));
    return count === undefined || count.value === 0 ? null : count;
  }

  /** @internal */
  async _delete(key: string): Promise<boolean> {
    const counter = this.#counter(key);
    const wasLocal = this.#local?.delete(counter.name) === true;
    return (await this.#write(counter.name, () => counter.delete())) || wasLocal;
  }

  /** @internal */
  _getRateLimiterRes(_key: string, changed: number, { value, remainingMs }: ExpiringCount): RateLimiterRes {
    const leftMs = remainingMs > FOREVER_MS / 2 ? -1 : remainingMs;
    return new flexible.RateLimiterRes(Math.max(this.points - value, 0), leftMs, value, value === changed);
  }

  #write<T>(name: string, execute: () => Promise<T>): Promise<T> {
    return this.#writes.write(name, () => this.#transactions.startAfterWrites(name, execute));
  }

  #overwrite(name: string): Merge {
    return (value, ttlMs, options) =>
      this.#transactions.write(name, () =>
        this.#write(name, async () => {
          await this.#client.transaction((tx) => {
            tx.counter(name).delete();
            tx.counter(name).add(value, { ttlMs });
          }, options);
          return { value, remainingMs: ttlMs };
        }),
      );
  }

  /**
   * The library starts `blockDuration` at the call that crosses the limit. If only the sum of several replicas crosses it,
   * there is no such call, so the replica whose batch crossed it starts the block.
   */
  #mergeInto(counter: Counter): Merge {
    const { name } = counter;
    const merge: Merge = async (points, ttlMs, options) => {
      const count = await counter.addExpiring(points, ttlMs, options);
      const threshold = Math.max(
        this.points + 1,
        (this as { blockOnConsumed?: number }).blockOnConsumed ?? 0,
      );
      const hasCrossed = count.value >= threshold && count.value - points < threshold;
      // The key may have been deleted while the batch was in flight.
      if (this.blockDuration > 0 && hasCrossed && this.#local?.get(name) !== undefined)
        await this.#local.set(
          name,
          count.value,
          lifetime(this.blockDuration * 1000),
          merge,
          this.#overwrite(name),
        );
      return count;
    };
    return merge;
  }

  /** Without a `keyPrefix`, the key arrives as the program gave it. */
  #counter(key: string | number): Counter {
    return this.#client.counter(storedName('rate', String(key)));
  }
}
