import { EventEmitter } from 'node:events';
import type { Client } from '../../built-in/client.ts';
import type { MapEntry } from '../../data/maps/client/map-codec.ts';
import { NOT_CACHED } from '../../data/maps/operations.ts';
import { type CachePolicy, CacheWriter, MAX_BYTES } from '../../data/web/cache-writer.ts';
import { badOption, checkOptions, flag, type Rules } from '../../util/check-options.ts';
import {
  budgetMapOf,
  clearShared,
  deleteWhere,
  hasDurableEntry,
  isInNamespace,
  isRefusal,
  type KeyvMap,
  mayDelete,
  OtherLayout,
  SHARED_MAP,
  sharedPrefixOf,
  withOwner,
} from './keyv-layouts.ts';
import { OwnWrites, STALENESS } from './own-writes.ts';
import { CLIENT, lifetime, originalKey, type Stored, storedKey, storedName, withKey } from './shared.ts';
import { WritePacer } from './write-pacer.ts';

/** Options of `KeyvCordwood`. */
export interface KeyvCordwoodOptions {
  /**
   * Allows reads to be stale by up to this many milliseconds, so that the connected node can answer without a
   * quorum. Reads always see this store's own writes. Default 0: reads are linearizable.
   */
  readonly maxStalenessMs?: number | undefined;
  /**
   * The size budget of the Keyv namespace, for keys and values. A write that exceeds it evicts the entries that were
   * written longest ago. By default, nothing is evicted.
   *
   * Under Keyv 6, a store starts empty when you add or remove `maxBytes`, because it then uses a different map. If you
   * add `maxBytes` to a cache whose entries do not expire, the old replicas can serve outdated values until they stop.
   * To remove the old entries, call `clear()` on a store without `maxBytes`.
   */
  readonly maxBytes?: number | undefined;
  /**
   * Set this to false if the store holds data that cannot be recomputed. Its writes are then accepted for as long as other
   * writes are, a refused write never deletes the old value, and no budget evicts what it has written.
   * Existing entries stay. Default true: when space is short,
   * writes are refused before those of other data.
   *
   * A budget of another store in the same namespace can still evict entries that were written before you set this
   * option.
   */
  readonly cache?: boolean | undefined;
}

const RULES: Rules<KeyvCordwoodOptions> = { maxStalenessMs: STALENESS, maxBytes: MAX_BYTES, cache: flag };
const CALLS_AT_ONCE = 1000;

/** The maps that each client's stores with `cache: false` use. */
const durableMaps = new WeakMap<Client, Set<string>>();

/** The handles for one Keyv namespace. */
interface Target {
  readonly namespace: string | undefined;
  /** What the stored keys begin with. */
  readonly prefix: string;
  readonly map: KeyvMap;
  readonly writer: CacheWriter;
}

/**
 * Keeps the entries of a namespace in the map `keyv:NAMESPACE`. Under Keyv 6, namespaces without `maxBytes` share the map
 * `keyv:keyv`. Create one store for each Keyv instance.
 *
 * Without a majority, calls fail after the client's timeout. Keyv then emits `error`, and reports a miss or false.
 *
 * Keyv 6 rejects instead, unless it has an `error` listener. A value that exceeds one request is refused with
 * `TOO_LARGE`. Permissions by name must allow the maps with the prefix `keyv:`.
 *
 * @example
 * const keyv = new Keyv({ store: new KeyvCordwood(client, { maxBytes: 100_000_000 }) });
 */
export class KeyvCordwood extends EventEmitter {
  /** The Keyv namespace. Set by Keyv. */
  namespace: string | undefined;
  /** Declares the Redis dialect, because Keyv offers `iterator` only for dialects that it recognizes. */
  opts: { dialect: string; url: string } = { dialect: 'redis', url: '' };
  readonly #client: Client;
  readonly #maxBytes: number | undefined;
  readonly #disposable: CachePolicy['disposable'];
  readonly #own: OwnWrites;
  readonly #pacer: WritePacer;
  readonly #other: OtherLayout;
  #lastTarget: Target | null = null;
  #isUnderKeyv6 = false;
  /** The namespace that the store had when a second instance of Keyv 6 received it. */
  #first: { readonly namespace: string | undefined } | null = null;

