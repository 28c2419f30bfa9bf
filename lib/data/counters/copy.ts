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

/** No counter lives this long, so one that is given this time had none. */
const FOREVER_MS = 2 ** 40;

/** A counter's value is added to what the cluster has. One with a time to live ends when it would have. */
export const copy: DataCopy = {
  noun: 'counter',
  item: 'value',
  accumulates: "the backup's value is added to its current value",
  *names(source) {
    for (const name of namesIn(source, Counters.counters)) if (!name.startsWith(PROGRESS_PREFIX)) yield name;
  },
  *steps(source, name, { as }) {
    // No query tells the time to live.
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
  // A balance that has been spent is 0, and not missing.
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
