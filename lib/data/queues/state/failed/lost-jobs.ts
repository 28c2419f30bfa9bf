import { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { ID_AT, JOB_AT, JobKey, KEY_END } from '../job-key.ts';
import type { JobStore } from '../job-store.ts';
import { STATES } from '../queue-head.ts';

/** Names the job, or the result, that has this key. Returns null for anything else, and if its queue has been dropped. */
export function nameOfJob(jobs: JobStore, map: KeyedMap, stored: Uint8Array): string | null {
  const isJob = map === jobs.ranked || STATES.some((state) => jobs.mapOf(state) === map);
  const isNote = map === jobs.extras || map === jobs.tables.records;
  if ((!isJob && !isNote && map !== jobs.results) || stored.length !== KEY_END - JOB_AT) return null;
  const [key, name] = [new JobKey(), new ByteWriter(64)];
  key.bytes.set(stored, JOB_AT);
  if (!jobs.names.get(name, key.bytes, JOB_AT, ID_AT)) return null;
  const queue = JSON.stringify(name.buffer.subarray(0, name.position).toString());
  return `${isJob ? '' : isNote ? 'the history of ' : 'the result of '}job ${key.id} in the queue ${queue}`;
}
