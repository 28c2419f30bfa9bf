import { type Client, CordwoodError, type MapEntry, type ReplicatedMap } from '../client/index.ts';
import { NOT_CACHED } from '../data/maps/operations.ts';
import { isFull } from '../data/web/cache-writer.ts';
import { warnOnce } from '../util/warn-once.ts';
import { HASHED, originalKey, type Stored, storedKey, storedName } from './shared.ts';

/*
 * Under Keyv 6, an entry has two possible places. Without `maxBytes`, it is `NAMESPACE::KEY` in the shared map. With
 * `maxBytes`, it is `KEY` in a map of its namespace, because a budget applies to a whole map. During a deployment that adds or
 * removes the option, replicas use both, so every change also deletes the entry in the other place.
 *
 * The two stores may instead be a cache and the durable store behind it. So a store deletes another store's entry only if
 * that entry has a time to live or is in a map with a budget, and never if it was written with `cache: false`.
 *
 * Reads never fall back to the other place: version 0.5.0 has left values there that were deleted since.
 */

export type KeyvMap = ReplicatedMap<Stored<unknown>>;
type KeyvEntry = MapEntry<Stored<unknown>>;

/** Keyv 6 puts this between the namespace and the key, unless the store handles namespaces itself. */
export const SEPARATOR = '::';
const SHARED_MAP = 'keyv:keyv';
/** A prefixed key does not say where its namespace ends, so this many separators are tried. */
const MAX_SEPARATORS = 4;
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

/** The entries that a store would use under Keyv 6 if `maxBytes` were added or removed. */
export class OtherLayout {
  readonly #client: Client;

  constructor(client: Client) {
    this.#client = client;
  }

  /** For a store without a budget, which has just sent `change`. Resolves to whether an entry was deleted. */
  async deleteFromBudgets(key: string, change: Promise<unknown>): Promise<boolean> {
    const parts = key.split(SEPARATOR);
    // Only stores with a budget use this map, so the entry need not be read.
    if (parts.length === 1)
      return this.#map(budgetMapOf(undefined)).delete(storedKey(key)).catch(unlessUnauthorized);
    const deletions: Promise<boolean>[] = [];
    for (let i = 1; i < parts.length && i <= MAX_SEPARATORS; i++) {
      const [namespace, rest] = [parts.slice(0, i).join(SEPARATOR), parts.slice(i).join(SEPARATOR)];
      // Keyv 5 uses the same map with or without a budget, and gives its keys this prefix.
      const hasBudget = !rest.startsWith(`${namespace}:`);
      deletions.push(this.#invalidate(budgetMapOf(namespace), rest, hasBudget, change));
    }
    return (await Promise.all(deletions)).includes(true);
  }

  /** For a store with a budget, which has just sent `change`. Resolves to whether an entry was deleted. */
  async deleteFromShared(
    namespace: string | undefined,
    key: string,
    change: Promise<unknown>,
  ): Promise<boolean> {
    const shared = namespace ? namespace + SEPARATOR + key : key;
    return isInNamespace(shared, namespace) && this.#invalidate(SHARED_MAP, shared, false, change);
  }

  async #invalidate(
    name: string,
    key: string,
    hasBudget: boolean,
    change: Promise<unknown>,
  ): Promise<boolean> {
    // A read can overtake a write, and would then miss the entry of a replica that writes at the same time.
    // Without a quorum, the caller gets the error of its change, and must not wait for a second timeout.
    if (!(await change.then(() => true, isRefusal))) return false;
    const map = this.#map(name);
    const entry = await map.entry(storedKey(key)).catch(unlessUnauthorized);
    if (!entry || !mayDelete(entry, hasBudget)) return false;
    return deleteUnchanged(map, entry).catch(unlessUnauthorized);
  }

  async clearDefaultBudget(): Promise<void> {
    await this.#map(budgetMapOf(undefined)).clear().catch(unlessUnauthorized);
  }

  async clearShared(namespace: string | undefined): Promise<void> {
    const prefix = namespace + SEPARATOR;
    const matches = (entry: KeyvEntry): boolean =>
      isInNamespace(originalKey(entry), namespace) && mayDelete(entry, false);
    // Long keys are stored as hashes.
    for (const stored of !namespace ? [''] : storedKey(prefix) === prefix ? [prefix, HASHED] : [HASHED])
      await deleteWhere(this.#map(SHARED_MAP), stored, matches).catch(unlessUnauthorized);
  }

  /** Yields the keys of a namespace that has a budget, with the prefix that they would have without one. */
  async *budgetKeys(namespace: string): AsyncGenerator<string, void> {
    try {
      for await (const entry of this.#map(budgetMapOf(namespace)).list())
        yield namespace + SEPARATOR + originalKey(entry);
    } catch (error) {
      unlessUnauthorized(error);
    }
  }

  #map(name: string): KeyvMap {
    return this.#client.map(name);
  }
}

/** Whether a write was refused because of its size, or for lack of space. */
export function isRefusal(error: unknown): boolean {
  return isFull(error) || (CordwoodError.is(error) && error.code === 'TOO_LARGE');
}

/** For a key of the shared map. One with a separator may belong to a named namespace, so the default one never claims it. */
function isInNamespace(key: string, namespace: string | undefined): boolean {
  return namespace ? key.startsWith(namespace + SEPARATOR) : !key.includes(SEPARATOR);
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
