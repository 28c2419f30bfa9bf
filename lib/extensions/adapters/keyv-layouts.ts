import type { Client } from '../../built-in/client.ts';
import { CordwoodError } from '../../../protocol/errors.ts';
import type { MapEntry } from '../../data/maps/client/map-codec.ts';
import type { ReplicatedMap } from '../../data/maps/client/replicated-map.ts';
import { NOT_CACHED } from '../../data/maps/operations.ts';
import { isFull } from '../../data/web/cache-writer.ts';
import { warnOnce } from '../../util/warn-once.ts';
import { HASHED, originalKey, type Stored, storedKey, storedName } from './shared.ts';

/*
 * Under Keyv 6, an entry has two possible places. Without `maxBytes`, it is `NAMESPACE::KEY` in the shared map. With
 * `maxBytes`, it is `KEY` in a map of its namespace, because a budget applies to a whole map. During a deployment that adds or
 * removes the option, replicas use both, so every change also deletes the entry in the other place.
 *
 * The two stores may instead be a cache and the durable store behind it. So a store deletes another store's entry only if
 * that entry has a time to live or is in a map with a budget, and never if it was written with `cache: false`.
 *
 * Reads never fall back to the other place, because a value there may have been deleted since.
 */

export type KeyvMap = ReplicatedMap<Stored<unknown>>;
type KeyvEntry = MapEntry<Stored<unknown>>;

const SEPARATOR = '::';
export const SHARED_MAP = 'keyv:keyv';
/**
 * Precedes the JSON of a key that belongs to the default namespace although it contains the separator. Readers that do not
 * know the mark skip it as white space.
 */
const OF_DEFAULT = ' ';
const KEPT_ENTRIES =
  'a Keyv store has kept entries that another store with the same namespace has written, because they have no time to live, ' +
  'or were written with cache: false. If the two stores are unrelated, give the cache its own namespace. If a deployment has ' +
  'changed the options of one store, the kept values may be outdated: call clear() on a store with the previous options';

/** Returns the name of the map in which Keyv 6 keeps a namespace that has a budget. */
export function budgetMapOf(namespace: string | undefined): string {
  if (namespace === undefined) return 'keyv:';
  const name = storedName('keyv', namespace);
  return name === SHARED_MAP ? name + SEPARATOR : name;
}

/** Returns what the keys of a namespace begin with in the shared map. */
export function sharedPrefixOf(namespace: string | undefined): string {
  return namespace ? namespace + SEPARATOR : '';
}

/** Adds the mark that an entry of the shared map needs, if any. `key` includes its prefix. */
export function withOwner(
  entry: Stored<unknown>,
  key: string,
  namespace: string | undefined,
): Stored<unknown> {
  if (namespace || !key.includes(SEPARATOR)) return entry;
  const marked = OF_DEFAULT + JSON.stringify(key);
  return entry[2] === undefined ? [entry[0], marked] : [entry[0], marked, entry[2]];
}

/** For an entry of the shared map. Without the mark, a key with the separator belongs to a named namespace. */
export function isInNamespace(entry: KeyvEntry, namespace: string | undefined): boolean {
  if (entry.value[1]?.startsWith(OF_DEFAULT) === true) return !namespace;
  const key = originalKey(entry);
  return namespace ? key.startsWith(namespace + SEPARATOR) : !key.includes(SEPARATOR);
}

/** Deletes the matching entries of a namespace from the shared map. */
export async function clearShared(
  map: KeyvMap,
  namespace: string | undefined,
  matches: (entry: KeyvEntry) => boolean,
): Promise<void> {
  const prefix = sharedPrefixOf(namespace);
  // Long keys are stored as hashes.
  for (const stored of !namespace ? [''] : storedKey(prefix) === prefix ? [prefix, HASHED] : [HASHED])
    await deleteWhere(map, stored, (entry) => isInNamespace(entry, namespace) && matches(entry));
}

/** The entries that a store would use under Keyv 6 if `maxBytes` were added or removed. */
export class OtherLayout {
  readonly #client: Client;

  constructor(client: Client) {
    this.#client = client;
  }

  /** For a store without a budget, which has just sent `change`. Resolves to whether an entry was deleted. */
  async deleteFromBudget(
    namespace: string | undefined,
    key: string,
    change: Promise<unknown>,
  ): Promise<boolean> {
    const map = this.#map(budgetMapOf(namespace));
    // Only stores with a budget use this map, so the entry need not be read.
    if (namespace === undefined) return map.delete(storedKey(key)).catch(unlessUnauthorized);
    return this.#invalidate(map, key, (entry) => mayDeleteFromBudget(entry, namespace), change);
  }