  constructor(client: Client, options: KeyvCordwoodOptions = {}) {
    super();
    checkOptions({ client }, { client: CLIENT });
    checkOptions(options, RULES);
    if (options.cache === false && options.maxBytes !== undefined)
      throw badOption('maxBytes', 'evicts entries, so it cannot be combined with cache: false');
    this.#disposable = options.cache === false ? 'none' : options.maxBytes === undefined ? 'expiring' : 'all';
    this.#client = client;
    this.#maxBytes = options.maxBytes;
    this.#own = new OwnWrites(options.maxStalenessMs, client);
    this.#pacer = WritePacer.of(client);
    this.#other = new OtherLayout(client);
    // A cache may write before this store is first used. Keyv assigns the namespace after this constructor has returned.
    if (options.cache === false)
      void Promise.resolve().then(() => {
        if (this.namespace !== undefined) this.#declareDurable(this.#mapName);
      });
  }

  #declareDurable(name: string): void {
    durableMaps.set(this.#client, (durableMaps.get(this.#client) ?? new Set<string>()).add(name));
  }

  /**
   * @internal Keyv 6 reads this before it inspects a store's methods; Keyv 5 never does. It passes its namespace only to a
   * store with `has`, `hasMany` and `setMany`. Otherwise it prefixes the keys, and `clear` could not tell whose a key is.
   */
  get capabilities(): undefined {
    // An instance without a namespace leaves no trace but its listener.
    const isInUse = this.namespace !== undefined || this.listenerCount('error') > 0;
    if (this.#isUnderKeyv6 && isInUse) this.#first ??= { namespace: this.namespace };
    this.#isUnderKeyv6 = true;
    Object.assign(this, methodsForNamespaces(this, this.#client));
    return undefined;
  }

  get #mapName(): string {
    if (!this.#isUnderKeyv6) return storedName('keyv', this.namespace ?? 'keyv');
    return this.#sharesMap ? SHARED_MAP : budgetMapOf(this.namespace);
  }

  get #target(): Target {
    const { namespace } = this;
    if (this.#lastTarget !== null && this.#lastTarget.namespace === namespace) return this.#lastTarget;
    if (Object.hasOwn(this, 'capabilities'))
      throw badOption('capabilities', 'must not be replaced: without it, namespaces would clear each other');
    // Keyv 6 passes keys without a prefix, so both instances would use the entries of the later namespace.
    if (this.#first !== null && this.#first.namespace !== namespace)
      throw badOption('store', 'cannot serve two namespaces: create one store for each Keyv instance');
    const name = this.#mapName;
    if (this.#disposable === 'none') this.#declareDurable(name);
    return (this.#lastTarget = {
      namespace,
      prefix: this.#sharesMap ? sharedPrefixOf(namespace) : '',
      map: this.#client.map(name),
      writer: new CacheWriter(this.#client.partCalls, name, {
        maxBytes: this.#maxBytes,
        disposable: this.#disposable,
        hasDurableEntries: () => durableMaps.get(this.#client)?.has(name) === true,
        isRefusal,
      }),
    });
  }

  /** Whether the map also holds other namespaces. */
  get #sharesMap(): boolean {
    return this.#isUnderKeyv6 && this.#maxBytes === undefined;
  }

  /** Resolves to the value of a key, or to undefined if it is missing or has expired. */
  async get<Value>(key: string): Promise<Value | undefined> {
    try {
      const { map, writer, prefix } = this.#target;
      const stored = storedKey(prefix + textOf(key));
      const found = await this.#own.read(key, (options) =>
        writer.isOutdated(stored)
          ? writer.invalidate(stored).then(() => (writer.isOutdated(stored) ? undefined : map.get(stored)))
          : map.get(stored, options),
      );
      return found?.[0] as Value | undefined;
    } catch (error) {
      // Keyv 5 reports the errors of all calls except this one.
      if (!this.#isUnderKeyv6) this.emit('error', error);
      throw error;
    }
  }

  /**
   * Without `ttlMs`, or with 0, the entry does not expire. If the value is too large, or there is no space for it, the old
   * value is deleted only if it is disposable: if it has a time to live, or the store has `maxBytes`.
   */
  async set(key: string, value: unknown, ttlMs?: number): Promise<void> {
    const target = this.#target;
    // As in Redis, half of a surrogate pair becomes U+FFFD. Keyv's own JSON has none.
    const stored = typeof value === 'string' ? value.toWellFormed() : value;
    await this.#own.write(key, () => this.#pacer.run(() => this.#put(target, textOf(key), stored, ttlMs)));
  }

  #put(target: Target, key: string, value: unknown, ttlMs: number | undefined): Promise<unknown> {
    const options = { ttlMs: ttlMs ? lifetime(ttlMs) : undefined };
    const full = target.prefix + key;
    let entry: Stored<unknown> =
      this.#disposable === 'none' ? [value, JSON.stringify(full), NOT_CACHED] : withKey(full, value);
    if (this.#sharesMap) entry = withOwner(entry, full, target.namespace);
    const stored = storedKey(full);
    const written = target.writer.complete(stored, target.map.put(stored, entry, options));
    // The deletion is sent second. Otherwise, two replicas that write at once could each keep their own value.
    const deleted = this.#deleteInOtherLayout(target, key, written);
    return deleted === undefined
      ? written
      : Promise.allSettled([written, deleted]).then(() => Promise.all([written, deleted]));
  }

  /** Deletes a key; resolves to false if there was no such key. */
  delete(key: string): Promise<boolean> {
    const target = this.#target;
    return this.#own.write(key, () => this.#pacer.run(() => this.#delete(target, textOf(key))));
  }

  #delete(target: Target, key: string): Promise<boolean> {
    const deleted = target.map.delete(storedKey(target.prefix + key));
    const other = this.#deleteInOtherLayout(target, key, deleted);
    return other === undefined ? deleted : Promise.all([deleted, other]).then((both) => both.includes(true));
  }

  /** Returns undefined if the entry has only one possible place. */
  #deleteInOtherLayout(
    { namespace }: Target,
    key: string,
    change: Promise<unknown>,
  ): Promise<boolean> | undefined {
    if (!this.#isUnderKeyv6) return undefined;
    const deleted = this.#sharesMap
      ? this.#other.deleteFromBudget(namespace, key, change)
      : this.#other.deleteFromShared(namespace, key, change);
    this.#client.includeInDrain(deleted);
    return deleted;
  }

  /** Deletes the keys, and resolves to whether any of them existed. */
  async deleteMany(keys: readonly string[]): Promise<boolean> {
    const target = this.#target;
    const results = await (keys.length <= CALLS_AT_ONCE
      ? Promise.all(keys.map((key) => this.delete(key)))
      : this.#own.writeAll(() => inBatches(keys, (key) => this.#delete(target, textOf(key)))));
    // Keyv 6 expects one result for each key, while the declared type must satisfy Keyv 5.
    return this.#isUnderKeyv6 ? (results as unknown as boolean) : results.includes(true);
  }

  /** Deletes the entries of this namespace. Only a store with `cache: false` deletes those written with that option. */
  async clear(): Promise<void> {
    const { map, namespace } = this.#target;
    await this.#own.writeAll(async () => {
      const isDurable = this.#disposable === 'none';
      const matches = (entry: MapEntry<Stored<unknown>>): boolean => isDurable || mayDelete(entry, true);
      if (this.#sharesMap) await clearShared(map, namespace, matches);
      else if (isDurable || !(await hasDurableEntry(map))) await map.clear();
      else await deleteWhere(map, '', matches);
      if (this.#sharesMap) await this.#other.clearBudget(namespace);
      else if (this.#isUnderKeyv6) await this.#other.clearShared(namespace);
    });
  }

  /** Iterates over the keys and values of this store's namespace. */
  async *iterator<Value>(_namespace?: string): AsyncGenerator<[key: string, value: Awaited<Value>], void> {
    const { map, writer, namespace, prefix } = this.#target;
    await this.#own.settled();
    for await (const entry of map.list()) {
      if (writer.isOutdated(entry.key) || (this.#sharesMap && !isInNamespace(entry, namespace))) continue;
      yield [originalKey(entry).slice(prefix.length), entry.value[0] as Awaited<Value>];
    }
  }
}

/** Keyv passes on a numeric key if it adds no prefix. */
function textOf(key: string | number): string {
  return String(key);
}

function methodsForNamespaces(store: KeyvCordwood, client: Client): object {
  const has = async (key: string): Promise<boolean> => (await store.get(key)) !== undefined;
  return {
    // Without this, Keyv 6 reads the keys of `getMany` and `hasMany` one at a time.
    getMany: (keys: readonly string[]) => inBatches(keys, (key) => store.get(key)),
    has,
    hasMany: (keys: readonly string[]) => inBatches(keys, has),
    setMany: (entries: readonly { key: string; value: unknown; ttl?: number }[]) => {
      const written = inBatches(entries, ({ key, value, ttl }) => store.set(key, value, ttl));
      client.includeInDrain(written);
      return written;
    },
  };
}

/** Bounds the number of concurrent calls, because the client refuses more than fit into its buffers. */
async function inBatches<Item, Result>(
  items: readonly Item[],
  call: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  for (let at = 0; at < items.length; at += CALLS_AT_ONCE)
    results.push(...(await Promise.all(items.slice(at, at + CALLS_AT_ONCE).map(call))));
  return results;
}
