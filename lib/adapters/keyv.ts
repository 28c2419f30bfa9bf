/**
 * `cordwood/keyv`: a store for Keyv, and so for cache-manager and the cache of NestJS. See docs/moving-from-redis.md.
 *
 * @module cordwood/keyv
 */
import { EventEmitter } from 'node:events';
import type { Client, ReplicatedMap } from '../client/index.ts';
import { checkOptions } from '../util/check-options.ts';
import { CLIENT, lifetime, originalKey, putOrForget, type Stored, storedKey, storedName } from './shared.ts';

const CALLS_AT_ONCE = 1000;

/**
 * Keeps the entries of a namespace in the map `keyv:NAMESPACE`. Without a majority, calls fail after the client's timeout.
 * Keyv then emits `error`, and reports a miss or false.
 *
 * @example
 * const keyv = new Keyv({ store: new KeyvCordwood(client) });
 */
export class KeyvCordwood extends EventEmitter {
  /** Keyv sets it. */
  namespace: string | undefined;
  /** Keyv offers `iterator` only for the dialects that it knows. */
  opts: { dialect: string; url: string } = { dialect: 'redis', url: '' };
  readonly #client: Client;

  constructor(client: Client) {
    super();
    checkOptions({ client }, { client: CLIENT });
    this.#client = client;
  }

  get #map(): ReplicatedMap<Stored<unknown>> {
    return this.#client.map(storedName('keyv', this.namespace ?? 'keyv'), { grace: false });
  }

  async get<Value>(key: string): Promise<Value | undefined> {
    try {
      return (await this.#map.get(storedKey(key)))?.[0] as Value | undefined;
    } catch (error) {
      // Keyv reports the errors of all other calls by itself.
      this.emit('error', error);
      throw error;
    }
  }

  /** Without `ttlMs`, or with 0, the entry stays. */
  async set(key: string, value: unknown, ttlMs?: number): Promise<void> {
    // As in Redis, half of a surrogate pair becomes U+FFFD. Keyv's own JSON has none.
    const stored = typeof value === 'string' ? value.replace(/\p{Cs}/gu, '\uFFFD') : value;
    await putOrForget(this.#map, key, stored, { ttlMs: ttlMs ? lifetime(ttlMs) : undefined });
  }

  delete(key: string): Promise<boolean> {
    return this.#map.delete(storedKey(key));
  }

  /** Resolves to whether any of the keys was there. */
  async deleteMany(keys: readonly string[]): Promise<boolean> {
    let wasThere = false;
    for (let at = 0; at < keys.length; at += CALLS_AT_ONCE) {
      const some = keys.slice(at, at + CALLS_AT_ONCE);
      if ((await Promise.all(some.map((key) => this.delete(key)))).includes(true)) wasThere = true;
    }
    return wasThere;
  }

  async clear(): Promise<void> {
    await this.#map.clear();
  }

  async *iterator<Value>(): AsyncGenerator<[key: string, value: Awaited<Value>], void> {
    for await (const entry of this.#map.list()) yield [originalKey(entry), entry.value[0] as Awaited<Value>];
  }
}
