import flexible, {
  type IRateLimiterStoreOptions,
  type RateLimiterRes,
  type RateLimiterStoreAbstract,
} from 'rate-limiter-flexible';
import type { Client } from '../../built-in/client.ts';
import type { Counter, ExpiringCount } from '../../data/counters/client/counter.ts';
import {
  type BlockRule,
  checkSyncInterval,
  type LocalCounts,
  type Merge,
  SYNC_MS,
} from '../../data/counters/client/local-counts.ts';
import { checkOptions, givenOf, unknownOption } from '../../util/check-options.ts';
import { OwnWrites } from './own-writes.ts';
import { readWindow } from './read-window.ts';
import { deleteCounter, replaceCounter } from './stored-blocks.ts';
import { CLIENT, lifetime, storedName } from './shared.ts';
import { CordwoodError } from '../../../protocol/errors.ts';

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
 * Without `syncMs`, even a refused request is a write, which `inMemoryBlockOnConsumed` avoids. With `syncMs`, `get` can
 * answer from the local count, but blocks are still stored in the cluster. Another replica learns of a block when it
 * next sends its count for that key. Without a majority, `block` and `set` then resolve within a second, apply to this
 * replica, and are retried.
 *
 * `get` returns null for 0 consumed points. Permissions by name must allow the counters with the prefix `rate:`.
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
  /** The library calls `_upsert` without saying why, so the methods that lead there set this for the duration of that call. */
  #cause: 'adjustment' | 'automatic block' | undefined;

  constructor(
    options: Omit<IRateLimiterStoreOptions, 'storeClient'> & {
      readonly storeClient: Client;
      /**
       * Counts hits in this process, and merges them with those of other replicas at this interval. A request then does not
       * wait for the cluster, but a key can exceed its limit; see `RateLimit`. Default 0: every hit is counted exactly.
       */
      readonly syncMs?: number | undefined;
    },
  ) {
    super(options);
    const { storeClient, syncMs } = options;
    checkOptions({ storeClient, syncMs }, { storeClient: CLIENT, syncMs: SYNC_MS });
    // The base class has a property for each option that it uses, which covers other versions of rate-limiter-flexible.
    for (const name of Object.keys(givenOf(options)))
      if (!KNOWN_OPTIONS.includes(name) && !Reflect.has(this, name))
        throw new CordwoodError('BAD_OPTION', unknownOption(name, KNOWN_OPTIONS));
    if (this.duration > 0) checkSyncInterval(syncMs, this.duration * 1000);
    this.#client = storeClient;
    this.#local = syncMs ? storeClient.localCounts(syncMs) : undefined;
  }

  /** @internal */
  override penalty(...given: Parameters<RateLimiterStoreAbstract['penalty']>): Promise<RateLimiterRes> {
    return this.#because('adjustment', () => super.penalty(...given));
  }

  /** @internal */
  override reward(...given: Parameters<RateLimiterStoreAbstract['reward']>): Promise<RateLimiterRes> {
    return this.#because('adjustment', () => super.reward(...given));
  }

  /** @internal */
  _afterConsume(...given: unknown[]): void {
    const base = StoreLimiter.prototype as unknown as Pick<this, '_afterConsume'>;
    this.#because('automatic block', () => base._afterConsume.apply(this, given));
  }

  #because<T>(cause: 'adjustment' | 'automatic block', call: () => T): T {
    this.#cause = cause;
    try {
      return call();
    } finally {
      this.#cause = undefined;
    }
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
    const isAutomatic = this.#cause === 'automatic block';
    const merge: Merge = (hits, lifeMs, options) =>
      this.#write(name, () => counter.addExpiring(hits, lifeMs, options));
    const local = this.#local;
    // The counter rejects invalid points, which must not enter a local count.
    if (local === undefined || !Number.isSafeInteger(value))
      return (replaces ? this.#overwrite(counter, isAutomatic) : merge)(value, ttlMs);
    // The local count may be out of date, so an automatic block is stored only if a merge confirms it.
    if (replaces && isAutomatic) return { value, remainingMs: ttlMs };
    if (replaces) return local.set(name, value, ttlMs, merge, this.#overwrite(counter, false));
    const rule = this.#cause === 'adjustment' ? undefined : this.#blockRule(counter);
    // A block that this replica remembers may have been lifted since.
    const refreshed = local.refresh(name, () => this.#read(counter), ttlMs);
    if (refreshed === undefined) return local.add(name, value, ttlMs, merge, rule);
    const remembered = local.get(name) ?? { value: 0, remainingMs: ttlMs };
    const isCurrent = await refreshed;
    // If the program has deleted or replaced the count in the meantime, it has done so after this hit.
    return isCurrent
      ? local.add(name, value, ttlMs, merge, rule)
      : { value: value + remembered.value, remainingMs: remembered.remainingMs };
  }

  /** @internal */
  async _get(key: string): Promise<ExpiringCount | null> {
    const counter = this.#counter(key);
    const refreshed = this.#local?.refresh(counter.name, () => this.#read(counter));
    if (refreshed !== undefined) await refreshed;
    const count = this.#local?.get(counter.name) ?? (await this.#read(counter));
    return count === undefined || count.value === 0 ? null : count;
  }

  /** @internal */
  async _delete(key: string): Promise<boolean> {
    const counter = this.#counter(key);
    const wasUnsent = this.#local?.delete(counter.name) === true;
    return (await this.#write(counter.name, () => deleteCounter(this.#client, counter))) || wasUnsent;
  }

  /** @internal */
  _getRateLimiterRes(_key: string, changed: number, { value, remainingMs }: ExpiringCount): RateLimiterRes {
    const leftMs = remainingMs > FOREVER_MS / 2 ? -1 : remainingMs;
    return new flexible.RateLimiterRes(Math.max(this.points - value, 0), leftMs, value, value === changed);
  }

  #write<T>(name: string, execute: () => Promise<T>): Promise<T> {
    return this.#writes.write(name, () => this.#transactions.startAfterWrites(name, execute));
  }

  #read(counter: Counter): Promise<ExpiringCount | undefined> {
    return this.#writes.read(counter.name, () => readWindow(counter));
  }

  #overwrite(counter: Counter, isAutomatic: boolean): Merge {
    const { name } = counter;
    return (value, ttlMs, options) => {
      const change = { value, ttlMs, isBlock: value > this.points, isAutomatic };
      return this.#transactions.write(name, () =>
        this.#write(name, () => replaceCounter(this.#client, counter, change, options)),
      );
    };
  }

  /** Returns when the library starts `blockDuration`; undefined if it never does. */
  #blockRule(counter: Counter): BlockRule | undefined {
    if (this.blockDuration <= 0) return undefined;
    const {
      blockOnConsumed = 0,
      inMemoryBlockOnConsumed = 0,
      inMemoryBlockDuration = 0,
    } = this as Thresholds;
    const threshold = Math.max(this.points + 1, blockOnConsumed);
    // A block in memory without a duration of its own takes precedence.
    if (inMemoryBlockOnConsumed > 0 && inMemoryBlockOnConsumed <= threshold && inMemoryBlockDuration <= 0)
      return undefined;
    return { threshold, ttlMs: lifetime(this.blockDuration * 1000), store: this.#overwrite(counter, true) };
  }

  /** Without a `keyPrefix`, the key arrives as the program gave it. */
  #counter(key: string | number): Counter {
    return this.#client.counter(storedName('rate', String(key)));
  }
}

/** Options that the library's types do not declare as properties. */
type Thresholds = Partial<
  Record<'blockOnConsumed' | 'inMemoryBlockOnConsumed' | 'inMemoryBlockDuration', number>
>;
