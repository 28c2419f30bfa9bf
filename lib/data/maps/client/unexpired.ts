import { CordwoodError } from '../../../../protocol/errors.ts';
import type { QueryOptions } from '../../../client/options.ts';
import { call, type PartCalls } from '../../../client/part-calls.ts';
import { Maps } from '../operations.ts';
import type { MapEntry } from './map-codec.ts';

/* The reads of a map with `grace: false`. They leave out entries that have expired but are not deleted yet. */

/** Resolves to an entry unless it has expired by the cluster's clock. */
export async function unexpiredEntry<Value>(
  calls: PartCalls,
  name: string,
  key: string,
  options: QueryOptions | undefined,
): Promise<MapEntry<Value> | undefined> {
  type Found = Omit<MapEntry<Value>, 'key'> | undefined;
  let found: Found;
  try {
    found = await call<Found>(calls, Maps.get, { name, key, unexpired: true }, options);
  } catch (error) {
    if (!CordwoodError.is(error) || error.code !== 'BAD_COMMAND') throw error;
    // A node of an earlier release refuses the field, so this process's clock decides.
    found = await call<Found>(calls, Maps.get, { name, key }, options);
    if ((found?.endMs ?? Infinity) <= calls.runtime.wallNow()) return undefined;
  }
  return found && { key, ...found };
}

/** Returns those of `entries` that `read` still finds. That takes one read if the first to expire has not. */
export async function unexpiredAmong<Value>(
  entries: readonly MapEntry<Value>[],
  read: (key: string) => Promise<MapEntry<Value> | undefined>,
): Promise<MapEntry<Value>[]> {
  const [first] = entries.filter(({ endMs }) => endMs !== undefined).sort((a, b) => a.endMs! - b.endMs!);
  if (first === undefined || (await read(first.key))?.endMs === first.endMs) return [...entries];
  const current = await Promise.all(
    entries.map(async (entry) => (entry.endMs === undefined ? entry : read(entry.key))),
  );
  return current.filter((entry) => entry !== undefined);
}