  /** For a store with a budget, which has just sent `change`. Resolves to whether an entry was deleted. */
  async deleteFromShared(
    namespace: string | undefined,
    key: string,
    change: Promise<unknown>,
  ): Promise<boolean> {
    const matches = (entry: KeyvEntry): boolean => isInNamespace(entry, namespace) && mayDelete(entry, false);
    return this.#invalidate(this.#map(SHARED_MAP), sharedPrefixOf(namespace) + key, matches, change);
  }

  async #invalidate(
    map: KeyvMap,
    key: string,
    matches: (entry: KeyvEntry) => boolean,
    change: Promise<unknown>,
  ): Promise<boolean> {
    // A read can overtake a write, and would then miss the entry of a replica that writes at the same time.
    // Without a quorum, the caller gets the error of its change, and must not wait for a second timeout.
    if (!(await change.then(() => true, isRefusal))) return false;
    const entry = await map.entry(storedKey(key)).catch(unlessUnauthorized);
    if (!entry || !matches(entry)) return false;
    return deleteUnchanged(map, entry).catch(unlessUnauthorized);
  }

  async clearBudget(namespace: string | undefined): Promise<void> {
    const map = this.#map(budgetMapOf(namespace));
    const cleared =
      namespace === undefined
        ? map.clear()
        : deleteWhere(map, '', (entry) => mayDeleteFromBudget(entry, namespace));
    await cleared.catch(unlessUnauthorized);
  }

  async clearShared(namespace: string | undefined): Promise<void> {
    await clearShared(this.#map(SHARED_MAP), namespace, (entry) => mayDelete(entry, false)).catch(
      unlessUnauthorized,
    );
  }

  #map(name: string): KeyvMap {
    return this.#client.map(name);
  }
}

/** Whether a write was refused because of its size, or for lack of space. */
export function isRefusal(error: unknown): boolean {
  return isFull(error) || (CordwoodError.is(error) && error.code === 'TOO_LARGE');
}

/** Keyv 5 uses the same map with or without a budget, and gives its keys this prefix. */
function mayDeleteFromBudget(entry: KeyvEntry, namespace: string): boolean {
  return mayDelete(entry, !originalKey(entry).startsWith(`${namespace}:`));
}

/** Whether an entry that another store may have written can be deleted. Warns if it cannot. */
export function mayDelete({ value, endMs }: KeyvEntry, needsNoTtl: boolean): boolean {
  if (value[2] !== NOT_CACHED && (needsNoTtl || endMs !== undefined)) return true;
  warnOnce('CORDWOOD_KEYV_LAYOUT', KEPT_ENTRIES, KEPT_ENTRIES);
  return false;
}

/** Whether a map has an entry that was written with `cache: false`. */
export async function hasDurableEntry(map: KeyvMap): Promise<boolean> {
  try {
    for await (const { entries } of map.pages())
      if (entries.some(({ value }) => value[2] === NOT_CACHED)) return true;
  } catch (error) {
    // The permission to clear a map is sufficient for `clear`.
    if (!CordwoodError.is(error) || error.code !== 'UNAUTHORIZED') throw error;
  }
  return false;
}

/** Deletes the matching entries among those with a stored prefix. */
export async function deleteWhere(
  map: KeyvMap,
  prefix: string,
  matches: (entry: KeyvEntry) => boolean,
): Promise<void> {
  for await (const { entries } of map.pages(prefix))
    await Promise.all(entries.filter(matches).map((entry) => deleteUnchanged(map, entry)));
}

/** A later write may have replaced the entry with a durable one. */
async function deleteUnchanged(map: KeyvMap, { key, revision }: KeyvEntry): Promise<boolean> {
  try {
    return await map.delete(key, { ifRevision: revision });
  } catch (error) {
    if (CordwoodError.is(error) && error.code === 'CONFLICT') return false;
    throw error;
  }
}

/** A program may have the permission for its own map alone. */
function unlessUnauthorized(error: unknown): false {
  if (!CordwoodError.is(error) || error.code !== 'UNAUTHORIZED') throw error;
  warnOnce(
    'CORDWOOD_KEYV_LAYOUT',
    'Keyv cannot invalidate the entries of replicas that differ in whether they set maxBytes: allow all maps ' +
      `whose names begin with "keyv:" before you add or remove that option (${error.message})`,
  );
  return false;
}
