import { Status } from '../../../protocol/constants.ts';
import { callInSteps } from '../../client/part-calls.ts';
import { type DataCopy, encoded, namesIn, runOn } from '../../operations/data-copy.ts';
import { runOperation } from '../../operations/run-operation.ts';
import { MapOp, Maps } from './operations.ts';
import { readableEntries } from './readable-entries.ts';
import { NOTES_MAP } from '../../operations/restore-notes.ts';
import { deletionOf } from './undo.ts';

/** The timeout for all steps of clearing one map. */
const CLEAR_MS = 3_600_000;

/**
 * Restored entries get new revisions, and keep their expiry times. A key that the live map has is newer, and
 * is kept.
 */
export const copy: DataCopy = {
  noun: 'map',
  item: 'key',
  *names(source) {
    for (const name of namesIn(source, Maps.maps)) if (name !== NOTES_MAP) yield name;
  },
  *steps(source, name, { as, onGap, onLeft }) {
    for (const { key, value, endMs } of readableEntries(source, name, '', onGap)) {
      const ttlMs = typeof endMs === 'number' ? endMs - source.nowMs : undefined;
      const leave = (why: string): void => onLeft(`the key ${JSON.stringify(key)}, which ${why}`);
      if (ttlMs !== undefined && ttlMs <= 0) {
        leave('has expired');
        continue;
      }
      const body = encoded(Maps.put, { name: as, key, value, ifRevision: 0, ttlMs });
      yield {
        body,
        items: 1,
        kept: ({ status }) => Number(status === Status.conflict),
        onAnswer({ status }) {
          if (status === Status.conflict) leave('already exists in the map');
        },
      };
    }
  },
  exists: async (client, name) =>
    (await callInSteps(client.partCalls, Maps.count, { name }, undefined)) !== 0,
  remove: (client, name) =>
    runOperation(client, { operation: Maps.clear, fields: { name } }, { timeoutMs: CLEAR_MS }),
  destructive: [MapOp.clear, MapOp.clearAtOnce],
  deletionOf,
  count: (source, name) => runOn(source, Maps.count, { name })!['count'] as number,
};
