import { createHash } from 'node:crypto';
import type { Client } from '../client/index.ts';
import { MAX_COUNTER_NAME_BYTES } from '../data/counters/operations.ts';
import { MAX_MAP_KEY_BYTES, MAX_TTL_MS } from '../data/maps/operations.ts';
import { required, type Rule } from '../util/check-options.ts';

/* Turns the keys and lifetimes that Redis takes into those that Cordwood takes. */

export const CLIENT: Rule = required({
  form: 'a Cordwood client',
  fits: (value) => typeof (value as Partial<Client> | null)?.topic === 'function',
});
export const ANY_TEXT: Rule = { form: 'a string', fits: (value) => typeof value === 'string' };

const HASHED = 'sha256:';
/** A zero, or half of a surrogate pair. */
const UNFIT = /[\0\p{Cs}]/u;

/** Returns `key`, or its hash if it cannot be stored or could be taken for a hash. */
export function storedKey(key: string, maxBytes: number = MAX_MAP_KEY_BYTES): string {
  const fits =
    key !== '' && Buffer.byteLength(key) <= maxBytes && !UNFIT.test(key) && !key.startsWith(HASHED);
  return fits ? key : HASHED + createHash('sha256').update(key, 'utf16le').digest('hex');
}

/** Returns the name of a map or a counter. It always begins with `kind`, by which permissions can be given. */
export function storedName(kind: string, name: string): string {
  return `${kind}:${storedKey(name, MAX_COUNTER_NAME_BYTES - kind.length - 1)}`;
}

/** What an entry holds: the value, and as JSON its key if that was hashed. */
export type Stored<Value> = readonly [value: Value, key?: string];

export function withKey<Value>(key: string, value: Value): Stored<Value> {
  return storedKey(key) === key ? [value] : [value, JSON.stringify(key)];
}

export function originalKey({
  key,
  value,
}: {
  readonly key: string;
  readonly value: Stored<unknown>;
}): string {
  return value[1] === undefined ? key : (JSON.parse(value[1]) as string);
}

/** Returns the nearest valid `ttlMs`. */
export function lifetime(ms: number): number {
  return Math.min(Math.max(Math.ceil(ms), 1), MAX_TTL_MS);
}
