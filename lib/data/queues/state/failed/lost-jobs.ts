import { ByteWriter } from '../../../../../protocol/byte-writer.ts';
import type { LostRange } from '../../../../bytes/keyed/discard.ts';
import type { KeyedMap } from '../../../../bytes/keyed/keyed-map.ts';
import { ID_AT, JOB_AT, JobKey, KEY_END, textOf } from '../job-key.ts';
import type { JobStore } from '../job-store.ts';
import { State, STATES } from '../queue-head.ts';

const NUMBER_BYTES = 4;
const MAX_NAMED = 10;

/**
 * Returns why these keys cannot be discarded; null if they can. A job is in several tables and counts, so only what belongs
 * to dropped queues can go.
 */
export function objectionToDiscard(jobs: JobStore, ranges: readonly LostRange[]): string | null {
  const needed = new Set<string>();
  for (const range of ranges) {
    const map = jobs.store.maps[range.owner]!;
    if (map === jobs.queues || map === jobs.names)
      return 'the list of queues is lost: drop the namespace, or restore a backup';
    for (const name of queuesIn(jobs, map, range)) needed.add(name);
  }
  if (needed.size === 0) return null;
  const names = [...needed].slice(0, MAX_NAMED).map((name) => JSON.stringify(name));
  return `first drop the queues that may have data there: ${names.join(', ')}${needed.size > MAX_NAMED ? ', …' : ''}`;
}

/** Names the job, or the result, that has this key. Returns null for anything else, and if its queue has been dropped. */
export function nameOfJob(jobs: JobStore, map: KeyedMap, stored: Uint8Array): string | null {
  const isJob = map === jobs.ranked || STATES.some((state) => jobs.mapOf(state) === map);
  if ((!isJob && map !== jobs.results) || stored.length !== KEY_END - JOB_AT) return null;
  const [key, name] = [new JobKey(), new ByteWriter(64)];
  key.bytes.set(stored, JOB_AT);
  if (!jobs.names.get(name, key.bytes, JOB_AT, ID_AT)) return null;
  const queue = JSON.stringify(name.buffer.subarray(0, name.position).toString());
  return `${isJob ? '' : 'the result of '}job ${key.id} in the queue ${queue}`;
}

function* queuesIn(jobs: JobStore, map: KeyedMap, { key, before }: LostRange): Generator<string> {
  const range = jobs.isByQueue(map)
    ? { from: key.subarray(0, NUMBER_BYTES), before: before ?? undefined }
    : {};
  const state = map === jobs.ranked ? State.waiting : STATES.find((each) => jobs.mapOf(each) === map);
  const job = jobs.cursor();
  for (const cursor = jobs.names.cursor(range); cursor.next();) {
    const name = new ByteWriter(64);
    cursor.entry.copyValue(name);
    const bytes = name.buffer.subarray(0, name.position);
    if (state === undefined || (jobs.findQueue(job, textOf(bytes)) && job.queue.count(state) > 0))
      yield bytes.toString();
  }
}
