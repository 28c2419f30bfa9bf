import { createHash } from 'node:crypto';
import type { Client } from '../../built-in/client.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { PutOptions, ReplicatedMap } from '../../data/maps/client/replicated-map.ts';
import { MAX_COUNTER_NAME_BYTES } from '../../data/counters/operations.ts';
import { MAX_MAP_KEY_BYTES, MAX_TTL_MS } from '../../data/maps/operations.ts';
import { givenOf, required, type Rule } from '../../util/check-options.ts';
import { systemRuntime } from '../../util/runtime.ts';
import { warnProcess } from '../../util/warn-once.ts';

/* Turns the keys and lifetimes that Redis takes into those that Cordwood takes. */

export const CLIENT: Rule = required({
  form: 'a Cordwood client',
  fits: (value) => typeof (value as Partial<Client> | null)?.topic === 'function',
});
export const ANY_TEXT: Rule = { form: 'a string', fits: (value) => typeof value === 'string' };

export const HASHED = 'sha256:';
/** A zero, or half of a surrogate pair. */
const UNFIT = /[\0\p{Cs}]/u;

/** Returns a key as text, or its hash if it cannot be stored or could be taken for a hash. */
export function storedKey(given: string | number, maxBytes: number = MAX_MAP_KEY_BYTES): string {
  const key = String(given);
  // Avoid measuring short keys, because each request calls this about eight times. A UTF-16 code unit never
  // takes more than three bytes.
  const isShort = 3 * key.length <= maxBytes || Buffer.byteLength(key) <= maxBytes;
  const fits = key !== '' && isShort && !UNFIT.test(key) && !key.startsWith(HASHED);
  return fits ? key : HASHED + createHash('sha256').update(key, 'utf16le').digest('hex');
}

/** Returns the name of a map or a counter. It always begins with `kind`, by which permissions can be given. */
export function storedName(kind: string, name: string): string {
  return `${kind}:${storedKey(name, MAX_COUNTER_NAME_BYTES - kind.length - 1)}`;
}

/** What an entry holds: the value, and as JSON its key if that was hashed or a mark follows. */
export type Stored<Value> = readonly [value: Value, key?: string, mark?: string];

export function withKey<Value>(given: string | number, value: Value): Stored<Value> {
  const key = String(given);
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

/** A put, linked to the next put of the same key that was sent while any was pending. */
interface Put {
  readonly result: Promise<unknown>;
  next?: Put;
}

/** By map handle and stored key. A key has an entry only while `count` calls of `putOrForget` are pending. */
const pendingPuts = new WeakMap<object, Map<string, { count: number; last: Put }>>();

/**
 * Stores a value that expires. One that is too large is refused, and the key is deleted: the libraries hardly
 * report a failed write, so the program would continue to read the value that this one was to replace. The
 * deletion is sent after the refusal, so it is omitted if a later put through the same handle succeeds.
 */
export async function putOrForget<Value>(
  map: ReplicatedMap<Stored<Value>>,
  key: string,
  value: Value,
  options: Pick<PutOptions, 'ifRevision' | 'ttlMs'>,
): Promise<void> {
  const stored = storedKey(key);
  const put: Put = { result: map.put(stored, withKey(key, value), options) };
  if (!pendingPuts.has(map)) pendingPuts.set(map, new Map());
  const byKey = pendingPuts.get(map)!;
  const pending = byKey.get(stored) ?? { count: 0, last: put };
  if (pending.count++ === 0) byKey.set(stored, pending);
  else pending.last.next = put;
  pending.last = put;
  try {
    await put.result;
  } catch (error) {
    if (!CordwoodError.is(error) || error.code !== 'TOO_LARGE') throw error;
    let later = put.next;
    while (later !== undefined && (await Promise.allSettled([later.result]))[0].status === 'rejected')
      later = later.next;
    if (later === undefined) await map.delete(stored, givenOf({ ifRevision: options.ifRevision }));
    const message = `a value for ${map.name} was not stored, and the old one was deleted: ${error.message}. Keep large data elsewhere`;
    throw new CordwoodError('TOO_LARGE', message, { cause: error });
  } finally {
    if (--pending.count === 0) byKey.delete(stored);
  }
}

/** Returns the nearest valid `ttlMs`. */
export function lifetime(ms: number): number {
  return Math.min(Math.max(Math.ceil(ms), 1), MAX_TTL_MS);
}

const WARNING_PAUSE_MS = 60_000;

/** Returns a function that reports one kind of failure as a process warning, at most once a minute. */
export function warner(what: string): (error: unknown) => void {
  let nextMs = -Infinity;
  return (error) => {
    if (systemRuntime.now() < nextMs) return;
    nextMs = systemRuntime.now() + WARNING_PAUSE_MS;
    warnProcess('CORDWOOD_ADAPTER', `${what}: ${String(error)}`);
  };
}
