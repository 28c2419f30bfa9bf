import { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import type { LostRange } from '../../../../bytes/keyed/discard.ts';
import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { ID_AT, JOB_AT, JobKey, KEY_END } from '../job-key.ts';
import type { JobStore } from '../job-store.ts';
import { STATES } from '../queue-head.ts';

/** Names the job, result or schedule that has this key. Returns null for anything else, and if its queue has been dropped. */
export function nameOfJob(jobs: JobStore, map: KeyedMap, stored: Uint8Array): string | null {
  const isJob = map === jobs.ranked || STATES.some((state) => jobs.mapOf(state) === map);
  const isNote = map === jobs.extras || map === jobs.tables.records;
  if (
    (!isJob && !isNote && map !== jobs.results && map !== jobs.schedules) ||
    stored.length !== KEY_END - JOB_AT
  )
    return null;
  const [key, name] = [new JobKey(), new ByteWriter(64)];
  key.bytes.set(stored, JOB_AT);
  if (!jobs.names.get(name, key.bytes, JOB_AT, ID_AT)) return null;
  const queue = JSON.stringify(name.buffer.subarray(0, name.position).toString());
  if (map === jobs.schedules) return `a schedule of the queue ${queue}`;
  return `${isJob ? '' : isNote ? 'the history of ' : 'the result of '}job ${key.id} in the queue ${queue}`;
}

/** Names the jobs or results on a page of keys. Returns null for any other map. */
export function nameOfJobs(jobs: JobStore, { owner, key, before }: LostRange): string | null {
  const { waiting, ranked, delayed, taken, failed, results } = jobs.tables;
  const kinds = new Map([
    [waiting, 'waiting jobs'],
    [ranked, 'waiting jobs with a group or a priority'],
    [delayed, 'delayed jobs'],
    [taken, 'taken jobs'],
    [failed, 'failed jobs'],
    [results, 'results of jobs'],
  ]);
  const kind = kinds.get(jobs.store.maps[owner]!);
  if (kind === undefined) return null;
  const from = key.length === 0 ? 'the first one of all queues' : nameOfBound(jobs, key);
  return `the ${kind} from ${from} up to ${before === null ? 'the last one of all queues' : nameOfBound(jobs, before)}`;
}

/** The bound of a page is as short as can be, and goes on with zeros. */
function nameOfBound(jobs: JobStore, bound: Uint8Array): string {
  const [key, name] = [new JobKey(), new ByteWriter(64)];
  key.bytes.set(bound.subarray(0, KEY_END - JOB_AT), JOB_AT);
  const isNamed = jobs.names.get(name, key.bytes, JOB_AT, ID_AT);
  const queue = isNamed ? `the queue ${JSON.stringify(name.take().toString())}` : `queue number ${key.queue}`;
  return key.id === 0 ? `the start of ${queue}` : `job ${key.id} in ${queue}`;
}
