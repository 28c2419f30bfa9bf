import { Keyv as Keyv6 } from 'keyv';
import { Keyv as Keyv5 } from 'keyv-oldest';
import type { KeyvCordwood } from '../../../lib/extensions/adapters/keyv.ts';

/** The calls that both versions have. */
interface AnyKeyv {
  get(keys: string | string[]): Promise<unknown>;
  has(keys: string | string[]): Promise<unknown>;
  set(key: string, value: unknown, ttlMs?: number): Promise<boolean>;
  setMany(entries: { key: string; value: unknown; ttl?: number }[]): Promise<unknown>;
  deleteMany(keys: string[]): Promise<unknown>;
  clear(): Promise<void>;
  iterator?(unused?: undefined): AsyncIterable<unknown[]>;
  on(event: 'error', listener: (error: unknown) => void): unknown;
}

interface KeyvVersion {
  readonly version: 5 | 6;
  /** Keyv 6 has no option `useKeyPrefix`: it leaves the namespace to this store. */
  readonly open: (store: KeyvCordwood, namespace?: string, useKeyPrefix?: boolean) => AnyKeyv;
}

export const KEYV_VERSIONS: readonly KeyvVersion[] = [
  {
    version: 5,
    open: (store, namespace = 'keyv', useKeyPrefix = true) => new Keyv5(store, { namespace, useKeyPrefix }),
  },
  { version: 6, open: (store, namespace) => new Keyv6(store, namespace === undefined ? {} : { namespace }) },
];
