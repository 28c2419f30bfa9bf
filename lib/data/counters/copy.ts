import type { Result } from '../../../protocol/operations/operation.ts';
import {
  type DataCopy,
  encoded,
  namesIn,
  PROGRESS_PREFIX,
  runOn,
  tryOn,
} from '../../operations/data-copy.ts';
import { CounterOp, Counters } from './operations.ts';

/** A TTL that no real counter has. If `addExpiring` returns it as the remaining time, the counter had no TTL. */
const FOREVER_MS = 2 ** 40;

/** The backup's value is added to the cluster's value. A counter with a TTL keeps its original expiry time. */
export const copy: DataCopy = {
  noun: 'counter',
  item: 'value',
  accumulates: "the backup's value is added to its current value",
  *names(source) {
    for (const name of namesIn(source, Counters.counters)) if (!name.startsWith(PROGRESS_PREFIX)) yield name;
  },
  *steps(source, name, { as }) {
    // No query returns the TTL, so it is read by adding 0.
    const { value: by, remainingMs } = runOn(source, Counters.addExpiring, {
      name,
      by: 0,
      ttlMs: FOREVER_MS,
    })!;
    const ttlMs = source.timeMs + (remainingMs as number) - source.nowMs;
    if (remainingMs === FOREVER_MS)
      yield { body: encoded(Counters.add, { name: as, by }), items: 1, adds: true };
    else if (ttlMs > 0)
      yield { body: encoded(Counters.addExpiring, { name: as, by, ttlMs }), items: 1, adds: true };
    else yield { body: new Uint8Array(0), items: 0, adds: true };
  },
  exists: async (client, name) => ((await tryOn(client, Counters.get, { name }))?.['value'] ?? 0) !== 0,
  // A counter whose value is 0, such as a spent balance, still exists.
  async isThere(client, name) {
    const page = await tryOn(client, Counters.counters, { prefix: name, limit: 1 });
    return (page?.['counters'] as Result[] | undefined)?.[0]?.['name'] === name;
  },
  remove: (client, name) => tryOn(client, Counters.delete, { name }),
  destructive: [CounterOp.delete],
  count: () => 1,
  deletionOf: ([, name]) =>
    String(name).startsWith(PROGRESS_PREFIX)
      ? null
      : { text: `counter delete ${String(name)}`, name: String(name) },
};
