import { ByteWriter, getU64 } from '../../../protocol/byte-writer.ts';
import type { KeyedMap } from '../../bytes/keyed/keyed-map.ts';
import { JOB_AT } from './job-key.ts';
import type { JobStore } from './job-store.ts';
import { State, STATES } from './queue-head.ts';

const FIRST = new Uint8Array(0);

/** Removes up to `most` jobs, results, schedules, keys and groups that belong to the first of the dropped queues. */
export function removeDropped(jobs: JobStore, most: number): void {
  const { dropped, key, schedules } = jobs;
  if (!dropped.seek(FIRST)) return;
  const queue = dropped.entry.page.getUint32(dropped.entry.keyAt);
  key.queue = queue;
  const found = new ByteWriter(512);
  /** Empties a map. `timeAt`: where the heads contain a time that is due. */
  const empty = (map: KeyedMap, timeAt?: number): void => {
    for (; most > 0 && map.seek(key.bytes, JOB_AT, JOB_AT + 4); most--) {
      const { page, keyAt, headAt } = map.entry;
      if (page.getUint32(keyAt) !== queue) return;
      found.clear();
      map.entry.copyKey(found);
      if (timeAt !== undefined) {
        key.take(page, keyAt);
        jobs.forgetTime(getU64(page, headAt + timeAt));
      }
      map.delete(found.buffer, 0, found.position);
    }
  };
  for (const state of STATES)
    empty(jobs.mapOf(state), state === State.delayed || state === State.taken ? 2 : undefined);
  empty(schedules, 0);
  empty(jobs.results, 2);
  for (const map of [jobs.keys, jobs.ranked, jobs.extras.map, ...jobs.groups.maps]) empty(map);
  if (most > 0) dropped.delete(key.bytes, JOB_AT, JOB_AT + 4);
}
