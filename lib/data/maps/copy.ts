import { Status } from '../../../protocol/constants.ts';
import { type DataCopy, encoded, namesIn, tryOn } from '../../operations/data-copy.ts';
import { runOperation } from '../../operations/run-operation.ts';
import { MapOp, Maps } from './operations.ts';
import { readableEntries } from './readable-entries.ts';

/** For all pieces of a map together. */
const CLEAR_MS = 3_600_000;

/** Entries get new revisions, and end when they would have. A key that the map has is newer, and stays. */
export const copy: DataCopy = {
  noun: 'map',
  item: 'key',
  names: (source) => namesIn(source, Maps.maps),
  *steps(source, name, { as, onGap }) {
    for (const { key, value, endMs } of readableEntries(source, name, '', onGap)) {
      const ttlMs = typeof endMs === 'number' ? endMs - source.nowMs : undefined;
      if (ttlMs !== undefined && ttlMs <= 0) continue;
      const body = encoded(Maps.put, { name: as, key, value, ifRevision: 0, ttlMs });
      yield { body, items: 1, kept: ({ status }) => Number(status === Status.conflict) };
    }
  },
  exists: async (client, name) => (await tryOn(client, Maps.count, { name }))!['count'] !== 0,
  remove: (client, name) =>
    runOperation(client, { operation: Maps.clear, fields: { name } }, { timeoutMs: CLEAR_MS }),
  destructive: [MapOp.clear, MapOp.clearAtOnce],
  describe([, name, prefix, after]) {
    if (after !== undefined && after !== null) return null;
    return `map clear ${String(name)} ${typeof prefix === 'string' ? prefix : ''}`.trim();
  },
};
