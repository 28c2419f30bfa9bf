import { type Client, CordwoodError, type MapEntry, type ReplicatedMap } from '../client/index.ts';
import { NOT_CACHED } from '../data/maps/operations.ts';
import { warnOnce } from '../util/warn-once.ts';
import { HASHED, originalKey, type Stored, storedKey, storedName } from './shared.ts';

/*
 * Under Keyv 6, an entry has two possible places. Without `maxBytes`, it is `NAMESPACE::KEY` in the shared map. With
 * `maxBytes`, it is `KEY` in a map of its namespace, because a budget applies to a whole map. During a deployment that adds or
 * removes the option, replicas use both, so every change also deletes the entry in the other place.
 *
 * Two stores without a namespace may instead be a cache and the durable store behind it. So there, the store with the budget
 * deletes only disposable entries.
 *
 * Reads never fall back to the other place: version 0.5.0 has left values there that were deleted since.
 */

export type KeyvMap = ReplicatedMap<Stored<unknown>>;

/** Keyv 6 puts this between the namespace and the key, unless the store handles namespaces itself. */
export const SEPARATOR = '::';
const SHARED_MAP = 'keyv:keyv';
/** A prefixed key does not say where its namespace ends, so this many separators are tried. */
const MAX_SEPARATORS = 4;
const KEPT_ENTRIES =
  'a Keyv store with maxBytes and without a namespace has kept entries that a store without maxBytes has written, because they ' +
  'may be durable. If the two stores are unrelated, give the one with maxBytes a namespace. If a deployment has added ' +
  'maxBytes, the old replicas may serve outdated values: call clear() on a store without maxBytes';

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

  /** For a store without a budget. Resolves to whether there was an entry. */
  async deleteFromBudgets(key: string): Promise<boolean> {
    const parts = key.split(SEPARATOR);
    if (parts.length === 1) return this.#delete(budgetMapOf(undefined), key);
    const deletions: Promise<boolean>[] = [];
    for (let i = 1; i < parts.length && i <= MAX_SEPARATORS; i++)
      deletions.push(
        this.#delete(budgetMapOf(parts.slice(0, i).join(SEPARATOR)), parts.slice(i).join(SEPARATOR)),
      );
    return (await Promise.all(deletions)).includes(true);
  }

  /** For a store with a budget, which has just sent `change`. Resolves to whether an entry was deleted. */
  async deleteFromShared(
    namespace: string | undefined,
    key: string,
    change: Promise<unknown>,
  ): Promise<boolean> {
    if (namespace) return this.#delete(SHARED_MAP, namespace + SEPARATOR + key);
    // Such a key may belong to a named namespace.
    if (key.includes(SEPARATOR)) return false;
    // A read can overtake a write, and would then miss the entry of a replica that writes at the same time.
    await Promise.allSettled([change]);
    const entry = await this.#map(SHARED_MAP).entry(storedKey(key)).catch(unlessUnauthorized);
    return entry ? this.#deleteIfDisposable(entry) : false;
  }

  async #deleteIfDisposable({ key, value, revision, endMs }: MapEntry<Stored<unknown>>): Promise<boolean> {
    if (endMs === undefined || value[2] === NOT_CACHED) {
      warnOnce('CORDWOOD_KEYV_LAYOUT', KEPT_ENTRIES, KEPT_ENTRIES);
      return false;
    }
    try {
      return await this.#map(SHARED_MAP).delete(key, { ifRevision: revision });
    } catch (error) {
      // A later write has replaced the entry.
      return CordwoodError.is(error) && error.code === 'CONFLICT' ? false : unlessUnauthorized(error);
    }
  }

  async clearDefaultBudget(): Promise<void> {
    await this.#map(budgetMapOf(undefined)).clear().catch(unlessUnauthorized);
  }

  async clearShared(namespace: string | undefined): Promise<void> {
    const shared = this.#map(SHARED_MAP);
    if (!namespace) {
      await this.#clearDisposable().catch(unlessUnauthorized);
      return;
    }
    const prefix = namespace + SEPARATOR;
    // Long keys are stored as hashes.
    for (const stored of storedKey(prefix) === prefix ? [prefix, HASHED] : [HASHED])
      await deleteWhere(shared, stored, (key) => key.startsWith(prefix)).catch(unlessUnauthorized);
  }

  async #clearDisposable(): Promise<void> {
    for await (const { entries } of this.#map(SHARED_MAP).pages()) {
      const unprefixed = entries.filter((entry) => !originalKey(entry).includes(SEPARATOR));
      await Promise.all(unprefixed.map((entry) => this.#deleteIfDisposable(entry)));
    }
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

  #delete(name: string, key: string): Promise<boolean> {
    return this.#map(name).delete(storedKey(key)).catch(unlessUnauthorized);
  }

  #map(name: string): KeyvMap {
    return this.#client.map(name);
  }
}

/** Deletes the entries with a stored prefix whose original keys match. Resolves to the number of the others. */
export async function deleteWhere(
  map: KeyvMap,
  prefix: string,
  matches: (key: string) => boolean,
): Promise<number> {
  let skipped = 0;
  for await (const { entries } of map.pages(prefix)) {
    const doomed = entries.filter((entry) => matches(originalKey(entry)));
    skipped += entries.length - doomed.length;
    await Promise.all(doomed.map(({ key }) => map.delete(key)));
  }
  return skipped;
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
